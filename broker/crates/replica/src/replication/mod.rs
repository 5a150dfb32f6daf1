//! The streams on which one shard gives its logs to followers, and copies those of its leaders.
//!
//! A follower's shard dials the leader's shard. One connection carries all partitions that the two share, and one
//! frame what all of them got meanwhile. The follower says from where, and grants credit; it never asks twice.
//!
//! | at the leader | |
//! |---|---|
//! | `leading` | the partitions that are led here, and the changes of their in-sync sets |
//! | `feeder` | one connection: when it reads, and when it writes |
//! | `feeds` | its partitions: what a follower's word does, and what the next frame holds |
//! | `far` | who is catching up, and the reads from the disk |
//!
//! | at the follower | |
//! |---|---|
//! | `following` | which connection carries which partition |
//! | `link` | one connection: dialling, reading and writing |
//! | `followed` | its partitions: what the leader's word does, and what the next frame holds |
//! | `share_budget` | the memory for what is received and not appended yet |
//! | `lost_leaders` | whose stream has just broken |
//!
//! What is compared, cut, appended and committed is the partition's decision. Nothing is done for a partition that
//! has no news, and a shard without replicated partitions has no task here.
//!
//! Formats: `protocol/docs/peers.md`.

mod damaged;
mod far;
mod feeder;
mod feeds;
mod followed;
mod following;
mod leading;
mod link;
mod lost_leaders;
mod messages;
mod share_budget;
#[cfg(test)]
mod tests;
mod throttle;

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_config::BrokerConfig;
use corelog_log::ShardLog;
use corelog_metadata::MetadataImage;
use corelog_peer::{Peers, Stream};
use corelog_protocol::{BrokerId, LeaderEpoch, RouteHint};
use corelog_runtime::{Instant, ShutdownSignal, now};
use corelog_telemetry::log_limit::LogLimit;
use corelog_telemetry::metrics::{Lags, ShardMetrics};
use corelog_types::TopicPartition;
use futures_util::future::LocalBoxFuture;

pub use damaged::{Damaged, Harm};
pub use lost_leaders::SUCCESSION;
pub use throttle::Throttles;

use crate::partition::{InSyncChange, Partition};
use following::Following;
use leading::Leading;
use lost_leaders::LostLeaders;

/// One shard's part in replication. It does nothing before it is started.
#[derive(Default)]
pub struct Replication(OnceCell<Started>);

struct Started {
    home: Rc<Home>,
    leading: Rc<Leading>,
    following: Rc<Following>,
}

/// What replication needs of its shard.
pub struct ReplicationParts {
    pub broker: BrokerId,
    pub peers: Rc<Peers>,
    pub log: ShardLog,
    pub metrics: Rc<ShardMetrics>,
    pub damaged: Rc<Damaged>,
    pub throttles: Arc<Throttles>,
    /// `replica.lag.time.max.ms`
    pub lag_max: Duration,
    /// See [`share_budget_of`].
    pub share_budget: usize,
}

/// The part of `shard.memory.bytes` for what a follower has received and not appended yet.
pub fn share_budget_of(config: &BrokerConfig) -> usize {
    config.shard_memory_bytes.as_usize() / 8
}

/// What both ends have in common.
struct Home {
    parts: ReplicationParts,
    image: RefCell<Arc<MetadataImage>>,
    closing: ShutdownSignal,
    lost_leaders: RefCell<LostLeaders>,
    log_limit: RefCell<LogLimit>,
}

/// What a replica has to do with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duty {
    /// It leads others in this epoch.
    Feed(LeaderEpoch),
    Follow(RouteHint, LeaderEpoch),
}

impl Replication {
    /// Once, before any partition has a duty.
    pub fn start(&self, parts: ReplicationParts, image: Arc<MetadataImage>) {
        let home = Rc::new(Home {
            parts,
            image: RefCell::new(image),
            closing: ShutdownSignal::new(),
            lost_leaders: RefCell::default(),
            log_limit: RefCell::default(),
        });
        self.0.get_or_init(|| Started {
            leading: Leading::new(Rc::clone(&home)),
            following: Following::new(Rc::clone(&home)),
            home,
        });
    }

    /// Takes the image by which duties are given from now on.
    pub fn set_image(&self, image: &Arc<MetadataImage>) {
        let Some(started) = self.running() else {
            return;
        };
        let broker_epoch = started.home.broker_epoch();
        started.home.image.replace(Arc::clone(image));
        if started.home.broker_epoch() != broker_epoch {
            started.following.dial_anew();
        }
        started.leading.review_soon();
    }

