//! Keeps a partition's producer state in the object store, for a leader that lacks uploaded
//! records. Without it, that leader would append their retries again.
//!
//! A snapshot is taken only at an end offset that the metadata records as uploaded, below which the
//! log never changes. So any snapshot is right, even the late put of a deposed leader, once the
//! objects after it are replayed.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::time::Duration;

use corelog_log::{LogHistory, ProducerReplay};
use corelog_metadata::{RemoteRange, STORE_LEASE_LEVEL};
use corelog_objects::ErrorKind;
use corelog_protocol::Offset;
use corelog_remote::{FileError, ProducerSnapshot};
use corelog_runtime::{now, sleep, timeout, yield_now};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::cache::Priority;
use crate::failure::{Backoff, Failure};
use crate::leader::Leader;
use crate::store::Trouble;

/// A snapshot follows this many objects, or this many bytes of them.
const SNAPSHOT_AFTER_OBJECTS: u64 = 16;
const SNAPSHOT_AFTER_BYTES: u64 = 64 << 20;
/// The longest idle ones are left out.
const PRODUCERS_MAX: usize = 50_000;
/// A replay that takes longer is reported, and the operator may end it.
const PATIENCE: Duration = Duration::from_secs(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);
const PIECES_AT_ONCE: usize = 8;

/// When a leader's next snapshot is due.
#[derive(Default)]
pub(crate) struct SnapshotSchedule {
    has_first: Cell<bool>,
    has_found_one: Cell<bool>,
    last_end: Cell<Offset>,
    bytes_since: Cell<u64>,
}

impl Leader {
    /// Puts the first snapshot of this leader. No end may be recorded before it, since a log without
    /// one is not replayed.
    pub(crate) async fn begin_snapshots(&self, schedule: &SnapshotSchedule) -> Result<(), Failure> {
        // An older controller would not delete it with the log.
        if schedule.has_first.get() || self.shard.image().feature_level < STORE_LEASE_LEVEL {
            return Ok(());
        }
        match self.put_snapshot(schedule).await {
            // A bucket that refuses to overwrite still takes the records.
            Err(Failure::Store(error)) if error.kind() != ErrorKind::Unavailable => {
                let key = self.prefix.producer_snapshot(self.id.partition);
                self.objects()?
                    .get_suffix(&key, 1)
                    .await
                    .map_err(|_| error)?;
            }
            put => put?,
        }
        schedule.has_first.set(true);
        Ok(())
    }

