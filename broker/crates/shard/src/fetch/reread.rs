//! Reads again the records that a response freed while its client was not reading. They come from
//! the shard that owns their partition.
//!
//! The response's shard reserves memory for the copy before it asks. The owner takes no fetch
//! memory, so two shards never wait for each other's.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_replica::partition::{
    CopiedData, FetchedData, RecordCopy, RecordLocations, RecordRange, RereadProgress, RereadStep,
};
use corelog_runtime::{now, remote, sleep, spawn, timeout};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::LocalBoxFuture;

use crate::state::ShardState;
use crate::threads::serve::local_partition;
use crate::{Router, ShardMessage};

/// The longest wait for memory, the disk or the object store. Clients give up a request after as long.
const REREAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The least pause between two looks at a download. It grows to a quarter of the time so far.
const MIN_PAUSE: Duration = Duration::from_millis(2);
/// Well below the time after which a download that nobody has read gives way to others.
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// A read fails if its segment is replaced, or left to the store, at that moment.
const ATTEMPTS: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Why a response cannot be completed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RereadError {
    #[error("compaction, a truncation or corruption has changed the response's records")]
    Changed,
    #[error("{}", .0.message)]
    Unreadable(ApiError),
    #[error(
        "the disk or the object store has not delivered the response's records within \
         {REREAD_TIMEOUT:?}"
    )]
    TimedOut,
    #[error(
        "no memory became free for the response's records within {REREAD_TIMEOUT:?}: raise \
         shard.memory.bytes"
    )]
    NoMemory,
    #[error("the broker is stopping")]
    Stopping,
}

type RereadResult = Result<RecordCopy, RereadError>;

impl Router {
    /// Returns the position of a copy that includes `position`, and the copy. That has about
    /// `max_bytes` at most, and is verified.
    pub fn reread(
        &self,
        id: TopicPartition,
        locations: Rc<RecordLocations>,
        position: usize,
        max_bytes: usize,
    ) -> LocalBoxFuture<'_, Result<(usize, FetchedData), RereadError>> {
        Box::pin(async move {
            let max_bytes = max_bytes.min(self.fetch_memory().prompt_read_bytes());
            let range = locations.range_at(position, max_bytes);
            let copy = self.reread_with_retries(id, &locations, &range).await;
            if copy.is_err() {
                self.shard
                    .fetch_sessions
                    .reread_failures
                    .update(|it| it + 1);
            }
            Ok((range.positions.start, copy?))
        })
    }

    async fn reread_with_retries(
        &self,
        id: TopicPartition,
        locations: &RecordLocations,
        range: &RecordRange,
    ) -> Result<FetchedData, RereadError> {
        let mut progress = RereadProgress::new(locations, range);
        let (mut waiting_since, mut attempt) = (None, 1);
        loop {
            let permit = self.fetch_memory().acquire_for_reread(progress.bytes());
            let permit = timeout(REREAD_TIMEOUT, permit)
                .await
                .map_err(|_| RereadError::NoMemory)?;
            let began = *waiting_since.get_or_insert_with(now);
            let owner = self.owner_of(id);
            let has_moved = || self.shard.moves.held.contains(id) || self.owner_of(id) != owner;
            let step = self
                .copy(id, progress.rest())
                .await
                .map(|it| progress.add(it));
            let error = match step {
                Ok(RereadStep::Done(copy)) => {
                    let charge = self.shard.storage.log().charge_copy(copy.len());
                    return Ok(FetchedData::Forwarded(CopiedData::new(
                        copy.into(),
                        permit,
                        charge,
                    )));
                }
                Ok(RereadStep::Advanced) => {
                    waiting_since = None;
                    continue;
                }
                Ok(RereadStep::Waiting) => None,
                Ok(RereadStep::Changed) => {
                    progress = RereadProgress::new(locations, range);
                    Some(RereadError::Changed)
                }
                Err(error @ RereadError::Unreadable(_)) => Some(error),
                Err(error) => return Err(error),
            };
            let pause = match error.filter(|_| !has_moved()) {
                None if began.elapsed() >= REREAD_TIMEOUT => return Err(RereadError::TimedOut),
                None => (began.elapsed() / 4).clamp(MIN_PAUSE, MAX_PAUSE),
                Some(_) if attempt < ATTEMPTS => {
                    attempt += 1;
                    RETRY_PAUSE
                }
                Some(error) => return Err(error),
            };
            drop(permit);
            sleep(pause).await;
        }
    }

    /// All records, verified, unless that takes a download. The caller holds a permit for them.
    pub(super) async fn reread_at_once(
        &self,
        id: TopicPartition,
        locations: &RecordLocations,
    ) -> Option<Bytes> {
        let all = locations.range_at(0, locations.bytes());
        let copy = self.copy(id, &all).await.ok()?.bytes;
        locations.matches(&all, &copy).then(|| copy.into())
    }

    /// The caller holds a permit for the copy.
    async fn copy(&self, id: TopicPartition, range: &RecordRange) -> RereadResult {
        let owner = self.owner_of(id);
        let copy = if owner == self.shard_id() {
            read(&self.shard, id, range).await?
        } else {
            let range = range.clone();
            let message =
                |reply| ShardMessage::Reread(Box::new(ForwardedReread { id, range, reply }));
            let reply = self.forward(self.shard.mesh.forwarders().unbounded(owner), message);
            reply.await.ok_or(RereadError::Stopping)??
        };
        let reread_bytes = &self.shard.fetch_sessions.reread_bytes;
        reread_bytes.update(|it| it + copy.bytes.len() as u64);
        Ok(copy)
    }
}

/// A message from a response on another shard.
#[derive(Debug)]
pub struct ForwardedReread {
    id: TopicPartition,
    range: RecordRange,
    reply: remote::ReplySender<RereadResult>,
}

impl ForwardedReread {
    pub(crate) fn serve(self, shard: Rc<ShardState>) {
        let Self { id, range, reply } = self;
        spawn(async move { drop(reply.send(read(&shard, id, &range).await)) }).detach();
    }
}

fn read<'a>(
    shard: &'a ShardState,
    id: TopicPartition,
    range: &'a RecordRange,
) -> LocalBoxFuture<'a, RereadResult> {
    Box::pin(async move {
        let partition = local_partition(shard, id).map_err(RereadError::Unreadable)?;
        let remote_log = || shard.tiering.get()?.shared.readable_log(id, &partition);
        let copy = timeout(REREAD_TIMEOUT, partition.reread(id, range, &remote_log)).await;
        let copy = copy.map_err(|_| RereadError::TimedOut)?;
        copy.map_err(RereadError::Unreadable)
    })
}
