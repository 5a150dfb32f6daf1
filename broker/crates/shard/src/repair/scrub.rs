//! The shard's scrub loop: checks each segment for corruption once per `log.scrub.interval.ms`.
//!
//! A hash of the broker, the partition and the base offset gives each segment its moment in the
//! interval. So no progress is stored, and the replicas of a segment are read at different times.
//! The reads take the pace that the interval needs, and `batch_repair` acts on what they find.
//! `backfill` compares the gaps and the start of a replicated log with the other replicas.

use std::cell::Cell;
use std::hash::BuildHasher;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use corelog_log::{PartitionLog, RepairError, Scrub, ShardLog, gaps};
use corelog_protocol::Offset;
use corelog_runtime::{Instant, now, sleep, unix_millis, yield_now};
use foldhash::quality::FixedState;

use crate::state::ShardState;

/// The segments that are due are collected this many times per interval, within these bounds.
const ROUNDS_PER_INTERVAL: u32 = 16;
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Checkpoints are small, and corruption there affects the whole broker.
const CHECKPOINTS_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// Partitions visited before yielding to the shard's other tasks.
const PARTITIONS_PER_YIELD: usize = 128;

#[derive(Default)]
pub(crate) struct ScrubStats {
    pub(crate) scrubbed_bytes: Cell<u64>,
    pub(crate) repaired_segments: Cell<u64>,
    round_began: Cell<Option<Instant>>,
}

impl ScrubStats {
    /// For how long segments that are due have been waiting.
    pub(crate) fn lag(&self) -> Duration {
        let began = self.round_began.get();
        began.map(Instant::elapsed).unwrap_or_default()
    }
}

/// Runs until the shard closes.
pub(crate) async fn scrub_logs(shard: Rc<ShardState>, interval: Duration) {
    // Moments are on the wall clock, so that a restart keeps them, but a step of it skips none.
    let (origin, origin_ms) = (now(), unix_millis().unsigned_abs());
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let (mut checked_ms, mut checkpoints_due) = (origin_ms, origin);
    loop {
        sleep(LONGEST_PAUSE.min(interval / ROUNDS_PER_INTERVAL)).await;
        let log = shard.storage.log();
        if log.is_closing() || log.failure().is_some() {
            return;
        }
        if now() >= checkpoints_due {
            log.scrub_checkpoints().await;
            checkpoints_due = now() + interval.min(CHECKPOINTS_INTERVAL);
        }
        let window = checked_ms..origin_ms + millis(origin.elapsed());
        shard.scrub_stats.round_began.set(Some(now()));
        round(&shard, &window, millis(interval).max(1)).await;
        shard.scrub_stats.round_began.set(None);
        checked_ms = window.end;
    }
}

/// Checks the segments whose moment lies in `window`, and those that lack checksums.
async fn round(shard: &ShardState, window: &Range<u64>, interval_ms: u64) {
    let interval = Duration::from_millis(interval_ms);
    let pace = shard.storage.log().scrub_bytes_per_second(interval);
    for (visited, id) in (1..).zip(shard.replicas.ids()) {
        if visited % PARTITIONS_PER_YIELD == 0 {
            yield_now().await;
        }
        let Some(log) = shard.storage.log().open_log(id) else {
            continue;
        };
        match log.complete_checksums().await {
            Ok(()) | Err(RepairError::Interrupted) => {}
            Err(error) => tracing::warn!("a segment's checksums were not written: {error}"),
        }
        let awaiting_repair = log.corrupt_segments();
        for base in log.segments().into_iter().map(|it| it.base_offset) {
            let moment = FixedState::default().hash_one((shard.broker_id(), id, base));
            if is_due(moment, window, interval_ms) && !awaiting_repair.contains_key(&base) {
                scrub(shard, &log, base, pace).await;
                compare(shard, &log, base, pace).await;
            }
        }
    }
}

/// Whether `window` has a time that equals `moment` modulo the interval.
fn is_due(moment: u64, window: &Range<u64>, interval_ms: u64) -> bool {
    let wait = (moment % interval_ms + interval_ms - window.start % interval_ms) % interval_ms;
    wait < window.end - window.start
}

async fn scrub(shard: &ShardState, log: &PartitionLog, base: Offset, bytes_per_second: f64) {
    let mut scrubbed = ShardLog::scrub_evenly(log, base, bytes_per_second).await;
    if matches!(scrubbed, Err(RepairError::Interrupted)) {
        // A truncation or a compaction must not make the segment wait for another interval.
        scrubbed = ShardLog::scrub_evenly(log, base, bytes_per_second).await;
    }
    match scrubbed {
        Ok(bytes) => shard.scrub_stats.scrubbed_bytes.update(|sum| sum + bytes),
        Err(RepairError::Interrupted) => {}
        Err(error) => tracing::warn!("a segment was not checked for corruption: {error}"),
    }
}

/// Looks for records that only this replica lacks, in the segment at `base` or before it.
async fn compare(shard: &ShardState, log: &Rc<PartitionLog>, base: Offset, bytes_per_second: f64) {
    let (image, id) = (shard.image(), log.id());
    let partition = image.partition(id.topic_id, id.partition);
    if partition.is_none_or(|(_, it)| it.replicas.len() == 1) {
        return;
    }
    if base == log.log_start_offset() && shard.replicas.led(id).is_none() {
        shard.backfills.compare_start(log);
    }
    if !log.may_be_compacted()
        && let Ok(gaps) = gaps::find(log, base, bytes_per_second).await
    {
        shard.backfills.compare_gaps(log, gaps);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_moment_is_due_once_per_interval_however_the_rounds_fall() {
        let bounds = [1234, 1234, 1235, 1500, 1999, 2000, 2233, 2234];
        for moment in (0..1000).chain([u64::MAX]) {
            let rounds = bounds.windows(2);
            let due = rounds.filter(|it| is_due(moment, &(it[0]..it[1]), 1000));
            assert_eq!(due.count(), 1, "{moment}");
            assert!(is_due(moment, &(1234..9999), 1000), "after a long round");
        }
    }
}
