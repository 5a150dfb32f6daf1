//! What each command does in each state of a transactional id. `current` is the id's producer id
//! and epoch, and `last` is that pair before the latest epoch bump. V2 is the protocol of KIP-890.
//!
//! | command | Empty, Complete | Ongoing | Prepare |
//! |---|---|---|---|
//! | Init by a new producer or `current` | bumps the epoch; Empty | fences, then waits | waits |
//! | Init by `last` | repeats the response | repeats the response | waits |
//! | AddPartitions | Ongoing | adds | waits |
//! | Verify | rejected | ok if added | rejected |
//! | V1 End | ok if same outcome | Prepare | ok if same outcome |
//! | V2 End by `current` | an abort bumps the epoch | Prepare; bumps the epoch | waits |
//! | V2 End by `last` | ok if same outcome | fenced | ok if same outcome |
//! | Abort | ok if aborted | fences, then waits | waits if aborted |
//!
//! A producer that is neither `current` nor `last` is fenced. Responses match Kafka 4.4, except
//! that commands wait for markers (decision 19), requests on stale connections are rejected
//! (decision 20), and a V2 producer gets an abortable error after a timeout.

use corelog_protocol::TransactionOutcome;
use corelog_runtime::Instant;
use corelog_types::{ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId};

use super::canary::{Canary, is_planted};
use super::metadata::{NoProducerIdAvailable, TransactionMetadata, Transition, TxnState};
use super::{Command, Response, TransactionConfig, TransactionError, TransactionSummary};

/// Why a command did not complete.
#[derive(Debug)]
pub(super) enum NotCompleted {
    Rejected(TransactionError),
    Delayed(DelayReason),
}

/// What a command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DelayReason {
    /// The previous transaction's markers; the command is then retried.
    Markers,
    /// A new producer id; the command is then retried.
    ProducerId,
    /// The markers of the transaction that this Init fenced; it then returns this id and epoch.
    EpochFence(ProducerIdAndEpoch),
    /// The markers of the transaction that this Abort ended; it then succeeds.
    Abort,
}

impl From<TransactionError> for NotCompleted {
    fn from(error: TransactionError) -> Self {
        Self::Rejected(error)
    }
}

impl From<NoProducerIdAvailable> for NotCompleted {
    fn from(_: NoProducerIdAvailable) -> Self {
        Self::Delayed(DelayReason::ProducerId)
    }
}

/// Handles a command for an unknown id. Only Init creates the id. It accepts any previous producer
/// id: the transactional id expired or was evicted, so all its transactions are complete.
pub(super) fn decide_unknown(
    command: &Command,
    capacity_check: Result<(), TransactionError>,
    transition: &mut Transition<'_>,
) -> Result<TransactionMetadata, NotCompleted> {
    let error = match *command {
        Command::Init {
            timeout_ms,
            accepted_at,
            ..
        } => {
            check_timeout(timeout_ms, transition.config)?;
            capacity_check?;
            return Ok(TransactionMetadata::new(
                timeout_ms,
                accepted_at,
                transition,
            )?);
        }
        Command::AddPartitions { producer, .. }
        | Command::Verify { producer, .. }
        | Command::End { producer, .. }
        | Command::ForceAbort { producer } => {
            TransactionError::InvalidProducerIdMapping(producer.id)
        }
        Command::Describe => TransactionError::NotFound,
    };
    Err(error.into())
}

