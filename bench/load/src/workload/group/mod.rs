//! The consumer group workload.
//!
//! Members wait at the log end until the assignment is balanced, then seek to the start together.
//! The results thus exclude joining, and groups of any size read the same records.
//!
//! | file | holds |
//! |---|---|
//! | `clients` | the start of members and producers |
//! | `shares` | owner, position and pauses of each partition, without I/O |
//! | `member` | a consumer of the group |
//! | `load` | producers that run during rebalances |
//! | `change` | the measurement of a member joining and leaving |

mod change;
mod clients;
mod load;
mod member;
mod shares;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use corelog_client::TopicPartition;
use corelog_testbed::interrupt;

use super::consume::OffsetRange;
use shares::GroupProgress;

pub use change::Change;
pub use clients::{GroupClients, Outcome};
pub use load::Sent;

/// Poll interval for the shared state.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Timeout without progress.
const TIMEOUT: Duration = Duration::from_secs(30);

/// What all clients around one group share.
pub(crate) struct GroupRun {
    /// Members at the start.
    members: usize,
    /// The range to read in each partition. Empty ranges if a live load follows.
    stretches: Vec<OffsetRange>,
    shares: Mutex<GroupProgress>,
    /// Set once the assignment is balanced and reading has started.
    going: AtomicBool,
    /// Producers that may still send.
    sending: AtomicUsize,
    sent: AtomicU64,
    newcomer: Newcomer,
    /// The load is to end.
    over: AtomicBool,
    /// A client failed, so the others must stop waiting.
    failed: AtomicBool,
}

/// Commands for the extra member, and when it executed them.
#[derive(Default)]
struct Newcomer {
    may_join: AtomicBool,
    is_to_leave: AtomicBool,
    joined: OnceLock<Instant>,
    left: OnceLock<Instant>,
}

impl GroupRun {
    pub(crate) fn new(members: usize, stretches: &[OffsetRange], producers: usize) -> Arc<Self> {
        let length = stretches.iter().map(OffsetRange::length).sum();
        let starts = stretches.iter().map(|stretch| stretch.start.get());
        Arc::new(Self {
            members,
            stretches: stretches.to_vec(),
            shares: Mutex::new(GroupProgress::new(starts, Instant::now())),
            going: AtomicBool::new(false),
            sending: AtomicUsize::new(producers),
            sent: AtomicU64::new(length),
            newcomer: Newcomer::default(),
            over: AtomicBool::new(false),
            failed: AtomicBool::new(false),
        })
    }

    /// A guard that each client holds until it is done. Take it before anything in the client can
    /// fail.
    pub(crate) fn attendance(&self) -> ClientGuard<'_> {
        ClientGuard {
            gathering: self,
            is_done: false,
        }
    }

    fn shares(&self) -> MutexGuard<'_, GroupProgress> {
        self.shares.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What is to be read of a partition.
    fn stretch(&self, partition: &TopicPartition) -> Option<&OffsetRange> {
        let index = usize::try_from(partition.partition.get()).ok()?;
        self.stretches.get(index)
    }

    fn is_going(&self) -> bool {
        self.going.load(Ordering::Acquire)
    }

    /// Starts the reading if the assignment is balanced.
    fn begin_when_complete(&self) -> bool {
        let mut shares = self.shares();
        let is_complete = shares.are_even(self.members);
        if is_complete && !self.is_going() {
            shares.watch(Instant::now());
            self.going.store(true, Ordering::Release);
        }
        is_complete
    }

    /// Whether the run was interrupted or a client failed.
    fn is_broken_off(&self) -> bool {
        interrupt::requested() || self.failed.load(Ordering::Acquire)
    }

    /// Everything that was sent has been read, or nothing more comes.
    fn is_read(&self) -> bool {
        if self.sending.load(Ordering::Acquire) > 0 {
            return false;
        }
        let shares = self.shares();
        shares.delivered() >= self.sent.load(Ordering::Acquire) || shares.idle() > TIMEOUT
    }
}

/// Marks the run as failed if dropped before [`done`](ClientGuard::done).
pub(crate) struct ClientGuard<'a> {
    gathering: &'a GroupRun,
    is_done: bool,
}

impl ClientGuard<'_> {
    pub(crate) fn done(mut self) {
        self.is_done = true;
    }
}

impl Drop for ClientGuard<'_> {
    fn drop(&mut self) {
        if !self.is_done {
            self.gathering.failed.store(true, Ordering::Release);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_others_hear_of_a_client_that_fails_but_not_of_one_that_is_done() {
        let gathering = GroupRun::new(2, &[], 0);
        gathering.attendance().done();
        assert!(!gathering.is_broken_off());
        drop(gathering.attendance());
        assert!(gathering.is_broken_off());
    }

    #[test]
    fn a_group_is_not_done_while_a_producer_may_send() {
        let gathering = GroupRun::new(2, &[], 1);
        assert!(!gathering.is_read());
        gathering.sending.fetch_sub(1, Ordering::AcqRel);
        assert!(gathering.is_read());
        gathering.sent.fetch_add(1, Ordering::AcqRel);
        assert!(!gathering.is_read());
    }
}
