//! The append path: reserve disk space, then memory, then copy the batches into the in-memory tail.

use std::io;

use corelog_protocol::record::{BatchView, patch_log_append_time};
use corelog_protocol::{Durability, LeaderEpoch, Offset, Timestamp};
use corelog_runtime::{AppendBuffer, BLOCK, Charge, now, unix_millis};
use futures_util::future::LocalBoxFuture;

use super::revocable::{AppendInput, RevocableBatches};
use super::state::{Appended, OffsetAssignment};
use super::tail::MemoryPlan;
use super::{AppendReservation, PartitionLog};
use crate::canary::{Canary, is_planted};
use crate::segments::Segment;
use crate::{AppendError, LogFailure};

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendInfo {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Offset of the last record.
    pub last_offset: Offset,
    /// Largest timestamp of the appended batches.
    pub max_timestamp: Timestamp,
    /// Bytes appended.
    pub bytes: usize,
}

impl PartitionLog {
    /// Appends whole batches whose CRC, counts and size the caller has validated. `base_offset`
    /// must be the log end offset.
    ///
    /// Offsets and the leader epoch are assigned during the copy, and timestamps too if
    /// `append_time` is set. Waits only for memory, disk allocation and a backlog of rolls.
    /// Transactional batches are fsynced regardless of the topic's durability.
    ///
    /// # Errors
    /// Batches before the one that failed may have been appended; check
    /// [`PartitionLog::log_end_offset`].
    pub async fn append(
        &self,
        batches: &[u8],
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
        append_time: Option<Timestamp>,
    ) -> Result<AppendInfo, AppendError> {
        self.check_writable(batches)?;
        let end = self.log_end_offset();
        if base_offset != end {
            return Err(AppendError::Malformed(format!(
                "base offset {base_offset} does not follow the log end {end}"
            )));
        }
        let stamped;
        let batches = match append_time {
            None => batches,
            Some(time) => {
                stamped = stamp_append_time(batches, time)?;
                &stamped
            }
        };
        self.state_mut().set_appending(true);
        let appended = match self.check_sizes(batches) {
            Ok(()) => {
                self.append_across_segments(AppendInput::Borrowed(batches), leader_epoch)
                    .await
            }
            Err(error) => Err(error),
        };
        self.state_mut().set_appending(false);
        let max_timestamp = appended?;
        Ok(AppendInfo {
            base_offset,
            last_offset: Offset::new(self.log_end_offset().get() - 1),
            max_timestamp,
            bytes: batches.len(),
        })
    }

    /// Like [`PartitionLog::append`] at the log end offset, unless that would wait for a roll, disk
    /// space or memory. Returns whether it appended. The caller must have parsed all batches.
    #[doc(hidden)]
    pub fn try_append(
        &self,
        batches: &[u8],
        leader_epoch: LeaderEpoch,
        append_time: Option<Timestamp>,
        now_ms: i64,
    ) -> Result<bool, AppendError> {
        self.check_writable(batches)?;
        if !self.has_disk_space_for(batches.len(), now_ms) {
            return Ok(false);
        }
        debug_assert!(self.check_sizes(batches).is_ok());
        let stamped = append_time.map(|time| stamp_append_time(batches, time));
        let stamped = stamped.transpose()?;
        let batches = stamped.as_deref().unwrap_or(batches);
        self.try_copy_to_tail(batches, OffsetAssignment::Next(leader_epoch), now_ms)
    }

    /// Whether an append waits for memory, disk space or a roll.
    #[doc(hidden)]
    pub fn is_appending(&self) -> bool {
        self.state().is_appending()
    }

    #[doc(hidden)]
    pub fn waits_for_memory(&self) -> bool {
        self.state().waits_for_memory()
    }

    /// Whether `bytes` more go to space that the active segment has.
    #[inline]
    pub(super) fn has_disk_space_for(&self, bytes: usize, now_ms: i64) -> bool {
        let state = self.state();
        let end = state.active().size() + bytes as u64;
        end <= state.segment_limit()
            && !state.is_roll_due(now_ms)
            && (1..=self.resources.memory.max_append_bytes()).contains(&bytes)
            && !state.has_unused_segment()
            && state.active().has_preallocated(end)
    }