    /// Gives a snapshot to a log from before feature level 7, whose next upload may be far away.
    pub(crate) async fn snapshot_if_missing(
        &self,
        schedule: &SnapshotSchedule,
    ) -> Result<(), Failure> {
        if schedule.has_first.get()
            || schedule.has_found_one.get()
            || self.shard.image().feature_level < STORE_LEASE_LEVEL
            || self.partition_store().recorded().is_empty()
        {
            return Ok(());
        }
        Box::pin(async {
            let turn = self.shard.background_listings.acquire(1).await;
            let key = self.prefix.producer_snapshot(self.id.partition);
            match self.objects()?.get_suffix(&key, 1).await {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    self.check_topic_file().await?;
                    drop(turn);
                    self.begin_snapshots(schedule).await
                }
                Err(error) => Err(error.into()),
                Ok(_) => {
                    schedule.has_found_one.set(true);
                    Ok(())
                }
            }
        })
        .await
    }

    /// Follows the put of an object of `size`. A failure only makes a replay longer.
    pub(crate) async fn snapshot_if_due(&self, schedule: &SnapshotSchedule, size: u64) {
        let counted = size.max(SNAPSHOT_AFTER_BYTES / SNAPSHOT_AFTER_OBJECTS);
        schedule.bytes_since.update(|it| it + counted);
        if schedule.has_first.get()
            && schedule.bytes_since.get() >= SNAPSHOT_AFTER_BYTES
            && self
                .led()
                .is_ok_and(|it| it.range.end > schedule.last_end.get())
            && let Err(failure) = self.put_snapshot(schedule).await
        {
            tracing::debug!(
                partition = self.name,
                "the producers' state is not uploaded: {failure}"
            );
        }
    }

    async fn put_snapshot(&self, schedule: &SnapshotSchedule) -> Result<(), Failure> {
        schedule.bytes_since.set(0);
        let objects = self.writable().await?;
        let led = self.led()?;
        schedule.last_end.set(led.range.end);
        let producers = led
            .log
            .history_below(led.range.end, PRODUCERS_MAX)
            .producers;
        let bytes = ProducerSnapshot::new(led.range.end, producers).encode();
        let key = self.prefix.producer_snapshot(self.id.partition);
        Ok(objects.put(&key, vec![bytes]).await?)
    }

    /// The producers at the end of `range`. `None` if the log has no snapshot, as after a restore.
    /// It waits for the store, unless the operator has disabled the uploads.
    pub(crate) async fn stored_history(
        &self,
        range: RemoteRange,
    ) -> Result<Option<LogHistory>, Failure> {
        let (began, cause) = (now(), RefCell::new(None));
        let mut trouble = Trouble::new(&self.shard.store);
        let mut replay = pin!(self.replay(range, &cause));
        loop {
            if let Ok(history) = timeout(self.shard.interval(), replay.as_mut()).await {
                return Ok(history);
            }
            let (image, is_late) = (self.shard.image(), began.elapsed() >= PATIENCE);
            let topic = image.topic_by_id(self.id.topic_id);
            let uploads = topic
                .and_then(|it| it.config.tiering())
                .is_some_and(|it| it.uploads);
            if image.remote.log_id(self.id.topic_id) != Some(self.log_id) || (is_late && !uploads) {
                return Err(cause.take().unwrap_or(Failure::Silent(PATIENCE)));
            }
            let reason = match &*cause.borrow() {
                // Skipping is no remedy, because it needs a partition that is served.
                Some(Failure::Lost { cause, .. }) => cause.clone(),
                Some(failure) => failure.to_string(),
                None if is_late => "the store is slow or away".to_owned(),
                None => continue,
            };
            trouble.report(format!(
                "{} is not served until its producers' state is read: {reason}. To go on without \
                 it, at the risk of duplicates, set the topic's `remote.log.copy.disable` until it is served",
                self.name
            ));
        }
    }

    async fn replay(
        &self,
        range: RemoteRange,
        cause: &RefCell<Option<Failure>>,
    ) -> Option<LogHistory> {
        let (end, mut replay) = retried(cause, async || self.read_snapshot().await).await?;
        let mut from = end.max(range.start);
        while from < range.end {
            retried(cause, async || {
                self.replay_pieces(&mut replay, &mut from, range.end).await
            })
            .await;
        }
        Some(replay.history_below(range.end))
    }

    async fn read_snapshot(&self) -> Result<Option<(Offset, ProducerReplay)>, Failure> {
        let key = self.prefix.producer_snapshot(self.id.partition);
        let bytes = match self.objects()?.get(&key, ProducerSnapshot::BYTES_MAX).await {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return self.check_topic_file().await.map(|()| None);
            }
            bytes => bytes?,
        };
        let parsed = ProducerSnapshot::parse(&bytes).and_then(|it| {
            let malformed = || FileError::Damaged("a producer is malformed".to_owned());
            Ok((
                it.end_offset,
                ProducerReplay::new(&it.producers).ok_or_else(malformed)?,
            ))
        });
        parsed
            .map(Some)
            .map_err(|error| Failure::ProducerSnapshot { key, error })
    }

    /// Replays a few pieces from offset `from` on, and advances it.
    async fn replay_pieces(
        &self,
        replay: &mut ProducerReplay,
        from: &mut Offset,
        end: Offset,
    ) -> Result<(), Failure> {
        if *from >= end {
            return Ok(());
        }
        let first = self.read_piece(*from, Priority::Failover).await?;
        let starts = first.trailer.pieces().iter().map(|it| it.offsets.start);
        let later = starts.filter(|it| (first.offsets.end..end).contains(it));
        let later = stream::iter(Vec::from_iter(later.take(PIECES_AT_ONCE)));
        let later = later
            .map(|offset| self.read_piece(offset, Priority::Failover))
            .buffered(PIECES_AT_ONCE);
        let mut pieces = pin!(stream::iter([Ok(first)]).chain(later));
        // After a merge, the pieces may have other bounds than the first one's trailer says.
        while let Some(piece) = pieces.try_next().await?
            && piece.offsets.contains(from)
        {
            replay.apply(&piece.bytes, *from..end);
            *from = piece.offsets.end;
            yield_now().await;
        }
        Ok(())
    }
}

/// Repeats `attempt` until it succeeds. Meanwhile `cause` has its last failure.
async fn retried<T>(
    cause: &RefCell<Option<Failure>>,
    mut attempt: impl AsyncFnMut() -> Result<T, Failure>,
) -> T {
    let mut backoff = Backoff::default();
    loop {
        match attempt().await {
            Ok(done) => {
                cause.take();
                return done;
            }
            Err(failure) => cause.replace(Some(failure)),
        };
        sleep(backoff.after_failure().min(RETRY_PAUSE_MAX)).await;
    }
}
