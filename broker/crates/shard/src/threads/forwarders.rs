//! A shard's queues for forwarding requests: four to each shard, so that one kind of request cannot
//! starve another, and one to the metadata thread.

use std::rc::Rc;

use corelog_protocol::ShardId;
use corelog_runtime::MeshPort;
use corelog_telemetry::metrics::ShardMetrics;

use crate::threads::forwarder::Forwarder;
use crate::threads::mesh::metadata_mesh_index;
use crate::threads::message::ShardMessage;

pub(crate) struct Forwarders {
    request: Vec<Rc<Forwarder>>,
    group: Vec<Rc<Forwarder>>,
    query: Vec<Rc<Forwarder>>,
    unbounded: Vec<Rc<Forwarder>>,
    metadata: Rc<Forwarder>,
}

impl Forwarders {
    pub(crate) fn new(
        mesh: &Rc<MeshPort<ShardMessage>>,
        metrics: &Rc<ShardMetrics>,
        shards: u16,
        mesh_messages: usize,
    ) -> Self {
        let forwarder = |to: usize, capacity: usize| {
            Forwarder::new(Rc::clone(mesh), Rc::clone(metrics), to, capacity)
        };
        let per_shard = |capacity: usize| -> Vec<Rc<Forwarder>> {
            (0..usize::from(shards))
                .map(|to| forwarder(to, capacity))
                .collect()
        };
        Self {
            request: per_shard(mesh_messages),
            group: per_shard(mesh_messages),
            query: per_shard(mesh_messages),
            unbounded: per_shard(usize::MAX),
            metadata: forwarder(metadata_mesh_index(shards), mesh_messages),
        }
    }

    pub(crate) fn request(&self, to: ShardId) -> &Rc<Forwarder> {
        &self.request[usize::from(to.get())]
    }

    /// For heartbeats and offset commits: behind slow produces, a member's session could expire.
    pub(crate) fn group(&self, to: ShardId) -> &Rc<Forwarder> {
        &self.group[usize::from(to.get())]
    }

    /// For ListOffsets and descriptions, which must not wait behind produces that wait for the ISR.
    pub(crate) fn query(&self, to: ShardId) -> &Rc<Forwarder> {
        &self.query[usize::from(to.get())]
    }

    /// Unbounded: JoinGroup and SyncGroup requests wait for each other, so a limit could deadlock a
    /// rebalance. Each connection has at most one such request. Also carries transaction commands
    /// and markers, which produces wait for, and the reads of fetch sessions.
    pub(crate) fn unbounded(&self, to: ShardId) -> &Rc<Forwarder> {
        &self.unbounded[usize::from(to.get())]
    }

    pub(crate) fn metadata(&self) -> &Rc<Forwarder> {
        &self.metadata
    }

    /// Called last, when the shard must spawn no more tasks.
    pub(crate) fn close(&self) {
        let bounded = self.request.iter().chain(&self.query);
        for forwarder in bounded.chain(&self.group).chain(&self.unbounded) {
            forwarder.close();
        }
        self.metadata.close();
    }
}
