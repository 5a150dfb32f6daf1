//! A node's certificate and trusted authorities, which all its threads share.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustls::client::{Resumption, UnbufferedClientConnection};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, UnbufferedServerConnection, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, Error, RootCertStore, ServerConfig, SupportedProtocolVersion,
};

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
    roots: Arc<RootCertStore>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    /// `None` without authorities.
    mutual: Option<MutualTls>,
}

struct MutualTls {
    verifier: Arc<dyn ClientCertVerifier>,
    requested: Arc<ServerConfig>,
    required: Arc<ServerConfig>,
}

/// The authorities against which a server's handshake verifies its client.
#[derive(Clone)]
pub(super) struct ClientTrust {
    context: TlsContext,
    roots: Arc<RootCertStore>,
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
            ClientCertificate::Requested => &credentials.mutual()?.requested,
            ClientCertificate::Required => &credentials.mutual()?.required,
        };
        let trust = ClientTrust {
            context: self.clone(),
            roots: Arc::clone(&credentials.roots),
        };
        Ok((UnbufferedServerConnection::new(Arc::clone(config))?, trust))
    }

    pub(super) fn client(&self, host: &str) -> Result<UnbufferedClientConnection, Error> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let name = name.map_err(|_| CertificateError::NotValidForName)?;
        let mut config = Arc::clone(&self.0.credentials.current().client);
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
        roots: RootCertStore,
        provider: &Arc<CryptoProvider>,
        versions: &[&'static SupportedProtocolVersion],
    ) -> Result<Self, Error> {
        let (key, roots) = (Arc::new(SingleCertAndKey::from(key)), Arc::new(roots));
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
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        let lenient = verifier.clone().allow_unauthenticated().build().ok();
        let mutual = verifier
            .build()
            .ok()
            .zip(lenient)
            .map(|(verifier, lenient)| MutualTls {
                requested: server(lenient),
                required: server(Arc::clone(&verifier)),
                verifier,
            });
        let mut client = ClientConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(versions)?
            .with_root_certificates(Arc::clone(&roots))
            .with_no_client_auth();
        client.resumption = Resumption::disabled();
        Ok(Self {
            roots,
            client: Arc::new(client),
            server: server(WebPkiClientVerifier::no_client_auth()),
            mutual,
        })
    }

    fn mutual(&self) -> Result<&MutualTls, CertificateError> {
        self.mutual.as_ref().ok_or(CertificateError::UnknownIssuer)
    }

    fn verify_client(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (own, issuers) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.mutual()?
            .verifier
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

    /// Resolves once an authority has been removed, and the remaining ones reject `chain`.
    pub(super) async fn withdrawn(mut self, chain: Vec<CertificateDer<'static>>) {
        let mut renewals = self.context.0.credentials.subscribe();
        let mut current = renewals.latest();
        loop {
            let has_all = Arc::ptr_eq(&self.roots, &current.roots)
                || self
                    .roots
                    .roots
                    .iter()
                    .all(|it| current.roots.roots.contains(it));
            if !has_all
                && in_turn(Queue::New, || current.verify_client(&chain))
                    .await
                    .is_err()
            {
                return;
            }
            self.roots = Arc::clone(&current.roots);
            current = renewals
                .changed()
                .await
                .expect("the context holds the publisher");
        }
    }
}
