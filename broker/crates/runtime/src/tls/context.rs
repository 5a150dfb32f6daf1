//! A node's certificate and trusted authorities, which all its threads share.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, UnbufferedClientConnection};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, UnbufferedServerConnection, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, Error, ServerConfig, SupportedProtocolVersion};

use super::canary::{Canary, accept_any_certificate, is_planted};
use super::stream::{Queue, in_turn};
use crate::latest::{self, Publisher};

/// A handle to the current [`Credentials`]. Cheap to clone.
#[derive(Clone)]
pub struct TlsContext(Arc<Shared>);

struct Shared {
    credentials: Publisher<Credentials>,
    succeeded: AtomicU64,
    failed: AtomicU64,
}

/// What a server's handshake asks of the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientCertificate {
    NotRequested,
    Requested,
    Required,
}

/// One version of a node's key, chain and authorities.
pub struct Credentials {
    verifiers: Verifiers,
    client: Arc<ClientConfig>,
    client_with_certificate: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    server_requesting: Arc<ServerConfig>,
    server_requiring: Arc<ServerConfig>,
}

/// How the other side's certificate is verified.
pub struct Verifiers {
    /// When one of these is removed, connected clients are verified again.
    pub trusted: Arc<[CertificateDer<'static>]>,
    pub server: Arc<dyn ServerCertVerifier>,
    pub requested_client: Arc<dyn ClientCertVerifier>,
    pub required_client: Arc<dyn ClientCertVerifier>,
}

/// The authorities against which a server's handshake verifies its client.
#[derive(Clone)]
pub(super) struct ClientTrust {
    context: TlsContext,
    trusted: Arc<[CertificateDer<'static>]>,
}

impl TlsContext {
    pub fn new(credentials: Credentials) -> Self {
        Self(Arc::new(Shared {
            credentials: latest::channel(Arc::new(credentials)).0,
            succeeded: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        }))
    }

    /// Uses `credentials` for all later handshakes, on every thread.
    pub fn renew(&self, credentials: Credentials) {
        self.0.credentials.publish(Arc::new(credentials));
    }

    /// The incoming handshakes by outcome. One that is abandoned has failed.
    pub fn handshakes(&self) -> [(&'static str, u64); 2] {
        [("success", &self.0.succeeded), ("failure", &self.0.failed)]
            .map(|(outcome, count)| (outcome, count.load(Ordering::Relaxed)))
    }

    pub(super) fn server(
        &self,
        wanted: ClientCertificate,
    ) -> Result<(UnbufferedServerConnection, ClientTrust), Error> {
        let credentials = self.0.credentials.current();
        let config = match wanted {
            ClientCertificate::NotRequested => &credentials.server,
            ClientCertificate::Requested => &credentials.server_requesting,
            ClientCertificate::Required => &credentials.server_requiring,
        };
        let trust = ClientTrust {
            context: self.clone(),
            trusted: Arc::clone(&credentials.verifiers.trusted),
        };
        Ok((UnbufferedServerConnection::new(Arc::clone(config))?, trust))
    }

    pub(super) fn client(
        &self,
        host: &str,
        with_certificate: bool,
    ) -> Result<UnbufferedClientConnection, Error> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let name = name.map_err(|_| CertificateError::NotValidForName)?;
        let credentials = self.0.credentials.current();
        let mut config = Arc::clone(match with_certificate {
            true => &credentials.client_with_certificate,
            false => &credentials.client,
        });
        if is_planted(Canary::NodeCertificateUnchecked) {
            accept_any_certificate(Arc::make_mut(&mut config));
        }
        UnbufferedClientConnection::new(config, name)
    }
}

impl fmt::Debug for TlsContext {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TlsContext").finish_non_exhaustive()
    }
}

impl Credentials {
    /// Sessions are not resumed: that would need keys which all brokers share.
    ///
    /// # Errors
    /// `provider` has no cipher suite for `versions`.
    pub fn new(
        key: CertifiedKey,
        verifiers: Verifiers,
        provider: &Arc<CryptoProvider>,
        versions: &[&'static SupportedProtocolVersion],
    ) -> Result<Self, Error> {
        let key = Arc::new(SingleCertAndKey::from(key));
        let builder = ServerConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(versions)?;
        let server = |verifier: Arc<dyn ClientCertVerifier>| {
            let builder = builder.clone().with_client_cert_verifier(verifier);
            let mut config = builder.with_cert_resolver(key.clone());
            config.ignore_client_order = true;
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            Arc::new(config)
        };
        let mut client = ClientConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifiers.server))
            .with_no_client_auth();
        client.resumption = Resumption::disabled();
        let mut with_certificate = client.clone();
        with_certificate.client_auth_cert_resolver = key.clone();
        Ok(Self {
            client: Arc::new(client),
            client_with_certificate: Arc::new(with_certificate),
            server: server(WebPkiClientVerifier::no_client_auth()),
            server_requesting: server(Arc::clone(&verifiers.requested_client)),
            server_requiring: server(Arc::clone(&verifiers.required_client)),
            verifiers,
        })
    }

    fn verify_client(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (own, issuers) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verifiers
            .required_client
            .verify_client_cert(own, issuers, UnixTime::now())
            .map(drop)
    }
}

impl ClientTrust {
    pub(super) fn count_handshake(&self, has_succeeded: bool) {
        let Shared {
            succeeded, failed, ..
        } = &*self.context.0;
        let count = if has_succeeded { succeeded } else { failed };
        count.fetch_add(1, Ordering::Relaxed);
    }

    /// Resolves once a trusted certificate has been removed, and the remaining ones reject `chain`.
    pub(super) async fn withdrawn(mut self, chain: Vec<CertificateDer<'static>>) {
        let mut renewals = self.context.0.credentials.subscribe();
        let mut current = renewals.latest();
        loop {
            let trusted = &current.verifiers.trusted;
            let has_all = Arc::ptr_eq(&self.trusted, trusted)
                || self.trusted.iter().all(|it| trusted.contains(it));
            if !has_all
                && in_turn(Queue::New, || current.verify_client(&chain))
                    .await
                    .is_err()
            {
                return;
            }
            self.trusted = Arc::clone(trusted);
            current = renewals
                .changed()
                .await
                .expect("the context holds the publisher");
        }
    }
}
