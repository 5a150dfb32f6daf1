//! Follower appends: batches are stored byte for byte, with the leader's offsets and epochs.
//!
//! If the leader's log was compacted, there may be offset gaps between and within batches, and
//! empty batches.

use corelog_protocol::record::{BatchView, split_batches};
use corelog_protocol::{LeaderEpoch, Offset, Timestamp};
use corelog_runtime::unix_millis;

use super::revocable::AppendInput;
use super::state::OffsetAssignment;
use super::{AppendInfo, AppendReservation, PartitionLog};
use crate::AppendError;
use crate::canary::{Canary, is_planted};
use crate::segments::MAX_SEGMENT_BYTES;

impl PartitionLog {
    /// Appends whole batches unchanged. Offsets must increase, starting at or after the log end
    /// offset, and leader epochs must not decrease. Producer state, transactions and timestamps are
    /// tracked as in [`PartitionLog::append`]. A batch larger than `segment.bytes` gets its own
    /// segment, since the leader has accepted it.
    ///
    /// # Errors
    /// [`AppendError::Malformed`] for a wrong CRC, offset or epoch, in which case nothing was
    /// appended. After any other error, check [`PartitionLog::log_end_offset`].
    pub async fn append_as_is(&self, batches: &[u8]) -> Result<AppendInfo, AppendError> {
        self.check_writable(batches)?;
        let base_offset = self.check_as_is(batches)?;
        // Turn on high watermark tracking: replicated records are not yet committed.
        self.set_high_watermark(Offset::ZERO);
        self.state_mut().set_appending(true);
        let appended = self.append_runs_as_is(batches).await;
        self.state_mut().set_appending(false);
        Ok(AppendInfo {
            base_offset,
            max_timestamp: appended?,
            last_offset: Offset::new(self.log_end_offset().get() - 1),
            bytes: batches.len(),
        })
    }

    /// Like [`PartitionLog::append_as_is`], unless that would wait or the disk is full. Returns whether it appended, which
    /// is all or nothing.
    #[doc(hidden)]
    pub fn try_append_as_is(&self, batches: &[u8]) -> Result<bool, AppendError> {
        let (now_ms, state) = (unix_millis(), self.state());
        let is_ready = self.is_writable()
            && self.has_disk_space_for(batches.len(), now_ms)
            && !state.would_hide_dropped_tombstones()
            && split_batches(batches)
                .all(|it| it.is_ok_and(|it| state.is_within_reach_of_active(&it)));
        drop(state);
        if !is_ready {
            return Ok(false);
        }
        self.check_as_is(batches)?;
        self.set_high_watermark(Offset::ZERO);
        self.try_copy_to_tail(batches, OffsetAssignment::AsIs, now_ms)
    }

    /// Like [`PartitionLog::append_as_is`], but without a copy if the reservation is aligned with
    /// the log end.
    #[doc(hidden)]
    pub async fn append_reservation_as_is(
        &self,
        reservation: AppendReservation,
    ) -> Result<(), AppendError> {
        let is_plain = BatchView::parse(&reservation).is_ok_and(|(first, _)| {
            let state = self.state();
            !state.would_hide_dropped_tombstones() && !state.is_out_of_reach(&first)
        });
        if !is_plain {
            return self.append_as_is(&reservation).await.map(drop);
        }
        self.check_writable(&reservation)?;
        self.check_as_is(&reservation)?;
        self.set_high_watermark(Offset::ZERO);
        self.state_mut().set_appending(true);
        let appended = match self
            .link_reservation(reservation, OffsetAssignment::AsIs)
            .await
        {
            Ok(Some(reservation)) => self.append_runs_as_is(&reservation).await.map(drop),
            adopted => adopted.map(drop),
        };
        self.state_mut().set_appending(false);
        appended
    }

    async fn append_runs_as_is(&self, batches: &[u8]) -> Result<Timestamp, AppendError> {
        if self.state().would_hide_dropped_tombstones() {
            self.resources.checkpoints.force().await?;
        }
        let (mut rest, mut max_timestamp) = (batches, Timestamp::NONE);
        while let Ok((first, _)) = BatchView::parse(rest) {
            if self.state().is_out_of_reach(&first) {
                let _permit = self.segments_lock.acquire(1).await;
                // Boxed, so that this rare path does not enlarge every append's future.
                Box::pin(self.skip_to_offset(first.base_offset(), |_| ())).await?;
            }
            let (run, timestamp) = self
                .append_to_one_segment(AppendInput::Borrowed(rest), OffsetAssignment::AsIs)
                .await?;
            max_timestamp = max_timestamp.max(timestamp);
            rest = &rest[run..];
        }
        Ok(max_timestamp)
    }

    /// Validates all batches, so that corruption is never replicated. Returns the first offset.
    fn check_as_is(&self, batches: &[u8]) -> Result<Offset, AppendError> {
        let mut before = {
            let state = self.state();
            (state.log_end(), state.last_written_epoch())
        };
        let mut first = None;
        for batch in split_batches(batches) {
            let checked = batch.and_then(|batch| match is_planted(Canary::ChecksumNotChecked) {
                true => Ok(batch),
                false => batch.verify_crc().map(|()| batch),
            });
            let batch = checked.map_err(|error| {
                AppendError::Malformed(format!("after offset {}: {error}", before.0))
            })?;
            before = follow(before, &batch).map_err(AppendError::Malformed)?;
            let bytes = batch.size_in_bytes();
            if bytes as u64 > MAX_SEGMENT_BYTES {
                let limit = MAX_SEGMENT_BYTES;
                return Err(AppendError::TooLarge { bytes, limit });
            }
            first.get_or_insert(batch.base_offset());
        }
        first.ok_or_else(|| AppendError::Malformed("no batch".to_owned()))
    }
}

/// The log end offset and the leader epoch of the last batch.
type End = (Offset, Option<LeaderEpoch>);

/// Validates the offset and epoch of `batch`, which its CRC does not cover, and returns the new
/// end.
fn follow((end, last_epoch): End, batch: &BatchView<'_>) -> Result<End, String> {
    let (base_offset, epoch) = (batch.base_offset(), batch.partition_leader_epoch());
    if base_offset < end {
        return Err(format!(
            "the leader sent a batch of offset {base_offset} where the log ends at {end}"
        ));
    }
    if epoch < last_epoch {
        let [epoch, last_epoch] = [epoch, last_epoch].map(LeaderEpoch::to_sentinel);
        return Err(format!(
            "the leader sent a batch of leader epoch {epoch} at offset {base_offset}, behind one \
             of epoch {last_epoch}"
        ));
    }
    Ok((batch.next_offset(), epoch))
}
