//! The state of one transactional id and its transitions. `rules` decides which are allowed.

use std::time::Duration;

use corelog_metadata::MetadataImage;
use corelog_metadata::command::ProducerIdBlock;
use corelog_protocol::{ProducerEpoch, ProducerId, TransactionOutcome, TransactionState};
use corelog_runtime::Instant;
use corelog_types::{ProducerIdAndEpoch, TransactionVersion};

use super::TransactionConfig;
use super::canary::{Canary, is_planted};
use super::partitions::Partitions;

/// The highest epoch given to a producer. `i16::MAX` is reserved for its last marker.
pub(super) const LAST_EPOCH: ProducerEpoch = ProducerEpoch::new(i16::MAX - 1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TransactionMetadata {
    /// The producer that owns the id, or will once the markers are written.
    pub current: ProducerIdAndEpoch,
    /// The same producer's previous id and epoch, in case it missed the bump. `None` after a
    /// takeover.
    pub last: Option<ProducerIdAndEpoch>,
    pub timeout_ms: i32,
    pub phase: TxnState,
    /// The protocol of the open transaction. From Prepare on, V2 if ending it bumped the epoch.
    pub transaction_version: TransactionVersion,
    /// The transaction's partitions; in Prepare, those still waiting for a marker.
    pub partitions: Partitions,
    pub started_ms: Option<i64>,
    pub updated_ms: i64,
    /// When the open transaction times out or the idle id expires; in Prepare, when Prepare began.
    pub deadline: Instant,
    /// The accept time of the newest connection on which `current` has sent a V1 request.
    pub newest_connection: Option<Instant>,
}

/// Kafka's [`TransactionState`], with the data that each state needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TxnState {
    Empty,
    Ongoing,
    Prepare {
        outcome: TransactionOutcome,
        /// The producer id and epoch that ran the transaction.
        txn_producer: ProducerIdAndEpoch,
    },
    Complete(TransactionOutcome),
}

/// The time and metadata against which an event is handled.
#[derive(Clone, Copy)]
pub struct RequestContext<'a> {
    pub now: Instant,
    pub unix_millis: i64,
    /// The time by which stored times expire. Earlier than `unix_millis` if clocks disagree.
    pub expiry_millis: i64,
    pub image: &'a MetadataImage,
}

/// Counters for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionStats {
    pub commits: u64,
    /// All aborts, including `timeouts` and `fenced`.
    pub aborts: u64,
    pub timeouts: u64,
    /// Transactions that were open when another producer took their id over.
    pub fenced: u64,
    /// Idle ids evicted before they expired.
    pub evicted_ids: u64,
    /// New ids rejected because too few ids could be evicted.
    pub rejected_ids: u64,
}

/// The inputs and side effects of one state transition.
pub(super) struct Transition<'a> {
    pub context: RequestContext<'a>,
    pub config: &'a TransactionConfig,
    pub spare_id: &'a mut Option<ProducerId>,
    pub stats: &'a mut TransactionStats,
    /// The entry has to be recorded.
    pub is_changed: bool,
}

/// A new producer id is needed and none is available. No state has changed.
#[derive(Clone, Copy, Debug)]
pub(super) struct NoProducerIdAvailable;

impl Transition<'_> {
    /// Whether another cluster's records here may have the same id: see
    /// [`ProducerIdBlock::RANDOM_STARTS`].
    pub(super) fn may_collide(&self, id: ProducerId) -> bool {
        let random_start = ProducerIdBlock::RANDOM_STARTS.start;
        id.get() < random_start && self.context.image.next_producer_id.get() >= random_start
    }

    pub(super) fn new_producer(&mut self) -> Result<ProducerIdAndEpoch, NoProducerIdAvailable> {
        let spare = self.spare_id.take().filter(|id| !self.may_collide(*id));
        Ok(ProducerIdAndEpoch {
            id: spare.ok_or(NoProducerIdAvailable)?,
            epoch: self.config.first_epoch,
        })
    }

    fn successor_of(
        &mut self,
        producer: ProducerIdAndEpoch,
    ) -> Result<ProducerIdAndEpoch, NoProducerIdAvailable> {
        match producer.epoch < LAST_EPOCH {
            true => Ok(bumped(producer)),
            false => self.new_producer(),
        }
    }
}

