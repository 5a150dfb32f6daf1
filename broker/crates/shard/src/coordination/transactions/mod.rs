//! The shard's transaction coordinators, and the routing of requests to them.
//!
//! Each `__transaction_state` partition has a coordinator on the shard that leads it: a task that
//! runs the pure state machine in [`corelog_coordinator::transaction`] and persists its changes through
//! `coordinator_log`. No response or marker is sent before the record it depends on is durable.
//!
//! | file | contents |
//! |---|---|
//! | `load` | rebuilds the state machine from the log |
//! | `event_loop` | the event loop |
//! | `markers` | sends and retries a coordinator's markers |
//! | `write_markers` | writes markers on the partitions' shards |
//! | `add_to_transaction` | verification requests from partitions |
//! | `calls` | RPCs between brokers |
//! | `marker_fencing` | fences delayed markers |
//! | `id_limit_warnings` | warnings about evicted or rejected ids |
//! | `list` | ListTransactions |
//! | `hanging` | aborts hanging transactions |

mod add_to_transaction;
mod calls;
mod event_loop;
mod hanging;
mod id_limit_warnings;
mod list;
mod load;
mod marker_fencing;
mod markers;
#[cfg(test)]
mod tests;
mod write_markers;

use std::cell::Cell;
use std::pin::pin;
use std::rc::{Rc, Weak};

use corelog_config::MIN_IN_SYNC;
use corelog_coordinator::transaction::{Command, RequestContext, Response, TransactionConfig};
use corelog_metadata::command::NewTopic;
use corelog_metadata::{ACL_RANGES_LEVEL, MetadataImage, TRANSACTIONS_TOPIC};
use corelog_protocol::{ErrorCode, LeaderEpoch, RouteHint, TopicId};
use corelog_replica::partition::Partition;
use corelog_runtime::{Instant, Semaphore, expiry_millis, now, unix_millis};
use corelog_types::{ApiError, TopicPartition, TransactionalId};
use futures_util::future::{LocalBoxFuture, join_all};

pub(crate) use add_to_transaction::serve_verifications;
#[cfg(test)]
pub(crate) use calls::tests::assert_kept;
pub(crate) use calls::{RemoteError, handle_call, unreachable_broker};
pub(crate) use list::TransactionListing;
pub(crate) use marker_fencing::{MarkerFencingToken, SeenTokens};

use crate::coordination::coordinator_log::{
    CoordinatorLocation, EventQueue, KeyPartitioning, compacted_topic, no_lease, unavailable,
};
use crate::coordination::coordinators::Coordinators;
use crate::routing::router::Router;
use crate::state::ShardState;
use crate::threads::message::ShardMessage;
use event_loop::Request;
use id_limit_warnings::IdLimitWarnings;
use marker_fencing::MarkerFencing;

/// The transaction coordinators of one shard.
pub(crate) struct TransactionCoordinators {
    config: TransactionConfig,
    registry: Coordinators<TransactionCoordinator>,
    has_stopped_any: Cell<bool>,
    shard_started: Instant,
    /// Allows one listing at a time, because each copies the ids of whole shards.
    listing: Semaphore,
    marker_fencing: MarkerFencing,
    id_limit_warnings: IdLimitWarnings,
}

/// The response to a transaction command.
#[derive(Debug)]
pub struct TransactionReply {
    pub result: Result<Response, ApiError>,
    /// Where to send the next command for this id: set when this one reached the wrong shard or broker.
    pub hint: Option<RouteHint>,
}

/// The coordinators' gauges.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CoordinatorStats {
    pub(crate) ids: u64,
    pub(crate) open: u64,
    /// When the oldest transaction that still awaits markers was decided.
    pub(crate) oldest_prepare_at: Option<Instant>,
}

/// The handle to a transaction coordinator's task.
struct TransactionCoordinator {
    event_queue: EventQueue<Request>,
    partition: Rc<Partition>,
    stats: Rc<Cell<CoordinatorStats>>,
}

/// The task's dependencies, which survive reloads.
struct CoordinatorContext {
    /// Weak, because the shard owns the task.
    shard: Weak<ShardState>,
    id: TopicPartition,
    /// The coordinator epoch: every write is fenced by this leader epoch.
    epoch: LeaderEpoch,
    /// This shard has stopped a coordinator since startup, and commands sent to it may still be in
    /// flight.
    has_predecessor: bool,
    partition: Rc<Partition>,
    stats: Rc<Cell<CoordinatorStats>>,
}

impl TransactionCoordinators {
    pub(crate) fn new(config: TransactionConfig) -> Self {
        Self {
            config,
            registry: Coordinators::new(),
            has_stopped_any: Cell::new(false),
            shard_started: now(),
            listing: Semaphore::new(1),
            marker_fencing: MarkerFencing::default(),
            id_limit_warnings: IdLimitWarnings::default(),
        }
    }

