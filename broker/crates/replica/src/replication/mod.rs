//! The replication transport: streams between one shard and its leaders and followers on other
//! brokers.
//!
//! Replication is push-based, unlike Kafka's replica fetcher. The follower's shard connects to the
//! leader's shard, opens a *session* for each partition at its log end offset, and grants credit in
//! bytes. One connection carries all partitions that the two shards share, and each frame batches
//! their new data.
//!
//! | leader side | |
//! |---|---|
//! | `leading` | the partitions led here, and their ISR checks |
//! | `follower_connection` | one connection's read and write loops |
//! | `leader_sessions` | its sessions: handles reports, fills frames |
//! | `catch_up` | stream priorities and paced disk reads |
//! | `copy_pacer`, `copy_rate` | pace catch-up streams by the network's queueing delay |
//!
//! | follower side | |
//! |---|---|
//! | `following` | maps partitions to connections |
//! | `link` | one connection: connect, read and write; paces the appends of a catch-up |
//! | `follower_sessions` | its sessions: applies leader messages, generates reports |
//! | `receive_budget` | memory for data received but not yet appended |
//! | `lost_leaders` | leaders whose stream has just failed |
//!
//! The partition makes all decisions about divergence, truncation, appends and commits. Idle
//! partitions cost nothing, and a shard without replicated partitions runs no task here.
//!
//! Wire format: `protocol/docs/peers.md`.
//!
//! Frames hold plain items, because their order matters across kinds, and FlatBuffers would need
//! unions for every produce. A new field therefore needs a new stream version and feature level.
//! Any error ends a partition's session, and the next session begins with a divergence check, so
//! there is only one path of recovery.

mod catch_up;
mod copy_pacer;
mod copy_rate;
mod damaged;
mod follower_connection;
mod follower_sessions;
mod following;
mod leader_sessions;
mod leading;
mod link;
mod lost_leaders;
mod messages;
mod receive_budget;
#[cfg(test)]
mod tests;
mod throttle;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_log::ShardLog;
use corelog_metadata::MetadataImage;
use corelog_peer::{Peers, Stream};
use corelog_protocol::{BrokerId, LeaderEpoch, RouteHint, ShardId};
use corelog_runtime::{ShutdownSignal, now};
use corelog_telemetry::log_rate_limiter::LogRateLimiter;
use corelog_telemetry::metrics::{FollowerLags, ShardMetrics};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

pub use copy_pacer::{ProbeDelay, ProbeDelayResponse};
pub use damaged::{Damaged, ReplicaFault};
pub use lost_leaders::FAILOVER_WAIT;
pub use throttle::Throttles;

use crate::partition::{IsrChange, Partition};
use following::FollowerLinks;
use leading::LeaderPartitions;
use lost_leaders::LostLeaders;

/// One shard's replication service. Inert until it is started.
#[derive(Default)]
pub struct Replication(OnceCell<Started>);

struct Started {
    context: Rc<ReplicationContext>,
    leading: Rc<LeaderPartitions>,
    following: Rc<FollowerLinks>,
}

/// The shard's resources and settings that replication uses.
pub struct ReplicationParts {
    pub broker: BrokerId,
    pub peers: Rc<Peers>,
    pub log: ShardLog,
    pub metrics: Rc<ShardMetrics>,
    pub damaged: Rc<Damaged>,
    pub throttles: Arc<Throttles>,
    /// `replica.lag.time.max.ms`
    pub lag_max: Duration,
    /// See [`receive_budget_of`].
    pub receive_budget: usize,
    /// The other shard of this broker to which a follower of a moved partition is sent.
    pub other_owner: Box<dyn Fn(TopicPartition) -> Option<ShardId>>,
}

/// The part of `shard.memory.bytes` for what a follower has received and not appended yet.
pub fn receive_budget_of(config: &BrokerConfig) -> usize {
    config.shard_memory_bytes.as_usize() / 8
}

/// One shard's handle to an image. A clone does not write to the count that all shards share.
pub type LocalImage = Rc<Arc<MetadataImage>>;

/// State shared by the leader and follower sides.
struct ReplicationContext {
    parts: ReplicationParts,
    /// Added to `lag_max` while most brokers' disks are slow.
    disk_allowance: Cell<Duration>,
    image: RefCell<LocalImage>,
    closing: ShutdownSignal,
    lost_leaders: RefCell<LostLeaders>,
    log_rate_limiter: RefCell<LogRateLimiter>,
}

