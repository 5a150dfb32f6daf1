//! A partition of an internal topic as its coordinator uses it, on the core that owns the partition.
//!
//! A coordinator is one task with a pure machine. What the machine decides is in effect at once and goes to
//! the ledger, all of one turn as one batch; the answers are held until that batch is durable. One batch is
//! under way at a time: the next rests on it, and must not reach the log where this one does not. Meanwhile
//! requests gather, so the more there is to do, the more fits into the next.
//!
//! When a batch could not be appended, the machine knows more than the log. Then everybody who waits is sent
//! away to try again, and the machine is built anew from the log.
//!
//! A coordinator belongs to one leader epoch of its partition, and writes in no other. Many of its answers rest on no
//! batch, so it takes requests only while its partition is certain to lead.
//!
//! Nothing here knows what the records mean.
//!
//! | file | holds |
//! |---|---|
//! | `place` | which partition a key has, and the making of its topic |
//! | `line` | requests on their way to the task; loading, serving, and refusing in between |
//! | `read` | the partition's records, read back |
//! | `batch` | records, encoded |

mod batch;
mod line;
mod place;
mod read;

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::{Acks, ErrorCode, LeaderEpoch};
use corelog_replica::partition::{Partition, ProduceCommand};
use corelog_runtime::now;
use corelog_types::{Refusal, TopicPartition};

pub(super) use batch::Batch;
pub(super) use line::{End, Line, Requests};
pub(crate) use place::CoordinatorPlace;
pub(super) use place::{Spread, compacted_topic};
pub(super) use read::{Entry, LoadError, read_back};

/// Somebody who waits for an answer, and can be sent away.
pub(super) trait Refusable {
    /// Nobody listening any more is no error: the connection closed meanwhile.
    fn refuse(self, refusal: &Refusal);
}

/// An answer that waits for the disk.
pub(super) trait HeldAnswer: Refusable {
    /// All that it rests on is durable.
    fn release(self);
}

/// The records and the answers of the present turn.
pub(super) struct Ledger<H> {
    id: TopicPartition,
    epoch: LeaderEpoch,
    partition: Rc<Partition>,
    batch: Batch,
    held: Vec<H>,
}

impl<H: HeldAnswer> Ledger<H> {
    pub(super) fn new(id: TopicPartition, epoch: LeaderEpoch, partition: Rc<Partition>) -> Self {
        partition.become_ledger();
        Self {
            id,
            epoch,
            partition,
            batch: Batch::new(),
            held: Vec::new(),
        }
    }

    /// True when the turn is to take no further decision.
    pub(super) fn is_full(&self) -> bool {
        self.batch.is_full()
    }

    /// Adds a record to the turn's batch. After an error the batch holds a part of a decision: give up.
    pub(super) fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Refusal> {
        self.batch.add(key, value)
    }

    /// Keeps an answer until the turn's batch is durable.
    pub(super) fn hold(&mut self, answer: H) {
        self.held.push(answer);
    }

    /// Ends the turn. Its batch has its place in the partition's line when this returns; the future releases
    /// the answers once it is durable, at once if there is none. Nothing more is decided until then. After an
    /// error the answers are refused: give up.
    pub(super) fn submit(&mut self) -> impl Future<Output = Result<(), Refusal>> + use<H> {
        let held = std::mem::take(&mut self.held);
        let batch = self.batch.take();
        let append = batch.map(|batch| append_of(self.id, Some(self.epoch), batch));
        let append = append.map(|append| self.partition.produce(append));
        async move {
            if let Some(append) = append
                && let Err(refusal) = append.await.result
            {
                refuse_all(held, &not_recorded(&refusal));
                return Err(refusal);
            }
            held.into_iter().for_each(H::release);
            Ok(())
        }
    }

    /// Sends away those whose answers are held: what they were to hear may never become true. What comes out
    /// is for all others who wait.
    pub(super) fn give_up(self, cause: &Refusal) -> Refusal {
        if self.partition.leads_in() == Some(self.epoch) {
            tracing::warn!(
                partition = %self.id,
                "the coordinator is loaded again: a change was not recorded: {}",
                cause.message
            );
        }
        let refusal = not_recorded(cause);
        refuse_all(self.held, &refusal);
        refusal
    }
}

/// The append of a coordinator's batch, which was decided in that epoch.
pub(super) fn append_of(
    id: TopicPartition,
    leader_epoch: Option<LeaderEpoch>,
    batches: Bytes,
) -> ProduceCommand {
    ProduceCommand {
        topic_partition: id,
        leader_epoch,
        acks: Acks::All,
        batches,
        // An append that is given up on may yet reach the log, and then the log would know more than the
        // machine.
        deadline: now() + Duration::MAX,
    }
}

fn refuse_all(waiting: Vec<impl Refusable>, refusal: &Refusal) {
    for one in waiting {
        one.refuse(refusal);
    }
}

pub(super) fn not_recorded(cause: &Refusal) -> Refusal {
    unavailable(&format!("the change was not recorded: {}", cause.message))
}

/// For a coordinator whose partition may be led elsewhere.
pub(super) fn not_certain(cause: Refusal) -> Refusal {
    Refusal {
        code: ErrorCode::NotCoordinator,
        ..cause
    }
}

/// Clients look the coordinator up again and retry.
pub(super) fn unavailable(reason: &str) -> Refusal {
    Refusal::new(
        ErrorCode::CoordinatorNotAvailable,
        format!("{reason}; try again"),
    )
}

/// For a record that has no bytes.
pub(super) fn unwritable(error: impl std::fmt::Display) -> Refusal {
    Refusal::new(
        ErrorCode::UnknownServerError,
        format!("the change cannot be recorded: {error}"),
    )
}
