//! Loads a key set from a file or a web server.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::tls::Trust;
use http_body_util::{BodyExt, Limited};
use hyper::body::Bytes;
use hyper::header::{ACCEPT, HOST, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::key_caches::Authorities;
use super::key_set::KeySet;
use crate::read_file;

pub(super) const MAX_KEY_SET_BYTES: usize = 1 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) enum KeySource {
    File(PathBuf),
    /// Without TLS only if the configuration allows that URL.
    Server(Uri, Option<TlsConnector>),
}

impl KeySource {
    pub(super) fn parse(url: &str, trusted: Authorities) -> io::Result<Self> {
        if let Some(path) = url.strip_prefix("file://").or(url.strip_prefix("file:")) {
            return Ok(Self::File(path.into()));
        }
        let is_usable = |uri: &Uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.authority().is_some_and(|it| !it.as_str().contains('@'))
        };
        let uri = url
            .parse()
            .ok()
            .filter(is_usable)
            .ok_or_else(|| io::Error::other("expected https://HOST/PATH or file:///PATH"))?;
        if uri.scheme_str() == Some("http") {
            return Ok(Self::Server(uri, None));
        }
        let trusted = trusted.unwrap_or_else(|| rustls_native_certs::load_native_certs().certs);
        if trusted.is_empty() {
            return Err(io::Error::other(
                "this system has no certificate authorities: install ca-certificates, or set SSL_CERT_FILE",
            ));
        }
        let config = ClientConfig::builder_with_provider(corelog_protocol::tls::provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Trust::new(&trusted).server_verifier(true))
            .with_no_client_auth();
        Ok(Self::Server(uri, Some(Arc::new(config).into())))
    }

    pub(super) async fn fetch(&self) -> io::Result<KeySet> {
        match self {
            Self::File(path) => read_key_file(path),
            Self::Server(uri, tls) => {
                parse(&tokio::time::timeout(FETCH_TIMEOUT, download(uri, tls.as_ref())).await??)
            }
        }
    }
}

pub(super) fn read_key_file(path: &Path) -> io::Result<KeySet> {
    read_file(path, MAX_KEY_SET_BYTES)
        .and_then(|json| parse(&json))
        .map_err(|error| io::Error::other(format!("`{}`: {error}", path.display())))
}

fn parse(json: &[u8]) -> io::Result<KeySet> {
    KeySet::parse(json)
        .ok_or_else(|| io::Error::other("expected a JSON Web Key Set, {\"keys\": [...]}"))
}

async fn download(uri: &Uri, tls: Option<&TlsConnector>) -> io::Result<Bytes> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(tls.map_or(80, |_| 443));
    let socket = TcpStream::connect((host, port)).await?;
    let Some(tls) = tls else {
        return get(uri, socket).await;
    };
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    get(uri, tls.connect(name, socket).await?).await
}

/// Follows no redirect: only the configuration decides where keys come from.
async fn get(uri: &Uri, stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<Bytes> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(io::Error::other)?;
    let request = Request::get(uri.path_and_query().map_or("/", |it| it.as_str()))
        .header(HOST, uri.authority().map_or("", |it| it.as_str()))
        .header(ACCEPT, "application/jwk-set+json, application/json")
        .header(USER_AGENT, "corelog")
        .body(String::new())
        .map_err(io::Error::other)?;
    let body = async {
        let response = sender
            .send_request(request)
            .await
            .map_err(io::Error::other)?;
        if response.status() != StatusCode::OK {
            return Err(io::Error::other(format!(
                "the server responded with {}",
                response.status()
            )));
        }
        let body = Limited::new(response.into_body(), MAX_KEY_SET_BYTES)
            .collect()
            .await;
        Ok(body.map_err(io::Error::other)?.to_bytes())
    };
    // A failure of the connection also fails the request, unless its response is complete.
    let drive = async {
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        body = body => body,
        never = drive => never,
    }
}
