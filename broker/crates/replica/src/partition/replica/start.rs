//! Whether the log's start may be told.
//!
//! Followers delete first, and the leader last. If it ends in between, the next one may start later than a replica that
//! leads after it. So a start is told only once it is *settled*: every replica that may lead has it. Followers hear
//! that from their leader, so a new leader seldom has to wait.

use corelog_protocol::{ErrorCode, Offset};
use corelog_types::Refusal;

use super::Replica;

impl<P, F> Replica<P, F> {
    /// No later leader starts before this.
    pub(crate) fn settled_start(&self) -> Offset {
        self.settled_start.min(self.log_start_offset)
    }

    /// All other replicas that may lead have deleted what lies below `start`.
    pub(crate) fn settle_start(&mut self, start: Offset) {
        self.settled_start = self.settled_start.max(start);
    }

    pub(super) fn settle_start_by_followers(&mut self) {
        let lowest = match self.in_sync() {
            _ if self.is_alone => self.log_start_offset,
            Some(in_sync) => in_sync.lowest_log_start().min(self.log_start_offset),
            None => return,
        };
        self.settle_start(lowest);
    }

    /// For who would be told where the log starts, with the code that it retries.
    pub(crate) fn check_start_is_settled(&self, code: ErrorCode) -> Result<(), Refusal> {
        match self.is_alone || self.settled_start >= self.log_start_offset {
            true => Ok(()),
            false => Err(Refusal::new(
                code,
                "the leader is new, and has not heard from `min.insync.replicas` replicas that they \
                 have deleted what it has: try again",
            )),
        }
    }
}
