//! Calls and replication streams between this shard and the shards of other brokers.
//!
//! Addresses are taken from the metadata image on demand, so a single broker does no work here.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_metadata::MetadataImage;
use corelog_peer::{Call, Endpoint, IncomingConnections, LinkError, Peers, Reply, Request};
use corelog_protocol::{BrokerId, RouteHint};
use corelog_replica::partition::Leader;
use corelog_replica::replication::{
    ProbeDelay, Replication, ReplicationParts, Throttles, receive_budget_of,
};
use corelog_runtime::spawn;
use corelog_runtime::tls::TlsContext;
use corelog_types::TopicPartition;
use serde::Deserialize;

use super::state::ShardState;
use crate::leaders::isr_changes::propose_changes;
use crate::leaders::log_reports::report_logs;
use crate::maintenance::tiering::ReadHistory;
use crate::repair::backfill::{CompareOffsets, backfill_logs};
use crate::repair::batch_repair::{ReadBatches, repair_batches};
use crate::repair::replica_repair::repair_replicas;
use crate::routing::produce_forwarding::ForwardProduces;
use crate::threads::message::ShardMessage;
use crate::{Router, Shard, coordination::transactions, share};

/// A shard's connections to other brokers.
#[derive(Default)]
pub(super) struct PeerBrokers {
    client: OnceCell<Rc<Peers>>,
    /// The offset and broker ids of the image that `client` was last updated from.
    offset: Cell<Option<i64>>,
    known: RefCell<Vec<BrokerId>>,
    replication: Replication,
}

impl PeerBrokers {
    pub(super) fn replication(&self) -> &Replication {
        &self.replication
    }

    fn enable(&self, config: &BrokerConfig, tls: Option<TlsContext>) {
        self.client.get_or_init(|| Peers::with_tls(config, tls));
    }

    fn set_image(&self, image: &Arc<MetadataImage>) {
        if image.brokers.len() > 1 {
            // Replication shares the client, and needs the new addresses.
            self.client(image);
        }
        self.replication.set_image(image);
    }

    /// The peer client, with addresses from `image` or a later one.
    fn client(&self, image: &MetadataImage) -> Option<Rc<Peers>> {
        let peers = self.client.get()?;
        if self.offset.get() < Some(image.offset) {
            self.offset.set(Some(image.offset));
            peers.set_cluster_id(&image.cluster_id);
            for broker in self.known.replace(image.brokers.keys().copied().collect()) {
                if !image.brokers.contains_key(&broker) {
                    peers.forget(broker);
                }
            }
            for broker in image.brokers.values() {
                peers.learn(broker.id, broker.peer_address());
            }
        }
        Some(Rc::clone(peers))
    }
}

impl Shard {
    /// Enables calls to other brokers, and starts serving their connections.
    pub fn serve_peer_connections(
        &self,
        config: &BrokerConfig,
        tls: Option<TlsContext>,
        mut arrivals: IncomingConnections,
    ) {
        let router = self.router();
        router.shard.peers.enable(config, tls);
        let memory = config.shard_memory_bytes.as_usize();
        router.shard.produce_forwarding.max_bytes.set(memory);
        let accept_loop = async move {
            while let Some(incoming) = arrivals.next().await
                && let Some(peers) = router.shard.peer_client()
            {
                let (router, shard) = (router.clone(), Rc::clone(&router.shard));
                let response = move |request| handle_call(router.clone(), request);
                let feed = async move |stream| shard.peers.replication().feed(stream).await;
                spawn(corelog_peer::serve_with_streams(
                    peers, incoming, response, feed,
                ))
                .detach();
            }
        };
        spawn(accept_loop).detach();
    }

    /// Starts replication. Must be called after [`Shard::serve_peer_connections`] and before the shard follows
    /// the metadata.
    pub fn replicate(&self, config: &BrokerConfig, throttles: Arc<Throttles>) {
        let (shard, weak) = (&self.0, Rc::downgrade(&self.0));
        let parts = ReplicationParts {
            broker: shard.broker_id(),
            peers: shard
                .peer_client()
                .expect("peer connections are set up first"),
            log: shard.storage.log().clone(),
            metrics: Rc::clone(&shard.metrics),
            damaged: Rc::clone(shard.replicas.damaged()),
            throttles,
            lag_max: config.replica_lag_time_max,
            receive_budget: receive_budget_of(config),
            other_owner: Box::new(move |id| weak.upgrade()?.other_owner_of_moved(id)),
        };
        shard
            .peers
            .replication()
            .start(parts, Arc::clone(&shard.image()));
        spawn(propose_changes(Rc::clone(shard))).detach();
        spawn(backfill_logs(Rc::clone(shard))).detach();
        spawn(repair_batches(Rc::clone(shard))).detach();
        spawn(repair_replicas(Rc::clone(shard))).detach();
        spawn(report_logs(Rc::clone(shard))).detach();
    }
}

