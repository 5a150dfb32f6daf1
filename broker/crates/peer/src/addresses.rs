//! Where the other nodes are.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use corelog_config::{ClusterNodes, ListenAddress};
use corelog_protocol::BrokerId;
use corelog_runtime::{Instant, Semaphore};

/// How long it is believed that an address is a node's, and that it is not. The second also bounds how often
/// strangers make this thread ask the resolver.
const KNOWN_FOR: Duration = Duration::from_secs(60);
const UNKNOWN_FOR: Duration = Duration::from_secs(1);

pub(super) struct Addresses {
    listed: ClusterNodes,
    learnt: RefCell<BTreeMap<BrokerId, ListenAddress>>,
    /// What their names stood for, and when that was asked.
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

    /// Notes the address that a node has told, or with `None` forgets it. True if it is dialled otherwise now.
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

    /// In the order in which they are tried. The listed one comes second, and still counts: where all nodes have
    /// moved, only the configuration can say so.
    pub(super) fn of(&self, broker: BrokerId) -> Vec<ListenAddress> {
        let learnt = self.learnt.borrow();
        let both = learnt.get(&broker).into_iter();
        let mut both: Vec<_> = both.chain(self.listed.address(broker)).cloned().collect();
        both.dedup();
        both
    }

    /// Whether a connection from there may be a node's.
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
        let _turn = self.resolving.acquire(1).await;
        if let Some((asked, found)) = &mut *self.resolved.borrow_mut() {
            match found.contains(&source) {
                true if asked.elapsed() < KNOWN_FOR => return true,
                false if asked.elapsed() < UNKNOWN_FOR => return false,
                // Also for a caller that leaves before the answer comes.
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

/// What the address stands for now.
pub(super) async fn resolve(address: &ListenAddress) -> io::Result<Vec<SocketAddr>> {
    if let Some(plain) = plain(address) {
        return Ok(vec![plain]);
    }
    let name = address.clone();
    corelog_runtime::beside(move || look_up(&name)).await?
}

/// The address, if it needs no resolver.
fn plain(address: &ListenAddress) -> Option<SocketAddr> {
    let ip: IpAddr = address.host().trim_matches(['[', ']']).parse().ok()?;
    Some(SocketAddr::new(ip.to_canonical(), address.port()))
}

/// Blocks.
fn look_up(name: &ListenAddress) -> io::Result<Vec<SocketAddr>> {
    Ok((name.host(), name.port()).to_socket_addrs()?.collect())
}
