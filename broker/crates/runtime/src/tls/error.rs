//! Why a handshake failed, with the remedy.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError as Invalid, Error};

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HandshakeError {
    /// The server closed the connection, or sent something else, in place of its first message.
    #[error("the other side does not answer with TLS")]
    NotTls,
    #[error("the connection ended during the TLS handshake: {0}")]
    Socket(#[from] io::Error),
    #[error("the TLS handshake failed: {0}: {remedy}", remedy = remedy(.0))]
    Tls(#[from] Error),
}

impl HandshakeError {
    /// Whether this side has rejected the other's certificate, or the lack of one.
    pub fn is_rejected_certificate(&self) -> bool {
        matches!(
            self,
            Self::Tls(Error::InvalidCertificate(_) | Error::NoCertificatesPresented)
        )
    }
}

fn remedy(error: &Error) -> &'static str {
    match error {
        Error::NoCertificatesPresented => {
            "give the client a certificate, as `ssl.client.auth` requires"
        }
        Error::InvalidCertificate(reason) => match reason {
            Invalid::UnknownIssuer | Invalid::BadSignature => {
                "add the authority of the other side's certificate to `ssl.truststore.location`: a CA, \
                 and for X.509 version 1 the direct issuer. Or add that certificate itself"
            }
            Invalid::UnsupportedSignatureAlgorithmContext { .. } => {
                "sign the other side's certificate with SHA-256 or stronger"
            }
            Invalid::Expired
            | Invalid::ExpiredContext { .. }
            | Invalid::NotValidYet
            | Invalid::NotValidYetContext { .. } => {
                "renew the other side's certificate, or correct the clock"
            }
            Invalid::NotValidForName | Invalid::NotValidForNameContext { .. } => {
                "add that name to the certificate's subjectAltName"
            }
            _ => {
                "give the other side an X.509 version 3 certificate that is for this purpose and is no CA"
            }
        },
        Error::AlertReceived(Alert::CertificateExpired) => "renew this node's certificate",
        Error::AlertReceived(
            Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::CertificateUnknown
            | Alert::DecryptError,
        ) => {
            "the other side must trust the authority of this node's certificate, and connect to a name in it"
        }
        _ => "both sides need TLS 1.2 or 1.3, and a common cipher suite",
    }
}
