//! The addresses of the other nodes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;

use corelog_config::{ClusterNodes, ListenAddress};
use corelog_protocol::BrokerId;
use futures_util::future::join_all;

use super::resolver::Resolver;

pub(super) struct Addresses {
    listed: ClusterNodes,
    learnt: RefCell<BTreeMap<BrokerId, ListenAddress>>,
    pub(super) resolver: Resolver,
}

impl Addresses {
    pub(super) fn new(listed: ClusterNodes, resolver: Resolver) -> Self {
        Self {
            listed,
            learnt: RefCell::default(),
            resolver,
        }
    }

    /// Sets or clears a node's advertised address. Returns whether its address list changed.
    pub(super) fn set(&self, broker: BrokerId, address: Option<ListenAddress>) -> bool {
        let before = self.of(broker);
        match address.map(|it| self.listed.reachable(broker, &it)) {
            Some(address) => self.learnt.borrow_mut().insert(broker, address),
            None => self.learnt.borrow_mut().remove(&broker),
        };
        self.of(broker) != before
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
        let all: Vec<_> = listed
            .chain(self.learnt.borrow().values().cloned())
            .collect();
        let hosts: Vec<_> = all.iter().map(ListenAddress::host).collect();
        source.is_loopback() || self.resolver.any_has(&hosts, source).await
    }

    /// As [`Self::has`], without the addresses that nodes have registered themselves.
    pub(super) async fn lists(&self, source: IpAddr) -> bool {
        let hosts: Vec<_> = self.listed.iter().map(|(_, it)| it.host()).collect();
        source.is_loopback() || self.resolver.any_has(&hosts, source).await
    }

    pub(super) async fn resolve_listed(&self) {
        let hosts = self.listed.iter().map(|(_, address)| address.host());
        join_all(hosts.map(|host| self.resolver.resolve(host))).await;
    }

    /// Whether the last lookup of the node's first address failed.
    pub(super) fn is_unresolved(&self, broker: BrokerId) -> bool {
        self.of(broker)
            .first()
            .is_some_and(|it| self.resolver.has_failed(it.host()))
    }
}
