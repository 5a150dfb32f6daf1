//! Loads a key set from a file or over HTTPS.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::Bytes;
use hyper::header::{ACCEPT, HOST, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::key_set::KeySet;
use crate::read_file;

pub(super) const MAX_KEY_SET_BYTES: usize = 1 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) enum KeySource {
    File(PathBuf),
    Https(Uri, TlsConnector),
}

impl KeySource {
    pub(super) fn parse(url: &str) -> io::Result<Self> {
        if let Some(path) = url.strip_prefix("file://").or(url.strip_prefix("file:")) {
            return Ok(Self::File(path.into()));
        }
        let is_https = |uri: &Uri| {
            uri.scheme_str() == Some("https")
                && uri.authority().is_some_and(|it| !it.as_str().contains('@'))
        };
        let uri = url
            .parse()
            .ok()
            .filter(is_https)
            .ok_or_else(|| io::Error::other("expected https://HOST/PATH or file:///PATH"))?;
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if authorities.is_empty() {
            return Err(io::Error::other(
                "this system has no certificate authorities: install ca-certificates, or set SSL_CERT_FILE",
            ));
        }
        Self::https(uri, authorities)
    }

    pub(super) fn https(uri: Uri, authorities: RootCertStore) -> io::Result<Self> {
        let config = ClientConfig::builder_with_provider(corelog_protocol::tls::provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_root_certificates(authorities)
            .with_no_client_auth();
        Ok(Self::Https(uri, Arc::new(config).into()))
    }

    pub(super) async fn fetch(&self) -> io::Result<KeySet> {
        match self {
            Self::File(path) => read_key_file(path),
            Self::Https(uri, tls) => {
                parse(&tokio::time::timeout(FETCH_TIMEOUT, get(uri, tls)).await??)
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

/// Follows no redirect: only the configuration decides where keys come from.
async fn get(uri: &Uri, tls: &TlsConnector) -> io::Result<Bytes> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let socket = TcpStream::connect((host, uri.port_u16().unwrap_or(443))).await?;
    let stream = TokioIo::new(tls.connect(name, socket).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream)
        .await
        .map_err(io::Error::other)?;
    let request = Request::get(uri.path_and_query().map_or("/", |it| it.as_str()))
        .header(HOST, uri.authority().map_or(host, |it| it.as_str()))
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
