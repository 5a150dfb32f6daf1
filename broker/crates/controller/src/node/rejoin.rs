//! A node whose metadata is corrupt, missing or stale copies it from the cluster, and keeps its
//! partitions.
//!
//! It rejoins under its broker id with a new node number, because it has forgotten the votes and
//! acknowledgements of the old one. Its files stay untouched until a controller admits it, and it
//! never bootstraps a cluster.

use std::rc::Rc;

use corelog_metadata::BrokerDefaults;
use corelog_peer::Peers;
use corelog_runtime::{Storage, now};
use futures_util::future::LocalBoxFuture;

use super::{JoinError, Node, StartupWait};
use crate::bootstrap::ProbedNode;
use crate::catch_up::Membership;
use crate::handle::Controller;
use crate::store::{EmptyStore, MetadataStore};

impl Node {
    /// Call after [`Node::enter`]. Catches up with the controller's metadata, waiting indefinitely
    /// for a controller, and takes the time from the cluster.
    pub fn catch_up<'a>(
        self: &'a Rc<Self>,
        storage: &'a Storage,
    ) -> LocalBoxFuture<'a, Result<Controller, JoinError>> {
        Box::pin(async move {
            loop {
                let controller = self.controller().expect("the node has entered");
                self.opened.take();
                if controller.catch_up().await? == Membership::Current {
                    controller.start_comparing_clocks().await;
                    return Ok(controller);
                }
                self.has_entered.clear();
                self.controller.take();
                controller.close().await?;
                let empty = self.replacement(storage, "the cluster has replaced this copy of it");
                let cluster_id = self.cluster_id.borrow().clone();
                let probe_client = self.local_node.new_peers();
                let store = self.form(&probe_client, empty, cluster_id).await?;
                self.start_quorum(store, probe_client).await?;
            }
        })
    }

    /// Logs why the local metadata is discarded, and returns the empty store that replaces it.
    pub(super) fn replacement(&self, storage: &Storage, reason: &str) -> EmptyStore {
        tracing::error!(
            "the metadata of this node cannot be used: {reason}. It is copied anew from the controller, and the \
             partitions stay"
        );
        self.opened.take();
        let config = &self.local_node.config;
        let defaults = BrokerDefaults::from(&**config);
        let interval = config.metadata_snapshot_interval_bytes;
        EmptyStore::replacing(storage.clone(), self.member(), defaults, interval)
    }

    /// If the local metadata names this node as sole voter but is older than the cluster's, returns
    /// the reason. A sole voter would lead at once, so this replaces the rollback check that other
    /// voters run in the quorum.
    pub(super) async fn outdated_sole_voter(
        &self,
        probe_client: &Peers,
        store: &MetadataStore,
        mut probed: Vec<ProbedNode>,
    ) -> Option<String> {
        let members = store.newest_members();
        if members.sole_voter() != Some(store.node()) {
            return None;
        }
        let last = store.entries().last().map(|it| it.id).or(store.state().id);
        let is_ahead = |it: &&ProbedNode| {
            let cluster = it.response.as_ref().ok().and_then(|it| it.cluster.as_ref());
            let cluster = cluster.filter(|it| it.id == store.cluster_id());
            cluster.is_some_and(|it| {
                let has_other_controller = it.recoveries == store.node().quorum_recovery_count()
                    && (it.controller.as_ref()).is_some_and(|(id, _)| *id != self.member().broker);
                has_other_controller || it.committed > last.map_or(0, |id| id.index)
            })
        };
        // A new cluster waits for all listed nodes anyway.
        let is_forming = store.image().brokers.is_empty();
        let is_awaited = |it: &&ProbedNode| {
            let is_member = members.nodes.values().any(|node| node.broker == it.broker);
            it.response.is_err() && (is_forming || is_member)
        };
        let (began, mut waiting) = (now(), StartupWait::new(&self.local_node));
        loop {
            if let Some(ProbedNode { broker, .. }) = probed.iter().find(is_ahead) {
                return Some(format!("it is older than that of node {broker}"));
            }
            let awaited = match probed.iter().find(is_awaited) {
                Some(it) => format!("node {} at {}", it.broker, it.address),
                None => format!("the controller at {}", self.undiscovered().first()?),
            };
            if began.elapsed() >= self.local_node.config.controller_quorum_restart_timeout {
                return None;
            }
            let message = format!(
                "waiting for {awaited}, which may have newer metadata, for \
                 `controller.quorum.restart.timeout.ms` at most"
            );
            waiting.pause(message).await;
            probed = self.probe_known(probe_client, store).await;
        }
    }
}