/// A replica's role in replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicationRole {
    /// Serve followers in this epoch.
    Lead(LeaderEpoch),
    Follow(RouteHint, LeaderEpoch),
}

impl Replication {
    /// Must be called once, before any partition is assigned a role.
    pub fn start(&self, parts: ReplicationParts, image: Arc<MetadataImage>) {
        assert!(self.0.get().is_none(), "replication is started once");
        let context = Rc::new(ReplicationContext {
            parts,
            disk_allowance: Cell::default(),
            image: RefCell::new(Rc::new(image)),
            closing: ShutdownSignal::new(),
            lost_leaders: RefCell::default(),
            log_rate_limiter: RefCell::default(),
        });
        self.0.get_or_init(|| Started {
            leading: LeaderPartitions::new(Rc::clone(&context)),
            following: FollowerLinks::new(Rc::clone(&context)),
            context,
        });
    }

    /// Sets the metadata image that subsequent role assignments come from.
    pub fn set_image(&self, image: &Arc<MetadataImage>) {
        let Some(started) = self.running() else {
            return;
        };
        let broker_epoch = started.context.broker_epoch();
        started.context.image.replace(Rc::new(Arc::clone(image)));
        if started.context.broker_epoch() != broker_epoch {
            started.following.reconnect_all();
        }
        started.leading.check_changed_isrs();
    }

    /// Must be called when the partition changes role, without yielding in between. Otherwise a
    /// stream could still confirm the old epoch and renew a deposed leader's lease.
    pub fn assign(
        &self,
        id: TopicPartition,
        partition: &Rc<Partition>,
        replication_role: Option<ReplicationRole>,
    ) {
        let Some(started) = self.running() else {
            return;
        };
        match replication_role {
            Some(ReplicationRole::Lead(epoch)) => {
                started.following.remove(id);
                started.leading.lead(id, partition, epoch);
            }
            // A faulty replica must not rejoin the ISR with its old log.
            Some(ReplicationRole::Follow(..)) if started.context.parts.damaged.contains(id) => {
                self.remove(id)
            }
            Some(ReplicationRole::Follow(leader, epoch)) => {
                started.leading.remove(id);
                started.following.follow(id, partition, leader, epoch);
            }
            None => self.remove(id),
        }
    }

    /// Gives followers this much longer to catch up, because most brokers' disks are slow.
    #[doc(hidden)]
    pub fn set_disk_allowance(&self, allowance: Duration) {
        if let Some(started) = self.running() {
            started.context.disk_allowance.set(allowance);
        }
    }

    /// What to add to a timeout that covers another broker's fsyncs.
    #[doc(hidden)]
    pub fn disk_allowance(&self) -> Duration {
        self.running()
            .map_or(Duration::ZERO, |it| it.context.disk_allowance.get())
    }

    /// Stops replicating a partition.
    pub fn remove(&self, id: TopicPartition) {
        if let Some(started) = self.running() {
            started.leading.remove(id);
            started.following.remove(id);
        }
    }

    /// Must be called when [`ReplicationParts::other_owner`] may have a new result.
    pub fn owners_changed(&self) {
        if let Some(started) = self.running() {
            started.leading.begin_generation();
        }
    }

    /// Whether a follower's leader has yet to leave the shard from which the metadata has moved it.
    pub fn awaits_leader_move(&self, id: TopicPartition) -> bool {
        self.running()
            .is_some_and(|it| it.following.awaits_leader_move(id))
    }

    /// Resolves when [that wait](Self::awaits_leader_move) ends for any partition.
    pub async fn leader_moved(&self) {
        match self.running() {
            Some(started) => started.following.leader_moved.notified().await,
            None => std::future::pending().await,
        }
    }

    /// Numbers later sessions from at least `least`, and returns the next number. A leader takes a
    /// lower number for a late session, so a shard continues those of a follower that moves to it.
    pub fn raise_session_number(&self, least: u64) -> u64 {
        self.running().map_or(least, |started| {
            let next = &started.following.next_session_id;
            next.update(|it| it.max(least));
            next.get()
        })
    }

    /// Stops following and schedules the replica's quarantine, because its log cannot be repaired.
    pub fn give_up(&self, id: TopicPartition, reason: &str) {
        if let Some(started) = self.running() {
            started.following.remove(id);
            started.context.report_corrupt(id, reason);
        }
    }

