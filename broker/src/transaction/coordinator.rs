//! The transactional ids of one partition of `__transaction_state`.
//!
//! Its owner works in turns. A turn tells the machine what has happened ([`Coordinator::handle`],
//! [`Coordinator::marked`], [`Coordinator::tick`], [`Coordinator::supply`]) until there is no more or the
//! machine [is full](Coordinator::is_full). Then it takes the records and makes them durable, all or none.
//! Only after that may the turn's answers and endings leave.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_protocol::kafka::{TransactionRecord, TransactionValue};
use corelog_protocol::{LeaderEpoch, ProducerId};

use super::entry::{Entry, Moment, NoSpareId, Phase, Step, Tally};
use super::rules::{Halt, Wait, decide_unknown};
use super::unrecorded::Unrecorded;
use super::waiting::{Waiter, Waiting};
use super::{Answer, Command, Description, Scope, TransactionConfig, TransactionError};
use crate::log::TopicPartition;
use crate::partition::{Marker, TransactionalId};
use crate::runtime::Instant;

/// How long after a reload no batch is begun for what can wait: expiries, and records of Complete. The disk
/// that refused the last batch may still be full, and each refusal costs a load.
pub(super) const RESPITE: Duration = Duration::from_secs(60);
/// For so long after [`Load::available_since`], no transaction that a load finds open times out: its producer
/// could do nothing before, and a disk that has refused one abort may refuse the next.
pub(super) const GRACE: Duration = Duration::from_secs(10);

/// `R` is the way of an answer to who asked. See the module's head.
pub(crate) struct Coordinator<R> {
    config: TransactionConfig,
    epoch: LeaderEpoch,
    pub(super) entries: BTreeMap<TransactionalId, Entry>,
    schedule: Schedule,
    waiting: Waiting<R>,
    spare_id: Option<ProducerId>,
    /// Ids at which a command or a time-out waits for a producer id.
    starved: BTreeSet<TransactionalId>,
    unrecorded: Unrecorded,
    answers: Vec<(R, Result<Answer, TransactionError>)>,
    endings: Vec<Ending>,
    tally: Tally,
}

/// A transaction that is decided: each of its partitions is to get the marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ending {
    pub id: TransactionalId,
    pub marker: Marker,
    pub partitions: Vec<TopicPartition>,
}

/// What a coordinator is made of.
pub(crate) struct Load {
    pub config: TransactionConfig,
    /// The leader epoch of its partition.
    pub epoch: LeaderEpoch,
    /// The last record of each id.
    pub values: BTreeMap<TransactionalId, TransactionValue>,
    /// Another machine has served these ids over connections that may still be open. Which of them its
    /// producers have left behind is not recorded, so all count as old.
    pub is_reload: bool,
    /// When the broker started, or this coordinator came back from a refused batch. A change of leader does not
    /// move it, or each would extend the open transactions.
    pub available_since: Instant,
}

/// The entries by their `due`.
#[derive(Default)]
struct Schedule {
    /// Time-outs and expiries.
    deadlines: BTreeSet<(Instant, TransactionalId)>,
    ending: BTreeSet<(Instant, TransactionalId)>,
    ongoing: usize,
}

impl<R> Coordinator<R> {
    /// Transactions that it finds decided come out as endings again.
    pub(crate) fn new(load: Load, moment: Moment<'_>) -> Self {
        let mut coordinator = Self {
            config: load.config,
            epoch: load.epoch,
            entries: BTreeMap::new(),
            schedule: Schedule::default(),
            waiting: Waiting::new(),
            spare_id: None,
            starved: BTreeSet::new(),
            unrecorded: Unrecorded::default(),
            answers: Vec::new(),
            endings: Vec::new(),
            tally: Tally::default(),
        };
        let respite_ends = load.is_reload.then(|| moment.now + RESPITE);
        coordinator.unrecorded.linger_until = respite_ends;
        for (id, value) in load.values {
            let mut entry = Entry::from_record(&value, &coordinator.config, moment);
            entry.newest_connection = load.is_reload.then_some(moment.now);
            if let (Phase::Empty | Phase::Complete(_), Some(ends)) = (entry.phase, respite_ends) {
                entry.due = entry.due.max(ends);
            }
            if entry.phase == Phase::Ongoing {
                entry.due = entry.due.max(load.available_since + GRACE);
            }
            coordinator.schedule.add(&id, &entry);
            coordinator.endings.extend(ending(&id, &entry, load.epoch));
            coordinator.entries.insert(id.clone(), entry);
            // All its topics may be gone.
            coordinator.complete_if_marked(&id, moment);
        }
        coordinator
    }

    /// Decides about a command. Its answer comes out of this turn, or of one within half a second.
    pub(crate) fn handle(
        &mut self,
        id: TransactionalId,
        command: Command,
        reply: R,
        moment: Moment<'_>,
    ) {
        let waiter = Waiter {
            id,
            command,
            reply,
            turn: self.waiting.next_turn(moment.now),
        };
        self.decide(waiter, None, moment);
    }