    /// Appends batches that have their disk space, unless memory is lacking. Returns whether it did.
    #[inline]
    pub(super) fn try_copy_to_tail(
        &self,
        batches: &[u8],
        offset_assignment: OffsetAssignment,
        now_ms: i64,
    ) -> Result<bool, AppendError> {
        let has_memory = self.try_take_memory(batches.len())?;
        if has_memory {
            self.copy_to_tail(batches, offset_assignment, now_ms)?;
        }
        Ok(has_memory)
    }

    /// Like [`PartitionLog::append`], at the log end offset.
    #[doc(hidden)]
    pub async fn append_revocable(
        &self,
        batches: &RevocableBatches,
        leader_epoch: LeaderEpoch,
        append_time: Option<Timestamp>,
    ) -> Result<(), AppendError> {
        let input = AppendInput::Revocable(batches, 0);
        input.read(|it| self.check_writable(it).and_then(|()| self.check_sizes(it)))?;
        if let Some(time) = append_time {
            batches.set(input.read(|it| stamp_append_time(it, time))?.into());
        }
        self.state_mut().set_appending(true);
        let appended = self.append_across_segments(input, leader_epoch).await;
        self.state_mut().set_appending(false);
        appended.map(drop)
    }

    /// Like [`PartitionLog::append`], but without a copy if the reservation is aligned with the log
    /// end.
    #[doc(hidden)]
    pub async fn append_reservation(
        &self,
        reservation: AppendReservation,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), AppendError> {
        self.check_writable(&reservation)?;
        self.check_sizes(&reservation)?;
        self.state_mut().set_appending(true);
        let appended = match self
            .link_reservation(reservation, OffsetAssignment::Next(leader_epoch))
            .await
        {
            Ok(Some(reservation)) => self
                .append_across_segments(AppendInput::Borrowed(&reservation), leader_epoch)
                .await
                .map(drop),
            adopted => adopted.map(drop),
        };
        self.state_mut().set_appending(false);
        appended
    }

    /// Links a reservation's buffer into the tail. Returns the reservation if it must be copied
    /// instead.
    pub(super) async fn link_reservation(
        &self,
        reservation: AppendReservation,
        offset_assignment: OffsetAssignment,
    ) -> Result<Option<AppendReservation>, AppendError> {
        let bytes = reservation.len();
        let (prefix_bytes, roll) =
            self.state()
                .prefix_for_one_segment(&reservation, offset_assignment, unix_millis())?;
        if prefix_bytes == bytes && !roll {
            let segment = self.active_segment();
            self.remove_unused_segment(&segment).await?;
            let priority = || Ok(self.space_priority(&reservation));
            self.preallocate(&segment, bytes, priority).await?;
            self.resources.check_running()?;
            if self.state().is_deleted() {
                return Err(AppendError::Deleted);
            }
            if self.state().tail().fits(&reservation) {
                // Do not wait for the trailing block while holding the reservation's memory.
                let trailing_block = self.resources.memory.tails.append_buffer(BLOCK);
                let trailing_block =
                    trailing_block.unwrap_or_else(|_| AppendBuffer::unpooled(BLOCK));
                let appended = self.state_mut().link_reservation(
                    reservation,
                    trailing_block,
                    offset_assignment,
                    unix_millis,
                );
                self.resources.count(|stats| stats.berths_adopted += 1);
                self.submit_to_journal(&appended, bytes);
                return Ok(None);
            }
        }
        self.resources.count(|stats| stats.berths_copied += 1);
        Ok(Some(reservation))
    }

    /// Rejects the whole append if any batch exceeds the segment size.
    fn check_sizes(&self, batches: &[u8]) -> Result<(), AppendError> {
        let limit = self.state().segment_limit();
        let mut rest = batches;
        while !rest.is_empty() {
            let (batch, after) = BatchView::parse(rest)
                .map_err(|error| AppendError::Malformed(error.to_string()))?;
            let bytes = batch.size_in_bytes();
            if bytes as u64 > limit {
                return Err(AppendError::TooLarge { bytes, limit });
            }
            rest = after;
        }
        Ok(())
    }

