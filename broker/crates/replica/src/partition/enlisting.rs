//! The way of a transaction's batches and markers into a partition, by the rules of
//! [`transactions`](super::transactions).
//!
//! A partition knows no coordinator. It puts a [`Question`] into its shard's [`Questions`]; the
//! shard asks, and answers the question. Meanwhile the producer's batches stand aside in the
//! mailbox, and those of other producers pass.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use corelog_log::Producer;
use corelog_protocol::record::{BatchView, split_batches};
use corelog_protocol::{Acks, ErrorCode, Offset, Sequence};
use corelog_runtime::{Notify, oneshot};
use corelog_types::{Identity, Marker, Protocol, Refusal, Sender, TopicPartition};

use super::canary::{Canary, is_planted};
use super::mailbox::{Origin, QueuedProduce};
use super::producers::{Held, judge};
use super::request::Outcome;
use super::{Partition, Shared, stopping};

/// Who waits for an enlisting without having batches in the mailbox.
pub(super) type Caller = oneshot::Sender<Result<(), Refusal>>;

/// What the partitions of one shard want to know. There is at most one question for each produce
/// or commit that waits, and those have their bounds.
#[derive(Default)]
pub struct Questions {
    waiting: RefCell<Vec<Question>>,
    asked: Notify,
}

impl Questions {
    /// All that are there, as soon as there is one.
    pub async fn take(&self) -> Vec<Question> {
        while self.waiting.borrow().is_empty() {
            self.asked.notified().await;
        }
        self.waiting.take()
    }
}

/// May this producer write to this partition in its transaction?
pub struct Question {
    pub topic_partition: TopicPartition,
    pub producer: Identity,
    pub sender: Sender,
    number: u64,
    partition: Weak<Shared>,
}

/// Who sent a transaction's batches, and where to ask about them.
pub struct Claim {
    pub sender: Sender,
    pub questions: Rc<Questions>,
}

impl Question {
    /// Tells the partition what the coordinator said.
    pub fn answer(self, answer: &Result<(), Refusal>) {
        let Some(shared) = self.partition.upgrade() else {
            return;
        };
        let mut enlistings = shared.enlistings.borrow_mut();
        let Some(callers) = enlistings.answered(self.producer, self.number, answer.is_ok()) else {
            return;
        };
        drop(enlistings);
        for caller in callers {
            let _ = caller.send(answer.clone());
        }
        match answer {
            Ok(()) => shared.mailbox.bring_back(self.producer),
            Err(refusal) => {
                let refusal = for_a_produce(refusal);
                let marks = Some(shared.replica.borrow().marks());
                for produce in shared.mailbox.take_aside(self.producer) {
                    produce.reply.send(Outcome::refused(refusal.clone(), marks));
                }
            }
        }
        shared.waker.wake();
    }
}

impl Partition {
    /// The producer's transaction is open here, or may be opened.
    #[doc(hidden)]
    pub fn is_enlisted(&self, producer: Identity) -> bool {
        self.shared.is_enlisted(producer) && self.shared.check_opening(producer).is_ok()
    }

    /// The open transactions whose producers have not written since then, each with its first offset.
    /// Only a leader has any to end.
    #[doc(hidden)]
    pub fn transactions_idle_since(&self, before_ms: i64) -> Vec<(Identity, Offset)> {
        let log = &self.shared.log;
        if log.first_unstable_offset().is_none() || self.leads_in().is_none() {
            return Vec::new();
        }
        log.with_producers(|producers| {
            let idle = producers
                .iter()
                .filter(|it| it.last_active_ms() < before_ms);
            idle.filter_map(open_transaction).collect()
        })
    }

    /// Returns once the partition is a part of the producer's transaction, or with the
    /// coordinator's refusal.
    #[doc(hidden)]
    pub async fn enlist(&self, producer: Identity, claim: &Claim) -> Result<(), Refusal> {
        let shared = &self.shared;
        let tenure = shared.replica.borrow().tenure();
        shared.replica.borrow().check_leads()?;
        while !shared.is_enlisted(producer) {
            shared.check_takes_more()?;
            let (caller, answer) = oneshot::channel();
            ask(shared, producer, claim, Some(caller));
            // Without an answer, a marker or a change of role has voided the question.
            answer.await.unwrap_or(Ok(()))?;
            shared.replica.borrow().check_tenure(tenure)?;
        }
        shared.check_opening(producer)
    }
}

