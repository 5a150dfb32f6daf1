//! Retention and producer expiration for one partition, run by the shard's housekeeping.

use corelog_log::{LogExtent, Retained};
use corelog_protocol::{Durability, Offset, Timestamp};
use corelog_runtime::expiry_millis;
use corelog_types::ApiError;
use futures_util::future::LocalBoxFuture;

use super::Partition;

impl Partition {
    /// Forgets the idempotent producers that were idle for longer than `producer.id.expiration.ms`.
    #[doc(hidden)]
    pub fn forget_idle_producers(&self) {
        self.inner.log.expire_producers();
    }

    /// Sets whether compaction keeps expired tombstones and markers.
    #[doc(hidden)]
    pub fn keep_tombstones(&self, keeps: bool) {
        self.inner.log.compaction.keep_tombstones(keeps);
    }

    /// Rolls the active segment if it is due, and advances the log start offset past expired
    /// segments. Returns true if deleted segments need a checkpoint before their files can be
    /// removed.
    ///
    /// A follower normally takes its log start offset from the leader. On a full disk every replica
    /// deletes independently, because electing a leader or recovering a follower may need free
    /// space.
    #[doc(hidden)]
    pub fn enforce_retention(&self) -> LocalBoxFuture<'_, Result<bool, ApiError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let log = &inner.log;
            log.roll_if_due().await;
            log.roll_for_compaction();
            let is_single_replica = inner.replica.borrow().is_single_replica();
            let under_disk_pressure = !is_single_replica && log.is_disk_full().await;
            if inner.is_tiered() {
                // Uploads wait for the ISR's fsyncs, which an idle follower does not report unasked.
                if log.end_offset_at(Durability::Sync) < log.log_end_offset() {
                    log.request_fsync();
                }
                inner.advance();
                inner.delete_uploaded_segments().await?;
            } else if under_disk_pressure || inner.replica.borrow().decides_log_start() {
                self.delete_old_segments(under_disk_pressure).await?;
            }
            let start = log.log_start_offset();
            let segments = log.segments();
            Ok(segments
                .first()
                .is_some_and(|oldest| oldest.is_closed && oldest.end_offset <= start))
        })
    }

    /// Whether DeleteRecords, retention or the object store explains that another replica's log
    /// begins at `start`. That replica's segments may have other bounds than these.
    #[doc(hidden)]
    pub fn accounts_for_start(&self, start: Offset) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move {
            let (inner, log, rules) = (&self.inner, &self.inner.log, self.inner.retention.get());
            let own = log.log_start_offset();
            let requested = (inner.replica.borrow().isr_tracker())
                .map_or(own, |it| it.log_start_for_followers(own));
            // Until a remote log has begun, it follows the replicas' starts.
            let is_uploaded =
                inner.is_tiered() && inner.remote_range().is_none_or(|it| start <= it.end);
            if start <= requested || is_uploaded {
                return true;
            }
            if !rules.deletes {
                return false;
            }
            let kept = log
                .segments()
                .into_iter()
                .filter(|it| it.end_offset > start);
            let kept_bytes: u64 = kept.map(|it| it.size_bytes).sum();
            // A log that is behind, or compacted further, says nothing about the other one's size.
            let is_comparable = start < log.high_watermark() && !log.may_be_compacted();
            if (rules.max_bytes).is_some_and(|max| kept_bytes >= max || !is_comparable) {
                return true;
            }
            let Some(max_age) = rules
                .max_age
                .and_then(|it| i64::try_from(it.as_millis()).ok())
            else {
                return false;
            };
            let oldest_kept = Timestamp::new(expiry_millis().saturating_sub(max_age).max(0));
            matches!(log.find_timestamp(oldest_kept, start).await, Ok(None))
        })
    }

    async fn delete_old_segments(&self, under_disk_pressure: bool) -> Result<(), ApiError> {
        let inner = &self.inner;
        let log = &inner.log;
        // A marker cannot be committed while full followers lack the records before it, so on a full
        // disk an open transaction must not block retention.
        let passes_transactions = log.first_unstable_offset().is_some() && log.is_disk_full().await;
        let segments = log.segments();
        let offsets = self.offsets();
        let extent = LogExtent {
            segments: &segments,
            log_start: log.log_start_offset(),
            high_watermark: match passes_transactions {
                true => offsets.high_watermark,
                false => offsets.last_stable_offset,
            },
        };
        let now = Timestamp::new(expiry_millis());
        let Retained {
            mut log_start,
            closes_active,
        } = inner
            .retention
            .get()
            .apply(extent, now, async |segment| {
                let newest = log.newest_time(segment.base_offset).await;
                newest.map(Timestamp::new)
            })
            .await;
        if inner.is_tiered() {
            // Tiering was switched on meanwhile.
            return Ok(());
        }
        if closes_active {
            // Delete the active segment only if nothing was appended meanwhile. There must be no
            // `.await` between the check and the roll.
            let is_idle = log.log_end_offset() == log_start;
            if !is_idle || !log.roll_idle() {
                let active = segments.last().map(|segment| segment.base_offset);
                log_start = active.map_or(log_start, |base| base.max(extent.log_start));
            }
        }
        let log_start = log.completeness.start_keeping_lost_offsets(log_start);
        // Whatever the followers have not deleted yet is left for the next retention check.
        let confirmed = inner.propose_log_start(log.completeness.start_to_replicate(log_start));
        // Until the leader's epoch has begun, a truncation may still be in progress.
        let is_beginning = {
            let replica = inner.replica.borrow();
            replica.decides_log_start() && replica.epoch_start().is_none()
        };
        let log_start = match under_disk_pressure && !is_beginning {
            true => log_start.min(self.offsets().high_watermark),
            false => confirmed,
        };
        if log_start > extent.log_start {
            // Settle it even if unconfirmed (full disk), so that consumers can reset to it.
            inner.replica.borrow_mut().settle_start(log_start);
            inner.move_log_start(log_start).await?;
        }
        Ok(())
    }
}
