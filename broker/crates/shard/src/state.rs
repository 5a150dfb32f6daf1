//! The parts that one shard consists of.
//!
//! Each keeps its state private. An operation that spans several, such as applying an image or
//! repairing a replica, is a method of [`ShardState`] in a file of its own.

use std::cell::{Cell, OnceCell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;

use corelog_coordinator::group::coordinator::CoordinatorConfig;
use corelog_coordinator::transaction::TransactionConfig;
use corelog_log::{LogError, ShardLog};
use corelog_metadata::{BrokerDefaults, Incarnation};
use corelog_protocol::{BrokerId, ShardId};
use corelog_runtime::{BufferPool, MeshPort};
use corelog_telemetry::clients::Clients;
use corelog_telemetry::metrics::ShardMetrics;
use corelog_types::TopicPartition;

use super::fetch::FetchSessions;
use super::peers::PeerBrokers;
use super::replicas::Replicas;
use super::shard_moves::ShardMoves;
use super::share::ShareGroups;
use super::storage::ShardStorage;
use crate::coordination::coordinators::ShardCoordinators;
use crate::coordination::groups::{GroupCoordinators, OffsetsTopicOptions};
use crate::coordination::transactions::TransactionCoordinators;
use crate::images::metadata_cache::{LocalImage, MetadataCache};
use crate::images::ownership::ShardOwnership;
use crate::maintenance::housekeeping::Housekeeping;
use crate::maintenance::tiering::Tiering;
use crate::repair::backfill::Backfills;
use crate::repair::scrub::ScrubStats;
use crate::routing::produce_forwarding::ProduceForwarding;
use crate::threads::mesh::ShardMesh;
use crate::threads::message::ShardMessage;

pub(crate) struct ShardState {
    ownership: ShardOwnership,
    pub(super) mesh: ShardMesh,
    pub(super) replicas: Replicas,
    pub(super) fetch_sessions: FetchSessions,
    pub(super) coordinators: ShardCoordinators,
    pub(super) metadata: MetadataCache,
    pub(super) storage: ShardStorage,
    pub(super) metrics: Rc<ShardMetrics>,
    pub(super) clients: Clients,
    pub(super) peers: PeerBrokers,
    pub(super) produce_forwarding: ProduceForwarding,
    pub(super) moves: ShardMoves,
    pub(super) housekeeping: Housekeeping,
    pub(super) scrub_stats: ScrubStats,
    pub(super) backfills: Backfills,
    pub(super) share_groups: Box<ShareGroups>,
    pub(super) tiering: OnceCell<Tiering>,
    /// A listener has failed to accept a connection since the last health probe.
    pub(super) has_accept_failed: Cell<bool>,
}

/// The resources and settings that a shard is built from.
pub struct ShardParts {
    pub id: ShardId,
    pub shards: u16,
    pub broker_id: BrokerId,
    /// Identifies this run of the broker. The shard leads only once an image has registered it.
    pub incarnation: Incarnation,
    pub mesh: MeshPort<ShardMessage>,
    pub log: ShardLog,
    pub pool: BufferPool,
    pub data_dir: PathBuf,
    pub metrics: Rc<ShardMetrics>,
    pub defaults: BrokerDefaults,
    /// `partition.mailbox.commands`
    pub mailbox_capacity: usize,
    /// `shard.mesh.messages`
    pub mesh_messages: usize,
    pub coordinators: CoordinatorConfig,
    pub offsets_topic: OffsetsTopicOptions,
    pub transactions: TransactionConfig,
}

impl ShardState {
    pub(super) fn new(parts: ShardParts) -> Rc<Self> {
        let fetch_sessions = FetchSessions::new(parts.log.fetch_memory().limit());
        Rc::new(Self {
            ownership: ShardOwnership {
                broker: parts.broker_id,
                incarnation: parts.incarnation,
                shard: parts.id,
                shards: parts.shards,
                misplaced: RefCell::default(),
            },
            mesh: ShardMesh::new(
                parts.mesh,
                &parts.metrics,
                parts.shards,
                parts.mesh_messages,
            ),
            replicas: Replicas::new(parts.mailbox_capacity),
            share_groups: Box::new(ShareGroups::new(&fetch_sessions.memory)),
            fetch_sessions,
            coordinators: ShardCoordinators::new(
                GroupCoordinators::new(parts.coordinators, parts.offsets_topic),
                TransactionCoordinators::new(parts.transactions),
            ),
            metadata: MetadataCache::new(parts.defaults),
            storage: ShardStorage::new(parts.log, parts.pool, parts.data_dir),
            metrics: parts.metrics,
            clients: Clients::default(),
            peers: PeerBrokers::default(),
            produce_forwarding: ProduceForwarding::default(),
            moves: ShardMoves::default(),
            housekeeping: Housekeeping::new(),
            scrub_stats: ScrubStats::default(),
            backfills: Backfills::new(),
            tiering: OnceCell::new(),
            has_accept_failed: Cell::new(false),
        })
    }

    #[inline]
    pub(super) fn id(&self) -> ShardId {
        self.ownership.shard
    }

    /// The number of shards in this broker.
    #[inline]
    pub(super) fn shards(&self) -> u16 {
        self.ownership.shards
    }

    #[inline]
    pub(super) fn broker_id(&self) -> BrokerId {
        self.ownership.broker
    }

    #[inline]
    pub(super) fn ownership(&self) -> &ShardOwnership {
        &self.ownership
    }

    /// The shard of this broker that has the partition, or would have its replica.
    #[inline]
    pub(super) fn owner_of(&self, id: TopicPartition) -> ShardId {
        self.metadata
            .with_image(|image| self.ownership.owner_in(image, id))
    }

    #[inline]
    pub(super) fn image(&self) -> LocalImage {
        self.metadata.image()
    }

    /// Until this is true, the image may date from the previous run and topic settings may be
    /// stale.
    pub(super) fn is_registered(&self) -> bool {
        self.ownership().is_registered(&self.image())
    }

    /// Resolves when this broker [is registered](Self::is_registered).
    pub(super) async fn registered(&self) {
        while !self.is_registered() {
            self.metadata.changed().await;
        }
    }

    /// Closes every partition, completing its accepted requests, and then the log.
    pub(super) async fn close_logs(&self) -> Result<(), LogError> {
        self.storage.log().begin_close();
        self.peers.replication().close();
        self.coordinators.producer_ids().close();
        self.housekeeping.stop().await;
        // Do this first: the coordinators wait for their appends when they close.
        let open = self.replicas.open();
        open.iter().for_each(|it| it.stop_waiting_for_others());
        self.coordinators.close().await;
        self.replicas.close().await;
        self.storage.log().close().await
    }
}
