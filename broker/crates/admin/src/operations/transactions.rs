//! Lists, describes and aborts transactions.

use std::collections::{BTreeMap, HashSet};

use corelog_collections::DynSort;
use corelog_coordinator::group::consumer::compile_pattern;
use corelog_coordinator::transaction::{Command, Response, TransactionSummary};
use corelog_listener::Access;
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::{ErrorCode, PartitionIndex, TransactionState};
use corelog_security::{Operation, ResourceType};
use corelog_types::{ApiError, ProducerIdAndEpoch, TopicPartition, TransactionalId};

use super::audit::{audited, partition_name};

/// The most ids per native DescribeTransactions request.
pub(crate) const DESCRIBED_MAX: usize = 2000;
/// How many ids of one request are queried concurrently.
pub(crate) const CONCURRENT_IDS: usize = 64;

/// The ListTransactions filters. An empty or absent filter matches everything.
pub(crate) struct Filter<'a> {
    /// State names.
    pub(crate) states: HashSet<&'a str>,
    pub(crate) producers: HashSet<i64>,
    /// The minimum age of the latest transaction. As in Kafka, an id that never began one always
    /// matches.
    pub(crate) older_than_ms: Option<u64>,
    /// A regular expression for the whole id.
    pub(crate) pattern: Option<&'a str>,
}

pub(crate) async fn describe(access: &Access, id: &str) -> Result<TransactionSummary, ApiError> {
    access.check_transactional_id(Operation::Describe, id)?;
    let id = TransactionalId::try_from(id)?;
    let outcome = access.router().transaction(id, Command::Describe).await;
    match outcome.result? {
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
pub(crate) async fn list(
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
pub(crate) fn is_open(description: &TransactionSummary) -> bool {
    use TransactionState::{Ongoing, PrepareAbort, PrepareCommit};
    matches!(description.state, Ongoing | PrepareCommit | PrepareAbort)
}

/// A transaction's partitions by topic, both in order. Topics that were deleted are left out.
pub(crate) fn by_topic<'a>(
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
        indexes.dyn_sort();
        (topic, indexes)
    })
}

/// Aborts transactions for a client that has the right to.
pub(crate) struct TransactionAdmin<'a>(&'a Access);

impl<'a> TransactionAdmin<'a> {
    pub(crate) fn new(access: &'a Access) -> Result<Self, ApiError> {
        access.check_cluster(Operation::Alter)?;
        Ok(Self(access))
    }

    /// WriteTxnMarkers also accepts the right of Kafka's brokers.
    pub(crate) fn for_markers(access: &'a Access) -> Result<Self, ApiError> {
        match access.has_cluster_action() {
            true => Ok(Self(access)),
            false => Self::new(access),
        }
    }

    pub(crate) async fn abort(
        &self,
        partition: TopicPartition,
        producer: ProducerIdAndEpoch,
    ) -> Result<(), ApiError> {
        let (id, name) = (producer.id, partition_name(self.0, partition));
        let what = format!("abort the transaction of producer {id} in {name}");
        let abort = self.0.router().abort_transaction(partition, producer);
        audited(self.0, what, abort).await
    }
}