    /// The marker of an [`Ending`] is durable in this partition, or the partition is gone.
    pub(crate) fn marked(
        &mut self,
        id: &TransactionalId,
        partition: TopicPartition,
        moment: Moment<'_>,
    ) {
        if let Some(entry) = self.entries.get_mut(id).filter(|entry| entry.is_ending()) {
            entry.partitions.remove(partition);
            self.complete_if_marked(id, moment);
        }
    }

    /// Does what is due, as far as the turn has room.
    pub(crate) fn tick(&mut self, moment: Moment<'_>) {
        while let Some((waiter, wait)) = self.waiting.take_due(moment.now) {
            // An id that never came to be leaves nothing behind.
            if !self.entries.contains_key(&waiter.id) && !self.waiting.has_some_of(&waiter.id) {
                self.starved.remove(&waiter.id);
            }
            self.answers.push((waiter.reply, Err(wait.in_vain())));
        }
        while !self.is_full()
            && let Some(id) = self.schedule.take_due(moment.now)
        {
            if self.entries[&id].phase == Phase::Ongoing {
                self.time_out_if_due(&id, moment);
            } else {
                self.entries.remove(&id);
                self.unrecorded.note(&id, 0);
            }
        }
    }

    /// When there is something to do that nobody asks for.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let first = self.schedule.deadlines.first().map(|(due, _)| *due);
        let deadlines = [first, self.waiting.due(), self.unrecorded.due()];
        deadlines.into_iter().flatten().min()
    }

    /// True while something waits for [`Self::supply`].
    pub(crate) fn wants_producer_id(&self) -> bool {
        !self.starved.is_empty()
    }

    /// Gives the machine a producer id that nobody has had. If nobody wants it any more, it is kept at hand.
    pub(crate) fn supply(&mut self, producer_id: ProducerId, moment: Moment<'_>) {
        self.spare_id = Some(producer_id);
        while self.spare_id.is_some()
            && let Some(id) = self.starved.pop_first()
        {
            self.time_out_if_due(&id, moment);
            self.resume(&id, moment);
        }
    }

    /// True when the turn is to tell the machine no more.
    pub(crate) fn is_full(&self) -> bool {
        self.unrecorded.is_full()
    }

    /// The records of a turn that ends at that time.
    pub(crate) fn take_records(&mut self, now: Instant) -> Vec<TransactionRecord> {
        let ids = self.unrecorded.take(now).into_iter();
        let records = ids.map(|id| TransactionRecord {
            transactional_id: id.as_str().to_owned(),
            value: self.entries.get(&id).map(Entry::to_record),
        });
        records.collect()
    }

    /// The records of the last turn: also those that would wait for the next.
    pub(crate) fn take_last_records(&mut self, now: Instant) -> Vec<TransactionRecord> {
        self.take_records(now + Duration::MAX)
    }

    pub(crate) fn take_answers(
        &mut self,
    ) -> impl Iterator<Item = (R, Result<Answer, TransactionError>)> {
        self.answers.drain(..)
    }

    pub(crate) fn take_endings(&mut self) -> Vec<Ending> {
        std::mem::take(&mut self.endings)
    }

    pub(crate) fn take_tally(&mut self) -> Tally {
        std::mem::take(&mut self.tally)
    }

    /// Everybody who has no answer yet.
    pub(crate) fn into_replies(self) -> impl Iterator<Item = R> {
        let answered = self.answers.into_iter().map(|(reply, _)| reply);
        answered.chain(self.waiting.into_replies())
    }

    /// In the order of the ids.
    pub(crate) fn list(&self, scope: Scope) -> Vec<Description> {
        let entries = self.entries.iter().filter(|(_, entry)| match scope {
            Scope::All => true,
            Scope::Open => entry.phase == Phase::Ongoing || entry.is_ending(),
        });
        entries.map(|(id, entry)| entry.describe(id)).collect()
    }

    pub(crate) fn ids(&self) -> usize {
        self.entries.len()
    }

    /// Transactions that are not decided.
    pub(crate) fn open_transactions(&self) -> usize {
        self.schedule.ongoing
    }

    /// Since when the oldest of the decided transactions lacks a marker.
    pub(crate) fn ending_since(&self) -> Option<Instant> {
        self.schedule.ending.first().map(|(since, _)| *since)
    }

    fn decide(&mut self, waiter: Waiter<R>, waited: Option<Wait>, moment: Moment<'_>) {
        let Waiter { id, command, .. } = &waiter;
        let decided = self.change(id, moment, |entry, step| {
            entry.decide(id, command, waited, step)
        });
        let result = match decided.unwrap_or_else(|| self.admit(id, command, moment)) {
            Ok(answer) => Ok(answer),
            Err(Halt::Refused(error)) => Err(error),
            Err(Halt::Waits(wait)) if self.waiting.is_full() => Err(wait.in_vain()),
            Err(Halt::Waits(wait)) => {
                if wait == Wait::ProducerId {
                    self.starved.insert(id.clone());
                }
                return self.waiting.add(waiter, wait);
            }
        };
        self.answers.push((waiter.reply, result));
    }

    /// Decides about a command for an id that is not known.
    fn admit(
        &mut self,
        id: &TransactionalId,
        command: &Command,
        moment: Moment<'_>,
    ) -> Result<Answer, Halt> {
        let mut step = Step {
            moment,
            config: &self.config,
            spare_id: &mut self.spare_id,
            tally: &mut self.tally,
            is_changed: false,
        };
        let entry = decide_unknown(command, self.entries.len(), &mut step)?;
        let answer = Answer::Producer(entry.current);
        self.schedule.add(id, &entry);
        self.unrecorded.note(id, 0);
        self.entries.insert(id.clone(), entry);
        Ok(answer)
    }

    /// Lets `decide` change the entry of an id, if there is one, and sees to all that follows from a change.
    fn change<T>(
        &mut self,
        id: &TransactionalId,
        moment: Moment<'_>,
        decide: impl FnOnce(&mut Entry, &mut Step<'_>) -> T,
    ) -> Option<T> {
        let entry = self.entries.get_mut(id)?;
        let (phase, due, was_ending) = (entry.phase, entry.due, entry.is_ending());
        let mut step = Step {
            moment,
            config: &self.config,
            spare_id: &mut self.spare_id,
            tally: &mut self.tally,
            is_changed: false,
        };
        let decided = decide(entry, &mut step);
        if step.is_changed {
            self.schedule.remove(id, phase, due);
            self.schedule.add(id, entry);
            self.endings.extend(ending(id, entry, self.epoch));
            // The only way out of Prepare is Complete.
            match was_ending {
                true => self.unrecorded.note_complete(id, moment.now),
                false => self.unrecorded.note(id, entry.partitions.bytes()),
            }
        }
        Some(decided)
    }

    fn complete_if_marked(&mut self, id: &TransactionalId, moment: Moment<'_>) {
        let is_complete = self.change(id, moment, |entry, step| {
            if let Phase::Prepare { outcome, .. } = entry.phase
                && entry.partitions.is_empty()
            {
                entry.enter(Phase::Complete(outcome), step);
            }
            step.is_changed
        });
        if is_complete == Some(true) {
            self.resume(id, moment);
        }
    }

    fn time_out_if_due(&mut self, id: &TransactionalId, moment: Moment<'_>) {
        let fenced = self.change(id, moment, |entry, step| {
            if entry.phase == Phase::Ongoing && entry.due <= moment.now {
                let (producer, timeout) = (entry.current, entry.timeout());
                entry.fence(step)?;
                step.tally.timeouts += 1;
                tracing::info!(
                    transactional_id = %id,
                    "the transaction of {producer} is aborted: it was open for more than {timeout:?}"
                );
            }
            Ok(())
        });
        if let Some(Err(NoSpareId)) = fenced {
            self.starved.insert(id.clone());
        }
    }

    /// Decides anew about the commands that wait at an id.
    fn resume(&mut self, id: &TransactionalId, moment: Moment<'_>) {
        let is_ending = self.entries.get(id).is_some_and(Entry::is_ending);
        for (waiter, wait) in self.waiting.take_of(id) {
            match is_ending && wait != Wait::ProducerId {
                true => self.waiting.add(waiter, wait),
                false => self.decide(waiter, Some(wait), moment),
            }
        }
    }
}

