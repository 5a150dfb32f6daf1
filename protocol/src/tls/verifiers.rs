//! A [`Trust`] as rustls's verifiers. A handshake's signature is checked against the certificate's
//! bare key, because rustls does not parse every certificate that is accepted.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, SignatureScheme};

use super::trust::{Trust, parse};

#[derive(Debug)]
struct ServerVerifier {
    trust: Arc<Trust>,
    checks_host: bool,
}

#[derive(Debug)]
struct ClientVerifier {
    trust: Arc<Trust>,
    hints: Vec<DistinguishedName>,
    is_required: bool,
}

impl Trust {
    /// `checks_host` unless `ssl.endpoint.identification.algorithm` is empty.
    pub fn server_verifier(self: &Arc<Self>, checks_host: bool) -> Arc<dyn ServerCertVerifier> {
        Arc::new(ServerVerifier {
            trust: Arc::clone(self),
            checks_host,
        })
    }

    /// A certificate that a client presents is verified even if none `is_required`.
    pub fn client_verifier(self: &Arc<Self>, is_required: bool) -> Arc<dyn ClientCertVerifier> {
        Arc::new(ClientVerifier {
            trust: Arc::clone(self),
            hints: self.issuer_hints(),
            is_required,
        })
    }
}

/// The methods that both traits have.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            own: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let mut schemes = self.trust.algorithms.mapping.iter();
            let (_, algorithms) = schemes
                .find(|(scheme, _)| *scheme == signed.scheme)
                .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
            parse(own)?.check_signature(algorithms, message, signed.signature())?;
            Ok(HandshakeSignatureValid::assertion())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            own: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let key = parse(own)?.public_key.into();
            verify_tls13_signature_with_raw_key(message, &key, signed, &self.trust.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let host = self.checks_host.then_some(host);
        self.trust.verify_server(own, issuers, host, now)?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify_client(own, issuers, now)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signatures!();
}
