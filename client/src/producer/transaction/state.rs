//! How far a producer's transaction has come, and what belongs to it. Nothing here waits.
//!
//! The state's lock is taken before a lane's, never after. So a lane enters a transaction either before that ends, and is
//! waited for, or not at all.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_protocol::TransactionOutcome;

use crate::cluster::Cluster;
use crate::config::TransactionSettings;
use crate::coordinator::Coordinator;
use crate::error::{ProduceError, TransactionError};
use crate::group::GroupOffsets;
use crate::producer::delivery::BatchOutcome;
use crate::producer::lane::{Gone, Lane};
use crate::producer::settle::fail_gone;
use crate::producer::shared::Shared;

pub(in crate::producer) struct Transactions {
    pub(in crate::producer) settings: TransactionSettings,
    pub(super) coordinator: Coordinator,
    /// Held by `commit` and `abort`: one of them at a time.
    pub(super) ending: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) phase: Phase,
    lanes: Vec<Arc<Lane>>,
    /// What the lanes have handed over when they left. Empty only if they had no batch.
    pub(super) batches: Vec<Arc<BatchOutcome>>,
    /// One entry for each reader.
    pub(super) offsets: Vec<GroupOffsets>,
}

#[derive(Clone, Debug, Default)]
pub(super) enum Phase {
    #[default]
    Idle,
    /// It takes records and offsets.
    Open,
    /// `commit` waits until they are written. It can still be aborted.
    Writing,
    /// It can only be aborted.
    Failed(TransactionError),
    /// The coordinator may have heard that it is to commit.
    Committing,
    /// `abort` was called.
    Aborting,
    /// No transaction will follow.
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
        if !matches!(state.phase, Phase::Idle) {
            return Err(state.phase.refusal());
        }
        state.phase = Phase::Open;
        Ok(())
    }

    /// Lets a lane open batches.
    pub(in crate::producer) fn admit(
        &self,
        lane: &Arc<Lane>,
        shared: &Shared,
    ) -> Result<(), ProduceError> {
        let state = self.open();
        let mut state = state.map_err(|error| ProduceError::Transaction(Box::new(error)))?;
        if lane.enter(shared.identity.of_transaction()) {
            state.lanes.push(Arc::clone(lane));
        }
        Ok(())
    }

    pub(super) fn add_offsets(&self, offsets: GroupOffsets) -> Result<(), TransactionError> {
        let mut state = self.open()?;
        match state.offsets.iter_mut().find(|it| it.goes_with(&offsets)) {
            Some(earlier) => earlier.update(offsets),
            None => state.offsets.push(offsets),
        }
        Ok(())
    }

    fn open(&self) -> Result<MutexGuard<'_, State>, TransactionError> {
        let state = self.state();
        match &state.phase {
            Phase::Open => Ok(state),
            other => Err(other.refusal()),
        }
    }

    pub(super) fn failure(&self) -> Option<TransactionError> {
        match &self.state().phase {
            Phase::Failed(error) => Some(error.clone()),
            _ => None,
        }
    }

    /// A part of the transaction is missing: the rest need not be sent. The first reason is the one that is told.
    pub(in crate::producer) fn fail(&self, error: TransactionError, shared: &Arc<Shared>) {
        let mut state = self.state();
        if matches!(state.phase, Phase::Open | Phase::Writing) {
            state.phase = Phase::Failed(error);
            drop_unsent(state, shared);
        }
    }
}

impl State {
    /// Takes no more records, and lets those that linger leave.
    pub(super) fn begin_commit(&mut self, shared: &Shared) {
        self.phase = Phase::Writing;
        self.offsets.retain(|offsets| !offsets.are_committed());
        for lane in &self.lanes {
            lane.leave(&mut self.batches);
        }
        // Only now, so that they share a request, and their partitions one record of the coordinator's.
        for lane in &self.lanes {
            shared.list(lane);
        }
    }

    /// The transaction has ended, and the next one may begin.
    pub(super) fn ended(&mut self, outcome: TransactionOutcome) {
        if outcome == TransactionOutcome::Commit {
            self.offsets.iter().for_each(GroupOffsets::note_committed);
        }
        self.phase = Phase::Idle;
        self.lanes.clear();
        self.batches.clear();
        self.offsets.clear();
    }
}

/// Fails the batches that are not under way, and has those that are fail if they come back for another attempt.
pub(super) fn drop_unsent(mut state: MutexGuard<'_, State>, shared: &Arc<Shared>) {
    let State { lanes, batches, .. } = &mut *state;
    let unsent: Vec<Gone> = lanes.iter().map(|lane| lane.abort(batches)).collect();
    // Failing a batch takes this lock.
    drop(state);
    for gone in unsent {
        fail_gone(gone, shared);
    }
}

impl Phase {
    /// What a call is told that needs another phase.
    pub(super) fn refusal(&self) -> TransactionError {
        match self {
            Self::Idle => TransactionError::NotBegun,
            Self::Open => TransactionError::AlreadyBegun,
            Self::Writing | Self::Committing => TransactionError::Ending { call: "commit" },
            Self::Aborting => TransactionError::Ending { call: "abort" },
            Self::Failed(error) | Self::Dead(error) => error.clone(),
        }
    }
}
