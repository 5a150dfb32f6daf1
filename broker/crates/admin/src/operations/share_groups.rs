//! Describes share groups, and describes, resets and deletes their start offsets.

use std::collections::HashSet;

use corelog_coordinator::group::share::{
    NewStartOffset, ShareCommand, ShareGroupDescription, ShareOffset, ShareResponse,
};
use corelog_listener::Access;
use corelog_listener::groups::{call_share_group, check_share_groups, group_id};
use corelog_protocol::{ErrorCode, Offset, PartitionIndex};
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition};

use super::audit::audited;
use super::configs::find_topic;
use super::groups::{check_assigned_topics, check_batch_size};

/// A description also needs the right to the group's assigned topics.
pub(crate) async fn describe(
    access: &Access,
    group: &str,
) -> Result<ShareGroupDescription, ApiError> {
    let response = call_share_group(access, group, ShareCommand::Describe).await?;
    let ShareResponse::Described(described) = response else {
        unreachable!("unexpected response: {response:?}")
    };
    check_assigned_topics(
        access,
        &mut described.members.iter().map(|it| &it.assignment),
    )?;
    Ok(described)
}

/// A share group's progress in one partition.
pub(crate) struct Progress {
    pub(crate) offset: ShareOffset,
    /// `None` if the partition's leader does not respond, or the state cannot be read.
    pub(crate) lag: Option<i64>,
}

/// The partitions of the topics that the client may see, by topic name and index. `named` limits
/// the topics, and so the leaders that are asked.
pub(crate) async fn describe_offsets(
    access: &Access,
    group: &str,
    named: Option<HashSet<&str>>,
) -> Result<Vec<Progress>, ApiError> {
    let response = call_share_group(access, group, ShareCommand::DescribeOffsets).await?;
    let ShareResponse::Offsets(mut offsets) = response else {
        unreachable!("unexpected response: {response:?}")
    };
    offsets.retain(|it| {
        named
            .as_ref()
            .is_none_or(|named| named.contains(&*it.topic))
            && access.may_describe_topic(&it.topic)
    });
    let partitions = offsets
        .iter()
        .map(|it| (it.partition, it.leader_epoch))
        .collect();
    let logs = access.router().log_offsets(partitions).await;
    let progress = offsets.into_iter().zip(logs).map(|(offset, log)| {
        let lag = log.ok().and_then(|log| log.lag_of(&offset));
        Progress { offset, lag }
    });
    Ok(progress.collect())
}

/// Collects the new start offsets of one group.
pub(crate) struct OffsetReset<'a> {
    access: &'a Access,
    group: &'a str,
    topics: Vec<&'a str>,
    offsets: Vec<NewStartOffset>,
}

impl<'a> OffsetReset<'a> {
    pub(crate) fn new(access: &'a Access, group: &'a str) -> Self {
        Self {
            access,
            group,
            topics: Vec::new(),
            offsets: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, name: &'a str, index: i32, offset: i64) -> Result<(), ApiError> {
        self.access.check_topic(Operation::Read, name)?;
        let image = self.access.router().image();
        let topic = find_topic(&image, name).map_err(|it| unless_unproven(self.access, it))?;
        if !topic.has_partition(index) {
            let message = format!("topic `{name}` has no partition {index}");
            return Err(unless_unproven(
                self.access,
                ApiError::new(ErrorCode::UnknownTopicOrPartition, message),
            ));
        }
        let offset = Offset::try_from(offset)
            .map_err(|error| ApiError::new(ErrorCode::InvalidRequest, error.to_string()))?;
        let partition = TopicPartition {
            topic_id: topic.id,
            partition: PartitionIndex::new(index),
        };
        self.topics.push(name);
        self.offsets.push(NewStartOffset {
            partition,
            offset,
            leader_epoch: None,
        });
        Ok(())
    }

    /// Creates the group if it does not exist, unless no offset was added.
    pub(crate) async fn apply(mut self) -> Result<(), ApiError> {
        let (access, group) = (self.access, self.group);
        check_share_groups(access)?;
        let what = format!("reset offsets of share group `{}`", group_id(group)?);
        check_batch_size(group, self.topics.iter().map(|name| (*name, 1)))?;
        let is_empty = self.offsets.is_empty();
        let altering = async {
            access.check_group(Operation::Read, group)?;
            self.find_leader_epochs().await?;
            call_share_group(access, group, ShareCommand::AlterOffsets(self.offsets)).await
        };
        match audited(access, what, altering).await {
            // The errors of the partitions say more.
            Err(error) if is_empty && error.code == ErrorCode::GroupIdNotFound => Ok(()),
            result => result.map(drop),
        }
    }

    /// Asks the leaders, because an outdated epoch from this broker's metadata would undo the reset.
    async fn find_leader_epochs(&mut self) -> Result<(), ApiError> {
        let named = self.offsets.iter_mut().zip(&self.topics);
        let starts = Vec::from_iter(named.filter(|(it, _)| it.offset > Offset::ZERO));
        let partitions = starts.iter().map(|(it, _)| (it.partition, None)).collect();
        let logs = self.access.router().log_offsets(partitions).await;
        for ((start, topic), log) in starts.into_iter().zip(logs) {
            let log = log.map_err(|error| {
                let index = start.partition.partition;
                let message = format!(
                    "no offset is reset, because the leader of {topic}-{index} is not available \
                     ({}): try again, or leave that partition out",
                    error.message
                );
                // Kafka's admin client retries only the errors of coordinators.
                ApiError::new(ErrorCode::CoordinatorNotAvailable, message)
            })?;
            start.leader_epoch = Some(log.leader_epoch);
        }
        Ok(())
    }
}

/// Checks that the client may delete a group's offsets of a topic, and that the topic exists.
pub(crate) fn check_deletable(access: &Access, topic: &str) -> Result<(), ApiError> {
    access.check_topic(Operation::Read, topic)?;
    find_topic(&access.router().image(), topic)
        .map(drop)
        .map_err(|it| unless_unproven(access, it))
}

/// An outdated broker does not deny that a topic or partition exists.
fn unless_unproven(access: &Access, mut error: ApiError) -> ApiError {
    if access.router().is_unproven_absence(error.code) {
        error.code = ErrorCode::CoordinatorNotAvailable;
    }
    error
}

/// Returns a result for each topic, unless the group itself is refused.
pub(crate) async fn delete_offsets(
    access: &Access,
    group: &str,
    topics: &[&str],
) -> Result<Vec<Result<(), ApiError>>, ApiError> {
    let what = format!("delete offsets of share group `{}`", group_id(group)?);
    audited(access, what, async {
        access.check_group(Operation::Delete, group)?;
        let mut results = Vec::with_capacity(topics.len());
        for topic in topics {
            let result = delete_topic_offsets(access, group, topic).await;
            let of_topic = [
                ErrorCode::TopicAuthorizationFailed,
                ErrorCode::UnknownTopicOrPartition,
            ];
            match result {
                Err(error) if !of_topic.contains(&error.code) => return Err(error),
                result => results.push(result),
            }
        }
        Ok(results)
    })
    .await
}

async fn delete_topic_offsets(access: &Access, group: &str, topic: &str) -> Result<(), ApiError> {
    check_deletable(access, topic)?;
    loop {
        let command = ShareCommand::DeleteOffsets {
            topic: topic.to_owned(),
        };
        match call_share_group(access, group, command).await? {
            ShareResponse::OffsetsDeleted { is_complete: true } => return Ok(()),
            ShareResponse::OffsetsDeleted { is_complete: false } => {}
            other => unreachable!("unexpected response: {other:?}"),
        }
    }
}
