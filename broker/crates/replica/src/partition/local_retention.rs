//! Moves a tiered partition's local start, never past the recorded end: by `local.retention.*`,
//! followers first, and on each replica by itself when its disk fills.

use std::rc::Rc;

use corelog_log::{LogExtent, SegmentOverview, ShardLog};
use corelog_metadata::RemoteRange;
use corelog_protocol::{Offset, Timestamp};
use corelog_runtime::{FreeSpace, expiry_millis, spawn};
use corelog_types::ApiError;

use super::canary::{Canary, is_planted};
use super::{Partition, PartitionInner};

/// Above this use of its disk, a replica drops uploaded segments.
const DISK_USE_MAX: f64 = 0.75;
/// The [`disk_pressure`] at a use of 99 %.
const NEARLY_FULL_PRESSURE: f64 = 0.96;

/// How far the disk is from the use at which uploaded segments go, at 0, to being full, at 1.
/// It makes a system call or two.
pub fn disk_pressure(log: &ShardLog) -> f64 {
    (log.free_space()).map_or(0.0, |free| pressure_of(free, || log.disk_used_bytes()))
}

/// As for `df`, reserved blocks are neither used nor free. A simulated disk has none, and reports no
/// `used_bytes`.
fn pressure_of(free: FreeSpace, used_bytes: impl FnOnce() -> Option<u64>) -> f64 {
    let pressure_at = |size: u64| {
        let used = 1.0 - free.bytes as f64 / size.max(1) as f64;
        ((used - DISK_USE_MAX) / (1.0 - DISK_USE_MAX)).clamp(0.0, 1.0)
    };
    // Leaving out the reserved blocks can only lower the pressure.
    if !(1..u64::MAX).contains(&free.total_bytes) || pressure_at(free.total_bytes) == 0.0 {
        return 0.0;
    }
    pressure_at(used_bytes().map_or(free.total_bytes, |used| used.saturating_add(free.bytes)))
}

impl Partition {
    /// Like the log's check, but cheap enough for each recorded end: it probes only a disk that
    /// seems full.
    #[doc(hidden)]
    pub async fn is_disk_full(&self) -> bool {
        self.inner.is_disk_full().await
    }

    /// Does what cannot wait for the next retention check, which repeats it after a failure.
    pub(super) fn follow_range(&self, range: RemoteRange) {
        let inner = Rc::clone(&self.inner);
        spawn(async move {
            // Deleted records would return if tiering were switched off first.
            let _ = inner.reach_remote_start(range.start).await;
            if inner.is_disk_full().await && inner.replica.borrow().closed().is_none() {
                let _ = inner.delete_uploaded_segments().await;
                let start = inner.log.log_start_offset();
                let oldest = inner.log.segments().into_iter().next();
                if oldest.is_some_and(|it| it.is_closed && it.end_offset <= start) {
                    let _ = inner.shard_log.checkpoint_now().await;
                }
            }
        })
        .detach();
    }
}

impl PartitionInner {
    async fn is_disk_full(&self) -> bool {
        let seems_full = disk_pressure(&self.shard_log) > NEARLY_FULL_PRESSURE;
        self.shard_log.short_of_room_for().is_some()
            || (seems_full && self.log.is_disk_full().await)
    }

    /// A leader does not wait for its followers here, because the metadata has settled `start`.
    async fn reach_remote_start(&self, start: Offset) -> Result<(), ApiError> {
        let (leads, start) = {
            let replica = self.replica.borrow();
            let leads = replica.check_leads().is_ok() && replica.epoch_start().is_some();
            (leads, start.min(replica.offsets().high_watermark))
        };
        if !leads || start <= self.log.log_start_offset() {
            return Ok(());
        }
        self.propose_log_start(start);
        self.move_log_start(start).await
    }

