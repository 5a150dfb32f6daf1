//! The coordinator for one partition of `__transaction_state`.
//!
//! The caller drives it in batches. It feeds in events ([`Coordinator::handle`],
//! [`Coordinator::marker_written`], [`Coordinator::tick`], [`Coordinator::supply_producer_id`]) until none are left or
//! the batch [is full](Coordinator::is_full). It then takes the records and makes them durable
//! atomically. Only then may it send the batch's responses and markers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_protocol::kafka::{TransactionRecord, TransactionValue};
use corelog_protocol::{LeaderEpoch, ProducerId};
use corelog_runtime::Instant;
use corelog_types::{Marker, TopicPartition, TransactionalId};

use super::metadata::{
    NoProducerIdAvailable, RequestContext, TransactionMetadata, TransactionStats, Transition,
    TxnState,
};
use super::pending_records::PendingRecords;
use super::purgatory::{DelayedCommand, Purgatory};
use super::rules::{DelayReason, NotCompleted, decide_unknown};
use super::schedule::Schedule;
use super::{
    Command, ListFilter, Response, TransactionConfig, TransactionError, TransactionSummary,
};

/// After a reload, deferrable records (expirations and Complete) do not start a batch for this
/// long. The disk that failed the last append may still be full, and each failure costs a reload.
pub(super) const RELOAD_BACKOFF: Duration = Duration::from_secs(60);
/// Transactions loaded as Ongoing do not time out until this long after [`LoadedState::available_since`].
/// Their producers could not make progress earlier, and a disk that failed one abort may fail the
/// next.
pub(super) const TIMEOUT_GRACE: Duration = Duration::from_secs(10);

/// The transaction state machine. `R` is the caller's handle for routing a response.
pub struct Coordinator<R> {
    config: TransactionConfig,
    epoch: LeaderEpoch,
    /// Boxed, because ascending ids leave each B-tree node half empty.
    pub(super) entries: BTreeMap<TransactionalId, Box<TransactionMetadata>>,
    /// The sum of [`memory_of`] over the entries.
    memory_bytes: usize,
    /// When to start evicting loaded ids that exceed the limits.
    excess_due: Instant,
    schedule: Schedule,
    purgatory: Purgatory<R>,
    spare_id: Option<ProducerId>,
    /// Ids with a command or a timeout that needs a new producer id.
    awaiting_producer_id: BTreeSet<TransactionalId>,
    pending_records: PendingRecords,
    responses: Vec<(R, Result<Response, TransactionError>)>,
    prepared_transactions: Vec<PreparedTransaction>,
    stats: TransactionStats,
}

/// A transaction in Prepare: the marker must be written to each of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreparedTransaction {
    pub id: TransactionalId,
    pub marker: Marker,
    pub partitions: Vec<TopicPartition>,
}

/// The state from which a coordinator is built.
pub struct LoadedState {
    pub config: TransactionConfig,
    /// The leader epoch of its partition.
    pub epoch: LeaderEpoch,
    /// The last record of each id.
    pub values: BTreeMap<TransactionalId, TransactionValue>,
    /// A previous coordinator served these ids over connections that may still be open. The log
    /// does not record which of them producers have abandoned, so all are treated as stale.
    pub is_reload: bool,
    /// When the broker started, or this coordinator recovered from a failed append. Leader changes
    /// do not advance it, or each would extend the open transactions.
    pub available_since: Instant,
}

impl<R> Coordinator<R> {
    /// Builds the coordinator. Transactions loaded in Prepare have their markers sent again.
    pub fn new(load: LoadedState, context: RequestContext<'_>) -> Self {
        let backoff_ends = load.is_reload.then(|| context.now + RELOAD_BACKOFF);
        let mut coordinator = Self {
            config: load.config,
            epoch: load.epoch,
            entries: BTreeMap::new(),
            memory_bytes: 0,
            excess_due: backoff_ends.unwrap_or(context.now),
            schedule: Schedule::default(),
            purgatory: Purgatory::new(),
            spare_id: None,
            awaiting_producer_id: BTreeSet::new(),
            pending_records: PendingRecords::default(),
            responses: Vec::new(),
            prepared_transactions: Vec::new(),
            stats: TransactionStats::default(),
        };
        coordinator.pending_records.linger_until = backoff_ends;
        for (id, value) in load.values {
            let mut entry = TransactionMetadata::from_record(&value, &coordinator.config, context);
            entry.newest_connection = load.is_reload.then_some(context.now);
            if let (TxnState::Empty | TxnState::Complete(_), Some(ends)) =
                (entry.phase, backoff_ends)
            {
                entry.deadline = entry.deadline.max(ends);
            }
            if entry.phase == TxnState::Ongoing {
                entry.deadline = entry.deadline.max(load.available_since + TIMEOUT_GRACE);
            }
            coordinator
                .prepared_transactions
                .extend(ending(&id, &entry, load.epoch));
            coordinator.insert(&id, entry);
            // All of the transaction's topics may have been deleted.
            coordinator.complete_if_markers_written(&id, context);
        }
        coordinator
    }

