//! Loads the node's keys, certificates and authorities, and reloads them when their files change.
//!
//! Contents are compared, so it does not matter whether a file is renamed, linked or overwritten.
//! The files are polled on a thread of their own, because they may be on a slow mount.

mod files;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, slice, thread};

use corelog_config::host::is_wildcard;
use corelog_config::{BrokerConfig, ClientAuth, TlsSettings};
use corelog_runtime::tls::{ClientCertificate, NodeTls, TlsContext};
use corelog_runtime::unix_millis;
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;

use super::StartError;
use super::sockets::Sockets;
use files::{KeyFiles, OwnCertificate};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The node is degraded for this long before its certificate expires, or for the last quarter of a
/// short-lived one's lifetime.
const EXPIRY_WARNING_SECONDS: i64 = 7 * 24 * 3600;

/// The credentials in use. They are reloaded until this is dropped.
pub(super) struct Certificates {
    /// Ports with equal settings share one.
    states: Vec<Arc<State>>,
    _stop: mpsc::Sender<()>,
}

struct State {
    settings: TlsSettings,
    context: TlsContext,
    status: Mutex<Status>,
}

struct Status {
    certificate: OwnCertificate,
    /// Why the files' present contents are not in use.
    rejection: Option<String>,
}

struct Reloader {
    /// The advertised hosts, which the certificate should name.
    hosts: BTreeSet<String>,
    state: Arc<State>,
    in_use: KeyFiles,
    last_read: Result<KeyFiles, String>,
}

impl Certificates {
    pub(super) fn load(config: &BrokerConfig) -> Result<Self, StartError> {
        let mut reloaders = Vec::new();
        for (settings, hosts) in distinct_settings(config) {
            reloaders.push(Reloader::new(settings, hosts).map_err(StartError::Tls)?);
        }
        let states = Vec::from_iter(reloaders.iter().map(|it| Arc::clone(&it.state)));
        let (stop, stopped) = mpsc::channel();
        let poll = move || {
            while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                reloaders.iter_mut().for_each(Reloader::poll);
            }
        };
        if !states.is_empty() {
            thread::Builder::new()
                .name("certificates".to_owned())
                .spawn(poll)
                .map_err(|error| StartError::Machine(format!("a thread did not start: {error}")))?;
        }
        Ok(Self {
            states,
            _stop: stop,
        })
    }

    /// Gives each socket its listener's credentials.
    pub(super) fn assign(&self, config: &BrokerConfig, sockets: &Sockets) -> io::Result<NodeTls> {
        let mut tls = NodeTls::default();
        let kafka = sockets.kafka.iter().map(Vec::as_slice);
        let bound = kafka.chain(sockets.native.iter().map(slice::from_ref));
        for (sockets, listener) in bound.zip(config.tls_listeners()) {
            let Some(listener) = listener else { continue };
            let wanted = match listener.handshake_auth {
                ClientAuth::None => ClientCertificate::NotRequested,
                ClientAuth::Requested => ClientCertificate::Requested,
                _ => ClientCertificate::Required,
            };
            for socket in sockets {
                let context = self.context(&listener.settings);
                tls.ports.insert(socket.local_addr()?, (context, wanted));
            }
        }
        tls.outgoing = config.peer_tls().map(|it| self.context(&it));
        if let Some((socket, context)) = sockets.peer.as_ref().zip(tls.outgoing.clone()) {
            let port = (context, ClientCertificate::NotRequested);
            tls.ports.insert(socket.local_addr()?, port);
        }
        Ok(tls)
    }

    fn context(&self, settings: &TlsSettings) -> TlsContext {
        let state = self.states.iter().find(|it| it.settings == *settings);
        state.expect("all settings were loaded").context.clone()
    }

    /// The incoming handshakes of all ports, by outcome.
    pub(super) fn handshakes(&self) -> Vec<(&'static str, u64)> {
        let mut sums = BTreeMap::new();
        for (outcome, count) in self.states.iter().flat_map(|it| it.context.handshakes()) {
            *sums.entry(outcome).or_insert(0) += count;
        }
        Vec::from_iter(sums)
    }

    /// Of the certificate that expires first.
    pub(super) fn expiry_seconds(&self) -> Option<i64> {
        let ends = self
            .states
            .iter()
            .map(|it| *it.status().certificate.validity.end());
        Some(ends.min()? - unix_seconds())
    }

    /// Why the node is degraded.
    pub(super) fn troubles(&self) -> Vec<String> {
        let mut troubles = BTreeSet::new();
        for state in &self.states {
            let status = state.status();
            troubles.extend(validity_warning(&status.certificate, unix_seconds()));
            troubles.extend(status.rejection.clone());
        }
        Vec::from_iter(troubles)
    }
}

