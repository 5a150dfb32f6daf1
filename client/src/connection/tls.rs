//! The TLS handshake, and the causes of its failures.

use std::io;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, Error};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::config::TlsSettings;
use crate::error::ConnectionError;

/// Verifies the broker's certificate against the host of `address`.
pub(super) async fn handshake(
    socket: TcpStream,
    address: &str,
    settings: &Arc<TlsSettings>,
) -> Result<TlsStream<TcpStream>, ConnectionError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
    let name = name.map_err(|_| ConnectionError::Tls {
        address: address.to_owned(),
        reason: "no certificate can name this host; use a DNS name or an IP address".to_owned(),
    })?;
    let settings = Arc::clone(settings);
    let connecting = async {
        let config = tokio::task::spawn_blocking(move || settings.reload()).await?;
        TlsConnector::from(config).connect(name, socket).await
    };
    connecting.await.map_err(|error| match error.kind() {
        // Retriable, because a broker that stops does the same.
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => ConnectionError::Closed {
            address: address.to_owned(),
            reason: "during the TLS handshake; if the port has no TLS, change security.protocol"
                .to_owned(),
        },
        _ => diagnose(ConnectionError::Socket {
            address: address.to_owned(),
            action: "TLS handshake",
            source: Arc::new(error),
        }),
    })
}

/// Turns a socket error that rustls raised into [`ConnectionError::Tls`].
pub(super) fn diagnose(error: ConnectionError) -> ConnectionError {
    if let ConnectionError::Socket {
        address, source, ..
    } = &error
        && let Some(cause) = source.get_ref().and_then(|it| it.downcast_ref::<Error>())
    {
        return ConnectionError::Tls {
            address: address.clone(),
            reason: format!("{cause}; {}", remedy(cause)),
        };
    }
    error
}

fn remedy(error: &Error) -> &'static str {
    match error {
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => {
            "set ssl.ca.location or ssl.truststore.location to the authority that signed the broker's certificate, or give the broker its intermediate certificates"
        }
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "add this host to the subject alternative names of the broker's certificate",
        Error::InvalidCertificate(_) => {
            "replace the broker's certificate, or correct this machine's clock"
        }
        Error::AlertReceived(
            AlertDescription::CertificateRequired
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::UnknownCA
            | AlertDescription::DecryptError,
        ) => {
            "set ssl.certificate.location or ssl.keystore.location to a valid certificate that the broker trusts"
        }
        _ => "check that the port has TLS, or change security.protocol",
    }
}
