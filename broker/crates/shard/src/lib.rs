//! The state that one shard owns, and the routing of requests to partitions.
//!
//! A shard is one thread of the broker, with its own partitions, log, journal, buffers, metrics and
//! connections. Its state is `Rc` and `Cell`. Other threads reach it only through the mesh
//! ([`message::ShardMessage`]), and it sends them requests through bounded forwarders
//! (`forwarder::Forwarder`).
//!
//! Listeners hold a [`Router`]. A partition's shard is computed from its id and the shard count
//! ([`crate::metadata::shard_of`]), and is never stored.
//!
//! For each metadata image the shard updates its partitions' roles (`roles`), deletes and opens
//! partitions (`ownership`), and only then acknowledges the image. A client that has created a
//! topic therefore finds it on every shard.

pub(crate) mod canary;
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
#[cfg(test)]
pub(crate) mod one_topic;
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
mod transactions;

pub(crate) use cluster::metadata_seat;
pub(crate) use condition::ShardCondition;
pub(crate) use connection_limit::{ConnectionLimit, ConnectionPermit};
pub(crate) use groups::OffsetsTopicOptions;
pub(crate) use message::{HandedOff, Listening, ShardMessage, StopPhase, StopReply};
pub(crate) use near_reads::Reader;
pub(crate) use pending_produce::{Crowded, PendingProduce};
pub(crate) use replica_logs::ReplicaLogs;
pub(crate) use router::Router;
pub(crate) use serve::StopRequest;
pub(crate) use state::ShardParts;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::log::{LogError, Recovered};
use crate::metadata::MetadataImage;
use crate::runtime::latest::Subscriber;
use crate::runtime::{Progress, queue, spawn};
use state::{ShardState, Start};

/// The handle through which the broker starts and stops a shard.
pub(crate) struct Shard(Rc<ShardState>);

impl Shard {
    pub(crate) fn new(parts: ShardParts) -> Self {
        Self(ShardState::new(parts))
    }

    pub(crate) fn router(&self) -> Router {
        Router {
            shard: Rc::clone(&self.0),
        }
    }

    /// Opens this shard's partitions in `image` from their recovered state, reporting each to
    /// `progress`. None becomes leader until an image contains this incarnation's registration.
    pub(crate) async fn open_partitions(
        &self,
        image: Arc<MetadataImage>,
        recovered: &Recovered,
        progress: &Progress,
    ) {
        let start = Start {
            recovered,
            progress,
        };
        self.0.apply(image, Some(start)).await;
    }

    /// Starts applying metadata images, acknowledging each to the metadata thread once it is fully
    /// applied.
    pub(crate) fn follow(&self, images: Subscriber<MetadataImage>) {
        let shard = Rc::clone(&self.0);
        spawn(async move { shard.follow(images).await }).detach();
    }

    /// Asks the controller to raise leader epochs that are behind imported records. This happens
    /// automatically for partitions opened later.
    pub(crate) fn raise_leader_epochs(&self) {
        self.0.raise_leader_epochs();
    }

    /// Starts the log cleaner, which sleeps for `backoff` when it has no work.
    pub(crate) fn compact_logs(&self, backoff: Duration) {
        spawn(compaction::compact_logs(Rc::clone(&self.0), backoff)).detach();
    }

    /// Starts the housekeeping task, which visits each partition once per `interval` until the logs
    /// close.
    pub(crate) fn keep_house(&self, interval: Duration) {
        self.0.keep_house(interval);
    }

    /// Starts serving mesh messages. Returns the queue of shutdown requests.
    pub(crate) fn serve(&self) -> queue::Receiver<StopRequest> {
        let (stops, stop_requests) = queue::bounded(1);
        spawn(serve::serve(Rc::clone(&self.0), stops)).detach();
        spawn(transactions::answer_questions(self.router())).detach();
        spawn(hand_overs::make_hand_overs(Rc::clone(&self.0))).detach();
        stop_requests
    }

    /// Closes every partition, completing its accepted requests, and then the log.
    pub(crate) async fn close_logs(&self) -> Result<(), LogError> {
        self.0.close_logs().await
    }

    /// Also true after a shutdown on a full disk, which returns no error but may lose data that was
    /// only in memory.
    pub(crate) fn has_log_failed(&self) -> bool {
        self.0.log.failure().is_some()
    }

    /// Resolves when the log has stopped. Yields the error if files have disappeared and there are
    /// other brokers to recopy them from. A single broker is better off serving the files it still
    /// has open.
    pub(crate) fn lost_files(&self) -> impl Future<Output = Option<String>> + use<> {
        let shard = Rc::clone(&self.0);
        async move {
            let failure = shard.log.failed().await;
            let can_rejoin = shard.image().brokers.len() > 1;
            (failure.is_missing_file() && can_rejoin).then(|| failure.to_string())
        }
    }

    /// Stops the shard from spawning tasks, because its executor is about to exit.
    pub(crate) fn end(&self) {
        self.0.close_forwarders();
    }
}
