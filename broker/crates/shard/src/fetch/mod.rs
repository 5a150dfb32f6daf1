//! Consumers' fetches. Their cost depends on what has changed, not on the number of partitions or
//! shards.
//!
//! A [`FetchSession`] lives on the connection's shard. It backs a Kafka fetch session, a native
//! subscription, and a connection's last sessionless fetch. For each of its partitions the owning
//! shard keeps a handle, which reports changes. A fetch waits for those reports, and then sends one
//! read to each shard that has news.
//!
//! | file | runs on | contents |
//! |---|---|---|
//! | `session` | the connection's shard | waits for `min_bytes` |
//! | `entries` | the connection's shard | each partition's position, and what is readable there |
//! | `tails` | the connection's shard | serves new records of that shard's partitions in one pass |
//! | `plan` | the connection's shard | divides a response's size among the shards |
//! | `response` | the connection's shard | reads from the shards and charges the copies |
//! | `reports` | both | carries changes to the session |
//! | `handles` | the owning shard | executes reads |
//! | `reread` | both | reads the records again that a response has released |
//!
//! Reports do not depend on the consumer's position, so a consumer that reads on sends no message,
//! and an answered fetch has nothing to cancel. The reports that end a wait carry up to 64 KiB of
//! records, which saves a tailing consumer the read.

mod entries;
mod handles;
mod plan;
mod reports;
mod reread;
mod response;
mod session;
mod spares;
mod tails;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::ShardId;
use corelog_replica::partition::quorum_gives_lease;
use corelog_runtime::{Semaphore, now, sleep};

pub(crate) use handles::{ForwardedRead, redirect_if_corrupt, serve_forwarded, unpin_if_scarce};
pub(crate) use reread::ForwardedReread;
pub use reread::RereadError;
pub use session::{FetchParams, FetchSession, Reservation};

use crate::state::ShardState;
use handles::Handles;
use spares::FetchSpares;

/// About the memory that a session takes for a partition, on both shards together. A shard's
/// sessions may take as much as its fetch memory.
const BYTES_PER_PARTITION: usize = 768;

const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The connection's shard, and a number that is unique there.
type SessionId = (ShardId, u64);

/// What one shard keeps for all fetch sessions.
pub(crate) struct FetchSessions {
    spares: FetchSpares,
    last_number: Cell<u64>,
    /// One permit a byte, for the sessions of this shard's connections, and for share groups.
    pub(crate) memory: Semaphore,
    /// The part of it that may stay in use between fetches, so that silent connections leave some
    /// for fetches that wait.
    kept_memory: Semaphore,
    /// The handles of other shards' sessions.
    forwarded: RefCell<BTreeMap<SessionId, Rc<Handles>>>,
    pub(crate) reread_bytes: Cell<u64>,
    pub(crate) reread_failures: Cell<u64>,
}

impl FetchSessions {
    pub(crate) fn new(fetch_memory_bytes: usize) -> Self {
        Self {
            spares: FetchSpares::default(),
            last_number: Cell::new(0),
            memory: Semaphore::new(fetch_memory_bytes),
            kept_memory: Semaphore::new(fetch_memory_bytes / 4 * 3),
            forwarded: RefCell::default(),
            reread_bytes: Cell::new(0),
            reread_failures: Cell::new(0),
        }
    }
}

/// Redirects the consumers of replicas whose lease has expired. While the voters confirm this
/// shard's metadata, no partition can have an unknown leader, so one check covers all.
pub(crate) async fn report_expired_leases(shard: Rc<ShardState>) {
    while shard.image().brokers.len() <= 1 {
        shard.metadata.changed().await;
    }
    loop {
        sleep(LEASE_CHECK_INTERVAL).await;
        if !quorum_gives_lease(&shard.replicas.quorum_confirmations().borrow(), now()) {
            for partition in shard.replicas.open() {
                partition.report_expired_lease();
            }
        }
    }
}