    /// Appends the batches in runs, one run per segment.
    async fn append_across_segments(
        &self,
        mut rest: AppendInput<'_>,
        leader_epoch: LeaderEpoch,
    ) -> Result<Timestamp, AppendError> {
        let mut max_timestamp = None;
        while rest.len()? > 0 {
            let (prefix_bytes, timestamp) = self
                .append_to_one_segment(rest, OffsetAssignment::Next(leader_epoch))
                .await?;
            max_timestamp = max_timestamp.max(Some(timestamp));
            rest = rest.skip(prefix_bytes);
        }
        max_timestamp.ok_or_else(|| AppendError::Malformed("no batch".to_owned()))
    }

    /// Appends the leading batches that go to one segment. Returns their size and maximum
    /// timestamp.
    pub(super) async fn append_to_one_segment(
        &self,
        batches: AppendInput<'_>,
        offset_assignment: OffsetAssignment,
    ) -> Result<(usize, Timestamp), AppendError> {
        let (prefix_bytes, roll) = batches.read(|it| {
            self.state()
                .prefix_for_one_segment(it, offset_assignment, unix_millis())
        })?;
        let limit = self.resources.memory.max_append_bytes();
        if prefix_bytes > limit {
            let (bytes, limit) = (prefix_bytes, limit as u64);
            return Err(AppendError::TooLarge { bytes, limit });
        }
        if roll {
            self.admit_roll().await?;
        }
        // Roll only after the next segment is allocated, so that a full disk leaves the log
        // unchanged.
        let segment = match roll {
            true => self.state().next_segment(),
            false => self.active_segment(),
        };
        self.remove_unused_segment(&segment).await?;
        let priority = || batches.read(|it| Ok(self.space_priority(it)));
        let preallocated = self.preallocate(&segment, prefix_bytes, priority).await;
        if roll {
            match preallocated {
                Ok(()) => self.state_mut().roll(&segment),
                Err(_) => self.state_mut().set_unused_segment(&segment),
            }
        }
        preallocated?;
        let memory = self.take_memory(prefix_bytes, batches).await;
        if roll && matches!(memory, Err(AppendError::Revoked)) {
            // No batch will bring the roll into the journal.
            self.enqueue_commit(&mut self.state_mut(), 0);
        }
        memory?;
        let copy =
            |it: &[u8]| self.copy_to_tail(&it[..prefix_bytes], offset_assignment, unix_millis());
        Ok((prefix_bytes, batches.read(copy)?))
    }

    /// Appends batches that have their disk space and memory. Returns their maximum timestamp.
    fn copy_to_tail(
        &self,
        batches: &[u8],
        offset_assignment: OffsetAssignment,
        now_ms: i64,
    ) -> Result<Timestamp, AppendError> {
        let appended = self
            .state_mut()
            .append(batches, offset_assignment, || now_ms)?;
        self.submit_to_journal(&appended, batches.len());
        Ok(appended.max_timestamp)
    }

    /// Durably removes the file of a segment that was created but never used, unless `next` reuses
    /// it.
    pub(super) async fn remove_unused_segment(&self, next: &Segment) -> Result<(), LogFailure> {
        let Some(unused_segment) = self.state_mut().take_unused_segment(next) else {
            return Ok(());
        };
        self.remove_file_of(&unused_segment).await
    }