    /// Handles a command. The response comes with this batch, or a later one within `MAX_DELAY`.
    pub fn handle(
        &mut self,
        id: TransactionalId,
        command: Command,
        reply: R,
        context: RequestContext<'_>,
    ) {
        let waiter = DelayedCommand {
            id,
            command,
            reply,
            arrival: self.purgatory.next_arrival(context.now),
        };
        self.decide(waiter, None, context);
    }

    /// Reports that a transaction's marker is durable in `partition`, or that the partition was
    /// deleted.
    pub fn marker_written(
        &mut self,
        id: &TransactionalId,
        partition: TopicPartition,
        context: RequestContext<'_>,
    ) {
        if let Some(entry) = self
            .entries
            .get_mut(id)
            .filter(|entry| entry.is_preparing())
        {
            entry.partitions.remove(partition);
            self.complete_if_markers_written(id, context);
        }
    }

    /// Expires delayed commands, transactions and idle ids, until the batch is full.
    pub fn tick(&mut self, context: RequestContext<'_>) {
        while let Some((waiter, wait)) = self.purgatory.take_due(context.now) {
            // Keep no state for an id that was never created.
            if !self.entries.contains_key(&waiter.id)
                && !self.purgatory.has_commands_for(&waiter.id)
            {
                self.awaiting_producer_id.remove(&waiter.id);
            }
            self.responses
                .push((waiter.reply, Err(wait.retriable_error())));
        }
        while !self.is_full()
            && let Some(id) = self.schedule.take_due(context.now)
        {
            if self.entries[&id].phase == TxnState::Ongoing {
                self.time_out_if_due(&id, context);
            } else {
                self.forget(&id);
            }
        }
        while !self.is_full()
            && self.excess_due <= context.now
            && let Some(id) = self.next_in_excess()
        {
            self.evict(&id);
        }
    }