    /// Whether this is `__transaction_state`, which only coordinators may write to.
    pub(crate) fn is_transaction_state_topic(&self, topic: TopicId) -> bool {
        self.registry.topic_id() == Some(topic)
    }

    pub(crate) fn stats(&self) -> CoordinatorStats {
        self.registry
            .fold(CoordinatorStats::default(), |all, coordinator| {
                let one = coordinator.stats.get();
                CoordinatorStats {
                    ids: all.ids + one.ids,
                    open: all.open + one.open,
                    oldest_prepare_at: all
                        .oldest_prepare_at
                        .into_iter()
                        .chain(one.oldest_prepare_at)
                        .min(),
                }
            })
    }

    /// Stops a partition's coordinator after its leader epoch has ended or the partition has left
    /// this shard.
    pub(crate) async fn unload(&self, id: TopicPartition) {
        let coordinator = self.registry.remove(id);
        if let Some(coordinator) = coordinator {
            self.has_stopped_any.set(true);
            coordinator.event_queue.close().await;
        }
    }

    /// Stops all coordinators, before their partitions close.
    pub(crate) async fn close(&self) {
        let all = self.registry.all();
        join_all(all.iter().map(|it| it.event_queue.close())).await;
    }

    fn new_topic(&self) -> NewTopic {
        let (partitions, segment_bytes) = (
            self.config.topic_partitions,
            self.config.topic_segment_bytes,
        );
        let mut topic = compacted_topic(TRANSACTIONS_TOPIC, partitions, segment_bytes);
        // Losing a commit or abort decision to a power failure would break atomicity.
        let durability = ("durability".to_owned(), "sync".to_owned());
        topic.configs.push(durability);
        if let Some(min_isr) = self.config.topic_min_isr {
            topic
                .configs
                .push((MIN_IN_SYNC.to_owned(), min_isr.to_string()));
        }
        topic
    }
}

impl ShardState {
    /// Starts a coordinator for each `__transaction_state` partition that this shard leads.
    pub(crate) fn start_transaction_coordinators(self: &Rc<Self>) {
        let image = self.image();
        let topic = image.topic(TRANSACTIONS_TOPIC).filter(|it| it.internal);
        self.coordinators
            .transactions()
            .registry
            .set_topic_id(topic.map(|topic| topic.id));
        for id in self.transaction_log_partitions(&image) {
            let Some((partition, epoch)) = self.replicas.led(id) else {
                continue;
            };
            self.coordinators
                .transactions()
                .registry
                .start_if_absent(id, || {
                    let stats = Rc::default();
                    let context = CoordinatorContext {
                        shard: Rc::downgrade(self),
                        id,
                        epoch,
                        has_predecessor: self.coordinators.transactions().has_stopped_any.get(),
                        partition: Rc::clone(&partition),
                        stats: Rc::clone(&stats),
                    };
                    let event_queue =
                        EventQueue::start(|requests| event_loop::run(context, requests));
                    TransactionCoordinator {
                        event_queue,
                        partition,
                        stats,
                    }
                });
        }
    }

    /// Executes a command for a transactional id that this shard coordinates.
    pub(crate) async fn coordinate_transaction(
        &self,
        coordinator_log: TopicPartition,
        id: TransactionalId,
        command: Command,
    ) -> Result<Response, ApiError> {
        let coordinator = self.transaction_coordinator(coordinator_log)?;
        let request = |reply| Request::Command(id, command, reply);
        let request = pin!(coordinator.event_queue.ask(request));
        coordinator.partition.as_leader(no_lease, request).await
    }

    /// Executes independent commands concurrently.
    pub(crate) async fn coordinate_transaction_all(
        &self,
        coordinator_log: TopicPartition,
        id: TransactionalId,
        commands: Vec<Command>,
    ) -> Vec<Result<Response, ApiError>> {
        let execute = |command| self.coordinate_transaction(coordinator_log, id.clone(), command);
        join_all(commands.into_iter().map(execute)).await
    }

    /// The number of coordinators on this shard if its broker led every `__transaction_state`
    /// partition.
    fn max_transaction_coordinators(&self, image: &MetadataImage) -> usize {
        image.topic(TRANSACTIONS_TOPIC).map_or(1, |topic| {
            let even = topic.partitions.len().div_ceil(usize::from(self.shards()));
            even.max(self.ownership().partitions(topic).count())
        })
    }

