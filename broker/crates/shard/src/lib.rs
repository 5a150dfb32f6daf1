//! Everything one core owns, and the way from a request to the partition it is about.
//!
//! A shard is one thread's worth of broker: partitions, their log and journal, buffers, metrics
//! and the connections its listener serves. All of it is `Rc` and `Cell`; other cores reach it
//! only through the mesh ([`message::ShardMessage`]), and it reaches them only through its forwarders
//! (`forwarder::Forwarder`), which are bounded.
//!
//! Listeners hold a [`Router`]. Which shard owns a partition is computed from its id and the
//! number of shards ([`corelog_metadata::shard_of`]); it is stored nowhere.
//!
//! The shard follows the metadata: for each image it gives its partitions their roles (`roles`), deletes
//! and opens some (`ownership`), and only then acknowledges the image, so that whoever created a topic finds it
//! on every shard.

pub mod canary;
mod cluster;
mod compaction;
mod condition;
mod connection_limit;
mod coordinator;
mod damaged_copies;
mod figures;
mod foreign_epochs;
mod forwarder;
#[cfg(test)]
mod forwarder_tests;
mod groups;
mod hand_offs;
mod hand_overs;
mod housekeeping;
#[cfg(test)]
mod image_tests;
mod in_sync_changes;
mod leadership;
mod ledger;
mod log_reports;
mod message;
mod near_reads;
mod ownership;
#[cfg(test)]
mod ownership_tests;
mod partitions;
mod peers;
mod pending_produce;
mod postponed;
mod producer_ids;
mod quarantine;
mod replica_logs;
mod roles;
mod router;
mod sent;
mod serve;
mod setting_aside;
mod snapshot;
mod state;
#[doc(hidden)]
pub mod testing;
mod transactions;
pub mod witness;

pub use cluster::metadata_seat;
pub use condition::ShardCondition;
pub use connection_limit::{ConnectionLimit, ConnectionPermit};
pub use groups::OffsetsTopicOptions;
pub use message::{HandedOff, Listening, ShardMessage, StopPhase, StopReply};
pub use near_reads::Reader;
pub use pending_produce::{Crowded, PendingProduce};
pub use replica_logs::ReplicaLogs;
pub use router::Router;
pub use serve::StopRequest;
pub use state::ShardParts;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_log::{LogError, Recovered};
use corelog_metadata::MetadataImage;
use corelog_runtime::latest::Subscriber;
use corelog_runtime::{Progress, queue, spawn};
use futures_util::future::LocalBoxFuture;

use state::{ShardState, Start};

/// One shard, as the broker starts and stops it.
pub struct Shard(Rc<ShardState>);

impl Shard {
    pub fn new(parts: ShardParts) -> Self {
        Self(ShardState::new(parts))
    }

    pub fn router(&self) -> Router {
        Router {
            shard: Rc::clone(&self.0),
        }
    }

    /// Opens the partitions that `image` gives to this shard, as the start found them, and tells
    /// `progress` of each. It leads none of them before an image holds the registration of this start.
    pub fn open_partitions<'a>(
        &'a self,
        image: Arc<MetadataImage>,
        recovered: &'a Recovered,
        progress: &'a Progress,
    ) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let start = Start {
                recovered,
                progress,
            };
            self.0.apply(image, Some(start)).await;
        })
    }

    /// Follows the metadata from now on, and tells the controller of each image when all that it
    /// changes here is done.
    pub fn follow(&self, images: Subscriber<MetadataImage>) {
        let shard = Rc::clone(&self.0);
        spawn(async move { shard.follow(images).await }).detach();
    }

    /// Has the cluster raise leader epochs that records from another cluster are ahead of. What is opened
    /// later is looked after by itself.
    pub fn raise_leader_epochs(&self) {
        self.0.raise_leader_epochs();
    }

    /// Compacts logs in the background, looking for work after every `backoff` without any.
    pub fn compact_logs(&self, backoff: Duration) {
        spawn(compaction::compact_logs(Rc::clone(&self.0), backoff)).detach();
    }

    /// Has every partition's old segments looked at once in `interval`, until the logs close.
    pub fn keep_house(&self, interval: Duration) {
        self.0.keep_house(interval);
    }

    /// Serves the other shards and the control thread. The steps of the broker's stop come out.
    pub fn serve(&self) -> queue::Receiver<StopRequest> {
        let (stops, stop_requests) = queue::bounded(1);
        spawn(serve::serve(Rc::clone(&self.0), stops)).detach();
        spawn(transactions::answer_questions(self.router())).detach();
        spawn(hand_overs::make_hand_overs(Rc::clone(&self.0))).detach();
        stop_requests
    }

    /// Closes every partition, then the log; everything taken before is answered.
    pub fn close_logs(&self) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move { self.0.close_logs().await })
    }

    /// Also after a stop that found no room on the disk, which is no error, and may lose what was only in memory.
    pub fn has_log_failed(&self) -> bool {
        self.0.log.failure().is_some()
    }

    /// Resolves when the logs have ended: with the error, if files of them have disappeared and there are other brokers
    /// to copy from. A single broker had better keep serving what it still has open.
    pub fn lost_files(&self) -> impl Future<Output = Option<String>> + use<> {
        let shard = Rc::clone(&self.0);
        async move {
            let failure = shard.log.failed().await;
            let can_rejoin = shard.image().brokers.len() > 1;
            (failure.is_missing_file() && can_rejoin).then(|| failure.to_string())
        }
    }

    /// Nothing of this shard starts a task any more: its executor is about to end.
    pub fn end(&self) {
        self.0.close_forwarders();
    }
}

/// The simulations do little but allocate.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
