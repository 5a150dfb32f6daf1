//! Lists, describes and aborts transactions, and describes producer state (KIP-664).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_protocol::native::{
    AbortTransactionRequest, AbortTransactionResponse, DescribeProducersRequest,
    DescribeProducersResponse, DescribeTransactionsRequest, DescribeTransactionsResponse,
    ListTransactionsRequest, ListTransactionsResponse, MetadataRequest, TopicMetadata,
    TopicPartitions, TopicSelector,
};
use corelog_protocol::{
    BrokerId, ErrorCode, ProducerEpoch, ProducerId, RouteHint, Timestamp, TopicId, TransactionState,
};
use futures_util::future::join_all;

use super::calls::RetrySafety;
use super::{Admin, ListedTransaction, ProducerDescription, check_error, missing};
use crate::coordinator::{Coordinator, CoordinatorResponse};
use crate::error::{AdminError, message_or_default};
use crate::record::TopicPartition;

/// The topic whose leaders are the coordinators.
const TRANSACTION_STATE: &str = "__transaction_state";

/// Each id needs its own request, because coordinators are spread over shards.
const MAX_CONCURRENT_IDS: usize = 32;
/// Bounds the response: each partition may have state for thousands of producers.
const MAX_PARTITIONS_PER_REQUEST: usize = 64;

/// Selects the transactional ids that meet every condition. The default matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionFilter {
    /// In one of these states; empty: in any.
    pub states: Vec<TransactionState>,
    /// With one of these producer ids; empty: with any.
    pub producer_ids: Vec<ProducerId>,
    /// With a transaction that began longer ago than this.
    pub open_longer_than: Option<Duration>,
    /// Matched as a whole by this regular expression.
    pub id_pattern: Option<String>,
}

/// A transactional id and its latest transaction, as its coordinator knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The id.
    pub transactional_id: String,
    /// The transaction's state.
    pub state: TransactionState,
    /// The id's producer.
    pub producer_id: ProducerId,
    /// Its epoch.
    pub producer_epoch: ProducerEpoch,
    /// How long a transaction may be open.
    pub timeout: Duration,
    /// The start time, unless the transaction is complete.
    pub started: Option<Timestamp>,
    /// The partitions that have no marker yet, sorted.
    pub partitions: Vec<TopicPartition>,
}

/// The producers of each partition, or why they are not known.
type Producers = HashMap<TopicPartition, Result<Vec<ProducerDescription>, AdminError>>;

/// A partition's leader and topic id.
type Leader = (BrokerId, TopicId);

