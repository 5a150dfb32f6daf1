//! Validation and routing of transaction requests, shared by both protocols.

use std::collections::{BTreeMap, HashSet};

use corelog_coordinator::group::consumer::compile_pattern;
use corelog_coordinator::transaction::{Command, Response, TransactionSummary};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::{Acks, ErrorCode, PartitionIndex, TransactionState};
use corelog_security::{Operation, ResourceType};
use corelog_types::{ApiError, ProducerIdAndEpoch, TopicPartition, TransactionalId};

use crate::access::Access;

/// The most ids per native DescribeTransactions request.
pub(super) const DESCRIBED_MAX: usize = 2000;
/// How many ids of one request are queried concurrently.
pub(super) const CONCURRENT_IDS: usize = 64;

/// The ListTransactions filters. An empty or absent filter matches everything.
pub(super) struct Filter<'a> {
    /// State names.
    pub(super) states: HashSet<&'a str>,
    pub(super) producers: HashSet<i64>,
    /// The minimum age of the latest transaction. As in Kafka, an id that never began one always
    /// matches.
    pub(super) older_than_ms: Option<u64>,
    /// A regular expression for the whole id.
    pub(super) pattern: Option<&'a str>,
}

/// Rejects acks=0 in a transaction: the producer could commit without noticing lost batches.
pub(super) fn check_acks(acks: Acks) -> Result<(), ApiError> {
    match acks {
        Acks::None => Err(ApiError::new(
            ErrorCode::InvalidRequiredAcks,
            "a transaction cannot be written with acks=0: set acks=all",
        )),
        _ => Ok(()),
    }
}

/// Sends a command to the transactional id's coordinator.
pub(super) async fn call_coordinator(
    access: &Access,
    id: &str,
    command: Command,
) -> Result<Response, ApiError> {
    let operation = match command {
        Command::Describe => Operation::Describe,
        _ => Operation::Write,
    };
    access.check_transactional_id(operation, id)?;
    let id = TransactionalId::try_from(id)?;
    access.router().transaction(id, command).await.result
}

pub(super) async fn describe(access: &Access, id: &str) -> Result<TransactionSummary, ApiError> {
    match call_coordinator(access, id, Command::Describe).await? {
        Response::Described(mut description) => {
            description
                .partitions
                .retain(|it| access.may_use_topic(Operation::Describe, it.topic_id));
            Ok(description)
        }
        other => unreachable!("unexpected response: {other:?}"),
    }
}

/// The transactional ids of this broker that pass a filter, in order.
pub(super) async fn list(
    access: &Access,
    filter: &Filter<'_>,
) -> Result<Vec<TransactionSummary>, ApiError> {
    let pattern = filter.pattern.filter(|it| !it.is_empty());
    let pattern = pattern.map(compile_pattern).transpose();
    let pattern =
        pattern.map_err(|it| ApiError::new(ErrorCode::InvalidRegularExpression, it.to_string()))?;
    let now_ms = corelog_runtime::unix_millis();
    let started_before = filter
        .older_than_ms
        .map(|age| now_ms.saturating_sub_unsigned(age));
    let Filter {
        states, producers, ..
    } = filter;
    let passes = |it: &TransactionSummary| {
        let id = it.transactional_id.as_str();
        (states.is_empty() || states.contains(it.state.name()))
            && (producers.is_empty() || producers.contains(&it.producer.id.get()))
            && started_before.is_none_or(|before| it.started_ms.unwrap_or(-1) < before)
            && access.may(Operation::Describe, ResourceType::TransactionalId, id)
            && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    };
    access.router().list_transactions(passes).await
}

/// Whether the id's transaction may still block read_committed consumers.
pub(super) fn is_open(description: &TransactionSummary) -> bool {
    use TransactionState::{Ongoing, PrepareAbort, PrepareCommit};
    matches!(description.state, Ongoing | PrepareCommit | PrepareAbort)
}

/// The producer id and epoch in the response to an Init or End.
pub(super) fn producer_of(response: Response) -> ProducerIdAndEpoch {
    match response {
        Response::Producer(producer) => producer,
        other => unreachable!("unexpected response: {other:?}"),
    }
}

/// A transaction's partitions by topic, both in order. Topics that were deleted are left out.
pub(super) fn by_topic<'a>(
    image: &'a MetadataImage,
    partitions: &[TopicPartition],
) -> impl Iterator<Item = (&'a TopicImage, Vec<PartitionIndex>)> + use<'a> {
    let mut topics: BTreeMap<&str, (&TopicImage, Vec<PartitionIndex>)> = BTreeMap::new();
    for it in partitions {
        if let Some(topic) = image.topic_by_id(it.topic_id) {
            let (_, indexes) = topics.entry(&topic.name).or_insert((topic, Vec::new()));
            indexes.push(it.partition);
        }
    }
    topics.into_values().map(|(topic, mut indexes)| {
        indexes.sort_unstable();
        (topic, indexes)
    })
}