impl Shared {
    /// Who of this producer id has a transaction open in the log.
    fn open_transaction(&self, producer: Identity) -> Option<Identity> {
        let open = self
            .log
            .with_producers(|all| open_transaction(all.get(producer.id)?));
        open.map(|(open, _)| open)
    }

    fn is_enlisted(&self, producer: Identity) -> bool {
        self.open_transaction(producer) == Some(producer)
            || self.enlistings.borrow().is_enlisted(producer)
    }

    /// What keeps an enlisted producer from writing.
    fn check_opening(&self, producer: Identity) -> Result<(), Refusal> {
        match self.open_transaction(producer) {
            Some(open) if open == producer => Ok(()),
            // Its coordinator has ended all that it knows of. These records would end with the new ones.
            Some(open) => Err(Refusal::new(
                ErrorCode::InvalidTxnState,
                format!(
                    "a transaction of {open} is hanging in the partition: end it with `corelog \
                     transaction abort`"
                ),
            )),
            None if self.log.may_open_transaction(producer.id) => Ok(()),
            None => Err(Refusal::new(
                ErrorCode::NotEnoughReplicas,
                "the partition's core remembers as many producers as shard.producers.max allows, \
                 and none can be forgotten: try again, or raise it",
            )),
        }
    }

    /// A marker has come to the head of the line. True if it may have a transaction to end.
    pub(super) fn marker_passes(&self, marker: &Marker) -> bool {
        let voided = self.enlistings.borrow_mut().marker_passes(marker.producer);
        for producer in voided {
            self.mailbox.bring_back(producer);
        }
        if let Some(open) = self.open_transaction(marker.producer) {
            return open == marker.producer;
        }
        // Other replicas may know of a transaction that this one does not: its log was copied anew, or it has been
        // deposed. Only an append finds that out.
        let is_past = |known: &Producer| known.epoch() > marker.producer.epoch;
        let has_gone_on = || {
            self.log
                .with_producers(|all| all.get(marker.producer.id).is_some_and(is_past))
        };
        !self.replica.borrow().is_alone() && !has_gone_on()
    }
}

/// Takes a checked produce that holds transactional batches. It comes out again if it may be appended
/// now, or repeats what the log holds; otherwise it stands aside, or was refused.
pub(super) fn admit(shared: &Rc<Shared>, produce: QueuedProduce) -> Option<QueuedProduce> {
    let awaited = match &produce.origin {
        Origin::Transaction(claim) => awaited(shared, &produce, claim),
        Origin::Coordinator => check_all_enlisted(shared, &produce.command.batches).map(|()| None),
        Origin::Client | Origin::Marker(_) => Err(Refusal::new(
            ErrorCode::InvalidTxnState,
            "the batch belongs to a transaction, and its request names no transactional id",
        )),
    };
    match awaited {
        Ok(None) => return Some(produce),
        Ok(Some(producer)) => shared.mailbox.put_aside(producer, produce),
        Err(refusal) => shared.refuse_producer(produce.reply, refusal),
    }
    None
}

/// For a produce outside of transactions. A producer that the log does not know may begin anywhere, but not at its
/// first try: the batch before may have been refused a moment before this replica began to lead, and could never
/// follow (KAFKA-15591). Producers try again in order. To insist on zero would end those that were forgotten, or whose
/// topic was made again.
pub(super) fn check_newcomer(shared: &Shared, batches: &[u8]) -> Result<(), Refusal> {
    if shared.replica.borrow().is_alone() {
        return Ok(());
    }
    let first = split_batches(batches).flatten().next();
    let stamp =
        first.and_then(|it| Some((it.producer_id()?, it.producer_epoch()?, it.base_sequence()?)));
    let Some((id, epoch, sequence)) = stamp else {
        return Ok(());
    };
    if shared.log.with_producers(|all| all.get(id).is_some()) {
        return Ok(());
    }
    let producer = Identity { id, epoch };
    let begun = shared.enlistings.borrow_mut().begins(producer, sequence);
    begun.map_err(|lowest| {
        let code = match lowest == sequence {
            // Clients send the batch again, and look for no other leader.
            true => ErrorCode::NotEnoughReplicas,
            false => ErrorCode::OutOfOrderSequenceNumber,
        };
        let reason = format!(
            "this partition does not know {producer}: send the batch at sequence {lowest} again, behind any \
             earlier one that is not acknowledged"
        );
        Refusal::new(code, reason)
    })
}

