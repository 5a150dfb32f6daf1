//! The addresses of the other nodes, and their DNS resolution.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use corelog_config::{ClusterNodes, ListenAddress};
use corelog_protocol::BrokerId;
use corelog_runtime::{Instant, Semaphore};

/// How long it is cached that a source address does, or does not, belong to a node. The negative
/// TTL also limits how often unknown clients can trigger DNS lookups.
const POSITIVE_TTL: Duration = Duration::from_secs(60);
const NEGATIVE_TTL: Duration = Duration::from_secs(1);

pub(super) struct Addresses {
    listed: ClusterNodes,
    learnt: RefCell<BTreeMap<BrokerId, ListenAddress>>,
    /// The time and result of the last lookup of the nodes' host names.
    resolved: RefCell<Option<(Instant, BTreeSet<IpAddr>)>>,
    resolving: Semaphore,
}

impl Addresses {
    pub(super) fn new(listed: ClusterNodes) -> Self {
        Self {
            listed,
            learnt: RefCell::default(),
            resolved: RefCell::default(),
            resolving: Semaphore::new(1),
        }
    }

    /// Sets or clears a node's advertised address. Returns whether its address list changed.
    pub(super) fn set(&self, broker: BrokerId, address: Option<ListenAddress>) -> bool {
        let before = self.of(broker);
        match address {
            Some(address) => self.learnt.borrow_mut().insert(broker, address),
            None => self.learnt.borrow_mut().remove(&broker),
        };
        let is_changed = self.of(broker) != before;
        if is_changed {
            self.resolved.take();
        }
        is_changed
    }

    /// A node's addresses in connection order: the advertised one, then the one in `cluster.nodes`.
    /// The latter is needed when all nodes have moved.
    pub(super) fn of(&self, broker: BrokerId) -> Vec<ListenAddress> {
        let learnt = self.learnt.borrow();
        let both = learnt.get(&broker).into_iter();
        let mut both: Vec<_> = both.chain(self.listed.address(broker)).cloned().collect();
        both.dedup();
        both
    }

    /// Whether `source` is loopback or a known node's address.
    pub(super) async fn has(&self, source: IpAddr) -> bool {
        let source = source.to_canonical();
        let listed = self.listed.iter().map(|(_, address)| address.clone());
        let mut all: Vec<_> = listed
            .chain(self.learnt.borrow().values().cloned())
            .collect();
        let is_source = |it: &ListenAddress| plain(it).is_some_and(|it| it.ip() == source);
        if source.is_loopback() || all.iter().any(is_source) {
            return true;
        }
        all.retain(|address| plain(address).is_none());
        !all.is_empty() && self.is_named(source, all).await
    }

    async fn is_named(&self, source: IpAddr, names: Vec<ListenAddress>) -> bool {
        let _permit = self.resolving.acquire(1).await;
        if let Some((asked, found)) = &mut *self.resolved.borrow_mut() {
            match found.contains(&source) {
                true if asked.elapsed() < POSITIVE_TTL => return true,
                false if asked.elapsed() < NEGATIVE_TTL => return false,
                // Update before the lookup, in case the caller is cancelled during it.
                _ => *asked = corelog_runtime::now(),
            }
        }
        let found = corelog_runtime::beside(move || {
            let addresses = names.iter().flat_map(look_up).flatten();
            addresses.map(|it| it.ip().to_canonical()).collect()
        });
        let found: BTreeSet<IpAddr> = found.await.unwrap_or_default();
        let is_named = found.contains(&source);
        self.resolved.replace(Some((corelog_runtime::now(), found)));
        is_named
    }
}

/// Resolves an address, without caching.
pub(super) async fn resolve(address: &ListenAddress) -> io::Result<Vec<SocketAddr>> {
    if let Some(plain) = plain(address) {
        return Ok(vec![plain]);
    }
    let name = address.clone();
    corelog_runtime::beside(move || look_up(&name)).await?
}

/// Parses the address if its host is an IP literal.
fn plain(address: &ListenAddress) -> Option<SocketAddr> {
    let ip: IpAddr = address.host().trim_matches(['[', ']']).parse().ok()?;
    Some(SocketAddr::new(ip.to_canonical(), address.port()))
}

/// A blocking DNS lookup.
fn look_up(name: &ListenAddress) -> io::Result<Vec<SocketAddr>> {
    Ok((name.host(), name.port()).to_socket_addrs()?.collect())
}
