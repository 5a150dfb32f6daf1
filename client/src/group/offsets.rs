//! Committed offsets, and OffsetFetch.

use std::collections::{BTreeMap, HashMap};

use corelog_protocol::native::{
    MemberEpoch, OffsetFetchRequest, OffsetFetchResponse, StableOffsetFetchRequest,
};
use corelog_protocol::{ErrorCode, IsolationLevel, LeaderEpoch, Offset};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::member_assignment::{TopicIdPartition, by_topic};
use super::shared::Shared;
use crate::backoff::Backoff;
use crate::error::{GroupError, RequestError, message_or_default};
use crate::record::{ConsumerRecord, TopicPartition};

/// A group's committed offset for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next offset to consume: the last processed offset plus one.
    pub offset: Offset,
    /// The leader epoch of the last processed record, used to detect log truncation.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Application-defined metadata.
    pub metadata: String,
}

impl CommittedOffset {
    /// The offset to commit when this record and all before it are processed.
    ///
    /// # Panics
    /// Never: the last offset that a record can have leaves room for one more.
    #[must_use]
    pub fn after(record: &ConsumerRecord) -> Self {
        Self {
            leader_epoch: record.leader_epoch,
            ..Self::from(record.offset.checked_add(1).unwrap_or(Offset::MAX))
        }
    }
}

impl From<Offset> for CommittedOffset {
    fn from(offset: Offset) -> Self {
        Self {
            offset,
            leader_epoch: None,
            metadata: String::new(),
        }
    }
}

/// The result of one OffsetFetch.
pub(super) struct FetchedOffsets {
    /// `None` means that the partition has no committed offset.
    pub(super) found: BTreeMap<TopicIdPartition, Option<CommittedOffset>>,
    /// Per-partition errors.
    pub(super) refused: BTreeMap<TopicIdPartition, (ErrorCode, String)>,
}

/// The failure of a whole request.
pub(super) enum OffsetFetchError {
    Retriable(String),
    Fatal(GroupError),
}

const ACTION: &str = "asking for committed offsets";

/// Sends one OffsetFetch.
pub(super) async fn fetch_once(
    shared: &Shared,
    member: Option<MemberEpoch>,
    partitions: impl IntoIterator<Item = &TopicIdPartition>,
) -> Result<FetchedOffsets, OffsetFetchError> {
    let group = shared.settings.group_id.clone();
    let request = OffsetFetchRequest {
        group: group.clone(),
        member,
        topics: Some(by_topic(partitions)),
    };
    let response = match ask(shared, request).await {
        Ok(response) => response,
        Err(error) if error.is_retriable() => {
            return Err(OffsetFetchError::Retriable(error.to_string()));
        }
        Err(error) => return Err(OffsetFetchError::Fatal(error.into())),
    };
    if response.error != ErrorCode::None {
        let code = response.error;
        let message = message_or_default(code, response.error_message);
        // The next heartbeat either updates the member epoch or fences the member.
        let may_change = matches!(
            code,
            ErrorCode::StaleMemberEpoch | ErrorCode::UnknownMemberId
        );
        return Err(if code.is_retriable() || may_change {
            OffsetFetchError::Retriable(format!("{code}: {message}"))
        } else {
            OffsetFetchError::Fatal(GroupError::Refused {
                group,
                action: ACTION,
                code,
                message,
            })
        });
    }
    let mut fetched = FetchedOffsets {
        found: BTreeMap::new(),
        refused: BTreeMap::new(),
    };
    for topic in response.topics {
        for reply in topic.partitions {
            let id = TopicIdPartition {
                topic_id: topic.topic_id,
                partition: reply.partition,
            };
            if reply.error == ErrorCode::None {
                let committed = reply.offset.map(|offset| CommittedOffset {
                    offset,
                    leader_epoch: reply.leader_epoch,
                    metadata: reply.metadata,
                });
                fetched.found.insert(id, committed);
            } else {
                let message = message_or_default(reply.error, reply.error_message);
                fetched.refused.insert(id, (reply.error, message));
            }
        }
    }
    Ok(fetched)
}

/// With `read_committed`, requires stable offsets, which no open transaction is about to change
/// (KIP-447).
async fn ask(
    shared: &Shared,
    request: OffsetFetchRequest,
) -> Result<OffsetFetchResponse, RequestError> {
    if shared.settings.consumer.isolation == IsolationLevel::ReadUncommitted {
        return shared.call(request).await;
    }
    match shared.call(StableOffsetFetchRequest(request.clone())).await {
        // A broker without transactions has only stable offsets.
        Err(RequestError::Broker {
            code: ErrorCode::UnsupportedVersion,
            ..
        }) => shared.call(request).await,
        answer => Ok(answer?.0),
    }
}

/// How to handle `UNKNOWN_TOPIC_ID`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UnknownTopic {
    /// Retry: the topic may be new.
    AskAgain,
    /// Report no offset: the topic existed before, so it has been deleted.
    HasNoOffset,
}

/// Fetches committed offsets, retrying for up to `default.api.timeout.ms`.
pub(super) fn fetch<'a>(
    shared: &'a Shared,
    partitions: &'a HashMap<TopicIdPartition, TopicPartition>,
    unknown: UnknownTopic,
) -> BoxFuture<'a, Result<HashMap<TopicPartition, Option<CommittedOffset>>, GroupError>> {
    Box::pin(async move {
        let start = Instant::now();
        let within = shared.settings.consumer.api_timeout;
        let mut backoff = Backoff::new(shared.cluster.settings().retry_backoff);
        let mut committed = HashMap::with_capacity(partitions.len());
        loop {
            let left = partitions
                .iter()
                .filter(|(_, name)| !committed.contains_key(*name))
                .map(|(id, _)| id);
            let asking = fetch_once(shared, None, left);
            let remaining = within.saturating_sub(start.elapsed());
            let mut reason = "the coordinator has not responded".to_owned();
            match tokio::time::timeout(remaining, asking).await {
                Ok(Ok(fetched)) => {
                    for (id, found) in fetched.found {
                        if let Some(name) = partitions.get(&id) {
                            committed.insert(name.clone(), found);
                        }
                    }
                    for (id, (code, message)) in fetched.refused {
                        let Some(partition) = partitions.get(&id).cloned() else {
                            continue;
                        };
                        if code == ErrorCode::UnknownTopicId && unknown == UnknownTopic::HasNoOffset
                        {
                            committed.insert(partition, None);
                            continue;
                        }
                        if !code.is_retriable() {
                            return Err(GroupError::Partition {
                                group: shared.settings.group_id.clone(),
                                action: ACTION,
                                partition,
                                code,
                                message,
                            });
                        }
                        reason = format!("{partition}: {code}: {message}");
                    }
                }
                Ok(Err(OffsetFetchError::Retriable(why))) => reason = why,
                Ok(Err(OffsetFetchError::Fatal(error))) => return Err(error),
                Err(_elapsed) => {}
            }
            if committed.len() == partitions.len() {
                return Ok(committed);
            }
            let wait = backoff.next_wait();
            if start.elapsed() + wait >= within {
                return Err(GroupError::Timeout {
                    group: shared.settings.group_id.clone(),
                    action: ACTION,
                    waited: start.elapsed(),
                    reason,
                });
            }
            tokio::time::sleep(wait).await;
        }
    })
}