/// The producer whose enlisting the produce has to wait for, if any. It is asked about.
fn awaited(
    shared: &Rc<Shared>,
    produce: &QueuedProduce,
    claim: &Claim,
) -> Result<Option<Identity>, Refusal> {
    let batches = &produce.command.batches;
    if produce.command.acks == Acks::None {
        return Err(Refusal::new(
            ErrorCode::InvalidRequiredAcks,
            "a commit could not know what became of records that nobody acknowledges: set acks=all",
        ));
    }
    let (producer, sequence) = only_producer(batches)?;
    if shared.enlistings.borrow().is_asked(producer) {
        return Ok(Some(producer));
    }
    if shared.open_transaction(producer) == Some(producer) {
        return Ok(None);
    }
    let (held, is_known) = shared.log.with_producers(|producers| {
        let is_known = producers.get(producer.id).is_some();
        (judge(producers, batches), is_known)
    });
    if let Held::All(_) = held? {
        return Ok(None);
    }
    let first = match claim.sender.protocol {
        _ if is_known => sequence,
        Protocol::V1 => shared.enlistings.borrow_mut().offered(producer, sequence),
        Protocol::V2 => Sequence::ZERO,
    };
    if shared.is_enlisted(producer) || is_planted(Canary::EnlistingSkipped) {
        // Only now: a producer that the log forgot with its last epoch is to hear that it is fenced.
        if sequence != first {
            return Err(Refusal::new(
                ErrorCode::OutOfOrderSequenceNumber,
                format!(
                    "the first batch of {producer} in this partition begins at sequence {first}, \
                     not {sequence}: send that one first"
                ),
            ));
        }
        return shared.check_opening(producer).map(|()| None);
    }
    if shared.closing.get() {
        return Err(stopping());
    }
    ask(shared, producer, claim, None);
    Ok(Some(producer))
}

fn ask(shared: &Rc<Shared>, producer: Identity, claim: &Claim, caller: Option<Caller>) {
    let Some(number) = shared.enlistings.borrow_mut().ask(producer, caller) else {
        return;
    };
    claim.questions.waiting.borrow_mut().push(Question {
        topic_partition: shared.log.id(),
        producer,
        sender: claim.sender.clone(),
        number,
        partition: Rc::downgrade(shared),
    });
    claim.questions.asked.notify_waiters();
}

fn open_transaction(producer: &Producer) -> Option<(Identity, Offset)> {
    let (id, epoch) = (producer.id(), producer.epoch());
    Some((Identity { id, epoch }, producer.open_since()?))
}

/// Whose transaction a batch belongs to.
fn writer(batch: &BatchView<'_>) -> Option<Identity> {
    let id = batch.producer_id().filter(|_| batch.is_transactional())?;
    let epoch = batch.producer_epoch()?;
    Some(Identity { id, epoch })
}

/// The producer of all the batches, and the sequence of the first.
fn only_producer(batches: &[u8]) -> Result<(Identity, Sequence), Refusal> {
    let mut batches = split_batches(batches).flatten();
    let first = batches.next();
    let first = first.and_then(|batch| Some((writer(&batch)?, batch.base_sequence()?)));
    let is_alone = |(producer, _): &_| batches.all(|batch| writer(&batch) == Some(*producer));
    first.filter(is_alone).ok_or_else(|| {
        Refusal::new(
            ErrorCode::InvalidRecord,
            "batches of a transaction stand beside others: send them in a request of their own",
        )
    })
}

fn check_all_enlisted(shared: &Shared, batches: &[u8]) -> Result<(), Refusal> {
    for producer in split_batches(batches).filter_map(|batch| writer(&batch.ok()?)) {
        if !shared.is_enlisted(producer) {
            return Err(Refusal::new(
                ErrorCode::InvalidTxnState,
                format!("the transaction of {producer} has ended"),
            ));
        }
        shared.check_opening(producer)?;
    }
    Ok(())
}

/// A coordinator's refusal in the codes that clients expect of a produce.
fn for_a_produce(refusal: &Refusal) -> Refusal {
    let code = match refusal.code {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        // Clients send the batch again, and look for no other leader.
        code if code.is_retriable() => ErrorCode::NotEnoughReplicas,
        code => code,
    };
    Refusal::new(code, refusal.message.clone())
}
