//! Loads the node's key, certificate and authorities, and reloads them when their files change.
//!
//! Contents are compared, so it does not matter whether a file is renamed, linked or overwritten.
//! The files are polled on a thread of their own, because they may be on a slow mount.

mod files;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_config::host::is_wildcard;
use corelog_runtime::tls::TlsContext;
use corelog_runtime::unix_millis;
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;

use super::StartError;
use files::{KeyFiles, OwnCertificate};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The node is degraded for this long before its certificate expires, or for the last quarter of a
/// short-lived one's lifetime.
const EXPIRY_WARNING_SECONDS: i64 = 7 * 24 * 3600;

/// The credentials in use. They are reloaded until this is dropped.
pub(super) struct Certificates {
    state: Arc<State>,
    _stop: mpsc::Sender<()>,
}

struct State {
    context: TlsContext,
    status: Mutex<Status>,
}

struct Status {
    certificate: OwnCertificate,
    /// Why the files' present contents are not in use.
    rejection: Option<String>,
}

struct Reloader {
    config: BrokerConfig,
    state: Arc<State>,
    in_use: KeyFiles,
    last_read: Result<KeyFiles, String>,
}

impl Certificates {
    /// `None` if no port has TLS.
    pub(super) fn load(config: &BrokerConfig) -> Result<Option<Self>, StartError> {
        if !config.uses_tls() {
            return Ok(None);
        }
        let mut reloader = Reloader::new(config.clone()).map_err(StartError::Tls)?;
        let state = Arc::clone(&reloader.state);
        let (stop, stopped) = mpsc::channel();
        let poll = move || {
            while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                reloader.poll();
            }
        };
        let spawned = thread::Builder::new()
            .name("certificates".to_owned())
            .spawn(poll);
        spawned.map_err(|error| StartError::Machine(format!("a thread did not start: {error}")))?;
        Ok(Some(Self { state, _stop: stop }))
    }

    pub(super) fn context(&self) -> TlsContext {
        self.state.context.clone()
    }

    pub(super) fn expiry_seconds(&self) -> i64 {
        self.state.status().certificate.validity.end() - unix_seconds()
    }

    /// Why the node is degraded.
    pub(super) fn troubles(&self) -> Vec<String> {
        let status = self.state.status();
        let expiry = validity_warning(&status.certificate, unix_seconds());
        expiry.into_iter().chain(status.rejection.clone()).collect()
    }
}

impl State {
    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reloader {
    fn new(config: BrokerConfig) -> Result<Self, String> {
        let files = KeyFiles::read(&config)?;
        let (credentials, certificate) = files.parse(&config)?;
        warn_about(&certificate, &config);
        Ok(Self {
            config,
            state: Arc::new(State {
                context: TlsContext::new(credentials),
                status: Mutex::new(Status {
                    certificate,
                    rejection: None,
                }),
            }),
            last_read: Ok(files.clone()),
            in_use: files,
        })
    }

    /// Acts only on contents that it has read twice: a file that is being written may end after any
    /// certificate, and look complete.
    fn poll(&mut self) {
        let read = KeyFiles::read(&self.config);
        if read != self.last_read {
            self.last_read = read;
            return;
        }
        let rejection = read.and_then(|files| self.adopt(files)).err();
        let rejection = rejection.map(|it| format!("the previous certificates stay in use: {it}"));
        let mut status = self.state.status();
        if let Some(new) = rejection.as_ref().filter(|_| rejection != status.rejection) {
            tracing::error!("{new}");
        }
        status.rejection = rejection;
    }

    fn adopt(&mut self, files: KeyFiles) -> Result<(), String> {
        if files == self.in_use {
            return Ok(());
        }
        let (credentials, certificate) = files.parse(&self.config)?;
        let mut status = self.state.status();
        if certificate != status.certificate && !certificate.validity.contains(&unix_seconds()) {
            return Err("the new certificate has expired or is not valid yet: check its dates and the clock".to_owned());
        }
        self.state.context.renew(credentials);
        tracing::info!("reloaded the certificates");
        warn_about(&certificate, &self.config);
        status.certificate = certificate;
        self.in_use = files;
        Ok(())
    }
}

fn warn_about(certificate: &OwnCertificate, config: &BrokerConfig) {
    if let Some(warning) = validity_warning(certificate, unix_seconds()) {
        tracing::warn!("{warning}");
    }
    for host in missing_names(certificate, config) {
        tracing::warn!(
            "this node advertises {host}, which its certificate does not name, so whoever connects there \
             will reject it: add it to the certificate's subjectAltName, or advertise another host"
        );
    }
}

fn validity_warning(certificate: &OwnCertificate, now: i64) -> Option<String> {
    let (from, until) = certificate.validity.clone().into_inner();
    let problem = match until - now {
        _ if now < from => "is not valid yet".to_owned(),
        ..0 => "has expired".to_owned(),
        left if left < EXPIRY_WARNING_SECONDS.min((until - from) / 4) => {
            format!("expires within {} h", left / 3600 + 1)
        }
        _ => return None,
    };
    Some(format!(
        "this node's certificate {problem}: replace the file of `ssl.keystore.location`, which needs no restart"
    ))
}

/// The hosts that are advertised for TLS and are not in the certificate.
fn missing_names(certificate: &OwnCertificate, config: &BrokerConfig) -> BTreeSet<String> {
    let parsed = ParsedCertificate::try_from(&certificate.der);
    let is_named = |host: &str| match (&parsed, ServerName::try_from(host.trim_matches(['[', ']'])))
    {
        (Ok(parsed), Ok(name)) => verify_server_name(parsed, &name).is_ok(),
        _ => false,
    };
    let ports = config.client_ports().into_iter();
    let ports = ports.filter(|(_, port)| port.protocols.has_tls());
    let mut hosts = BTreeSet::from_iter(ports.map(|(it, _)| it.advertised_host.to_owned()));
    if config.peer_protocols().has_tls() && config.lists_other_nodes() {
        hosts.insert(config.peer_address(0).host().to_owned());
    }
    hosts.retain(|host| !is_wildcard(host) && !is_named(host));
    hosts
}

fn unix_seconds() -> i64 {
    unix_millis() / 1000
}
