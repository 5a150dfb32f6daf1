//! The coordinators of transactions on a shard, and the way from a transactional id to its own.
//!
//! Each partition of `__transaction_state` has one, on the core that owns the partition: a task that decides
//! with the pure machine of [`corelog_coordinator::transaction`], and keeps what it decides in a [ledger](super::ledger).
//! Neither an answer nor a marker leaves before the record that it rests on is durable.
//!
//! | file | holds |
//! |---|---|
//! | `load` | the machine out of the log |
//! | `serve` | commands in; batches, answers and markers out |
//! | `markers` | a coordinator's markers, until each is written |
//! | `end` | markers on the core that owns their partitions |
//! | `enlist` | what partitions ask the coordinators |
//! | `calls` | what crosses to other brokers |
//! | `rounds` | why a marker that comes late from another broker ends nothing |
//! | `id_limit_log` | warnings about ids that were evicted or refused |
//! | `list` | the ids of all coordinators |
//! | `hanging` | open transactions that no coordinator knows |

mod calls;
mod end;
mod enlist;
mod hanging;
mod id_limit_log;
mod list;
mod load;
mod markers;
mod rounds;
mod serve;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use corelog_coordinator::transaction::{Answer, Command, Moment, TransactionConfig};
use corelog_metadata::command::NewTopic;
use corelog_metadata::{MetadataImage, TRANSACTIONS_TOPIC};
use corelog_protocol::{LeaderEpoch, RouteHint, TopicId};
use corelog_replica::partition::Partition;
use corelog_runtime::{Instant, Semaphore, now, unix_millis};
use corelog_types::{Refusal, TopicPartition, TransactionalId};
use futures_util::future::LocalBoxFuture;

pub(super) use calls::answer_call;
pub(super) use enlist::answer_questions;
pub(super) use list::Listing;
pub(super) use rounds::Round;

use super::ledger::{CoordinatorPlace, Line, Spread, compacted_topic, not_certain, unavailable};
use super::message::ShardMessage;
use super::router::Router;
use super::state::ShardState;
use id_limit_log::IdLimitLog;
use rounds::Rounds;
use serve::Request;

/// The coordinators of one shard.
pub(super) struct Transactions {
    pub(super) config: TransactionConfig,
    /// The topic where the coordinators write, once it is there.
    topic: Cell<Option<TopicId>>,
    coordinators: RefCell<BTreeMap<TopicPartition, Rc<TransactionCoordinator>>>,
    has_ended_one: Cell<bool>,
    shard_started: Instant,
    /// A listing copies the ids of whole shards, so those who ask on this one take turns.
    listing: Semaphore,
    rounds: Rounds,
    id_limit_log: IdLimitLog,
}

/// The answer about one transactional id.
#[derive(Debug)]
pub struct TransactionReply {
    pub result: Result<Answer, Refusal>,
    /// Where to send the next command for this id: set when this one reached the wrong shard or broker.
    pub hint: Option<RouteHint>,
}

/// What there is now, for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Present {
    pub(super) ids: u64,
    pub(super) open: u64,
    /// Since when the oldest of the decided transactions lacks a marker.
    pub(super) ending_since: Option<Instant>,
}

/// A coordinator, for those who ask it.
struct TransactionCoordinator {
    line: Line<Request>,
    partition: Rc<Partition>,
    present: Rc<Cell<Present>>,
}

/// What its task works with.
struct Environment {
    /// The task is the shard's, not the other way round.
    shard: Weak<ShardState>,
    id: TopicPartition,
    /// The one in which the partition is led here. Nothing is written in another.
    epoch: LeaderEpoch,
    /// An earlier coordinator of this start may have been sent commands that are still on their way.
    follows_another: bool,
    partition: Rc<Partition>,
    present: Rc<Cell<Present>>,
}

impl Transactions {
    pub(super) fn new(config: TransactionConfig) -> Self {
        Self {
            config,
            topic: Cell::new(None),
            coordinators: RefCell::default(),
            has_ended_one: Cell::new(false),
            shard_started: now(),
            listing: Semaphore::new(1),
            rounds: Rounds::default(),
            id_limit_log: IdLimitLog::default(),
        }
    }

    /// Only coordinators write to the topic.
    pub(super) fn is_their_topic(&self, topic: TopicId) -> bool {
        self.topic.get() == Some(topic)
    }

    pub(super) fn present(&self) -> Present {
        let coordinators = self.coordinators.borrow();
        let each = coordinators.values().map(|it| it.present.get());
        each.fold(Present::default(), |all, one| Present {
            ids: all.ids + one.ids,
            open: all.open + one.open,
            ending_since: all.ending_since.into_iter().chain(one.ending_since).min(),
        })
    }

    /// Ends the coordinator of a partition whose epoch is over, or that is not this shard's any more.
    pub(super) async fn end(&self, id: TopicPartition) {
        let coordinator = self.coordinators.borrow_mut().remove(&id);
        if let Some(coordinator) = coordinator {
            self.has_ended_one.set(true);
            coordinator.line.close().await;
        }
    }

    /// Ends all of them: the partitions are about to close.
    pub(super) async fn close(&self) {
        let all: Vec<_> = self.coordinators.borrow().values().cloned().collect();
        futures_util::future::join_all(all.iter().map(|it| it.line.close())).await;
    }

    fn new_topic(&self) -> NewTopic {
        let (partitions, segment_bytes) = (
            self.config.topic_partitions,
            self.config.topic_segment_bytes,
        );
        let mut topic = compacted_topic(TRANSACTIONS_TOPIC, partitions, segment_bytes);
        // A decision that a power cut takes back would tear its transaction.
        let durability = ("durability".to_owned(), "sync".to_owned());
        topic.configs.push(durability);
        topic
    }
}