    /// Serves a follower's stream until it ends.
    pub fn feed(&self, stream: Stream) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.feed_unboxed(stream))
    }

    async fn feed_unboxed(&self, stream: Stream) {
        if let Some(started) = self.running() {
            let fed = follower_connection::feed(Rc::clone(&started.leading), stream);
            started.context.until_closing(fed).await;
        }
    }

    /// Waits for proposed ISR changes and takes up to `most`. A proposal recurs until an image
    /// resolves it. Returns `None` once the shard closes.
    pub async fn proposals(&self, most: usize) -> Option<Vec<(TopicPartition, IsrChange)>> {
        let started = self.running()?;
        let proposals = started.leading.proposals(most);
        started.context.until_closing(proposals).await
    }

    /// For each follower broker: its total lag in bytes and its maximum lag in time.
    pub async fn lags(&self) -> FollowerLags {
        match self.running() {
            Some(started) => started.leading.lags().await,
            None => FollowerLags::default(),
        }
    }

    /// Whether `matters` holds for any leader whose stream failed within [`FAILOVER_WAIT`] and has not
    /// reconnected.
    pub fn has_recently_lost_leader(&self, matters: impl FnMut(BrokerId) -> bool) -> bool {
        self.running()
            .is_some_and(|it| it.context.lost_leaders.borrow().at(now()).any(matters))
    }

    /// Closes all streams permanently.
    pub fn close(&self) {
        if let Some(started) = self.running() {
            started.context.closing.trigger();
            started.following.close();
            started.leading.close();
        }
    }

    fn running(&self) -> Option<&Started> {
        self.0.get().filter(|it| !it.context.closing.triggered())
    }
}

/// Breaks the reference cycles between links and their tasks.
impl Drop for Replication {
    fn drop(&mut self) {
        self.close();
    }
}

impl ReplicationContext {
    fn image(&self) -> LocalImage {
        Rc::clone(&self.image.borrow())
    }

    fn metrics(&self) -> &ShardMetrics {
        &self.parts.metrics
    }

    /// The epoch of this broker's latest registration.
    fn broker_epoch(&self) -> Option<i64> {
        let image = self.image.borrow();
        Some(image.brokers.get(&self.parts.broker)?.broker_epoch)
    }

    fn report_corrupt(&self, id: TopicPartition, reason: &str) {
        if self.parts.damaged.record(id, ReplicaFault::Damaged) {
            tracing::error!(
                partition = self.name_of(id),
                reason,
                "the replica is corrupt: it will be recopied once another replica holds all \
                 committed records"
            );
        }
    }

    /// Whether the partition takes no `acks=all` produces until a follower has caught up.
    fn is_below_min_isr(&self, id: TopicPartition) -> bool {
        let image = self.image.borrow();
        let partition = image.partition(id.topic_id, id.partition);
        partition.is_some_and(|(topic, it)| it.in_sync_replicas.len() < topic.min_in_sync(it))
    }

    /// Whether a reassignment is adding the broker's replica.
    fn is_being_added(&self, id: TopicPartition, broker: BrokerId) -> bool {
        let image = self.image.borrow();
        let partition = image.partition(id.topic_id, id.partition);
        partition.is_some_and(|(_, it)| it.adding.contains(&broker))
    }

    /// Logs a rate-limited warning: thousands of partitions may hit the same fault.
    fn warn(&self, message: std::fmt::Arguments<'_>) {
        if let Some(suppressed) = self.log_rate_limiter.borrow_mut().allow(now()) {
            tracing::warn!(suppressed, "{message}");
        }
    }

    /// The partition's `topic-index` name, for log messages.
    fn name_of(&self, id: TopicPartition) -> String {
        let image = self.image.borrow();
        let topic = image.topic_by_id(id.topic_id);
        topic.map_or_else(|| id.to_string(), |it| it.partition_dir_name(id.partition))
    }

    async fn until_closing<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let closing = async {
            self.closing.wait().await;
            None
        };
        first_of(closing, async { Some(work.await) }).await
    }
}

/// Returns the output of whichever future completes first, preferring `first`.
async fn first_of<T>(first: impl Future<Output = T>, second: impl Future<Output = T>) -> T {
    let (first, second) = (std::pin::pin!(first), std::pin::pin!(second));
    let ended = futures_util::future::select(first, second).await;
    ended.factor_first().0
}