    /// To be called in the very turn in which a partition takes its role: a stream that confirmed an epoch after
    /// that would leave its leader certain of what is over.
    pub fn assign(&self, id: TopicPartition, partition: &Rc<Partition>, duty: Option<Duty>) {
        let Some(started) = self.running() else {
            return;
        };
        match duty {
            Some(Duty::Feed(epoch)) => {
                started.following.remove(id);
                started.leading.lead(id, partition, epoch);
            }
            // With its old log it must not join a set again.
            Some(Duty::Follow(..)) if started.home.parts.damaged.contains(id) => self.remove(id),
            Some(Duty::Follow(leader, epoch)) => {
                started.leading.remove(id);
                started.following.follow(id, partition, leader, epoch);
            }
            None => self.remove(id),
        }
    }

    /// The partition has no duty any more, or leaves the shard.
    pub fn remove(&self, id: TopicPartition) {
        if let Some(started) = self.running() {
            started.leading.remove(id);
            started.following.remove(id);
        }
    }

    /// A read has found a follower's log damaged. It follows no more, and is set aside.
    pub fn give_up(&self, id: TopicPartition, reason: &str) {
        if let Some(started) = self.running() {
            started.following.remove(id);
            started.home.note_damaged(id, reason);
        }
    }

    /// Serves a follower's stream until it ends.
    pub fn feed(&self, stream: Stream) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.feed_unboxed(stream))
    }

    async fn feed_unboxed(&self, stream: Stream) {
        if let Some(started) = self.running() {
            let fed = feeder::feed(Rc::clone(&started.leading), stream);
            started.home.until_closing(fed).await;
        }
    }

    /// Waits for changes of in-sync sets, and takes up to `most` of them. One that no image has ended comes again.
    /// `None` once the shard closes.
    pub async fn proposals(&self, most: usize) -> Option<Vec<(TopicPartition, InSyncChange)>> {
        let started = self.running()?;
        let proposals = started.leading.proposals(most);
        started.home.until_closing(proposals).await
    }

    /// Of each broker that follows something here: the bytes that it lacks, and the longest time that it is behind.
    pub fn lags(&self) -> Lags {
        let lags = self.running().map(|started| started.leading.lags());
        lags.unwrap_or_default()
    }

    /// Whether `matters` holds for a leader whose stream has broken less than [`SUCCESSION`] ago, and is not back.
    pub fn has_just_lost(&self, matters: impl FnMut(BrokerId) -> bool) -> bool {
        self.running()
            .is_some_and(|it| it.home.lost_leaders.borrow().at(now()).any(matters))
    }

    /// When the latest stamp was sent that any follower has echoed.
    pub fn last_echo(&self) -> Option<Instant> {
        self.running()?.leading.last_echo.get()
    }

    /// Ends all streams, for good.
    pub fn close(&self) {
        if let Some(started) = self.running() {
            started.home.closing.trigger();
            started.following.close();
            started.leading.close();
        }
    }

    fn running(&self) -> Option<&Started> {
        self.0.get().filter(|it| !it.home.closing.triggered())
    }
}

/// Links and their tasks hold on to each other.
impl Drop for Replication {
    fn drop(&mut self) {
        self.close();
    }
}

impl Home {
    fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.image.borrow())
    }

    fn metrics(&self) -> &ShardMetrics {
        &self.parts.metrics
    }

    /// Of this broker's last registration.
    fn broker_epoch(&self) -> Option<i64> {
        let image = self.image.borrow();
        Some(image.brokers.get(&self.parts.broker)?.broker_epoch)
    }

    fn note_damaged(&self, id: TopicPartition, reason: &str) {
        if self.parts.damaged.note(id, Harm::Damaged) {
            tracing::error!(
                partition = self.name_of(id),
                reason,
                "the replica is damaged: it is copied anew as soon as another one holds all that is committed"
            );
        }
    }

    /// Thousands of partitions may have the same trouble.
    fn warn(&self, words: std::fmt::Arguments<'_>) {
        if let Some(suppressed) = self.log_limit.borrow_mut().allow(now()) {
            tracing::warn!(suppressed, "{words}");
        }
    }

    /// A partition as operators know it: by its folder.
    fn name_of(&self, id: TopicPartition) -> String {
        let image = self.image.borrow();
        let topic = image.topic_by_id(id.topic_id);
        topic.map_or_else(|| id.to_string(), |it| it.partition_folder(id.partition))
    }

    async fn until_closing<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let closing = async {
            self.closing.wait().await;
            None
        };
        first_of(closing, async { Some(work.await) }).await
    }
}

/// Runs both until one ends. If both can, it is the first.
async fn first_of<T>(first: impl Future<Output = T>, second: impl Future<Output = T>) -> T {
    let (first, second) = (std::pin::pin!(first), std::pin::pin!(second));
    let ended = futures_util::future::select(first, second).await;
    ended.factor_first().0
}