impl TransactionMetadata {
    /// Handles a command. `delay_reason` is set when a delayed command is retried.
    pub(super) fn decide(
        &mut self,
        id: &TransactionalId,
        command: &Command,
        delay_reason: Option<DelayReason>,
        transition: &mut Transition<'_>,
    ) -> Result<Response, NotCompleted> {
        match delay_reason {
            Some(DelayReason::Abort) => return Ok(Response::Done),
            Some(DelayReason::EpochFence(new_owner)) if new_owner == self.current => {
                let needs_new_id = self.last.is_none() && transition.may_collide(new_owner.id);
                if !needs_new_id || !matches!(self.phase, TxnState::Complete(_)) {
                    return self.complete_init(transition);
                }
            }
            _ => {}
        }
        match *command {
            Command::Init {
                current,
                timeout_ms,
                accepted_at,
            } => self.init(current, timeout_ms, accepted_at, transition),
            Command::AddPartitions {
                producer,
                ref partitions,
                transaction_version,
                accepted_at,
            } => {
                self.validate_producer_epoch(producer, transaction_version)?;
                self.check_connection(transaction_version, accepted_at)?;
                self.add_partitions(partitions, transaction_version, transition)
            }
            Command::Verify {
                producer,
                partition,
            } => {
                self.validate_producer_epoch(producer, TransactionVersion::V1)?;
                match self.phase == TxnState::Ongoing && self.partitions.contains(partition) {
                    true => Ok(Response::Done),
                    false => Err(TransactionError::PartitionNotAdded(producer).into()),
                }
            }
            Command::End {
                producer,
                outcome,
                transaction_version,
                accepted_at,
            } => {
                if transaction_version == TransactionVersion::V2
                    && self.was_ended_with_epoch_bump(producer)
                {
                    return self.handle_retried_end(producer, outcome);
                }
                self.validate_producer_epoch(producer, transaction_version)?;
                if !is_planted(Canary::StaleEndTxnAccepted) {
                    self.check_connection(transaction_version, accepted_at)?;
                }
                self.handle_end(outcome, transaction_version, transition)
            }
            Command::ForceAbort { producer } => self.abort(producer, transition),
            Command::Describe => Ok(Response::Described(self.describe(id))),
        }
    }

    pub(super) fn describe(&self, id: &TransactionalId) -> TransactionSummary {
        TransactionSummary {
            transactional_id: id.clone(),
            producer: self.recorded_producer(),
            state: self.state(),
            timeout_ms: self.timeout_ms,
            started_ms: self.started_ms,
            partitions: self.partitions.iter().collect(),
        }
    }

    fn init(
        &mut self,
        expected_producer: Option<ProducerIdAndEpoch>,
        timeout_ms: i32,
        accepted_at: Instant,
        transition: &mut Transition<'_>,
    ) -> Result<Response, NotCompleted> {
        check_timeout(timeout_ms, transition.config)?;
        let is_retry = match expected_producer {
            Some(expected_producer)
                if expected_producer != self.current && Some(expected_producer) != self.last =>
            {
                return Err(TransactionError::Fenced(expected_producer).into());
            }
            expected_producer => {
                expected_producer.is_some_and(|expected_producer| expected_producer != self.current)
            }
        };
        if self.is_preparing() {
            return Err(NotCompleted::Delayed(DelayReason::Markers));
        }
        if is_retry {
            return Ok(Response::Producer(self.current));
        }
        if self.phase == TxnState::Ongoing {
            self.fence(transition)?;
            transition.stats.fenced += u64::from(expected_producer.is_none());
        } else if expected_producer.is_none() && transition.may_collide(self.current.id) {
            // A running producer keeps its id, because the log could not restore its `last`.
            self.current = transition.new_producer()?;
        } else {
            self.bump_epoch(transition)?;
        }
        self.last = expected_producer;
        self.timeout_ms = timeout_ms;
        // Accept a connection of any age: a standby producer may have connected long ago.
        self.newest_connection = Some(accepted_at);
        self.complete_init(transition)
    }

    /// Completes the Init that bumped the epoch.
    fn complete_init(&mut self, transition: &mut Transition<'_>) -> Result<Response, NotCompleted> {
        match self.phase {
            TxnState::Prepare { .. } => {
                return Err(NotCompleted::Delayed(DelayReason::EpochFence(self.current)));
            }
            TxnState::Empty | TxnState::Complete(_) => self.clear(transition),
            // A retry of this Init completed first, and the producer has begun a transaction.
            TxnState::Ongoing => {}
        }
        Ok(Response::Producer(self.current))
    }

    fn add_partitions(
        &mut self,
        partitions: &[TopicPartition],
        transaction_version: TransactionVersion,
        transition: &mut Transition<'_>,
    ) -> Result<Response, NotCompleted> {
        if self.is_preparing() {
            return Err(NotCompleted::Delayed(DelayReason::Markers));
        }
        let has_grown = self.partitions.add(partitions, transition.context.image)?;
        if self.phase != TxnState::Ongoing {
            self.begin(transaction_version, transition);
        } else if has_grown {
            self.touch(transition);
        }
        Ok(Response::Done)
    }