impl Schedule {
    fn add(&mut self, id: &TransactionalId, entry: &Entry) {
        self.ongoing += usize::from(entry.phase == Phase::Ongoing);
        self.of(entry.phase).insert((entry.due, id.clone()));
    }

    fn remove(&mut self, id: &TransactionalId, phase: Phase, due: Instant) {
        self.ongoing -= usize::from(phase == Phase::Ongoing);
        self.of(phase).remove(&(due, id.clone()));
    }

    fn of(&mut self, phase: Phase) -> &mut BTreeSet<(Instant, TransactionalId)> {
        match phase {
            Phase::Prepare { .. } => &mut self.ending,
            _ => &mut self.deadlines,
        }
    }

    fn take_due(&mut self, now: Instant) -> Option<TransactionalId> {
        self.deadlines.first().filter(|(due, _)| *due <= now)?;
        self.deadlines.pop_first().map(|(_, id)| id)
    }
}

fn ending(id: &TransactionalId, entry: &Entry, epoch: LeaderEpoch) -> Option<Ending> {
    let Phase::Prepare { outcome, ended } = entry.phase else {
        return None;
    };
    Some(Ending {
        id: id.clone(),
        marker: Marker {
            producer: ended,
            epoch_after: entry.named().epoch,
            outcome,
            coordinator_epoch: Some(epoch),
            leader_epoch: None,
        },
        partitions: entry.partitions.iter().collect(),
    })
}
