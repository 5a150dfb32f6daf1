//! What each command does in each phase of a transactional id.
//!
//! | command | Empty, Complete | Ongoing | Prepare |
//! |---|---|---|---|
//! | Init, by nobody or `current` | raises the epoch; Empty | fences, and waits | waits |
//! | Init by `last` | the earlier answer | the earlier answer | waits |
//! | Enlist | Ongoing | adds | waits |
//! | Verify | refused | whether it is there | refused |
//! | End, first protocol | answered if it has that outcome | Prepare | answered if it has that outcome |
//! | End, second protocol, by `current` | an abort raises the epoch | Prepare; raises the epoch | waits |
//! | End, second protocol, by `last` | answered if it has that outcome | fenced | answered if it has that outcome |
//! | Abort | answered if it is aborted | fences, and waits | waits if it is aborted |
//!
//! Whoever is neither `current` nor `last` is fenced. The answers are those of Kafka 4.4, except that commands
//! wait (decision 19), that late ones are refused (decision 20), and that a producer of the second protocol is
//! told that it can go on after a time-out.

use corelog_protocol::TransactionOutcome;
use corelog_runtime::Instant;
use corelog_types::{Identity, Protocol, TopicPartition, TransactionalId};

use super::canary::{Canary, is_planted};
use super::entry::{Entry, NoSpareId, Phase, Step};
use super::{Answer, Command, Description, TransactionConfig, TransactionError};

/// Why a command has no answer, for good or for now.
#[derive(Debug)]
pub(super) enum Halt {
    Refused(TransactionError),
    Waits(Wait),
}

/// What a command waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// To be decided when the markers of the transaction before are written.
    Markers,
    /// To be decided when there is a producer id.
    ProducerId,
    /// An Init has fenced a transaction. It gets this identity when the markers are written.
    Takeover(Identity),
    /// An Abort has taken effect, and is answered when the markers are written.
    Abort,
}

impl From<TransactionError> for Halt {
    fn from(error: TransactionError) -> Self {
        Self::Refused(error)
    }
}

impl From<NoSpareId> for Halt {
    fn from(_: NoSpareId) -> Self {
        Self::Waits(Wait::ProducerId)
    }
}

/// Decides about a command for an id that is not known. Only an Init makes it known, whoever its producer
/// was: that id has expired or was evicted, and all that it wrote is ended.
pub(super) fn decide_unknown(
    command: &Command,
    room: Result<(), TransactionError>,
    step: &mut Step<'_>,
) -> Result<Entry, Halt> {
    let error = match *command {
        Command::Init {
            timeout_ms,
            connected,
            ..
        } => {
            check_timeout(timeout_ms, step.config)?;
            room?;
            return Ok(Entry::new(timeout_ms, connected, step)?);
        }
        Command::Enlist { producer, .. }
        | Command::Verify { producer, .. }
        | Command::End { producer, .. }
        | Command::Abort { producer } => TransactionError::WrongProducer(producer.id),
        Command::Describe => TransactionError::NotFound,
    };
    Err(error.into())
}

impl Entry {
    /// Decides about a command; `waited` is what it has waited for, if it has.
    pub(super) fn decide(
        &mut self,
        id: &TransactionalId,
        command: &Command,
        waited: Option<Wait>,
        step: &mut Step<'_>,
    ) -> Result<Answer, Halt> {
        match waited {
            Some(Wait::Abort) => return Ok(Answer::Done),
            Some(Wait::Takeover(heir)) if heir == self.current => return self.hand_over(step),
            _ => {}
        }
        match *command {
            Command::Init {
                current,
                timeout_ms,
                connected,
            } => self.init(current, timeout_ms, connected, step),
            Command::Enlist {
                producer,
                ref partitions,
                protocol,
                connected,
            } => {
                self.check_owner(producer, protocol)?;
                self.check_connection(protocol, connected)?;
                self.enlist(partitions, protocol, step)
            }
            Command::Verify {
                producer,
                partition,
            } => {
                self.check_owner(producer, Protocol::V1)?;
                match self.phase == Phase::Ongoing && self.partitions.contains(partition) {
                    true => Ok(Answer::Done),
                    false => Err(TransactionError::NotEnlisted(producer).into()),
                }
            }
            Command::End {
                producer,
                outcome,
                protocol,
                connected,
            } => {
                if protocol == Protocol::V2 && self.was_ended_by_raising(producer) {
                    return self.end_again(producer, outcome);
                }
                self.check_owner(producer, protocol)?;
                if !is_planted(Canary::LateEndTaken) {
                    self.check_connection(protocol, connected)?;
                }
                self.end_as_asked(outcome, protocol, step)
            }
            Command::Abort { producer } => self.abort(producer, step),
            Command::Describe => Ok(Answer::Described(self.describe(id))),
        }
    }

    pub(super) fn describe(&self, id: &TransactionalId) -> Description {
        Description {
            transactional_id: id.clone(),
            producer: self.named(),
            state: self.state(),
            timeout_ms: self.timeout_ms,
            started_ms: self.started_ms,
            partitions: self.partitions.iter().collect(),
        }
    }

    fn init(
        &mut self,
        by: Option<Identity>,
        timeout_ms: i32,
        connected: Instant,
        step: &mut Step<'_>,
    ) -> Result<Answer, Halt> {
        check_timeout(timeout_ms, step.config)?;
        let is_repeated = match by {
            Some(by) if by != self.current && Some(by) != self.last => {
                return Err(TransactionError::Fenced(by).into());
            }
            by => by.is_some_and(|by| by != self.current),
        };
        if self.is_ending() {
            return Err(Halt::Waits(Wait::Markers));
        }
        if is_repeated {
            return Ok(Answer::Producer(self.current));
        }
        if self.phase == Phase::Ongoing {
            self.fence(step)?;
            step.tally.fenced += u64::from(by.is_none());
        } else {
            self.raise(step)?;
        }
        self.last = by;
        self.timeout_ms = timeout_ms;
        // However old it is: a standby may have connected long ago.
        self.newest_connection = Some(connected);
        self.hand_over(step)
    }

