//! Resolves the topic names and committed offsets of newly assigned partitions. It runs in the
//! background, so it makes progress even if `poll` has a short timeout.

use std::collections::HashMap;
use std::sync::Arc;

use corelog_protocol::native::{MetadataRequest, TopicSelector};
use corelog_protocol::{ErrorCode, TopicId};
use tracing::{debug, warn};

use super::member_assignment::{StartOffset, TopicIdPartition};
use super::offsets::{OffsetFetchError, fetch_once};
use super::shared::Shared;
use crate::backoff::Backoff;
use crate::error::RequestError;

/// Runs until the consumer is closed.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut backoff = Backoff::new(shared.cluster.settings().retry_backoff);
    let mut changes = shared.watch();
    loop {
        changes.borrow_and_update();
        let (member, wanted) = {
            let membership = shared.membership();
            (
                membership.member(),
                membership.member_assignment.without_start(),
            )
        };
        if wanted.is_empty() || member.is_none() {
            backoff.reset();
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        }
        let found = find_some(&shared, member, &wanted).await;
        let is_complete = found.len() == wanted.len();
        if !found.is_empty() {
            shared.change(|membership| {
                for (id, round, start) in found {
                    membership.member_assignment.found_start(id, round, start);
                }
            });
        }
        if !is_complete {
            tokio::time::sleep(backoff.next_wait()).await;
        }
    }
}

/// Makes one attempt, and returns the partitions that it resolved.
async fn find_some(
    shared: &Shared,
    member: Option<corelog_protocol::native::MemberEpoch>,
    wanted: &[(TopicIdPartition, u64)],
) -> Vec<(TopicIdPartition, u64, StartOffset)> {
    let names = match names_of(shared, wanted).await {
        Ok(names) => names,
        Err(error) => {
            debug!(%error, "the names of topics are not known yet");
            return Vec::new();
        }
    };
    // An unresolved topic has been deleted, and the coordinator will revoke it.
    let known: Vec<TopicIdPartition> = wanted
        .iter()
        .map(|(id, _)| *id)
        .filter(|id| names.contains_key(&id.topic_id))
        .collect();
    if known.is_empty() {
        return Vec::new();
    }
    let mut fetched = match fetch_once(shared, member, &known).await {
        Ok(fetched) => fetched,
        Err(OffsetFetchError::Retriable(reason)) => {
            debug!(reason, "committed offsets are not known yet");
            return Vec::new();
        }
        Err(OffsetFetchError::Fatal(error)) => {
            warn!(%error, "committed offsets cannot be fetched");
            shared.change(|membership| membership.fail(error));
            return Vec::new();
        }
    };
    for (id, (code, message)) in &fetched.refused {
        debug!(?id, %code, message, "the committed offset is not known yet");
    }
    let stalls = shared.cluster.stalls();
    let what = format!("the offsets of group {}", shared.settings.group_id);
    match fetched.refused.values().next() {
        Some((code, message)) => stalls.record_rejection(&what, &format_args!("{code}: {message}")),
        None => stalls.served(&what),
    }
    wanted
        .iter()
        .filter_map(|(id, round)| {
            let start = StartOffset {
                topic: Arc::clone(names.get(&id.topic_id)?),
                committed: fetched.found.remove(id)?,
            };
            Some((*id, *round, start))
        })
        .collect()
}

/// The names of topics: from the metadata at hand, or else from a broker.
async fn names_of(
    shared: &Shared,
    wanted: &[(TopicIdPartition, u64)],
) -> Result<HashMap<TopicId, Arc<str>>, RequestError> {
    let image = shared.cluster.image();
    let mut names: HashMap<TopicId, Arc<str>> = image
        .topics
        .values()
        .map(|topic| (topic.id, Arc::clone(&topic.name)))
        .collect();
    let mut unknown: Vec<TopicId> = wanted
        .iter()
        .map(|(id, _)| id.topic_id)
        .filter(|id| !names.contains_key(id))
        .collect();
    unknown.dedup();
    if unknown.is_empty() {
        return Ok(names);
    }
    let request = MetadataRequest {
        topics: Some(unknown.into_iter().map(TopicSelector::Id).collect()),
    };
    let response = shared.control.call_any(&request).await?;
    for topic in response.topics {
        if topic.error == ErrorCode::None {
            names.insert(topic.id, topic.name.as_str().into());
        }
    }
    Ok(names)
}