    fn handle_end(
        &mut self,
        outcome: TransactionOutcome,
        transaction_version: TransactionVersion,
        transition: &mut Transition<'_>,
    ) -> Result<Response, NotCompleted> {
        match (self.phase, transaction_version) {
            (TxnState::Ongoing, _) => self.end(outcome, transaction_version, transition)?,
            (_, TransactionVersion::V1) if self.outcome() == Some(outcome) => {}
            (TxnState::Prepare { .. }, TransactionVersion::V2) => {
                return Err(NotCompleted::Delayed(DelayReason::Markers));
            }
            // A batch may be in flight to a partition that was not added yet. The epoch bump fences
            // it.
            (_, TransactionVersion::V2) if outcome == TransactionOutcome::Abort => {
                self.end(outcome, transaction_version, transition)?;
                self.started_ms = Some(transition.context.unix_millis);
            }
            _ => return Err(self.nothing_to_end(outcome)),
        }
        Ok(Response::Producer(self.current))
    }

    /// Handles an EndTxn from a producer that has not learned that its transaction ended.
    fn handle_retried_end(
        &self,
        expected_producer: ProducerIdAndEpoch,
        outcome: TransactionOutcome,
    ) -> Result<Response, NotCompleted> {
        match outcome {
            _ if self.outcome() == Some(outcome) => Ok(Response::Producer(self.current)),
            TransactionOutcome::Commit => Err(TransactionError::Aborted(expected_producer).into()),
            TransactionOutcome::Abort => Err(self.nothing_to_end(outcome)),
        }
    }

    fn abort(
        &mut self,
        producer: ProducerIdAndEpoch,
        transition: &mut Transition<'_>,
    ) -> Result<Response, NotCompleted> {
        use TransactionOutcome::Abort;
        let is_latest = match self.phase {
            TxnState::Prepare { txn_producer, .. } => producer == txn_producer,
            _ => producer == self.current || self.was_ended_with_epoch_bump(producer),
        };
        if !is_latest {
            return Err(self.not_the_owner(producer).into());
        }
        if self.phase == TxnState::Ongoing {
            self.fence(transition)?;
        }
        match self.phase {
            TxnState::Prepare { outcome: Abort, .. } => {
                Err(NotCompleted::Delayed(DelayReason::Abort))
            }
            TxnState::Complete(Abort) => Ok(Response::Done),
            _ => Err(self.nothing_to_end(Abort)),
        }
    }

    /// Whether `producer` ran the latest transaction, and ending it bumped the epoch.
    fn was_ended_with_epoch_bump(&self, producer: ProducerIdAndEpoch) -> bool {
        self.last == Some(producer)
            && self.outcome().is_some()
            && self.transaction_version == TransactionVersion::V2
    }

    fn validate_producer_epoch(
        &self,
        producer: ProducerIdAndEpoch,
        transaction_version: TransactionVersion,
    ) -> Result<(), TransactionError> {
        if producer == self.current {
            return Ok(());
        }
        // Only in V2 can the producer learn its new epoch by aborting.
        let can_continue = transaction_version == TransactionVersion::V2
            && self.was_ended_with_epoch_bump(producer)
            && self.outcome() == Some(TransactionOutcome::Abort);
        Err(match can_continue {
            true => TransactionError::Aborted(producer),
            false => self.not_the_owner(producer),
        })
    }

    fn not_the_owner(&self, producer: ProducerIdAndEpoch) -> TransactionError {
        let known = [
            Some(self.current),
            Some(self.recorded_producer()),
            self.last,
        ];
        match known.into_iter().flatten().any(|it| it.id == producer.id) {
            true => TransactionError::Fenced(producer),
            false => TransactionError::InvalidProducerIdMapping(producer.id),
        }
    }

    /// Rejects V1 requests on stale connections. In V1 all of a producer's transactions share one
    /// epoch, so only the connection shows that a request belongs to an earlier transaction.
    fn check_connection(
        &mut self,
        transaction_version: TransactionVersion,
        accepted_at: Instant,
    ) -> Result<(), TransactionError> {
        if transaction_version == TransactionVersion::V1 {
            if Some(accepted_at) < self.newest_connection {
                return Err(TransactionError::StaleConnection);
            }
            self.newest_connection = Some(accepted_at);
        }
        Ok(())
    }

    fn nothing_to_end(&self, outcome: TransactionOutcome) -> NotCompleted {
        let state = self.state();
        NotCompleted::Rejected(TransactionError::InvalidTxnState { outcome, state })
    }
}

fn check_timeout(timeout_ms: i32, config: &TransactionConfig) -> Result<(), TransactionError> {
    let max_ms = config.max_timeout.as_millis();
    match u128::try_from(timeout_ms).is_ok_and(|timeout| (1..=max_ms).contains(&timeout)) {
        true => Ok(()),
        false => Err(TransactionError::Timeout { timeout_ms, max_ms }),
    }
}