impl TransactionMetadata {
    pub(super) fn new(
        timeout_ms: i32,
        accepted_at: Instant,
        transition: &mut Transition<'_>,
    ) -> Result<Self, NoProducerIdAvailable> {
        let mut entry = Self {
            current: transition.new_producer()?,
            last: None,
            timeout_ms,
            phase: TxnState::Empty,
            transaction_version: TransactionVersion::V1,
            partitions: Partitions::default(),
            started_ms: None,
            updated_ms: transition.context.unix_millis,
            deadline: transition.context.now,
            newest_connection: Some(accepted_at),
        };
        entry.enter(TxnState::Empty, transition);
        Ok(entry)
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms.try_into().unwrap_or(0))
    }

    pub(super) fn is_preparing(&self) -> bool {
        matches!(self.phase, TxnState::Prepare { .. })
    }

    pub(super) fn state(&self) -> TransactionState {
        use TransactionOutcome::{Abort, Commit};
        match self.phase {
            TxnState::Empty => TransactionState::Empty,
            TxnState::Ongoing => TransactionState::Ongoing,
            TxnState::Prepare { outcome, .. } => match outcome {
                Commit => TransactionState::PrepareCommit,
                Abort => TransactionState::PrepareAbort,
            },
            TxnState::Complete(Commit) => TransactionState::CompleteCommit,
            TxnState::Complete(Abort) => TransactionState::CompleteAbort,
        }
    }

    /// How the latest transaction ended, if it has.
    pub(super) fn outcome(&self) -> Option<TransactionOutcome> {
        match self.phase {
            TxnState::Empty | TxnState::Ongoing => None,
            TxnState::Prepare { outcome, .. } | TxnState::Complete(outcome) => Some(outcome),
        }
    }

    /// The producer id and epoch for records and descriptions; in Prepare, those of the markers.
    pub(super) fn recorded_producer(&self) -> ProducerIdAndEpoch {
        match self.phase {
            TxnState::Prepare { txn_producer, .. } if txn_producer != self.current => {
                bumped(txn_producer)
            }
            _ => self.current,
        }
    }

    /// Bumps the epoch, or switches to a new producer id if epochs are exhausted. The old pair
    /// becomes `last`.
    pub(super) fn bump_epoch(
        &mut self,
        transition: &mut Transition<'_>,
    ) -> Result<(), NoProducerIdAvailable> {
        let successor = transition.successor_of(self.current)?;
        self.last = Some(std::mem::replace(&mut self.current, successor));
        // No request with the new epoch can be stale yet.
        self.newest_connection = None;
        Ok(())
    }

    /// Resets the id to Empty.
    pub(super) fn clear(&mut self, transition: &mut Transition<'_>) {
        assert!(
            matches!(self.phase, TxnState::Empty | TxnState::Complete(_)),
            "no transaction is open"
        );
        self.started_ms = None;
        self.transaction_version = TransactionVersion::V1;
        self.enter(TxnState::Empty, transition);
    }

    pub(super) fn begin(
        &mut self,
        transaction_version: TransactionVersion,
        transition: &mut Transition<'_>,
    ) {
        assert!(
            matches!(self.phase, TxnState::Empty | TxnState::Complete(_)),
            "no transaction is open"
        );
        self.started_ms = Some(transition.context.unix_millis);
        self.transaction_version = transaction_version;
        self.enter(TxnState::Ongoing, transition);
    }

    /// Commits or aborts the transaction. V2 also bumps the epoch.
    pub(super) fn end(
        &mut self,
        outcome: TransactionOutcome,
        transaction_version: TransactionVersion,
        transition: &mut Transition<'_>,
    ) -> Result<(), NoProducerIdAvailable> {
        assert!(!self.is_preparing(), "the outcome in Prepare is final");
        let txn_producer = self.current;
        self.transaction_version = match transaction_version {
            TransactionVersion::V2 if !is_planted(Canary::EpochNotRaised) => {
                self.bump_epoch(transition)?;
                TransactionVersion::V2
            }
            _ => TransactionVersion::V1,
        };
        match outcome {
            TransactionOutcome::Commit => transition.stats.commits += 1,
            TransactionOutcome::Abort => transition.stats.aborts += 1,
        }
        match self.partitions.is_empty() {
            true => self.enter(TxnState::Complete(outcome), transition),
            false => self.enter(
                TxnState::Prepare {
                    outcome,
                    txn_producer,
                },
                transition,
            ),
        }
        Ok(())
    }

    /// Aborts the transaction and bumps the epoch, which fences the producer's later batches and
    /// requests.
    pub(super) fn fence(
        &mut self,
        transition: &mut Transition<'_>,
    ) -> Result<(), NoProducerIdAvailable> {
        assert!(
            self.phase == TxnState::Ongoing,
            "only an open transaction is fenced"
        );
        self.end(
            TransactionOutcome::Abort,
            TransactionVersion::V2,
            transition,
        )
    }

    pub(super) fn enter(&mut self, phase: TxnState, transition: &mut Transition<'_>) {
        self.phase = phase;
        self.deadline = transition.context.now
            + match phase {
                TxnState::Ongoing => self.timeout(),
                TxnState::Prepare { .. } => Duration::ZERO,
                TxnState::Empty | TxnState::Complete(_) => transition.config.id_expiration,
            };
        self.touch(transition);
    }

    pub(super) fn touch(&mut self, transition: &mut Transition<'_>) {
        self.updated_ms = transition.context.unix_millis;
        transition.is_changed = true;
    }
}

fn bumped(producer: ProducerIdAndEpoch) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch {
        id: producer.id,
        epoch: ProducerEpoch::new(producer.epoch.get().saturating_add(1)),
    }
}