    fn remove_file_of<'a>(
        &'a self,
        unused_segment: &'a Segment,
    ) -> LocalBoxFuture<'a, Result<(), LogFailure>> {
        Box::pin(async move {
            unused_segment.forbid_reopening();
            let Some(_in_use) = self.use_directory() else {
                return Ok(());
            };
            let storage = &self.resources.storage;
            let removed = async {
                unused_segment.close().await?;
                match storage.remove_file(unused_segment.path()).await {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                    _ => storage.sync_dir(self.dir()).await,
                }
            };
            removed.await.map_err(|error| {
                let failure = LogFailure::new("removal", unused_segment.path(), &error);
                self.resources.fail(failure.clone());
                failure
            })
        })
    }

    /// Acquires all tail memory for `bytes` more in one step, unless `batches` are revoked first.
    async fn take_memory(&self, bytes: usize, batches: AppendInput<'_>) -> Result<(), AppendError> {
        self.resources.check_running()?;
        batches.len()?;
        if self.try_take_memory(bytes)? {
            return Ok(());
        }
        let mut charge = self
            .wait_for_memory(MemoryPlan::max_bytes_for(bytes))
            .await?;
        // The tail may have shrunk meanwhile.
        let plan = self.plan_memory(bytes);
        let tails = &self.resources.memory.tails;
        let take = |size: &usize| tails.append_buffer_from(&mut charge, *size);
        let buffers = plan.sizes.iter().map(take).collect();
        batches.len()?;
        self.add_memory(&plan, buffers)
    }

    /// Returns `false`, and takes nothing, unless all of the memory is free.
    #[inline]
    fn try_take_memory(&self, bytes: usize) -> Result<bool, AppendError> {
        let state = self.state();
        if state.tail().has_space_for(bytes) && !state.is_deleted() {
            return Ok(true);
        }
        drop(state);
        self.try_add_chunks(bytes)
    }

    fn try_add_chunks(&self, bytes: usize) -> Result<bool, AppendError> {
        let memory = &self.resources.memory;
        memory.cache.make_room(MemoryPlan::max_bytes_for(bytes));
        let plan = self.plan_memory(bytes);
        let mut buffers = Vec::with_capacity(plan.sizes.len());
        for size in &plan.sizes {
            match memory.tails.append_buffer(*size) {
                Ok(buffer) => buffers.push(buffer),
                Err(_) => return Ok(false),
            }
        }
        self.add_memory(&plan, buffers).map(|()| true)
    }

    fn plan_memory(&self, bytes: usize) -> MemoryPlan {
        let largest_chunk = self.resources.options.largest_chunk();
        self.state_mut().plan_memory(bytes, largest_chunk)
    }

    fn add_memory(&self, plan: &MemoryPlan, buffers: Vec<AppendBuffer>) -> Result<(), AppendError> {
        let mut state = self.state_mut();
        if state.is_deleted() {
            return Err(AppendError::Deleted);
        }
        if !buffers.is_empty() {
            state.add_memory(plan.replaces_last, buffers);
        }
        Ok(())
    }

    fn wait_for_memory(&self, bytes: usize) -> LocalBoxFuture<'_, Result<Charge, LogFailure>> {
        Box::pin(async move {
            let (memory, _pending) = (
                &self.resources.memory,
                self.resources.progress.track_pending_append(),
            );
            self.state_mut().set_waits_for_memory(true);
            self.release_memory();
            if is_planted(Canary::MemoryTakenInParts) {
                let mut parts = Vec::new();
                for _ in 0..8 {
                    parts.push(memory.charge_append(bytes / 8).await);
                }
            }
            let charge = memory.charge_append(bytes).await;
            self.state_mut().set_waits_for_memory(false);
            self.resources.check_running()?;
            charge.ok_or_else(LogFailure::closed)
        })
    }

    /// Hands the log to the journal after batches were added to its tail.
    fn submit_to_journal(&self, appended: &Appended, bytes: usize) {
        self.read_sizes.note_batch(appended.last_batch_bytes);
        let mut state = self.state_mut();
        let durability = state.durability();
        if let Some(interval) = state.flush_interval() {
            self.flush_by(now() + interval);
        }
        if appended.flush_due {
            // This ends the deferral, and the groups that take these records are fsynced at once.
            self.fsync_requested_until.set(state.log_end());
        }
        if state.active().take_allocation_due() {
            self.allocate_ahead(state.active());
        }
        self.enqueue_append(&mut state, bytes);
        if state.is_compacted() {
            let compactable = &self.resources.compactable_bytes;
            compactable.update(|total| total + bytes as u64);
        }
        drop(state);
        if durability == Durability::Memory {
            self.notify_changed();
        }
        if appended.new_transactions > 0 {
            let count = &self.resources.producers;
            count.add_transactions(appended.new_transactions);
        }
        if appended.new_producers > 0 {
            self.record_new_producers(appended.new_producers);
        }
    }
}

fn stamp_append_time(batches: &[u8], time: Timestamp) -> Result<Vec<u8>, AppendError> {
    let mut stamped = batches.to_vec();
    let mut at = 0;
    while at < stamped.len() {
        let size = BatchView::parse(&stamped[at..])
            .map_err(|error| AppendError::Malformed(error.to_string()))?
            .0
            .size_in_bytes();
        patch_log_append_time(&mut stamped[at..at + size], time);
        at += size;
    }
    Ok(stamped)
}