    /// Gives the id to the Init for which the epoch was raised.
    fn hand_over(&mut self, step: &mut Step<'_>) -> Result<Answer, Halt> {
        match self.phase {
            Phase::Prepare { .. } => return Err(Halt::Waits(Wait::Takeover(self.current))),
            Phase::Empty | Phase::Complete(_) => self.clear(step),
            // A repetition of the Init was answered first, and its producer has begun.
            Phase::Ongoing => {}
        }
        Ok(Answer::Producer(self.current))
    }

    fn enlist(
        &mut self,
        partitions: &[TopicPartition],
        protocol: Protocol,
        step: &mut Step<'_>,
    ) -> Result<Answer, Halt> {
        if self.is_ending() {
            return Err(Halt::Waits(Wait::Markers));
        }
        let has_grown = self.partitions.add(partitions, step.moment.image)?;
        if self.phase != Phase::Ongoing {
            self.begin(protocol, step);
        } else if has_grown {
            self.touch(step);
        }
        Ok(Answer::Done)
    }

    fn end_as_asked(
        &mut self,
        outcome: TransactionOutcome,
        protocol: Protocol,
        step: &mut Step<'_>,
    ) -> Result<Answer, Halt> {
        match (self.phase, protocol) {
            (Phase::Ongoing, _) => self.end(outcome, protocol, step)?,
            (_, Protocol::V1) if self.outcome() == Some(outcome) => {}
            (Phase::Prepare { .. }, Protocol::V2) => return Err(Halt::Waits(Wait::Markers)),
            // A batch may be on its way that nobody has enlisted yet. The new epoch keeps it out.
            (_, Protocol::V2) if outcome == TransactionOutcome::Abort => {
                self.end(outcome, protocol, step)?;
                self.started_ms = Some(step.moment.unix_millis);
            }
            _ => return Err(self.nothing_to(outcome)),
        }
        Ok(Answer::Producer(self.current))
    }

    /// The producer has not heard that its transaction is over.
    fn end_again(&self, by: Identity, outcome: TransactionOutcome) -> Result<Answer, Halt> {
        match outcome {
            _ if self.outcome() == Some(outcome) => Ok(Answer::Producer(self.current)),
            TransactionOutcome::Commit => Err(TransactionError::Aborted(by).into()),
            TransactionOutcome::Abort => Err(self.nothing_to(outcome)),
        }
    }

    fn abort(&mut self, producer: Identity, step: &mut Step<'_>) -> Result<Answer, Halt> {
        use TransactionOutcome::Abort;
        let is_latest = match self.phase {
            Phase::Prepare { ended, .. } => producer == ended,
            _ => producer == self.current || self.was_ended_by_raising(producer),
        };
        if !is_latest {
            return Err(self.not_the_owner(producer).into());
        }
        if self.phase == Phase::Ongoing {
            self.fence(step)?;
        }
        match self.phase {
            Phase::Prepare { outcome: Abort, .. } => Err(Halt::Waits(Wait::Abort)),
            Phase::Complete(Abort) => Ok(Answer::Done),
            _ => Err(self.nothing_to(Abort)),
        }
    }

    /// Whether the latest transaction was this producer's, and its end gave the producer a new identity.
    fn was_ended_by_raising(&self, producer: Identity) -> bool {
        self.last == Some(producer) && self.outcome().is_some() && self.protocol == Protocol::V2
    }

    fn check_owner(&self, producer: Identity, protocol: Protocol) -> Result<(), TransactionError> {
        if producer == self.current {
            return Ok(());
        }
        // Only the second protocol has an abort that tells a producer its new identity.
        let can_go_on = protocol == Protocol::V2
            && self.was_ended_by_raising(producer)
            && self.outcome() == Some(TransactionOutcome::Abort);
        Err(match can_go_on {
            true => TransactionError::Aborted(producer),
            false => self.not_the_owner(producer),
        })
    }

    fn not_the_owner(&self, producer: Identity) -> TransactionError {
        let known = [Some(self.current), Some(self.named()), self.last];
        match known.into_iter().flatten().any(|it| it.id == producer.id) {
            true => TransactionError::Fenced(producer),
            false => TransactionError::WrongProducer(producer.id),
        }
    }

    /// By the first protocol all transactions of a producer have one epoch. So only its connection tells that
    /// a request was meant for a transaction that is over.
    fn check_connection(
        &mut self,
        protocol: Protocol,
        connected: Instant,
    ) -> Result<(), TransactionError> {
        if protocol == Protocol::V1 {
            if Some(connected) < self.newest_connection {
                return Err(TransactionError::Late);
            }
            self.newest_connection = Some(connected);
        }
        Ok(())
    }

    fn nothing_to(&self, outcome: TransactionOutcome) -> Halt {
        let state = self.state();
        Halt::Refused(TransactionError::NothingToEnd { outcome, state })
    }
}

fn check_timeout(timeout_ms: i32, config: &TransactionConfig) -> Result<(), TransactionError> {
    let max_ms = config.max_timeout.as_millis();
    match u128::try_from(timeout_ms).is_ok_and(|timeout| (1..=max_ms).contains(&timeout)) {
        true => Ok(()),
        false => Err(TransactionError::Timeout { timeout_ms, max_ms }),
    }
}