impl Admin {
    /// Lists the cluster's transactional ids, sorted. Never returns a partial list.
    ///
    /// # Errors
    /// The pattern is not a valid regex, a coordinator is offline, or `default.api.timeout.ms`
    /// expires.
    pub async fn list_transactions(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, AdminError> {
        let in_ms = |age: Duration| u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        let request = ListTransactionsRequest {
            states: filter.states.clone(),
            producer_ids: filter.producer_ids.clone(),
            open_longer_than_ms: filter.open_longer_than.map(in_ms),
            id_pattern: filter.id_pattern.clone(),
        };
        let mut listed = BTreeMap::new();
        for response in self.call_each("listing transactions", &request).await? {
            let transactions = response.transactions.into_iter();
            listed.extend(transactions.map(|it| (it.transactional_id.clone(), it)));
        }
        // Check afterwards: `call_each` skips a broker that is fenced during the call.
        let coordinators = self.list_partitions(&[TRANSACTION_STATE]).await?;
        let mut coordinators = coordinators.into_iter().flatten().flatten();
        if let Some(away) = coordinators.find(|it| it.leader.is_none()) {
            let partition = TopicPartition::new(TRANSACTION_STATE, away.partition);
            let message = "the broker that coordinates its transactions is away; \
                           `corelog cluster describe` shows which one";
            let code = ErrorCode::CoordinatorNotAvailable;
            return Err(partition_error(&partition, code, Some(message.to_owned())));
        }
        Ok(listed.into_values().collect())
    }

    /// Describes the latest transaction of each id, in request order.
    ///
    /// # Errors
    /// Per id: it is unknown, or `default.api.timeout.ms` expires.
    pub async fn describe_transactions(
        &self,
        transactional_ids: &[&str],
    ) -> Vec<Result<TransactionDescription, AdminError>> {
        let mut described = Vec::with_capacity(transactional_ids.len());
        for some in transactional_ids.chunks(MAX_CONCURRENT_IDS) {
            let asking = some.iter().map(|id| self.describe_transaction(id));
            described.extend(join_all(asking).await);
        }
        described
    }

    async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, AdminError> {
        const ACTION: &str = "describing a transaction";
        let coordinator = Coordinator::of_transactions(Arc::clone(&self.cluster), id.to_owned());
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![id.to_owned()],
        };
        let response = self
            .call_at(&coordinator, ACTION, &request, RetrySafety::AlwaysSafe)
            .await?;
        let mut responses = response.transactions.into_iter();
        let described = responses.find(|described| described.transactional_id == id);
        let described = described.ok_or_else(|| AdminError::IncompleteAnswer {
            action: ACTION,
            what: format!("transactional id {id}"),
        })?;
        if described.error != ErrorCode::None {
            return Err(AdminError::Transaction {
                transactional_id: described.transactional_id,
                code: described.error,
                message: message_or_default(described.error, described.error_message),
            });
        }
        let mut partitions = Vec::new();
        for topic in described.topics {
            let name: Arc<str> = topic.name.into();
            let named = |index| TopicPartition::new(Arc::clone(&name), index);
            partitions.extend(topic.partitions.into_iter().map(named));
        }
        partitions.sort_unstable();
        Ok(TransactionDescription {
            transactional_id: described.transactional_id,
            state: described.state,
            producer_id: described.producer_id,
            producer_epoch: described.producer_epoch,
            timeout: Duration::from_millis(described.timeout_ms.into()),
            started: described.started,
            partitions,
        })
    }

