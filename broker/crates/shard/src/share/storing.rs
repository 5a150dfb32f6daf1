//! Loads a share-partition's state, and then writes it whenever it has changed.
//!
//! One write is under way at a time, and it holds the whole state. So all changes that come
//! meanwhile share the next write.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::time::Duration;

use corelog_config::ShareOffsetReset;
use corelog_coordinator::group::share::{LoadState, WriteState};
use corelog_coordinator::share::{EpochHistory, Revision, SharePartition, UnreadableState};
use corelog_protocol::{ErrorCode, IsolationLevel, Offset, OffsetQuery, Timestamp};
use corelog_replica::partition::{ListOffsetsCommand, OffsetSpec};
use corelog_runtime::{Instant, Notify, now, random_u64, sleep, unix_millis};
use corelog_types::ApiError;

use super::leader::{SharePartitionLeader, leader_changed};
use super::metrics::Warning;

/// The pause before a load or a write is repeated.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Numbers the writes from 1. The load counts as the first.
#[derive(Default)]
pub(super) struct Writes {
    started: Cell<u64>,
    durable: Cell<u64>,
    pub(super) durable_revision: Cell<Revision>,
    is_requested: Cell<bool>,
    /// No write follows a failed one.
    failure: OnceCell<ApiError>,
    writer: Notify,
    ended: Notify,
}

impl Writes {
    /// The number of the first write that holds the current state.
    pub(super) fn next_number(&self) -> u64 {
        self.started.get() + 1
    }

    pub(super) fn request(&self) {
        self.is_requested.set(true);
        self.wake_writer();
    }

    pub(super) fn wake_writer(&self) {
        self.writer.notify_waiters();
    }

    /// Waits until a requested write is durable.
    pub(super) async fn wait_for(&self, number: u64) -> Result<(), ApiError> {
        while self.durable.get() < number {
            if let Some(error) = self.failure.get() {
                return Err(error.clone());
            }
            self.ended.notified().await;
        }
        Ok(())
    }

    fn start(&self) -> u64 {
        self.is_requested.set(false);
        self.started.update(|it| it + 1);
        self.started.get()
    }
}

impl SharePartitionLeader {
    /// Runs until the share-partition is unloaded.
    pub(super) async fn load_and_write(self: Rc<Self>) {
        // Boxed, so that the task does not keep the memory of the load.
        let result = match Box::pin(self.load()).await {
            Ok(token) => self.write_changes(token).await,
            Err(error) => Err(error),
        };
        let Err(mut error) = result else {
            return self.unload(None);
        };
        match error.code {
            // A reset or another load has replaced the token. Kafka gives members the same code.
            ErrorCode::FencedStateEpoch => {
                if self.is_serving() && self.locked_records() > 0 {
                    self.warn(Warning::Unavailable, &error);
                }
                error.code = ErrorCode::NotLeaderOrFollower;
                self.unload(None);
            }
            ErrorCode::GroupIdNotFound | ErrorCode::NotLeaderOrFollower => {
                self.unload(Some(&error));
            }
            _ => self.fail(&error),
        }
        self.writes.failure.get_or_init(|| error);
        self.writes.ended.notify_waiters();
    }

    /// Returns the token for the writes.
    async fn load(self: &Rc<Self>) -> Result<u64, ApiError> {
        // Until then, the previous leader may deliver a record whose acceptance this one answers.
        self.partition.wait_for_previous_lease().await;
        self.writes.start();
        let (began, mut initial_offset) = (now(), None);
        let (token, state) = loop {
            let loaded = self.try_load(&mut initial_offset).await;
            match loaded {
                _ if !self.is_serving() => return Err(leader_changed()),
                Ok(loaded) => break loaded,
                Err(error) => self.pause_or_give_up(began, error).await?,
            }
        };
        if state.revision() > 0 {
            self.writes.request();
        }
        self.state.get_or_init(|| state.into());
        self.groups().metrics.loads.increment();
        self.charge_memory();
        self.finish_write(0);
        Ok(token)
    }

