//! The state that one shard owns, and the routing of requests to partitions.
//!
//! A shard is one thread of the broker, with its own partitions, log, journal, buffers, metrics and
//! connections. Its state is `Rc` and `Cell`. Other threads reach it only through the mesh
//! ([`threads::message::ShardMessage`]), and it sends them requests through bounded forwarders
//! (`threads::forwarder::Forwarder`).
//!
//! Listeners hold a [`Router`]. A partition's shard follows from its slot and the shard count
//! ([`corelog_metadata::shard_of`]). When the slot changes, the owner moves it (`shard_moves`).
//!
//! For each metadata image the shard updates its partitions' roles, opens partitions, and only then
//! acknowledges the image. A client that has created a topic therefore finds it on every shard.
//! Files are removed in the background.
//!
//! | modules | job |
//! |---|---|
//! | `routing`, `fetch`, `share` | requests for partitions |
//! | `coordination` | group and transaction coordinators |
//! | `images`, `shard_moves` | opening, moving and removing replicas |
//! | `leaders` | leases, ISR changes, transfers and elections |
//! | `repair`, `maintenance` | background work on logs |
//! | `threads`, `peers` | messages to this broker's other threads, and to other brokers |
//! | `reports` | health, load and metrics |

pub mod canary;
mod connection_limit;
mod coordination;
mod fetch;
mod images;
mod leaders;
mod maintenance;
pub mod observer;
mod peers;
mod repair;
mod replicas;
mod reports;
mod routing;
mod shard_moves;
pub mod share;
mod started_task;
mod state;
mod storage;
#[doc(hidden)]
pub mod testing;
mod threads;

pub use connection_limit::{ConnectionLimit, ConnectionPermit};
pub use coordination::groups::OffsetsTopicOptions;
pub use fetch::{FetchParams, FetchSession, RereadError, Reservation};
pub use images::metadata_cache::LocalImage;
pub use leaders::outdated::UnprovenLeaderships;
pub use reports::health::ShardHealth;
pub use reports::replica_logs::ReplicaLogs;
pub use routing::backpressure::Backpressure;
pub use routing::follower_fetch::Reader;
pub use routing::partition_requests::OffsetLookup;
pub use routing::produce_routing::ProduceRouting;
pub use routing::router::Router;
pub use state::ShardParts;
pub use threads::mesh::metadata_mesh_index;
pub use threads::message::{
    ConnectionState, ListenerKind, MigratedConnection, ShardMessage, StopPhase, StopReply,
};
pub use threads::serve::StopRequest;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use corelog_log::{LogError, Recovered};
use corelog_metadata::MetadataImage;
use corelog_runtime::latest::Subscriber;
use corelog_runtime::{Progress, queue, spawn};
use futures_util::future::LocalBoxFuture;

use images::apply::StartupContext;
use state::ShardState;

/// The handle through which the broker starts and stops a shard.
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

    /// Opens this shard's partitions in `image` from their recovered state, reporting each to
    /// `progress`. None becomes leader until an image contains this incarnation's registration.
    pub fn open_partitions<'a>(
        &'a self,
        image: Arc<MetadataImage>,
        recovered: &'a Recovered,
        progress: &'a Progress,
    ) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let start = StartupContext {
                recovered,
                progress,
            };
            self.0.apply(image, Some(start)).await;
        })
    }

    /// Starts applying metadata images, acknowledging each to the metadata thread once it is fully
    /// applied.
    pub fn follow(&self, images: Subscriber<MetadataImage>) {
        let shard = Rc::clone(&self.0);
        spawn(async move { shard.follow(images).await }).detach();
    }

    /// Asks the controller to raise leader epochs that are behind imported records. This happens
    /// automatically for partitions opened later.
    pub fn raise_leader_epochs(&self) {
        self.0.raise_leader_epochs();
    }

    /// Starts the log cleaner, which sleeps for `backoff` when it has no work.
    pub fn compact_logs(&self, backoff: Duration) {
        spawn(maintenance::compaction::compact_logs(
            Rc::clone(&self.0),
            backoff,
        ))
        .detach();
    }

    /// Starts the scrub, which checks each segment once per `interval`.
    pub fn scrub_logs(&self, interval: Duration) {
        spawn(repair::scrub::scrub_logs(Rc::clone(&self.0), interval)).detach();
    }

    /// Starts the housekeeping task, which visits each partition once per `interval` until the logs
    /// close.
    pub fn run_housekeeping(&self, interval: Duration) {
        self.0.housekeeping.start(self.router(), interval);
    }

    /// Starts serving mesh messages. Returns the queue of shutdown requests.
    pub fn serve(&self) -> queue::Receiver<StopRequest> {
        let (stops, stop_requests) = queue::bounded(1);
        spawn(threads::serve::serve(Rc::clone(&self.0), stops)).detach();
        spawn(coordination::transactions::serve_verifications(
            self.router(),
        ))
        .detach();
        spawn(leaders::leader_transfers::run_leader_transfers(Rc::clone(
            &self.0,
        )))
        .detach();
        spawn(shard_moves::move_partitions(self.router())).detach();
        spawn(fetch::report_expired_leases(Rc::clone(&self.0))).detach();
        stop_requests
    }

    /// Closes every partition, completing its accepted requests, and then the log.
    pub fn close_logs(&self) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move { self.0.close_logs().await })
    }

    /// Also true after a shutdown on a full disk, which returns no error but may lose data that was
    /// only in memory.
    pub fn has_log_failed(&self) -> bool {
        self.0.storage.log().failure().is_some()
    }

    /// Resolves when the log has stopped. Yields the error if files have disappeared and there are
    /// other brokers to recopy them from. A single broker is better off serving the files it still
    /// has open.
    pub fn lost_files(&self) -> LocalBoxFuture<'static, Option<String>> {
        let shard = Rc::clone(&self.0);
        Box::pin(async move {
            let failure = shard.storage.log().failed().await;
            let can_rejoin = shard.image().brokers.len() > 1;
            (failure.is_missing_file() && can_rejoin).then(|| failure.to_string())
        })
    }

    /// Stops the shard from spawning tasks, because its executor is about to exit.
    pub fn end(&self) {
        self.0.mesh.forwarders().close();
    }
}

/// Allocation dominates the run time of the simulated tests.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