/// Each with the hosts that are advertised for it.
fn distinct_settings(config: &BrokerConfig) -> Vec<(TlsSettings, BTreeSet<String>)> {
    let listeners = config.tls_listeners().into_iter().flatten();
    let listeners = listeners.map(|it| (it.settings, it.advertised_host.map(str::to_owned)));
    let peer_host = || config.peer_address(0).host().to_owned();
    let peers = config
        .peer_tls()
        .map(|it| (it, config.lists_other_nodes().then(peer_host)));
    let mut distinct: Vec<(TlsSettings, BTreeSet<String>)> = Vec::new();
    for (settings, host) in listeners.chain(peers) {
        match distinct.iter_mut().find(|(it, _)| *it == settings) {
            Some((_, hosts)) => hosts.extend(host),
            None => distinct.push((settings, BTreeSet::from_iter(host))),
        }
    }
    distinct
}

impl State {
    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reloader {
    fn new(settings: TlsSettings, hosts: BTreeSet<String>) -> Result<Self, String> {
        let files = KeyFiles::read(&settings)?;
        let (credentials, certificate) = files.parse(&settings)?;
        warn_about(&certificate, &hosts);
        Ok(Self {
            hosts,
            state: Arc::new(State {
                settings,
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
        let read = KeyFiles::read(&self.state.settings);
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
        let (credentials, certificate) = files.parse(&self.state.settings)?;
        let mut status = self.state.status();
        let is_new = certificate.der != status.certificate.der;
        if is_new && !certificate.validity.contains(&unix_seconds()) {
            return Err(format!(
                "the new certificate of `{}` has expired or is not valid yet: check its dates and the clock",
                certificate.setting
            ));
        }
        if is_new && status.certificate.is_trusted && !certificate.is_trusted {
            return Err(format!(
                "unlike the old certificate of `{}`, the new one does not verify against the truststore: \
                 append its intermediate certificates. To change the authority, update the truststore or restart",
                certificate.setting
            ));
        }
        self.state.context.renew(credentials);
        tracing::info!(setting = %certificate.setting, "reloaded the certificates");
        warn_about(&certificate, &self.hosts);
        status.certificate = certificate;
        self.in_use = files;
        Ok(())
    }
}

fn warn_about(certificate: &OwnCertificate, hosts: &BTreeSet<String>) {
    if let Some(warning) = validity_warning(certificate, unix_seconds()) {
        tracing::warn!("{warning}");
    }
    for host in missing_names(certificate, hosts) {
        tracing::warn!(
            setting = %certificate.setting,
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
        "this node's certificate {problem}: replace the file of `{}`, which needs no restart",
        certificate.setting
    ))
}

fn missing_names(certificate: &OwnCertificate, hosts: &BTreeSet<String>) -> BTreeSet<String> {
    let parsed = ParsedCertificate::try_from(&certificate.der);
    let is_named = |host: &str| match (&parsed, ServerName::try_from(host.trim_matches(['[', ']'])))
    {
        (Ok(parsed), Ok(name)) => verify_server_name(parsed, &name).is_ok(),
        _ => false,
    };
    let mut hosts = hosts.clone();
    hosts.retain(|host| !is_wildcard(host) && !is_named(host));
    hosts
}

fn unix_seconds() -> i64 {
    unix_millis() / 1000
}
