//! Fixes the start of a group with `share.auto.offset.reset=latest` when it subscribes.
//!
//! A member's first fetch may come much later, or be refused for lack of memory or sessions. So the
//! heartbeat looks up where the logs end, and stores that before the member gets its assignment.

use std::time::Duration;

use corelog_coordinator::group::coordinator::{Command, Response};
use corelog_coordinator::group::share::{
    ShareCommand, ShareHeartbeatReply, ShareResponse, UnstartedPartition,
};
use corelog_metadata::MetadataImage;
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset};
use corelog_runtime::{Instant, now, sleep};
use corelog_types::{ApiError, GroupId, MemberId, TopicPartition};
use futures_util::future::LocalBoxFuture;

use super::metrics::Warning;
use crate::Router;

/// How long a heartbeat waits for leaders. A new leader first waits for its predecessor's lease.
const MAX_WAIT: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

impl Router {
    /// Must precede the response to a heartbeat.
    ///
    /// # Errors
    /// The subscription's start is not stored, so the heartbeat must fail. The offset of a partition
    /// that is stored as offline is looked up again at the next heartbeat.
    pub fn start_share_partitions<'a>(
        &'a self,
        group: GroupId,
        member_id: MemberId,
        reply: &'a mut ShareHeartbeatReply,
    ) -> LocalBoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let mut unstarted = std::mem::take(&mut reply.unstarted);
            if unstarted.is_empty() {
                return Ok(());
            }
            let (is_new, partitions) = (unstarted.has_unstored(), &mut unstarted.partitions);
            let deadline = now() + MAX_WAIT;
            while self.look_up_starts(&group, partitions, deadline).await && is_new {
                sleep(RETRY_BACKOFF).await;
            }
            let command = Command::Share(ShareCommand::Start(member_id, unstarted));
            match self.group(group, command, Duration::ZERO).await.result {
                Ok(Response::Share(ShareResponse::Started { is_complete: false })) => {
                    Err(ApiError::new(
                        ErrorCode::CoordinatorLoadInProgress,
                        "a partition's leader has not told where its log ends: try again",
                    ))
                }
                Err(error) if is_new => Err(error),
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
        // Taken first, so that a leader which is elected meanwhile has a later epoch.
        let image = self.image();
        let (mut queries, mut unknown) = (Vec::new(), Vec::new());
        for it in partitions.iter_mut().filter(|it| it.start.is_none()) {
            match it
                .offline_in
                .map(|epoch| epoch_before(&image, it.partition, epoch))
            {
                Some(None) => it.start = Some((Offset::ZERO, None)),
                before => {
                    queries.push((it.partition, before.flatten()));
                    unknown.push(it);
                }
            }
        }
        let logs = self.log_offsets_within(queries, deadline.duration_since(now()));
        let logs = logs.await;
        let (has_time, mut asks_again) = (now() + RETRY_BACKOFF < deadline, false);
        for (it, log) in unknown.into_iter().zip(logs) {
            let id = it.partition;
            match (log, image.partition(id.topic_id, id.partition)) {
                (Ok(log), _) => {
                    let offset = it.offline_in.map_or(Some(log.end), |_| log.epoch_end);
                    it.start = offset.map(|offset| (offset, Some(log.leader_epoch)));
                }
                (Err(error), Some((_, state))) => {
                    // A leader that is only silent may have many earlier records in this epoch.
                    let is_served = self.shard.leader_of(&image, id).is_some()
                        && error.code != ErrorCode::KafkaStorageError;
                    if !is_served {
                        it.offline_in.get_or_insert(state.leader_epoch);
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

/// The epoch that ends where `epoch` begins, or `None` if the partition has had none. The epochs
/// before a mirror's first are its source's, and end only at the promotion.
fn epoch_before(
    image: &MetadataImage,
    id: TopicPartition,
    epoch: LeaderEpoch,
) -> Option<LeaderEpoch> {
    let mirror = image
        .topic_by_id(id.topic_id)
        .and_then(|it| it.mirror.as_ref());
    let first = mirror.map_or(LeaderEpoch::ZERO, |it| it.epochs.first);
    (epoch > first).then(|| LeaderEpoch::new(epoch.get() - 1))
}
