//! Tests of a log's journal positions, without a disk or clock.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, Durability, LeaderEpoch, Offset, Timestamp};
use corelog_runtime::BufferPool;

use super::{JournalPosition, LoadedLog, LogState};
use crate::LogConfig;
use crate::partition::{PartitionStart, Tail};
use crate::producers::{Producers, RebuiltProducers};
use crate::segments::{OpenFiles, Segment};
use crate::transactions::Transactions;

const BEGUN_MS: i64 = 1_000_000;

struct Rig {
    state: LogState,
    pool: BufferPool,
}

impl Rig {
    fn new() -> Rig {
        let config = LogConfig {
            segment_age: Duration::from_secs(1),
            segment_jitter: Duration::ZERO,
            ..LogConfig::default()
        };
        let open_files = OpenFiles::new(16);
        let dir = Path::new("data/orders-0");
        let first = Segment::create(&open_files, dir, Offset::ZERO, 4096);
        Rig {
            state: LogState::new(LoadedLog {
                config,
                start: PartitionStart::empty(),
                segments: BTreeMap::from([(Offset::ZERO, Rc::new(first))]),
                tail: Tail::default(),
                producers: Producers::default(),
                transactions: Transactions::default(),
            }),
            pool: BufferPool::new(1 << 20),
        }
    }

    /// A batch of one record.
    fn append(&mut self) {
        let mut batch = BatchBuilder::new(Compression::None, 1024);
        batch
            .append(Timestamp::new(1), None, Some(b"value"), &[])
            .unwrap();
        let batch = batch.finish(None);
        let plan = self.state.plan_memory(batch.len(), 1 << 20);
        let buffers = plan.sizes.iter().map(|size| self.pool.append_buffer(*size));
        let buffers = buffers.collect::<Result<_, _>>().unwrap();
        self.state.add_memory(plan.replaces_last, buffers);
        let appended = self.state.append(
            &batch,
            super::OffsetAssignment::Next(LeaderEpoch::ZERO),
            || BEGUN_MS,
        );
        appended.unwrap();
    }

    /// Forms a group from all pending data.
    fn group(&mut self, number: u64) -> JournalPosition {
        let mut mark = self.state.journaled().clone();
        mark.take_up_to(self.state.tail().end(), self.state.log_end());
        mark.end_with(number);
        self.state.take_into_group(mark.clone(), std::iter::empty());
        mark
    }

    fn ends(&self) -> [i64; 3] {
        [Durability::Memory, Durability::Written, Durability::Sync]
            .map(|level| self.state.end_at(level).get())
    }
}

#[test]
fn a_record_reaches_one_durability_after_the_other() {
    let mut rig = Rig::new();
    rig.append();
    let first = rig.group(1);
    rig.append();
    assert_eq!(rig.ends(), [2, 0, 0]);
    rig.state.group_written(&first);
    assert_eq!(rig.ends(), [2, 1, 0]);
    let second = rig.group(2);
    rig.state.group_written(&second);
    rig.state.group_flushed(&first);
    assert_eq!(rig.ends(), [2, 2, 1]);
    rig.state.group_flushed(&second);
    assert_eq!(rig.ends(), [2, 2, 2]);
}

#[test]
fn the_log_starts_later_once_a_group_that_says_so_is_flushed() {
    let mut rig = Rig::new();
    rig.append();
    rig.state.request_log_start(Offset::new(1));
    let mut mark = rig.state.journaled().clone();
    mark.take_up_to(rig.state.tail().end(), rig.state.log_end());
    mark.start_at(rig.state.requested_log_start());
    mark.end_with(1);
    rig.state.take_into_group(mark.clone(), std::iter::empty());
    rig.state.group_written(&mark);
    assert_eq!(rig.state.log_start(), Offset::ZERO);
    assert!(rig.state.group_flushed(&mark));
    assert_eq!(rig.state.log_start(), Offset::new(1));
}

#[test]
fn a_truncation_rewinds_all_positions_and_the_log_grows_again() {
    let mut rig = Rig::new();
    rig.append();
    rig.append();
    let mark = rig.group(1);
    rig.state.group_written(&mark);
    rig.state.group_flushed(&mark);
    let point = rig.state.find_truncation_point(Offset::new(1)).unwrap();
    let buffer = rig.pool.append_buffer(corelog_runtime::BLOCK).unwrap();
    let truncated_segments =
        rig.state
            .truncate_to(&point, buffer, RebuiltProducers::default(), &[]);
    assert!(truncated_segments.is_empty());
    assert_eq!(rig.ends(), [1, 1, 1]);
    assert!(rig.state.needs_checkpoint());
    rig.append();
    let mark = rig.group(2);
    rig.state.group_written(&mark);
    assert_eq!(rig.ends(), [2, 2, 1]);
}

#[test]
fn a_segments_age_follows_the_time_passed_in() {
    let mut rig = Rig::new();
    rig.append();
    assert!(!rig.state.active_is_too_old(BEGUN_MS + 999));
    assert!(rig.state.active_is_too_old(BEGUN_MS + 1000));
    let next = rig.state.next_segment();
    rig.state.roll(&next);
    assert_eq!(next.base_offset(), Offset::new(1));
    assert!(!rig.state.active_is_too_old(BEGUN_MS + 1000));
}

#[test]
#[should_panic(expected = "flushes follow the writes of groups")]
fn a_group_is_not_flushed_before_it_is_written() {
    let mut rig = Rig::new();
    rig.append();
    let mark = rig.group(1);
    rig.state.group_flushed(&mark);
}

#[test]
#[should_panic(expected = "the marks of a log follow the order of the groups")]
fn a_group_is_not_written_before_an_earlier_one() {
    let mut rig = Rig::new();
    rig.append();
    let first = rig.group(1);
    rig.append();
    let second = rig.group(2);
    rig.state.group_written(&second);
    rig.state.group_written(&first);
}