impl ShardState {
    /// Starts the coordinators of those partitions of their topic that are led here.
    pub(super) fn start_transaction_coordinators(self: &Rc<Self>) {
        let image = self.image();
        let topic = image.topic(TRANSACTIONS_TOPIC).filter(|it| it.internal);
        self.transactions.topic.set(topic.map(|topic| topic.id));
        for id in self.transaction_ledgers(&image) {
            let Some((partition, epoch)) = self.partitions.led(id) else {
                continue;
            };
            let mut coordinators = self.transactions.coordinators.borrow_mut();
            coordinators.entry(id).or_insert_with(|| {
                let present = Rc::default();
                let environment = Environment {
                    shard: Rc::downgrade(self),
                    id,
                    epoch,
                    follows_another: self.transactions.has_ended_one.get(),
                    partition: Rc::clone(&partition),
                    present: Rc::clone(&present),
                };
                let line = Line::start(|requests| serve::run(environment, requests));
                Rc::new(TransactionCoordinator {
                    line,
                    partition,
                    present,
                })
            });
        }
    }

    /// Carries out a command about a transactional id that is coordinated here.
    pub(super) async fn coordinate_transaction(
        &self,
        ledger: TopicPartition,
        id: TransactionalId,
        command: Command,
    ) -> Result<Answer, Refusal> {
        let coordinator = self.transaction_coordinator(ledger)?;
        coordinator.partition.certain().await.map_err(not_certain)?;
        let request = |reply| Request::Command(id, command, reply);
        coordinator.line.ask(request).await
    }

    /// How many coordinators this shard has if its broker comes to lead all partitions of their topic.
    fn most_transaction_coordinators(&self, image: &MetadataImage) -> usize {
        image.topic(TRANSACTIONS_TOPIC).map_or(1, |topic| {
            let even = topic.partitions.len().div_ceil(usize::from(self.shards));
            even.max(self.owner().partitions(topic).count())
        })
    }

    /// This shard's partitions of the coordinators' topic, whether they are served or not, unless another broker leads them.
    fn transaction_ledgers(&self, image: &MetadataImage) -> Vec<TopicPartition> {
        let topic = image.topic(TRANSACTIONS_TOPIC).filter(|it| it.internal);
        let owned = topic.into_iter().flat_map(|it| self.owner().partitions(it));
        let here = owned.filter(|it| it.state().leader.is_none_or(|it| it == self.broker_id));
        here.map(|owned| owned.id).collect()
    }

    fn transaction_coordinator(
        &self,
        ledger: TopicPartition,
    ) -> Result<Rc<TransactionCoordinator>, Refusal> {
        let found = self
            .transactions
            .coordinators
            .borrow()
            .get(&ledger)
            .cloned();
        found.ok_or_else(|| self.no_coordinator(ledger))
    }
}

impl Router {
    /// Has a client's command carried out, if its coordinator is on this broker. Answers when the outcome is durable.
    pub fn transaction(
        &self,
        id: TransactionalId,
        command: Command,
    ) -> LocalBoxFuture<'_, TransactionReply> {
        Box::pin(async move {
            let (refusal, hint) = match self.transaction_coordinator(&id).await {
                Ok(place) if place.broker == self.broker_id() => {
                    return self.transaction_at(place, id, command).await;
                }
                Ok(place) => (place.not_here(), Some(place.route())),
                Err(refusal) => (refusal, None),
            };
            let result = Err(refusal);
            TransactionReply { result, hint }
        })
    }

    /// `place` is on this broker.
    async fn transaction_at(
        &self,
        place: CoordinatorPlace,
        id: TransactionalId,
        command: Command,
    ) -> TransactionReply {
        let here = |result| TransactionReply { result, hint: None };
        let ledger = place.partition;
        if place.shard == self.shard_id() {
            return here(self.shard.coordinate_transaction(ledger, id, command).await);
        }
        // The places of other requests may all be held by produces that wait for this answer.
        let forwarder = self.shard.waiting_forwarder(place.shard);
        let answer = self.forward(forwarder, |reply| ShardMessage::Transaction {
            ledger,
            id,
            command: Box::new(command),
            reply,
        });
        TransactionReply {
            result: answer.await.unwrap_or_else(|| Err(stopping())),
            hint: Some(self.hint(place.shard)),
        }
    }

    /// Finds the coordinator of a transactional id. The first who asks has its topic made.
    pub fn transaction_coordinator<'a>(
        &'a self,
        id: &'a TransactionalId,
    ) -> LocalBoxFuture<'a, Result<CoordinatorPlace, Refusal>> {
        Box::pin(self.transaction_coordinator_unboxed(id))
    }

    async fn transaction_coordinator_unboxed(
        &self,
        id: &TransactionalId,
    ) -> Result<CoordinatorPlace, Refusal> {
        let transactions = &self.shard.transactions;
        if transactions.topic.get().is_none() {
            // Apart, or every command would carry the memory of this future.
            Box::pin(self.make_ledgers(TRANSACTIONS_TOPIC, || transactions.new_topic())).await?;
            let image = self.image();
            if image
                .topic(TRANSACTIONS_TOPIC)
                .is_some_and(|it| !it.internal)
            {
                return Err(unavailable(&format!(
                    "transactions need the name of topic {TRANSACTIONS_TOPIC}, which a client has \
                     made: delete that topic"
                )));
            }
        }
        let key = id.as_str();
        self.shard
            .ledger_of(TRANSACTIONS_TOPIC, key, Spread::AsInKafka)
    }
}

fn moment(image: &MetadataImage) -> Moment<'_> {
    Moment {
        now: now(),
        unix_millis: unix_millis(),
        image,
    }
}

fn stopping() -> Refusal {
    unavailable("the broker is stopping")
}