    /// Looks the initial offset up only if the group needs one: that may need the object store.
    async fn try_load(
        &self,
        initial_offset: &mut Option<Offset>,
    ) -> Result<(u64, SharePartition), ApiError> {
        let (token, loaded) = loop {
            let token = random_u64();
            let load = LoadState {
                partition: self.id,
                leader_epoch: self.epoch,
                token,
                initial_offset: *initial_offset,
            };
            match self.router.load_share_state(&self.group, load).await? {
                Some(loaded) => break (token, loaded),
                None => *initial_offset = Some(self.initial_offset().await?),
            }
        };
        // After an unclean election or a restore, other records get the offsets of the lost ones.
        let epoch_end = match loaded.written_in {
            Some(epoch) => self.look_up(OffsetSpec::EpochEnd(epoch)).await?,
            None => None,
        };
        let unreadable = |error: UnreadableState| {
            ApiError::new(ErrorCode::UnknownServerError, error.to_string())
        };
        let mut state = SharePartition::load(&loaded.state, (&*self.config.borrow()).into())
            .map_err(unreadable)?;
        state.set_memory_low(loaded.is_memory_low);
        let (log, offsets) = self
            .partition
            .led_log(self.epoch)
            .ok_or_else(leader_changed)?;
        let end = epoch_end.unwrap_or(log.log_end_offset());
        let common_end = log.with_epochs(|own| loaded.epochs.common_end(own, end));
        let end = end.min(
            common_end
                .map_err(unreadable)?
                .max(offsets.log_start_offset),
        );
        if loaded.epochs.is_empty() && state.end_offset() > offsets.log_start_offset {
            // An initial or reset start offset gets its epochs with the first write.
            self.writes.request();
        }
        let revision = state.revision();
        state.truncate(end);
        if state.revision() > revision {
            self.log_warning(&format!(
                "a share group's state is truncated at offset {end}, because the log lacks the later \
                 records that it refers to"
            ));
        }
        Ok((token, state))
    }

    async fn initial_offset(&self) -> Result<Offset, ApiError> {
        let query = match self.config.borrow().auto_offset_reset {
            ShareOffsetReset::Earliest => OffsetQuery::Earliest,
            ShareOffsetReset::Latest => OffsetQuery::Latest,
            ShareOffsetReset::ByDuration(age) => {
                let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                OffsetQuery::Timestamp(Timestamp::new(unix_millis().saturating_sub(age).max(0)))
            }
        };
        // Taken first, so that records which arrive during a search are not skipped.
        let end = self.partition.offsets().high_watermark;
        Ok(self
            .look_up(OffsetSpec::Listed(query))
            .await?
            .unwrap_or(end))
    }

    async fn look_up(&self, query: OffsetSpec) -> Result<Option<Offset>, ApiError> {
        let command = ListOffsetsCommand {
            topic_partition: self.id,
            leader_epoch: Some(self.epoch),
            isolation: IsolationLevel::ReadUncommitted,
            query,
        };
        let listed = self.partition.list_confirmed_offsets(command, now()).await;
        Ok(listed.result?.offset)
    }

    /// Returns once all is written, and the share-partition is unused or unloaded.
    async fn write_changes(self: &Rc<Self>, token: u64) -> Result<(), ApiError> {
        let (writes, metrics) = (&self.writes, &self.groups().metrics);
        let state = self.state.get().expect("it is loaded");
        // A copy, because the last write may follow the leadership, and a truncation of the log.
        let (log, _) = self
            .partition
            .led_log(self.epoch)
            .ok_or_else(leader_changed)?;
        let epochs = log.with_epochs(<[_]>::to_vec);
        let _memory = self.groups().memory.take(size_of_val(&*epochs))?;
        loop {
            while !writes.is_requested.get() {
                let is_used =
                    !self.attachments.borrow().is_empty() || self.is_sending_dead_letters.get();
                if !is_used || !self.is_serving() {
                    return Ok(());
                }
                writes.writer.notified().await;
            }
            let (began, revision) = (now(), state.borrow().revision());
            let write = WriteState {
                partition: self.id,
                token,
                sequence: writes.start(),
                state: state.borrow().stored(),
                epochs: EpochHistory::below(&epochs, state.borrow().end_offset()),
            };
            metrics.writes.increment();
            let is_memory_low = loop {
                let written = self.router.write_share_state(&self.group, write.clone());
                let error = match written.await {
                    Ok(is_memory_low) => break is_memory_low,
                    Err(error) => error,
                };
                let paused = self.pause_or_give_up(began, error).await;
                paused.inspect_err(|_| metrics.write_failures.increment())?;
            };
            if state.borrow_mut().set_memory_low(is_memory_low) {
                self.offer_records();
            }
            self.finish_write(revision);
        }
    }

    fn finish_write(self: &Rc<Self>, revision: Revision) {
        let number = self.writes.started.get();
        self.writes.durable.set(number);
        self.writes.durable_revision.set(revision);
        self.writes.ended.notify_waiters();
        while let Some(session) = self.attachments.borrow_mut().pop_joined(number) {
            self.report(session, None);
        }
        self.start_dead_letters();
    }

    /// Allows retries for long enough that a coordinator can move.
    async fn pause_or_give_up(&self, began: Instant, mut error: ApiError) -> Result<(), ApiError> {
        if !error.code.is_retriable() || error.code == ErrorCode::FencedLeaderEpoch {
            return Err(error);
        }
        if began.elapsed() >= self.router.call_timeout() {
            if error.code != ErrorCode::NotLeaderOrFollower {
                error.code = ErrorCode::CoordinatorNotAvailable;
            }
            return Err(error);
        }
        sleep(RETRY_BACKOFF).await;
        Ok(())
    }
}