    /// When `tick` or `take_records` next has work to do.
    pub fn next_deadline(&self) -> Option<Instant> {
        let excess = self.next_in_excess().map(|_| self.excess_due);
        let deadlines = [
            self.schedule.due(),
            excess,
            self.purgatory.due(),
            self.pending_records.due(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// True while something waits for [`Self::supply_producer_id`].
    pub fn wants_producer_id(&self) -> bool {
        !self.awaiting_producer_id.is_empty()
    }

    /// Provides an unused producer id. It is kept as a spare if it is no longer needed.
    pub fn supply_producer_id(&mut self, producer_id: ProducerId, context: RequestContext<'_>) {
        self.spare_id = Some(producer_id);
        while self.spare_id.is_some()
            && let Some(id) = self.awaiting_producer_id.pop_first()
        {
            self.time_out_if_due(&id, context);
            self.resume(&id, context);
        }
    }

    /// Whether the caller must take the records before it feeds in more events.
    pub fn is_full(&self) -> bool {
        self.pending_records.is_full()
    }

    /// Takes the records of the batch that ends at `now`.
    pub fn take_records(&mut self, now: Instant) -> Vec<TransactionRecord> {
        let ids = self.pending_records.take(now).into_iter();
        let records = ids.map(|id| TransactionRecord {
            transactional_id: id.as_str().to_owned(),
            value: self.entries.get(&id).map(|entry| entry.to_record()),
        });
        records.collect()
    }

    /// Takes the records of the final batch, including lingering Complete records.
    pub fn take_records_on_close(&mut self, now: Instant) -> Vec<TransactionRecord> {
        self.take_records(now + Duration::MAX)
    }

    pub fn take_responses(
        &mut self,
    ) -> impl Iterator<Item = (R, Result<Response, TransactionError>)> {
        self.responses.drain(..)
    }

    pub fn take_prepared_transactions(&mut self) -> Vec<PreparedTransaction> {
        std::mem::take(&mut self.prepared_transactions)
    }

    pub fn take_stats(&mut self) -> TransactionStats {
        std::mem::take(&mut self.stats)
    }

    /// Returns the reply handles of all commands whose response has not been taken.
    pub fn into_replies(self) -> impl Iterator<Item = R> {
        let completed = self.responses.into_iter().map(|(reply, _)| reply);
        completed.chain(self.purgatory.into_replies())
    }

    /// Describes the ids in `scope`, sorted by id.
    pub fn list(&self, scope: ListFilter) -> Vec<TransactionSummary> {
        let entries = self.entries.iter().filter(|(_, entry)| match scope {
            ListFilter::All => true,
            ListFilter::Open => entry.phase == TxnState::Ongoing || entry.is_preparing(),
        });
        entries.map(|(id, entry)| entry.describe(id)).collect()
    }

    pub fn transactional_id_count(&self) -> usize {
        self.entries.len()
    }

    /// The number of Ongoing transactions.
    pub fn open_transactions(&self) -> usize {
        self.schedule.ongoing
    }

    /// When the oldest transaction in Prepare entered that state.
    pub fn oldest_prepare_at(&self) -> Option<Instant> {
        self.schedule.oldest_prepare_at()
    }

    fn decide(
        &mut self,
        waiter: DelayedCommand<R>,
        delay_reason: Option<DelayReason>,
        context: RequestContext<'_>,
    ) {
        let DelayedCommand { id, command, .. } = &waiter;
        let decided = self.change(id, context, |entry, transition| {
            entry.decide(id, command, delay_reason, transition)
        });
        let result = match decided.unwrap_or_else(|| self.admit(id, command, context)) {
            Ok(response) => Ok(response),
            Err(NotCompleted::Rejected(error)) => Err(error),
            Err(NotCompleted::Delayed(wait)) if self.purgatory.is_full() => {
                Err(wait.retriable_error())
            }
            Err(NotCompleted::Delayed(wait)) => {
                if wait == DelayReason::ProducerId {
                    self.awaiting_producer_id.insert(id.clone());
                }
                return self.purgatory.add(waiter, wait);
            }
        };
        self.responses.push((waiter.reply, result));
    }

    /// Handles a command for an unknown id.
    fn admit(
        &mut self,
        id: &TransactionalId,
        command: &Command,
        context: RequestContext<'_>,
    ) -> Result<Response, NotCompleted> {
        let ids = self.entries.len();
        let (evictions, capacity_check) = match self.evictions_for(id) {
            Some(evictions) => (evictions, Ok(())),
            None => (Vec::new(), Err(TransactionError::TooManyIds { ids })),
        };
        let mut transition = Transition {
            context,
            config: &self.config,
            spare_id: &mut self.spare_id,
            stats: &mut self.stats,
            is_changed: false,
        };
        let decided = decide_unknown(command, capacity_check, &mut transition);
        if let Err(NotCompleted::Rejected(TransactionError::TooManyIds { .. })) = &decided {
            self.stats.rejected_ids += 1;
        }
        let entry = decided?;
        for idle in &evictions {
            self.evict(idle);
        }
        let response = Response::Producer(entry.current);
        self.insert(id, entry);
        self.pending_records.add(id, 0);
        Ok(response)
    }

    /// The ids to evict so that `id` fits; `None` if too few are idle. Any excess from loading is
    /// left to [`Self::tick`], so that one command writes only a few tombstones.
    fn evictions_for(&self, id: &TransactionalId) -> Option<Vec<TransactionalId>> {
        let least = usize::from(self.entries.len() >= self.config.ids_max);
        let mut free = self
            .config
            .id_memory_bytes
            .saturating_sub(self.memory_bytes);
        let mut evictable = self.evictable();
        let mut evictions = Vec::new();
        while evictions.len() < least || free < memory_of(id) {
            let idle = evictable.next()?;
            free += memory_of(idle);
            evictions.push(idle.clone());
        }
        Some(evictions)
    }

    /// The next id to evict, while there are more than the limits allow.
    fn next_in_excess(&self) -> Option<TransactionalId> {
        if self.entries.len() <= self.config.ids_max
            && self.memory_bytes <= self.config.id_memory_bytes
        {
            return None;
        }
        self.evictable().next().cloned()
    }

    fn evictable(&self) -> impl Iterator<Item = &TransactionalId> {
        self.schedule
            .idle()
            .filter(move |id| !self.purgatory.has_commands_for(id))
    }

    fn evict(&mut self, id: &TransactionalId) {
        self.stats.evicted_ids += 1;
        self.forget(id);
    }

    fn insert(&mut self, id: &TransactionalId, entry: TransactionMetadata) {
        debug_assert!(!self.entries.contains_key(id), "the id is new");
        self.memory_bytes += memory_of(id);
        self.schedule.add(id, &entry);
        self.entries.insert(id.clone(), Box::new(entry));
    }

    /// Removes an id and adds its tombstone to the current batch.
    fn forget(&mut self, id: &TransactionalId) {
        if let Some(entry) = self.entries.remove(id) {
            self.memory_bytes -= memory_of(id);
            self.schedule.remove(id, entry.phase, entry.deadline);
            self.pending_records.add(id, 0);
        }
    }

    /// Runs `decide` on the id's entry, if any. If the entry changed, reschedules it and queues its
    /// record and markers.
    fn change<T>(
        &mut self,
        id: &TransactionalId,
        context: RequestContext<'_>,
        decide: impl FnOnce(&mut TransactionMetadata, &mut Transition<'_>) -> T,
    ) -> Option<T> {
        // Use the map's own key, so that the schedule does not retain the request's allocation.
        let id = &self.entries.get_key_value(id)?.0.clone();
        let entry: &mut TransactionMetadata = self.entries.get_mut(id)?.as_mut();
        let (phase, due, was_ending) = (entry.phase, entry.deadline, entry.is_preparing());
        let mut transition = Transition {
            context,
            config: &self.config,
            spare_id: &mut self.spare_id,
            stats: &mut self.stats,
            is_changed: false,
        };
        let decided = decide(entry, &mut transition);
        if transition.is_changed {
            self.schedule.remove(id, phase, due);
            self.schedule.add(id, entry);
            self.prepared_transactions
                .extend(ending(id, entry, self.epoch));
            assert!(
                !was_ending || matches!(entry.phase, TxnState::Complete(_)),
                "Prepare leads only to Complete"
            );
            match was_ending {
                true => self.pending_records.record_complete(id, context.now),
                false => self.pending_records.add(id, entry.partitions.bytes()),
            }
        }
        Some(decided)
    }

    fn complete_if_markers_written(&mut self, id: &TransactionalId, context: RequestContext<'_>) {
        let is_complete = self.change(id, context, |entry, transition| {
            if let TxnState::Prepare { outcome, .. } = entry.phase
                && entry.partitions.is_empty()
            {
                entry.enter(TxnState::Complete(outcome), transition);
            }
            transition.is_changed
        });
        if is_complete == Some(true) {
            self.resume(id, context);
        }
    }

    fn time_out_if_due(&mut self, id: &TransactionalId, context: RequestContext<'_>) {
        let fenced = self.change(id, context, |entry, transition| {
            if entry.phase == TxnState::Ongoing && entry.deadline <= context.now {
                let (producer, timeout) = (entry.current, entry.timeout());
                entry.fence(transition)?;
                transition.stats.timeouts += 1;
                tracing::info!(
                    transactional_id = %id,
                    "the transaction of {producer} is aborted: it was open for more than {timeout:?}"
                );
            }
            Ok(())
        });
        if let Some(Err(NoProducerIdAvailable)) = fenced {
            self.awaiting_producer_id.insert(id.clone());
        }
    }

    /// Retries the delayed commands of an id.
    fn resume(&mut self, id: &TransactionalId, context: RequestContext<'_>) {
        let is_preparing = self
            .entries
            .get(id)
            .is_some_and(|entry| entry.is_preparing());
        for (waiter, wait) in self.purgatory.take_for(id) {
            match is_preparing && wait != DelayReason::ProducerId {
                true => self.purgatory.add(waiter, wait),
                false => self.decide(waiter, Some(wait), context),
            }
        }
    }
}

/// The memory of an id, without the partitions of its transaction.
pub(super) fn memory_of(id: &TransactionalId) -> usize {
    /// Slots in two half-full B-trees, the name's reference counts, and allocator rounding.
    const OVERHEAD_BYTES: usize = 168;
    size_of::<TransactionMetadata>() + OVERHEAD_BYTES + id.as_str().len()
}

fn ending(
    id: &TransactionalId,
    entry: &TransactionMetadata,
    epoch: LeaderEpoch,
) -> Option<PreparedTransaction> {
    let TxnState::Prepare {
        outcome,
        txn_producer,
    } = entry.phase
    else {
        return None;
    };
    Some(PreparedTransaction {
        id: id.clone(),
        marker: Marker {
            producer: txn_producer,
            epoch_after: entry.recorded_producer().epoch,
            outcome,
            coordinator_epoch: Some(epoch),
            leader_epoch: None,
        },
        partitions: entry.partitions.iter().collect(),
    })
}
