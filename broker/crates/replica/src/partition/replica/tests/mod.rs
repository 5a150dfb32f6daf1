#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod purgatory;
mod reads;
mod roles;

use std::time::Duration;

use corelog_protocol::{Acks, DeleteUntil, IsolationLevel};
use corelog_runtime::now;

use super::purgatory::MAX_WAITING_RETRIES;
use super::*;
use crate::partition::log_validator::AppendOrigin;
use crate::partition::log_validator::tests::{NOW, batch, rules};

const EPOCH: LeaderEpoch = LeaderEpoch::new(5);

/// A replica over a fake log that has only offsets. Waiters are identified by number.
struct Fixture {
    replica: Replica<u32>,
    log_end: i64,
    written: i64,
    synced: i64,
    first_unstable: Option<i64>,
    clock: Instant,
}

impl Fixture {
    /// The leader of a single-replica partition.
    fn new(durability: Durability) -> Self {
        Self::open(&Assignment::alone(EPOCH), durability, 0)
    }

    /// Opens a log of offsets 10 to 100 with the given checkpointed high watermark.
    fn open(assignment: &Assignment<'_>, durability: Durability, high_watermark: i64) -> Self {
        let config = config(durability);
        let offsets = LogOffsets {
            log_start_offset: Offset::new(10),
            log_end_offset: Offset::new(100),
            durable_end_offset: Offset::new(100),
            flushed_end_offset: Offset::new(100),
            first_unstable_offset: None,
        };
        let mut fixture = Self {
            replica: Replica::new(assignment, config, offsets, Offset::new(high_watermark)),
            log_end: 100,
            written: 100,
            synced: 100,
            first_unstable: None,
            clock: now(),
        };
        fixture.replica.begin_epoch(offsets);
        fixture.advance();
        fixture
    }

    /// Gives the replica its role, as a partition does between two appends.
    fn assign(&mut self, assignment: &Assignment<'_>) -> Completions<u32> {
        let mut completions = Completions::default();
        self.replica.assign(assignment, &mut completions);
        self.replica.begin_epoch(self.log());
        self.replica.advance(self.log(), &mut completions);
        completions
    }

    fn after(&self, milliseconds: u64) -> Instant {
        self.clock + Duration::from_millis(milliseconds)
    }

    /// Appends `records` of 100 bytes each for `waiter`, with a timeout of one second.
    fn append(&mut self, waiter: u32, records: i64, acks: Acks) -> Completions<u32> {
        let base = self.log_end;
        self.log_end += records;
        let appended = Appended {
            produced: Produced {
                base_offset: Offset::new(base),
                last_offset: Offset::new(self.log_end - 1),
                log_append_time: None,
            },
            bytes: records as u64 * 100,
            is_transactional: false,
        };
        let mut completions = Completions::default();
        let deadline = self.after(1000);
        self.replica
            .appended(appended, acks, deadline, waiter, &mut completions);
        completions
    }

    fn log(&self) -> LogOffsets {
        let durable = match self.replica.durability() {
            Durability::Memory => self.log_end,
            Durability::Written => self.written,
            Durability::Sync => self.synced,
        };
        LogOffsets {
            log_start_offset: Offset::new(10),
            log_end_offset: Offset::new(self.log_end),
            durable_end_offset: Offset::new(durable),
            flushed_end_offset: Offset::new(self.synced),
            first_unstable_offset: self.first_unstable.map(Offset::new),
        }
    }

    /// Reports the log's current offsets to the replica.
    fn advance(&mut self) -> Completions<u32> {
        let mut completions = Completions::default();
        self.replica.advance(self.log(), &mut completions);
        completions
    }

    fn synced_to(&mut self, offset: i64) -> Completions<u32> {
        self.written = self.written.max(offset);
        self.synced = offset;
        self.advance()
    }

    fn read(&self, offset: i64) -> Result<ReadDecision, ApiError> {
        self.replica.check_read(read_at(offset), |_| None)
    }

    /// Where a read from 50 must stop.
    fn readable_end(&self) -> i64 {
        match self.read(50).unwrap() {
            ReadDecision::Read { until, .. } => until.get(),
            ReadDecision::Diverged { .. } => panic!("nothing diverged"),
        }
    }
}

fn config(durability: Durability) -> ReplicaConfig {
    ReplicaConfig {
        deletes: true,
        durability,
        rules: rules(),
    }
}

fn read_at(offset: i64) -> ReadRequest {
    ReadRequest {
        leader_epoch: None,
        last_fetched_epoch: None,
        fetch_offset: Offset::new(offset),
        isolation: IsolationLevel::ReadUncommitted,
    }
}

fn completed(completions: &Completions<u32>) -> Vec<(u32, ErrorCode)> {
    completions
        .produces
        .iter()
        .map(|(waiter, outcome)| (*waiter, outcome.error_code()))
        .collect()
}
