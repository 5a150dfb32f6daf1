//! Appending batches that another log holds already, byte for byte.
//!
//! They have their offsets and epochs. Where the other log was compacted, offsets are left out between
//! them and within them, and some batches are empty.

use corelog_protocol::record::{BatchView, split_batches};
use corelog_protocol::{LeaderEpoch, Offset, Timestamp};

use super::state::Placing;
use super::{AppendInfo, Berth, PartitionLog};
use crate::AppendError;
use crate::canary::{Canary, is_planted};
use crate::segments::LARGEST_SEGMENT;

impl PartitionLog {
    /// Appends whole batches as they are. The first begins at the log end or behind it, each of the others
    /// behind the one before, and no epoch is lower than the one before. Their producers, transactions and
    /// timestamps are noted as by [`PartitionLog::append`]. A batch larger than `segment.bytes` gets a
    /// segment of its own: its leader has taken it.
    ///
    /// # Errors
    /// [`AppendError::Malformed`] for a wrong checksum, offset or epoch, and then none of the batches was
    /// appended. After another error [`PartitionLog::log_end_offset`] tells.
    pub async fn append_as_is(&self, batches: &[u8]) -> Result<AppendInfo, AppendError> {
        self.check_room(batches.len())?;
        let base_offset = self.check_as_is(batches)?;
        // Nothing is committed just because it was copied.
        self.set_high_watermark(Offset::ZERO);
        self.state_mut().set_appending(true);
        let appended = self.append_stretches(batches).await;
        self.state_mut().set_appending(false);
        Ok(AppendInfo {
            base_offset,
            max_timestamp: appended?,
            last_offset: Offset::new(self.log_end_offset().get() - 1),
            bytes: batches.len(),
        })
    }

    /// As [`PartitionLog::append_as_is`], without a copy if the berth fits at the log end.
    #[doc(hidden)]
    pub async fn append_berth_as_is(&self, berth: Berth) -> Result<(), AppendError> {
        let is_plain = BatchView::parse(&berth).is_ok_and(|(first, _)| {
            let state = self.state();
            !state.would_hide_dropped_tombstones() && !state.is_out_of_reach(&first)
        });
        if !is_plain {
            return self.append_as_is(&berth).await.map(drop);
        }
        self.check_room(berth.len())?;
        self.check_as_is(&berth)?;
        self.set_high_watermark(Offset::ZERO);
        self.state_mut().set_appending(true);
        let appended = match self.adopt(berth, Placing::AsIs).await {
            Ok(Some(berth)) => self.append_stretches(&berth).await.map(drop),
            adopted => adopted.map(drop),
        };
        self.state_mut().set_appending(false);
        appended
    }

    async fn append_stretches(&self, batches: &[u8]) -> Result<Timestamp, AppendError> {
        if self.state().would_hide_dropped_tombstones() {
            self.resources.checkpoints.anew().await?;
        }
        let (mut rest, mut max_timestamp) = (batches, Timestamp::NONE);
        while let Ok((first, _)) = BatchView::parse(rest) {
            if self.state().is_out_of_reach(&first) {
                let _permit = self.rearranging.acquire(1).await;
                // Seldom, and every append would carry its size around.
                Box::pin(self.go_on_at(first.base_offset(), |_| ())).await?;
            }
            let (run, timestamp) = self.append_run(rest, Placing::AsIs).await?;
            max_timestamp = max_timestamp.max(timestamp);
            rest = &rest[run..];
        }
        Ok(max_timestamp)
    }

    /// Damage is never copied on. Returns the first offset.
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
                AppendError::Malformed(format!("behind offset {}: {error}", before.0))
            })?;
            before = follow(before, &batch).map_err(AppendError::Malformed)?;
            let bytes = batch.size_in_bytes();
            if bytes as u64 > LARGEST_SEGMENT {
                let limit = LARGEST_SEGMENT;
                return Err(AppendError::TooLarge { bytes, limit });
            }
            self.read_aheads.note_batch(bytes);
            first.get_or_insert(batch.base_offset());
        }
        first.ok_or_else(|| AppendError::Malformed("no batch".to_owned()))
    }
}

/// Where a log ends, and the epoch of its last batch.
type End = (Offset, Option<LeaderEpoch>);

/// The end of a log that takes `batch`, or why it must not. A batch's checksum covers neither its offset nor
/// its epoch.
fn follow((end, last_epoch): End, batch: &BatchView<'_>) -> Result<End, String> {
    let (base_offset, epoch) = (batch.base_offset(), batch.partition_leader_epoch());
    if base_offset < end {
        return Err(format!(
            "a batch of offset {base_offset} where the log ends at {end}"
        ));
    }
    if epoch < last_epoch {
        let [epoch, last_epoch] = [epoch, last_epoch].map(LeaderEpoch::to_sentinel);
        return Err(format!(
            "a batch of leader epoch {epoch} at offset {base_offset}, behind one of epoch {last_epoch}"
        ));
    }
    Ok((batch.next_offset(), epoch))
}
