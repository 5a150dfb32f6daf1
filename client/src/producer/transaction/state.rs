//! The producer's transaction state machine. Nothing here awaits.
//!
//! Lock order: this state, then an accumulator. A partition therefore either joins before the
//! transaction starts to end, and is waited for, or does not join.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_protocol::TransactionOutcome;

use crate::cluster::Cluster;
use crate::config::TransactionSettings;
use crate::coordinator::Coordinator;
use crate::error::{ProduceError, TransactionError};
use crate::group::GroupOffsets;
use crate::producer::accumulator::{Accumulator, FailedBatches};
use crate::producer::delivery::BatchOutcome;
use crate::producer::settle::fail_batches;
use crate::producer::shared::Shared;

pub(in crate::producer) struct Transactions {
    pub(in crate::producer) settings: TransactionSettings,
    pub(super) coordinator: Coordinator,
    /// Serializes `commit` and `abort`.
    pub(super) ending: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) phase: TxnState,
    accumulators: Vec<Arc<Accumulator>>,
    /// The batches that commit or abort must wait for. Empty only if the transaction had none.
    pub(super) batches: Vec<Arc<BatchOutcome>>,
    /// One entry per consumer.
    pub(super) offsets: Vec<GroupOffsets>,
}

#[derive(Clone, Debug, Default)]
pub(super) enum TxnState {
    #[default]
    Idle,
    /// Accepting records and offsets.
    Open,
    /// `commit` is flushing records and offsets. An abort is still possible.
    Writing,
    /// It can only be aborted.
    Failed(TransactionError),
    /// The commit request may have reached the coordinator.
    Committing,
    /// `abort` was called.
    Aborting,
    /// A fatal error; no further transactions are possible.
    Dead(TransactionError),
}

impl Transactions {
    pub(in crate::producer) fn new(settings: TransactionSettings, cluster: Arc<Cluster>) -> Self {
        Self {
            coordinator: Coordinator::of_transactions(cluster, settings.id.clone()),
            settings,
            ending: tokio::sync::Mutex::new(()),
            state: Mutex::default(),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self) -> Result<(), TransactionError> {
        let mut state = self.state();
        if !matches!(state.phase, TxnState::Idle) {
            return Err(state.phase.to_error());
        }
        state.phase = TxnState::Open;
        Ok(())
    }

    /// Adds a partition to the open transaction, so that it may open batches.
    pub(in crate::producer) fn admit(
        &self,
        accumulator: &Arc<Accumulator>,
        shared: &Shared,
    ) -> Result<(), ProduceError> {
        let state = self.open();
        let mut state = state.map_err(|error| ProduceError::Transaction(Box::new(error)))?;
        if accumulator.enter(shared.identity.of_transaction()) {
            state.accumulators.push(Arc::clone(accumulator));
        }
        Ok(())
    }

    pub(super) fn add_offsets(&self, offsets: GroupOffsets) -> Result<(), TransactionError> {
        let mut state = self.open()?;
        match state
            .offsets
            .iter_mut()
            .find(|it| it.is_same_consumer(&offsets))
        {
            Some(earlier) => earlier.update(offsets),
            None => state.offsets.push(offsets),
        }
        Ok(())
    }

    fn open(&self) -> Result<MutexGuard<'_, State>, TransactionError> {
        let state = self.state();
        match &state.phase {
            TxnState::Open => Ok(state),
            other => Err(other.to_error()),
        }
    }

    pub(super) fn failure(&self) -> Option<TransactionError> {
        match &self.state().phase {
            TxnState::Failed(error) => Some(error.clone()),
            _ => None,
        }
    }

    /// Marks the transaction as failed and drops its unsent batches. The first error wins.
    pub(in crate::producer) fn fail(&self, error: TransactionError, shared: &Arc<Shared>) {
        let mut state = self.state();
        if matches!(state.phase, TxnState::Open | TxnState::Writing) {
            state.phase = TxnState::Failed(error);
            drop_unsent(state, shared);
        }
    }
}

impl State {
    /// Stops accepting records and flushes lingering batches.
    pub(super) fn begin_commit(&mut self, shared: &Shared) {
        self.phase = TxnState::Writing;
        self.offsets.retain(|offsets| !offsets.are_committed());
        for accumulator in &self.accumulators {
            accumulator.leave(&mut self.batches);
        }
        // Schedule in a second pass, so that the partitions share one request and one record in the
        // coordinator's log.
        for accumulator in &self.accumulators {
            shared.list(accumulator);
        }
    }

    /// The transaction has ended, and the next one may begin.
    pub(super) fn ended(&mut self, outcome: TransactionOutcome) {
        if outcome == TransactionOutcome::Commit {
            self.offsets.iter().for_each(GroupOffsets::record_committed);
        }
        self.phase = TxnState::Idle;
        self.accumulators.clear();
        self.batches.clear();
        self.offsets.clear();
    }
}

/// Fails the queued batches, and disables retries of in-flight ones.
pub(super) fn drop_unsent(mut state: MutexGuard<'_, State>, shared: &Arc<Shared>) {
    let State {
        accumulators,
        batches,
        ..
    } = &mut *state;
    let unsent: Vec<FailedBatches> = accumulators
        .iter()
        .map(|accumulator| accumulator.abort(batches))
        .collect();
    // Failing a batch takes this lock.
    drop(state);
    for gone in unsent {
        fail_batches(gone, shared);
    }
}

impl TxnState {
    /// The error for a call that is invalid in this phase.
    pub(super) fn to_error(&self) -> TransactionError {
        match self {
            Self::Idle => TransactionError::NotBegun,
            Self::Open => TransactionError::AlreadyBegun,
            Self::Writing | Self::Committing => TransactionError::Ending { call: "commit" },
            Self::Aborting => TransactionError::Ending { call: "abort" },
            Self::Failed(error) | Self::Dead(error) => error.clone(),
        }
    }
}
