//! What requests about transactions have in common, in either dialect: the way to a transactional id's coordinator, and
//! what its answers mean.

use std::collections::{BTreeMap, HashSet};

use corelog_coordinator::group::consumer::compile_pattern;
use corelog_coordinator::transaction::{Answer, Command, Description};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::{Acks, ErrorCode, PartitionIndex, TransactionState};
use corelog_shard::Router;
use corelog_types::{Identity, Refusal, TopicPartition, TransactionalId};

/// Transactional ids that one request is told of in detail.
pub(super) const DESCRIBED_MAX: usize = 2000;
/// Transactional ids of one request that are asked about at the same time.
pub(super) const CONCURRENT_IDS: usize = 64;

/// Which transactional ids are listed. What is empty or absent lets all of them pass.
pub(super) struct Filter<'a> {
    /// By their names.
    pub(super) states: HashSet<&'a str>,
    pub(super) producers: HashSet<i64>,
    /// Since the latest transaction began. As in Kafka, an id that never began one is older than any.
    pub(super) older_than_ms: Option<u64>,
    /// A regular expression for the whole id.
    pub(super) pattern: Option<&'a str>,
}

/// Refuses batches of a transaction that nobody waits for: its commit could not know what is missing.
pub(super) fn check_acks(acks: Acks) -> Result<(), Refusal> {
    match acks {
        Acks::None => Err(Refusal::new(
            ErrorCode::InvalidRequiredAcks,
            "a transaction cannot be written with acks=0: set acks=all",
        )),
        _ => Ok(()),
    }
}

/// Has a command carried out by the coordinator of a transactional id.
pub(super) async fn ask(router: &Router, id: &str, command: Command) -> Result<Answer, Refusal> {
    let id = TransactionalId::try_from(id)?;
    router.transaction(id, command).await.result
}

pub(super) async fn describe(router: &Router, id: &str) -> Result<Description, Refusal> {
    match ask(router, id, Command::Describe).await? {
        Answer::Described(description) => Ok(description),
        other => unreachable!("a description was asked for, and it says {other:?}"),
    }
}

/// The transactional ids of this broker that pass a filter, in order.
pub(super) async fn list(
    router: &Router,
    filter: &Filter<'_>,
) -> Result<Vec<Description>, Refusal> {
    let pattern = filter.pattern.filter(|it| !it.is_empty());
    let pattern = pattern.map(compile_pattern).transpose();
    let pattern =
        pattern.map_err(|it| Refusal::new(ErrorCode::InvalidRegularExpression, it.to_string()))?;
    let now_ms = corelog_runtime::unix_millis();
    let started_before = filter
        .older_than_ms
        .map(|age| now_ms.saturating_sub_unsigned(age));
    let Filter {
        states, producers, ..
    } = filter;
    let passes = |it: &Description| {
        let id = it.transactional_id.as_str();
        (states.is_empty() || states.contains(it.state.name()))
            && (producers.is_empty() || producers.contains(&it.producer.id.get()))
            && started_before.is_none_or(|before| it.started_ms.unwrap_or(-1) < before)
            && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    };
    router.list_transactions(passes).await
}

/// Whether the id has a transaction that holds readers back: one that is not decided, or whose markers are not written.
pub(super) fn is_open(description: &Description) -> bool {
    use TransactionState::{Ongoing, PrepareAbort, PrepareCommit};
    matches!(description.state, Ongoing | PrepareCommit | PrepareAbort)
}

/// Who the producer is after it took its id over, or ended a transaction.
pub(super) fn producer_of(answer: Answer) -> Identity {
    match answer {
        Answer::Producer(producer) => producer,
        other => unreachable!("a producer is told who it is, and it says {other:?}"),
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