    /// Describes the idempotent and transactional producers of partitions, with their open
    /// transactions.
    ///
    /// # Errors
    /// `default.api.timeout.ms` expires. Per partition: it does not exist or is offline.
    pub async fn describe_producers(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<Producers, AdminError> {
        const ACTION: &str = "describing producers";
        let mut described = Producers::with_capacity(partitions.len());
        let mut by_leader: BTreeMap<Leader, Vec<&TopicPartition>> = BTreeMap::new();
        let topics = self.topics_of(ACTION, partitions).await?;
        for partition in partitions.iter().insert_all::<BTreeSet<_>>() {
            match leader_of(ACTION, partition, &topics) {
                Ok(leader) => by_leader.entry(leader).or_default().push(partition),
                Err(error) => drop(described.insert(partition.clone(), Err(error))),
            }
        }
        for ((broker, topic_id), partitions) in by_leader {
            for some in partitions.chunks(MAX_PARTITIONS_PER_REQUEST) {
                let request = DescribeProducersRequest {
                    topics: vec![TopicPartitions {
                        topic_id,
                        partitions: some.iter().map(|it| it.partition).collect(),
                    }],
                };
                let response = self.call_at(&broker, ACTION, &request, RetrySafety::AlwaysSafe);
                let mut responses = response.await?.partitions.into_iter();
                for &partition in some {
                    let reply = responses.next();
                    let reply = reply.filter(|it| it.partition == partition.partition);
                    let reply = reply.ok_or_else(|| AdminError::IncompleteAnswer {
                        action: ACTION,
                        what: partition.to_string(),
                    })?;
                    let producers = match reply.error {
                        ErrorCode::None => Ok(reply.producers),
                        code => Err(partition_error(partition, code, reply.error_message)),
                    };
                    described.insert(partition.clone(), producers);
                }
            }
        }
        Ok(described)
    }

    /// Aborts a producer's open transaction in a partition, as reported by
    /// [`describe_producers`](Self::describe_producers). If a coordinator knows the transaction, it
    /// is aborted in all its partitions and the producer can no longer commit it.
    ///
    /// # Errors
    /// The transaction has already ended, the partition does not exist, or `default.api.timeout.ms`
    /// expires. [`AdminError::OutcomeUnknown`] if the request was sent but its response was lost.
    pub async fn abort_transaction(
        &self,
        partition: &TopicPartition,
        producer: &ProducerDescription,
    ) -> Result<(), AdminError> {
        const ACTION: &str = "aborting a transaction";
        let topics = self.topics_of(ACTION, std::slice::from_ref(partition));
        let (broker, topic_id) = leader_of(ACTION, partition, &topics.await?)?;
        let request = AbortTransactionRequest {
            topic_id,
            partition: partition.partition,
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            coordinator_epoch: producer.coordinator_epoch,
        };
        // Unsafe to retry: the producer's next transaction may have the same epoch.
        let response = self.call_at(&broker, ACTION, &request, RetrySafety::NonIdempotent);
        let response = response.await?;
        match response.error {
            ErrorCode::None => Ok(()),
            code => Err(partition_error(partition, code, response.error_message)),
        }
    }

    /// The topics of partitions, by name.
    async fn topics_of(
        &self,
        action: &'static str,
        partitions: &[TopicPartition],
    ) -> Result<HashMap<String, TopicMetadata>, AdminError> {
        let names: BTreeSet<&str> = partitions.iter().map(|it| &*it.topic).insert_all();
        let names = names.into_iter();
        let selectors = names.map(|name| TopicSelector::Name(name.to_owned()));
        let request = MetadataRequest {
            topics: Some(selectors.collect()),
        };
        let response = self.call(action, &request, RetrySafety::AlwaysSafe).await?;
        let topics = response.topics.into_iter();
        Ok(topics.map(|topic| (topic.name.clone(), topic)).collect())
    }
}

fn leader_of(
    action: &'static str,
    partition: &TopicPartition,
    topics: &HashMap<String, TopicMetadata>,
) -> Result<Leader, AdminError> {
    let topic = topics.get(&*partition.topic);
    let topic = topic.ok_or_else(|| missing(action, &partition.topic))?;
    check_error(topic.error, &None, &topic.name)?;
    let mut known = topic.partitions.iter();
    let Some(found) = known.find(|it| it.index == partition.partition) else {
        let message = format!("the topic has {} partitions", topic.partitions.len());
        let code = ErrorCode::UnknownTopicOrPartition;
        return Err(partition_error(partition, code, Some(message)));
    };
    let leader = found.leader.map(|broker| (broker, topic.id));
    leader.ok_or_else(|| partition_error(partition, ErrorCode::LeaderNotAvailable, None))
}

fn partition_error(
    partition: &TopicPartition,
    code: ErrorCode,
    message: Option<String>,
) -> AdminError {
    AdminError::Partition {
        partition: partition.clone(),
        code,
        message: message_or_default(code, message),
    }
}

/// Selects the part of each response whose error code decides whether to retry.
macro_rules! impl_from_coordinator {
    ($($response:ty: |$value:ident| $part:expr;)*) => {
        $(impl CoordinatorResponse for $response {
            fn error(&self) -> ErrorCode {
                let $value = self;
                $part.map_or(ErrorCode::None, |part| part.error)
            }

            fn error_message(&self) -> Option<&str> {
                let $value = self;
                $part?.error_message.as_deref()
            }

            fn hint(&self) -> Option<RouteHint> {
                None
            }
        })*
    };
}

impl_from_coordinator! {
    ListTransactionsResponse: |answer| Some(answer);
    AbortTransactionResponse: |answer| Some(answer);
    DescribeTransactionsResponse: |answer| answer.transactions.first();
    // Retry while a partition is loading. An offline partition must not fail the others.
    DescribeProducersResponse: |answer| {
        let mut partitions = answer.partitions.iter();
        partitions.find(|it| it.error == ErrorCode::NotLeaderOrFollower)
    };
}