    pub(super) async fn delete_uploaded_segments(&self) -> Result<(), ApiError> {
        if let Some(range) = self.remote_range() {
            self.reach_remote_start(range.start).await?;
        }
        let log = &self.log;
        let pressure = match log.is_disk_full().await {
            true => 1.0,
            false => disk_pressure(&self.shard_log),
        };
        let expired_end = self.locally_expired_end().await;

        // Read after the waits, during which the tier may have changed.
        let Some(range) = self.remote_range() else {
            return Ok(());
        };
        let (decides, high_watermark) = {
            let replica = self.replica.borrow();
            // Until the leader's epoch has begun, a truncation may still be in progress.
            if replica.leads() && replica.epoch_start().is_none() {
                return Ok(());
            }
            (
                replica.decides_log_start(),
                replica.offsets().high_watermark,
            )
        };
        let limit = |canary| match is_planted(canary) {
            true => high_watermark,
            false => range.end.min(high_watermark),
        };
        let (segments, before) = (log.segments(), log.log_start_offset());
        let mut start = before;
        if decides {
            let expired_end = expired_end.min(limit(Canary::LocalStartPassesRemoteEnd));
            let ends = segments.iter().map(|it| it.end_offset);
            let wanted = ends.take_while(|end| *end <= expired_end).last();
            let wanted = wanted
                .unwrap_or(before)
                .max(range.start.min(high_watermark));
            // Whatever the followers have not deleted yet is left for the next retention check.
            start = start.max(self.propose_log_start(wanted));
        }
        let limit = limit(Canary::FullDiskPassesRemoteEnd);
        start = start.max(start_under_pressure(&segments, before, limit, pressure));
        if start > before {
            self.replica.borrow_mut().settle_start(start);
            self.move_log_start(start).await?;
        }
        Ok(())
    }

    /// The end of the segments that `local.retention.*` lets go. If the active one is among them it
    /// is rolled, as in Kafka, so that it gets uploaded.
    async fn locally_expired_end(&self) -> Offset {
        let log = &self.log;
        let rules = self.tier.borrow().as_ref().map(|it| it.local_retention);
        let Some(rules) = rules.filter(|_| self.replica.borrow().decides_log_start()) else {
            return Offset::ZERO;
        };
        let segments = log.segments();
        let extent = LogExtent {
            segments: &segments,
            log_start: log.log_start_offset(),
            high_watermark: self.replica.borrow().offsets().last_stable_offset,
        };
        let newest = async |segment: &SegmentOverview| {
            let mut newest = log.newest_time(segment.base_offset).await;
            // One record from the future must not keep this and all later segments (KAFKA-20609).
            if newest > Some(expiry_millis()) {
                newest = log.last_append_time(segment.base_offset).await;
            }
            newest.map(Timestamp::new)
        };
        let now = Timestamp::new(expiry_millis());
        let retained = rules.apply(extent, now, newest).await;
        if retained.closes_active && log.log_end_offset() == retained.log_start {
            log.roll_idle();
        }
        retained.log_start
    }
}

/// The local start without the oldest closed segments up to `limit`. Every replica on the disk
/// gives up the same part of its size, which grows with the [`disk_pressure`].
fn start_under_pressure(
    segments: &[SegmentOverview],
    mut start: Offset,
    limit: Offset,
    pressure: f64,
) -> Offset {
    let kept = &segments[segments.partition_point(|it| it.end_offset <= start)..];
    let mut excess = pressure * kept.iter().map(|it| it.size_bytes).sum::<u64>() as f64;
    for segment in kept {
        if excess <= 0.0 || !segment.is_closed || segment.end_offset > limit {
            break;
        }
        excess -= segment.size_bytes as f64;
        start = segment.end_offset;
    }
    start
}

#[cfg(test)]
mod tests {
    use super::*;

    fn percent_free(bytes: u64) -> FreeSpace {
        FreeSpace {
            bytes,
            files: 1,
            total_bytes: 100,
        }
    }

    fn start_at(used_percent: u64, uploaded_end: i64) -> i64 {
        let segment = |index: i64| SegmentOverview {
            base_offset: Offset::new(10 * index),
            end_offset: Offset::new(10 * index + 10),
            size_bytes: 100,
            is_closed: index < 9,
        };
        let pressure = pressure_of(percent_free(100 - used_percent), || None);
        let (segments, limit) = (
            Vec::from_iter((0..10).map(segment)),
            Offset::new(uploaded_end),
        );
        start_under_pressure(&segments, Offset::new(10), limit, pressure).get()
    }

    #[test]
    fn a_filling_disk_drops_more_and_more_uploaded_segments() {
        assert_eq!(
            [75, 76, 90, 100].map(|used| start_at(used, 100)),
            [10, 20, 70, 90]
        );
    }

    #[test]
    fn reserved_blocks_are_neither_used_nor_free() {
        let at = |used, free| pressure_of(percent_free(free), || Some(used));
        assert_eq!([at(25, 11), at(35, 5), at(40, 0)], [0.0, 0.5, 1.0]);
    }

    #[test]
    fn a_full_disk_keeps_what_is_not_uploaded() {
        assert_eq!([0, 19, 35].map(|end| start_at(100, end)), [10, 10, 30]);
    }
}
