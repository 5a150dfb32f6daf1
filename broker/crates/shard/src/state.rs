//! The state of one shard.

use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_coordinator::group::coordinator::CoordinatorConfig;
use corelog_coordinator::transaction::TransactionConfig;
use corelog_log::{LogError, ShardLog};
use corelog_metadata::{BrokerDefaults, Incarnation, MetadataImage};
use corelog_protocol::{BrokerId, ShardId};
use corelog_replica::partition::VerificationQueue;
use corelog_replica::replication::{Damaged, Replication};
use corelog_runtime::{BufferPool, MeshPort, Notify, Semaphore, ShutdownSignal, Task, spawn};
use corelog_telemetry::metrics::ShardMetrics;
use futures_util::{StreamExt, stream};

use super::connection_migration::MigrationQueues;
use super::deferred_opens::DeferredOpens;
use super::foreign_epochs::ForeignEpochs;
use super::forwarders::Forwarders;
use super::groups::{GroupCoordinators, OffsetsTopicOptions};
use super::housekeeping::run_housekeeping;
use super::message::ShardMessage;
use super::ownership::ShardOwnership;
use super::peers::PeerBrokers;
use super::producer_ids::ProducerIds;
use super::quarantine::QuarantineListing;
use super::replicas::Replicas;
use super::sent::ForwardedFetches;
use super::transactions::TransactionCoordinators;

pub(crate) struct ShardState {
    pub(super) id: ShardId,
    pub(super) shards: u16,
    pub(super) broker_id: BrokerId,
    incarnation: Incarnation,
    pub(super) mesh: Rc<MeshPort<ShardMessage>>,
    pub(super) forwarders: Forwarders,
    pub(super) replicas: Replicas,
    pub(super) deferred_opens: DeferredOpens,
    pub(super) foreign_epochs: ForeignEpochs,
    /// Held while partitions are opened or deleted.
    pub(super) changing: Semaphore,
    pub(super) groups: GroupCoordinators,
    pub(super) transactions: TransactionCoordinators,
    pub(super) image: RefCell<Arc<MetadataImage>>,
    pub(super) image_changed: Notify,
    pub(super) log: ShardLog,
    pub(super) pool: BufferPool,
    pub(super) data_dir: PathBuf,
    pub(super) metrics: Rc<ShardMetrics>,
    pub(super) sent_elsewhere: ForwardedFetches,
    pub(super) mailbox_commands: usize,
    pub(super) connection_migration: MigrationQueues,
    pub(super) others: PeerBrokers,
    pub(super) replication: Replication,
    pub(super) damaged: Rc<Damaged>,
    pub(super) quarantine: QuarantineListing,
    pub(super) producer_ids: ProducerIds,
    /// Transaction verifications requested by this shard's partitions.
    pub(super) verification_queue: Rc<VerificationQueue>,
    housekeeping: RefCell<Option<Task<()>>>,
    housekeeping_ends: ShutdownSignal,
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
    pub mailbox_commands: usize,
    /// `shard.mesh.messages`
    pub mesh_messages: usize,
    pub coordinators: CoordinatorConfig,
    pub offsets_topic: OffsetsTopicOptions,
    pub transactions: TransactionConfig,
}

impl ShardState {
    pub(super) fn new(parts: ShardParts) -> Rc<Self> {
        let mesh = Rc::new(parts.mesh);
        Rc::new(Self {
            id: parts.id,
            shards: parts.shards,
            broker_id: parts.broker_id,
            incarnation: parts.incarnation,
            forwarders: Forwarders::new(&mesh, &parts.metrics, parts.shards, parts.mesh_messages),
            mesh,
            replicas: Replicas::default(),
            deferred_opens: DeferredOpens::default(),
            foreign_epochs: ForeignEpochs::default(),
            changing: Semaphore::new(1),
            groups: GroupCoordinators::new(parts.coordinators, parts.offsets_topic),
            transactions: TransactionCoordinators::new(parts.transactions),
            image: RefCell::new(Arc::new(MetadataImage::empty(parts.defaults))),
            image_changed: Notify::new(),
            log: parts.log,
            pool: parts.pool,
            data_dir: parts.data_dir,
            metrics: parts.metrics,
            sent_elsewhere: ForwardedFetches::default(),
            mailbox_commands: parts.mailbox_commands,
            connection_migration: MigrationQueues::default(),
            others: PeerBrokers::default(),
            replication: Replication::default(),
            damaged: Rc::default(),
            quarantine: QuarantineListing::default(),
            producer_ids: ProducerIds::default(),
            verification_queue: Rc::default(),
            housekeeping: RefCell::default(),
            housekeeping_ends: ShutdownSignal::new(),
        })
    }

    pub(super) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.image.borrow())
    }

    /// Until this is true, the image may date from the previous run and topic settings may be
    /// stale.
    pub(super) fn is_registered(&self) -> bool {
        self.owner().is_registered(&self.image())
    }

    /// Resolves when this broker [is registered](Self::is_registered).
    pub(super) async fn registered(&self) {
        while !self.is_registered() {
            self.image_changed.notified().await;
        }
    }

    pub(super) fn owner(&self) -> ShardOwnership {
        ShardOwnership {
            broker: self.broker_id,
            incarnation: self.incarnation,
            shard: self.id,
            shards: self.shards,
        }
    }

    /// Starts the housekeeping task. Must be called only once.
    pub(super) fn run_housekeeping(self: &Rc<Self>, interval: Duration) {
        assert!(
            self.housekeeping.borrow().is_none(),
            "housekeeping is started once"
        );
        let ends = self.housekeeping_ends.clone();
        let task = spawn(run_housekeeping(Rc::clone(self), interval, ends));
        *self.housekeeping.borrow_mut() = Some(task);
    }

    /// Closes every partition, completing its accepted requests, and then the log.
    pub(super) async fn close_logs(&self) -> Result<(), LogError> {
        self.log.begin_close();
        self.replication.close();
        self.producer_ids.close();
        self.housekeeping_ends.trigger();
        let housekeeping = self.housekeeping.borrow_mut().take();
        if let Some(housekeeping) = housekeeping {
            housekeeping.await;
        }
        // Do this first: the coordinators wait for their appends when they close.
        let open = self.replicas.open();
        open.iter().for_each(|it| it.stop_waiting_for_others());
        self.transactions.close().await;
        self.groups.close().await;
        stream::iter(self.replicas.open())
            .for_each_concurrent(None, |partition| async move { partition.close().await })
            .await;
        self.log.close().await
    }
}