    /// This shard's `__transaction_state` partitions that no other broker leads, including offline
    /// ones.
    fn transaction_log_partitions(&self, image: &MetadataImage) -> Vec<TopicPartition> {
        let topic = image.topic(TRANSACTIONS_TOPIC).filter(|it| it.internal);
        let owned = topic
            .into_iter()
            .flat_map(|it| self.ownership().partitions(it));
        let here = owned.filter(|it| it.state().leader.is_none_or(|it| it == self.broker_id()));
        here.map(|owned| owned.id).collect()
    }

    fn transaction_coordinator(
        &self,
        coordinator_log: TopicPartition,
    ) -> Result<Rc<TransactionCoordinator>, ApiError> {
        let found = self
            .coordinators
            .transactions()
            .registry
            .get(coordinator_log);
        found.ok_or_else(|| self.no_coordinator(coordinator_log))
    }
}

impl Router {
    /// Executes a client's command if its coordinator is on this broker. Responds once the result
    /// is durable.
    pub fn transaction(
        &self,
        id: TransactionalId,
        command: Command,
    ) -> LocalBoxFuture<'_, TransactionReply> {
        Box::pin(async move {
            let (rejection, hint) = match self.transaction_coordinator(&id).await {
                Ok(location) if location.broker == self.broker_id() => {
                    let mut results = self.transaction_at(location, id, vec![command]).await;
                    return TransactionReply {
                        result: results.remove(0),
                        hint: (location.shard != self.shard_id()).then(|| location.route()),
                    };
                }
                Ok(location) => (location.not_here(), Some(location.route())),
                Err(rejection) => (rejection, None),
            };
            let result = Err(rejection);
            TransactionReply { result, hint }
        })
    }

    /// Returns a result for each of the independent `commands`. `location` must be on this broker.
    async fn transaction_at(
        &self,
        location: CoordinatorLocation,
        id: TransactionalId,
        commands: Vec<Command>,
    ) -> Vec<Result<Response, ApiError>> {
        assert!(
            location.broker == self.broker_id(),
            "the coordinator is on this broker"
        );
        let (coordinator_log, count) = (location.partition, commands.len());
        if location.shard == self.shard_id() {
            return self
                .shard
                .coordinate_transaction_all(coordinator_log, id, commands)
                .await;
        }
        // Unbounded, because produces that wait for this response may hold all the regular slots.
        let forwarder = self.shard.mesh.forwarders().unbounded(location.shard);
        let response = self.forward(forwarder, |reply| ShardMessage::Transaction {
            coordinator_log,
            id,
            commands,
            reply,
        });
        let stopped = || (0..count).map(|_| Err(stopping())).collect();
        response.await.unwrap_or_else(stopped)
    }

    /// Finds a transactional id's coordinator, creating `__transaction_state` on first use.
    pub fn transaction_coordinator<'a>(
        &'a self,
        id: &'a TransactionalId,
    ) -> LocalBoxFuture<'a, Result<CoordinatorLocation, ApiError>> {
        Box::pin(self.transaction_coordinator_unboxed(id))
    }

    async fn transaction_coordinator_unboxed(
        &self,
        id: &TransactionalId,
    ) -> Result<CoordinatorLocation, ApiError> {
        check_id_length(id, self.image().feature_level)?;
        let transactions = self.shard.coordinators.transactions();
        if transactions.registry.topic_id().is_none() {
            // Boxed, so that this rare path does not enlarge every command's future.
            Box::pin(self.ensure_internal_topic(TRANSACTIONS_TOPIC, || transactions.new_topic()))
                .await?;
            let image = self.image();
            if image
                .topic(TRANSACTIONS_TOPIC)
                .is_some_and(|it| !it.internal)
            {
                return Err(unavailable(&format!(
                    "transactions need the name of topic {TRANSACTIONS_TOPIC}, which a client has \
                     made: save its records with `corelog consume {TRANSACTIONS_TOPIC} -e --format json`, \
                     and then delete that topic"
                )));
            }
        }
        let key = id.as_str();
        self.shard
            .locate_coordinator(TRANSACTIONS_TOPIC, key, KeyPartitioning::Absolute)
    }
}

/// A broker that lacks the feature level could not load a coordinator with a longer id.
fn check_id_length(id: &TransactionalId, feature_level: u16) -> Result<(), ApiError> {
    const BYTES_MAX: usize = 1024;
    if id.as_str().len() <= BYTES_MAX || feature_level >= ACL_RANGES_LEVEL {
        return Ok(());
    }
    let message = format!(
        "a transactional id of more than {BYTES_MAX} bytes needs feature level {ACL_RANGES_LEVEL}: \
         shorten it, or run `corelog cluster upgrade --finalize`"
    );
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

fn request_context(image: &MetadataImage) -> RequestContext<'_> {
    RequestContext {
        now: now(),
        unix_millis: unix_millis(),
        expiry_millis: expiry_millis(),
        image,
    }
}

fn stopping() -> ApiError {
    unavailable("the broker is stopping")
}
