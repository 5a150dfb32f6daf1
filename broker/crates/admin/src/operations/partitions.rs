//! The operations that go to partitions' replicas. Each takes the partitions by topic, and returns an
//! outcome for each partition, in order.

use std::collections::HashSet;

use corelog_listener::Access;
use corelog_protocol::{DeleteUntil, ErrorCode, LeaderEpoch, PartitionIndex, TopicId};
use corelog_replica::partition::{
    DeleteRecordsCommand, DeleteRecordsOutcome, DescribeProducersOutcome, ReadFrom,
};
use corelog_runtime::Instant;
use corelog_security::Operation;
use corelog_types::{ApiError, TopicPartition};

use super::audit::partition_name;

/// A topic as a request names it.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum TopicRef<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// The records to delete from one partition.
pub(crate) struct Deletion {
    pub(crate) partition: i32,
    /// `None` if the request has an invalid offset.
    pub(crate) until: Option<DeleteUntil>,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) deadline: Instant,
}

pub(crate) async fn describe_producers(
    access: &Access,
    source: ReadFrom,
    topics: Vec<(TopicRef<'_>, Vec<i32>)>,
) -> Vec<DescribeProducersOutcome> {
    let (mut partitions, mut seen) = (Vec::new(), HashSet::new());
    for (topic, indexes) in topics {
        let id = check_topic(access, Operation::Read, topic);
        for index in indexes {
            partitions.push(match seen.insert((topic, index)) {
                true => id.clone().and_then(|id| topic_partition(id, index)),
                false => Err(ApiError::new(
                    ErrorCode::InvalidRequest,
                    "the request names the partition twice",
                )),
            });
        }
    }
    access.router().describe_producers(source, partitions).await
}

pub(crate) async fn delete_records(
    access: &Access,
    topics: Vec<(TopicRef<'_>, Vec<Deletion>)>,
) -> Vec<DeleteRecordsOutcome> {
    let mut commands = Vec::new();
    let out_of_range = || plain_error(ErrorCode::OffsetOutOfRange);
    for (topic, deletions) in topics {
        let id = check_topic(access, Operation::Delete, topic);
        commands.extend(deletions.into_iter().map(|deletion| {
            Ok::<_, ApiError>(DeleteRecordsCommand {
                topic_partition: topic_partition(id.clone()?, deletion.partition)?,
                leader_epoch: deletion.leader_epoch,
                until: deletion.until.ok_or_else(out_of_range)?,
                deadline: deletion.deadline,
            })
        }));
    }
    delete_records_audited(access, commands).await
}

async fn delete_records_audited(
    access: &Access,
    commands: Vec<Result<DeleteRecordsCommand, ApiError>>,
) -> Vec<DeleteRecordsOutcome> {
    let items = commands.iter().flatten().map(|command| {
        let partition = partition_name(access, command.topic_partition);
        match command.until {
            DeleteUntil::Offset(offset) => {
                format!("delete records of {partition} before offset {offset}")
            }
            DeleteUntil::HighWatermark => format!("delete records of {partition}"),
        }
    });
    let pending = access.begin_change(items.collect());
    let attempted: Vec<_> = commands.iter().map(Result::is_ok).collect();
    let outcomes = access.router().delete_records(commands).await;
    let codes = outcomes.iter().map(DeleteRecordsOutcome::error_code);
    pending.end(
        codes
            .zip(attempted)
            .filter_map(|(code, is_attempted)| is_attempted.then_some(code)),
    );
    outcomes
}

fn check_topic(
    access: &Access,
    operation: Operation,
    topic: TopicRef<'_>,
) -> Result<TopicId, ApiError> {
    match topic {
        TopicRef::Id(id) => access.check_topic_id(operation, id).map(|()| id),
        TopicRef::Name(name) => {
            let image = access.router().image();
            let found = access.topic_by_name(&image, operation, name);
            found.map(|topic| topic.id).map_err(plain_error)
        }
    }
}

fn topic_partition(topic_id: TopicId, index: i32) -> Result<TopicPartition, ApiError> {
    let partition = PartitionIndex::try_from(index).map_err(|_| {
        ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            "there is no such partition",
        )
    })?;
    Ok(TopicPartition {
        topic_id,
        partition,
    })
}

fn plain_error(code: ErrorCode) -> ApiError {
    ApiError::new(code, code.message())
}
