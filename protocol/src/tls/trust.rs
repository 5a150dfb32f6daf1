//! Which certificates a truststore accepts. rustls verifies chains. Java accepts more, and Kafka's
//! users depend on it:
//!
//! - a *pinned* certificate, which is itself in the truststore, or renews a self-signed one there;
//! - one of version 1, or marked as a CA. Here its issuer must be in the truststore;
//! - a host in the common name.
//!
//! Invariants: a trusted certificate that is no authority vouches only for itself, and the last
//! two rules never apply below name constraints, which only rustls evaluates.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, Error, OtherError, RootCertStore};

use super::{Certificate, provider};

/// Java refuses a handshake message of more than 32 KiB.
const MAX_HINT_BYTES: usize = 30_000;

/// The trusted certificates.
#[derive(Debug)]
pub struct Trust {
    certificates: Vec<Certificate>,
    roots: Arc<RootCertStore>,
    unconstrained_roots: RootCertStore,
    /// `None` without authorities.
    clients: Option<Arc<dyn ClientCertVerifier>>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Debug, thiserror::Error)]
#[error("the certificate is of version 1 or marked as a CA, and its issuer has name constraints")]
struct IssuerConstrainsNames;

impl Trust {
    /// Skips malformed certificates, which a system's bundle may have.
    pub fn new(certificates: &[CertificateDer<'static>]) -> Arc<Self> {
        let certificates = Vec::from_iter(
            certificates
                .iter()
                .filter_map(|it| Certificate::parse(it).ok()),
        );
        let authorities = certificates.iter().filter(|it| it.is_authority);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(authorities.map(|it| it.der.clone()));
        let mut unconstrained_roots = roots.clone();
        unconstrained_roots
            .roots
            .retain(|it| it.name_constraints.is_none());
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider());
        Arc::new(Self {
            certificates,
            roots,
            unconstrained_roots,
            clients: clients.build().ok(),
            algorithms: provider().signature_verification_algorithms,
        })
    }

    pub fn certificates(&self) -> &[Certificate] {
        &self.certificates
    }

    /// Without `host`, any name will do.
    pub fn verify_server(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: Option<&ServerName<'_>>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let own = parse(own)?;
        let verify_chain = |roots: &RootCertStore, issuers: &[CertificateDer<'_>]| {
            self.verify(&own, own.is_for_servers, now, || {
                let own = ParsedCertificate::try_from(&own.der)?;
                verify_server_cert_signed_by_trust_anchor(
                    &own,
                    roots,
                    issuers,
                    now,
                    self.algorithms.all,
                )
            })
        };
        verify_chain(&self.roots, issuers)?;
        match host {
            None => Ok(()),
            Some(host) if own.has_common_name(host) => {
                let mut unconstrained = issuers.to_vec();
                unconstrained.retain(|it| parse(it).is_ok_and(|it| !it.constrains_names));
                verify_chain(&self.unconstrained_roots, &unconstrained)
                    .map_err(|_| CertificateError::NotValidForName.into())
            }
            Some(host) => own.check_alternative_names(host),
        }
    }

    pub(super) fn verify_client(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let own = parse(own)?;
        self.verify(&own, own.is_for_clients, now, || {
            let clients = self
                .clients
                .as_ref()
                .ok_or(CertificateError::UnknownIssuer)?;
            clients.verify_client_cert(&own.der, issuers, now).map(drop)
        })
    }

    /// A client sends only a certificate whose issuer is named, or any if none is.
    pub(super) fn issuer_hints(&self) -> Vec<DistinguishedName> {
        let names = BTreeSet::from_iter(self.certificates.iter().map(|it| match it.is_authority {
            true => &it.subject,
            false => &it.issuer,
        }));
        if names.iter().map(|it| 2 + it.len()).sum::<usize>() > MAX_HINT_BYTES {
            return Vec::new();
        }
        names.into_iter().map(|it| it.clone().into()).collect()
    }

    fn verify(
        &self,
        own: &Certificate,
        has_purpose: bool,
        now: UnixTime,
        by_rustls: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let pins = |it: &Certificate| it.der == own.der || own.renews(it);
        if self.certificates.iter().any(pins) {
            return Ok(own.check_dates(now)?);
        }
        if !own.is_version_1 && !own.is_ca {
            return by_rustls();
        }
        own.check_dates(now)?;
        if own.has_unknown_critical_extension {
            return Err(CertificateError::UnhandledCriticalExtension.into());
        }
        if !has_purpose {
            return Err(CertificateError::InvalidPurpose.into());
        }
        Ok(self.check_issuer(own)?)
    }

    fn check_issuer(&self, own: &Certificate) -> Result<(), CertificateError> {
        let mut error = CertificateError::UnknownIssuer;
        let authorities = self.certificates.iter().filter(|it| it.is_authority);
        for issuer in authorities.filter(|it| it.subject == own.issuer) {
            error = match own.check_signed_by(issuer) {
                Ok(()) if !issuer.constrains_names => return Ok(()),
                Ok(()) => CertificateError::Other(OtherError(Arc::new(IssuerConstrainsNames))),
                Err(error) => error,
            };
        }
        Err(error)
    }
}

pub(super) fn parse(presented: &[u8]) -> Result<Certificate, CertificateError> {
    Certificate::parse(presented).map_err(|_| CertificateError::BadEncoding)
}
