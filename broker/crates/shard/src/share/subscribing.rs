//! Fixes the start of a group with `share.auto.offset.reset=latest` when it subscribes.
//!
//! A member's first fetch may come much later, or be refused for lack of memory or sessions. So the
//! heartbeat looks up where the logs end, and stores that before the member gets its assignment.

use std::time::Duration;

use corelog_coordinator::group::coordinator::Command;
use corelog_coordinator::group::share::{
    LatestStart, ShareCommand, ShareHeartbeatReply, UnstartedPartition,
};
use corelog_protocol::ErrorCode;
use corelog_runtime::{Instant, now, sleep};
use corelog_types::{ApiError, GroupId};
use futures_util::future::LocalBoxFuture;

use super::metrics::Warning;
use crate::Router;

/// How long a heartbeat waits for leaders. A new leader first waits for its predecessor's lease.
const MAX_WAIT: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

impl Router {
    /// Must precede the response to a heartbeat. `names_topics` is true if that had a subscription.
    ///
    /// # Errors
    /// The start of a new subscription was not stored, so the heartbeat must fail. Any other start is
    /// tried again at the next heartbeat.
    pub fn start_share_partitions<'a>(
        &'a self,
        group: GroupId,
        reply: &'a mut ShareHeartbeatReply,
        names_topics: bool,
    ) -> LocalBoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let mut partitions = std::mem::take(&mut reply.unstarted);
            if partitions.is_empty() {
                return Ok(());
            }
            let is_new = partitions.iter().any(|it| it.start.is_none());
            let deadline = now() + MAX_WAIT;
            while self.look_up_starts(&group, &mut partitions, deadline).await && is_new {
                sleep(RETRY_BACKOFF).await;
            }
            let is_complete = partitions.iter().all(|it| it.start.is_some());
            let command = Command::Share(ShareCommand::Start(partitions));
            match self.group(group, command, Duration::ZERO).await.result {
                Ok(_) if !is_complete && names_topics => Err(ApiError::new(
                    ErrorCode::CoordinatorLoadInProgress,
                    "a partition's leader has not told where its log ends: try again",
                )),
                Err(error) if is_new && names_topics => Err(error),
                _ => Ok(()),
            }
        })
    }

    /// Returns whether a leader has not responded, and there is time to ask it again.
    async fn look_up_starts(
        &self,
        group: &GroupId,
        partitions: &mut [UnstartedPartition],
        deadline: Instant,
    ) -> bool {
        let unknown = partitions.iter_mut().filter_map(|it| match it.start {
            None => Some(((it.partition, None), &mut it.start)),
            Some(LatestStart::EndOf(epoch)) => Some(((it.partition, Some(epoch)), &mut it.start)),
            Some(LatestStart::At(..)) => None,
        });
        let (queries, starts): (Vec<_>, Vec<_>) = unknown.unzip();
        // Taken first, so that a leader which is elected meanwhile has a later epoch.
        let image = self.image();
        let logs = self.log_offsets_within(queries.clone(), deadline.duration_since(now()));
        let logs = logs.await;
        let (has_time, mut asks_again) = (now() + RETRY_BACKOFF < deadline, false);
        for (((id, _), start), log) in queries.into_iter().zip(starts).zip(logs) {
            match (log, image.partition(id.topic_id, id.partition)) {
                (Ok(log), _) => {
                    let end = log.epoch_end.unwrap_or(log.end);
                    *start = Some(LatestStart::At(end, Some(log.leader_epoch)));
                }
                (Err(error), Some((_, state))) => {
                    // A leader that is only silent may take records in this very epoch.
                    let is_served = self.shard.leader_of(&image, id).is_some()
                        && error.code != ErrorCode::KafkaStorageError;
                    if !is_served {
                        start.get_or_insert(LatestStart::EndOf(state.leader_epoch));
                    }
                    if is_served && has_time {
                        asks_again = true;
                    } else {
                        (self.shard.share_groups).warn(
                            self,
                            group,
                            id,
                            Warning::Unavailable,
                            &error,
                        );
                    }
                }
                (Err(_), None) => {}
            }
        }
        asks_again
    }
}
