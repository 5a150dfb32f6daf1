//! Loads the node's keys, certificates and authorities, and reloads them when their files change.
//!
//! Contents are compared, so it does not matter whether a file is renamed, linked or overwritten.
//! The files are polled on a thread of their own, because they may be on a slow mount.

mod files;
mod reloader;
mod renewal;
#[cfg(test)]
mod tests;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;
use std::{io, slice, thread};

use corelog_config::{BrokerConfig, ClientAuth, TlsSettings};
use corelog_runtime::tls::{ClientCertificate, NodeTls, ReloadRequest, ReloadSender, TlsContext};
use corelog_runtime::{now, unix_millis};

use super::StartError;
use super::sockets::Sockets;
use reloader::{Reloader, State};
use renewal::RenewalChecks;
use warnings::validity_warnings;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_QUEUED_RELOADS: usize = 16;

/// The credentials in use. They are reloaded until this and its [`NodeTls`] are dropped.
pub(super) struct Certificates {
    /// Ports with equal settings share one.
    states: Vec<Arc<State>>,
    reloads: ReloadSender,
}

impl Certificates {
    pub(super) fn load(config: &BrokerConfig) -> Result<Self, StartError> {
        let mut reloaders = Vec::new();
        for (settings, hosts) in distinct_settings(config) {
            let checks = RenewalChecks::new(config, &settings, hosts);
            reloaders.push(Reloader::new(settings, checks).map_err(StartError::Tls)?);
        }
        let states = Vec::from_iter(reloaders.iter().map(|it| Arc::clone(&it.state)));
        let (reloads, requests) = mpsc::sync_channel(MAX_QUEUED_RELOADS);
        let config = config.clone();
        let poll = move || keep_reloading(&config, &mut reloaders, &requests);
        if !states.is_empty() {
            thread::Builder::new()
                .name("certificates".to_owned())
                .spawn(poll)
                .map_err(corelog_runtime::cannot(
                    "create the thread that reloads certificates",
                ))
                .map_err(|error| StartError::Machine(error.to_string()))?;
        }
        Ok(Self { states, reloads })
    }

    /// Gives each socket its listener's credentials.
    pub(super) fn assign(&self, config: &BrokerConfig, sockets: &Sockets) -> io::Result<NodeTls> {
        let mut tls = NodeTls::default();
        tls.reloads = Some(self.reloads.clone());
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
            .map(|it| *it.status().loaded.own().validity.end());
        Some(ends.min()? - unix_seconds())
    }

    /// Why the node is degraded.
    pub(super) fn troubles(&self) -> Vec<String> {
        let mut troubles = BTreeSet::new();
        for state in &self.states {
            let status = state.status();
            troubles.extend(validity_warnings(&status.loaded, unix_seconds()));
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
    let peers = config.peer_tls().map(|it| {
        let is_checked = it.checks_host && config.lists_other_nodes();
        (it, is_checked.then(peer_host))
    });
    let mut distinct: Vec<(TlsSettings, BTreeSet<String>)> = Vec::new();
    for (settings, host) in listeners.chain(peers) {
        match distinct.iter_mut().find(|(it, _)| *it == settings) {
            Some((_, hosts)) => hosts.extend(host),
            None => distinct.push((settings, BTreeSet::from_iter(host))),
        }
    }
    distinct
}

fn keep_reloading(
    config: &BrokerConfig,
    reloaders: &mut [Reloader],
    requests: &Receiver<ReloadRequest>,
) {
    let mut polled = now();
    loop {
        match requests.recv_timeout(POLL_INTERVAL.saturating_sub(polled.elapsed())) {
            Ok(request) => {
                let settings = config.tls_of_listener(&request.listener);
                let named = reloaders
                    .iter_mut()
                    .find(|it| Some(&it.state.settings) == settings.as_ref());
                if let Some(reloader) = named {
                    // The client may have gone.
                    let _ = request.reply.send(reloader.reload(request.validate_only));
                }
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        if polled.elapsed() >= POLL_INTERVAL {
            reloaders.iter_mut().for_each(Reloader::poll);
            polled = now();
        }
    }
}

fn unix_seconds() -> i64 {
    unix_millis() / 1000
}