/// The caller finds the shard in its metadata, which differs from this broker's until both have seen
/// a move and the replica has made it.
async fn route_replica_call(router: Router, request: Request) -> Reply {
    #[derive(Deserialize)]
    struct ReplicaCall {
        partition: TopicPartition,
    }
    let call = request.peek::<ReplicaCall>();
    let Some(owner) = call.and_then(|it| router.shard.other_owner_of_moved(it.partition)) else {
        return answer_replica_call(&router.shard, request).await;
    };
    let forwarder = router.shard.mesh.forwarders().query(owner);
    forwarder.wait_for_capacity().await;
    let message = |reply| ShardMessage::ReplicaCall(request.clone(), reply);
    let reply = router.forward(forwarder, message).await;
    reply.unwrap_or_else(|| request.not_ready("this broker is stopping"))
}

pub(super) async fn answer_replica_call(shard: &Rc<ShardState>, request: Request) -> Reply {
    match request.kind {
        ReadBatches::KIND => {
            let handler = async |call: ReadBatches| shard.read_batches(call).await;
            request.answer(handler).await
        }
        CompareOffsets::KIND => {
            let handler = async |call: CompareOffsets| shard.compare_offsets(call).await;
            request.answer(handler).await
        }
        _ => {
            let handler = async |call: ReadHistory| shard.read_history(&call);
            request.answer(handler).await
        }
    }
}

async fn handle_call(router: Router, request: Request) -> Reply {
    match request.kind {
        ReadBatches::KIND | CompareOffsets::KIND | ReadHistory::KIND => {
            // Boxed, so that it does not enlarge the future of every call.
            Box::pin(route_replica_call(router, request)).await
        }
        ForwardProduces::KIND => {
            let handler = async |call: ForwardProduces| router.shard.append_forwarded(call).await;
            Box::pin(request.answer(handler)).await
        }
        ProbeDelay::KIND => {
            let handler = async |call: ProbeDelay| call.respond(router.shard.storage.log());
            request.answer(handler).await
        }
        kind if share::CALL_KINDS.contains(&kind) => share::handle_call(router, request).await,
        _ => transactions::handle_call(router, request).await,
    }
}

impl ShardState {
    /// The broker that leads a partition, and its shard there.
    pub(super) fn leader_of(&self, image: &MetadataImage, id: TopicPartition) -> Option<RouteHint> {
        let state = image.topic_by_id(id.topic_id)?.partition(id.partition)?;
        match self.ownership().leader(image, id, state) {
            Leader::This => Some(RouteHint {
                broker: self.broker_id(),
                shard: self.ownership().owner(id, state.slot()),
            }),
            Leader::Other(route) => Some(route),
            Leader::Nobody => None,
        }
    }

    /// Calls a shard of another broker.
    pub(super) async fn call<C: Call>(
        &self,
        to: RouteHint,
        call: &C,
        timeout: Duration,
    ) -> Result<C::Answer, LinkError> {
        let starting = || LinkError::NotSent("this broker is starting".to_owned());
        let peers = self.peer_client().ok_or_else(starting)?;
        peers
            .call(to.broker, Endpoint::Shard(to.shard), call, timeout)
            .await
    }

    /// Must run before partitions take their roles from `image`, because followers connect to their
    /// new leaders immediately.
    pub(super) fn update_replication(
        &self,
        image: &Arc<MetadataImage>,
        deleted: &[TopicPartition],
    ) {
        for &id in deleted {
            self.peers.replication().remove(id);
            self.replicas.damaged().take(id);
        }
        self.peers.set_image(image);
    }

    /// The peer client, with addresses from the current image.
    fn peer_client(&self) -> Option<Rc<Peers>> {
        self.peers.client(&self.image())
    }
}
