//! Advances a tiered partition's local log start offset. `local.retention.*` advances it on the
//! followers first, and each replica also advances its own when its disk fills. The deciding
//! replica deletes only records that the metadata lists as uploaded, and that it has itself seen in
//! the object store.

use std::ops::Range;
use std::rc::Rc;

use corelog_log::{LogExtent, SegmentOverview};
use corelog_metadata::RemoteRange;
use corelog_protocol::{Offset, Timestamp};
use corelog_runtime::{expiry_millis, spawn};
use corelog_types::ApiError;

use super::canary::{Canary, is_planted};
use super::{Partition, PartitionInner};

/// From this disk pressure on, a replica closes its active segment.
const ROLL_PRESSURE: f64 = 0.5;
/// Until the disk is full, a segment below this fraction of the free space is not worth an object.
const ROLL_DIVISOR: u64 = 256;

/// Tells a replica which of its records the store has.
pub trait StoredOffsets {
    /// How far the objects of `offsets` were seen, without a gap. If that is not their end, it looks
    /// in the background, and calls [`Partition::report_objects_seen`] once it has seen more. While
    /// the store fails, a replica that `needs_space` relies on what was listed before, so it also
    /// calls this while `offsets` are empty.
    fn seen_end(self: Rc<Self>, offsets: Range<Offset>, needs_space: bool) -> Offset;
}

impl Partition {
    /// Deletes the segments that have waited for [`StoredOffsets::seen_end`].
    #[doc(hidden)]
    pub fn report_objects_seen(&self) {
        let inner = Rc::clone(&self.inner);
        spawn(async move { inner.free_uploaded_segments().await }).detach();
    }

    /// Does what cannot wait for the next retention check, which repeats it after a failure.
    pub(super) fn follow_range(&self, range: RemoteRange) {
        let inner = Rc::clone(&self.inner);
        spawn(async move {
            // Deleted records would return if tiering were switched off first.
            let _ = inner.reach_remote_start(range.start).await;
            if inner.is_under_high_pressure() {
                inner.free_uploaded_segments().await;
            }
        })
        .detach();
    }
}

impl PartitionInner {
    /// Under high pressure the files go at once, and otherwise with the next retention check.
    async fn free_uploaded_segments(&self) {
        if self.replica.borrow().closed().is_some() {
            return;
        }
        let _ = self.delete_uploaded_segments().await;
        let start = self.log.log_start_offset();
        let oldest = self.log.segments().into_iter().next();
        if self.is_under_high_pressure()
            && oldest.is_some_and(|it| it.is_closed && it.end_offset <= start)
        {
            let _ = self.shard_log.checkpoint_now().await;
        }
    }

    /// How far the local start may move within `offsets`. Deleted records need no object.
    fn seen_end(&self, offsets: Range<Offset>, range: RemoteRange, needs_space: bool) -> Offset {
        let start = offsets.start.max(range.start);
        let needed = start..offsets.end.max(start);
        if start >= range.end
            || is_planted(Canary::LocalStartPassesRemoteEnd)
            || is_planted(Canary::FullDiskPassesRemoteEnd)
        {
            return needed.end;
        }
        let stored = self.tier.borrow().as_ref().map(|it| Rc::clone(&it.stored));
        stored.map_or(offsets.start, |it| it.seen_end(needed, needs_space))
    }

    fn is_under_high_pressure(&self) -> bool {
        self.shard_log.short_of_room_for().is_some()
            || self.shard_log.disk_use().pressure() >= ROLL_PRESSURE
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
            false => self.shard_log.disk_use().pressure(),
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
        let free_bytes = self.shard_log.free_space().map_or(u64::MAX, |it| it.bytes);
        if must_roll(&log.segments(), range.end, pressure, free_bytes) {
            log.roll_idle();
        }
        let (segments, before) = (log.segments(), log.log_start_offset());
        let whole_segments = |limit: Offset| {
            let ends = segments.iter().map(|it| it.end_offset);
            ends.take_while(|end| *end <= limit)
                .last()
                .unwrap_or(before)
        };
        let expired_end = whole_segments(expired_end.min(limit(Canary::LocalStartPassesRemoteEnd)));
        let limit = limit(Canary::FullDiskPassesRemoteEnd);
        let excess_end = start_under_pressure(&segments, before, limit, pressure);
        let seen_end = self.seen_end(before..expired_end.max(excess_end), range, pressure > 0.0);
        let mut start = whole_segments(excess_end.min(seen_end));
        if decides {
            let wanted = log
                .completeness
                .start_to_replicate(whole_segments(expired_end.min(seen_end)))
                .max(range.start.min(high_watermark));
            // Whatever the followers have not deleted yet is left for the next retention check.
            start = start.max(self.propose_log_start(wanted).min(seen_end));
        }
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

/// Whether the active segment must be closed, so that it is uploaded and can be dropped. While an
/// older one is not uploaded, as when the store is away, that would only make small segments.
fn must_roll(
    segments: &[SegmentOverview],
    uploaded_end: Offset,
    pressure: f64,
    free_bytes: u64,
) -> bool {
    let size_bytes: u64 = segments.iter().map(|it| it.size_bytes).sum();
    let kept_bytes = (1.0 - pressure) * size_bytes as f64;
    segments.last().is_some_and(|active| {
        active.base_offset <= uploaded_end
            && active.size_bytes as f64 > kept_bytes
            && (pressure >= 1.0
                || pressure >= ROLL_PRESSURE && active.size_bytes >= free_bytes / ROLL_DIVISOR)
    })
}

/// The local start without the oldest closed segments up to `limit`. Every replica on the disk
/// gives up the same part of its size, which grows with the disk's `pressure`.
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

    fn start_at(pressure: f64, uploaded_end: i64) -> i64 {
        let segment = |index: i64| SegmentOverview {
            base_offset: Offset::new(10 * index),
            end_offset: Offset::new(10 * index + 10),
            size_bytes: 100,
            is_closed: index < 9,
        };
        let (segments, limit) = (
            Vec::from_iter((0..10).map(segment)),
            Offset::new(uploaded_end),
        );
        start_under_pressure(&segments, Offset::new(10), limit, pressure).get()
    }

    #[test]
    fn a_filling_disk_drops_more_and_more_uploaded_segments() {
        assert_eq!(
            [0.0, 0.04, 0.6, 1.0].map(|pressure| start_at(pressure, 100)),
            [10, 20, 70, 90]
        );
    }

    #[test]
    fn a_filling_disk_closes_the_active_segment_once_the_others_are_uploaded() {
        let rolls = |uploaded_end, size_bytes, pressure| {
            let active = SegmentOverview {
                base_offset: Offset::new(10),
                end_offset: Offset::new(20),
                size_bytes,
                is_closed: false,
            };
            must_roll(&[active], Offset::new(uploaded_end), pressure, 100 << 20)
        };
        assert!(rolls(10, 1 << 20, 0.5) && rolls(10, 100, 1.0));
        assert!(!rolls(10, 1 << 20, 0.4) && !rolls(10, 100, 0.9) && !rolls(9, 1 << 20, 1.0));
    }

    #[test]
    fn a_full_disk_keeps_what_is_not_uploaded() {
        assert_eq!([0, 19, 35].map(|end| start_at(1.0, end)), [10, 10, 30]);
    }
}
