//! Commits or aborts a transaction. Every step is repeatable, and the phase is updated before the
//! step that it describes, so a call may be cancelled at any `await`.

use std::sync::Arc;

use corelog_protocol::TransactionOutcome;
use futures_util::future::{BoxFuture, join_all};

use super::requests;
use super::state::{Transactions, TxnState, drop_unsent};
use crate::error::{Remedy, TransactionError};
use crate::producer::delivery::{BatchOutcome, Settled};
use crate::producer::shared::Shared;

pub(super) fn commit<'a>(
    shared: &'a Arc<Shared>,
    transactions: &'a Transactions,
) -> BoxFuture<'a, Result<(), TransactionError>> {
    Box::pin(async move {
        let _one_at_a_time = transactions.ending.lock().await;
        let was_asked = {
            let mut state = transactions.state();
            match &state.phase {
                TxnState::Open => state.begin_commit(shared),
                TxnState::Writing | TxnState::Committing => {}
                other => return Err(other.to_error()),
            }
            matches!(state.phase, TxnState::Committing)
        };
        if !was_asked {
            write_all(shared, transactions).await;
            let mut state = transactions.state();
            if !matches!(state.phase, TxnState::Writing) {
                return Err(state.phase.to_error());
            }
            if state.batches.is_empty() && state.offsets.is_empty() {
                // The transaction is empty, so the coordinator does not know it.
                state.ended(TransactionOutcome::Commit);
                return Ok(());
            }
            state.phase = TxnState::Committing;
        }
        end(shared, transactions, TransactionOutcome::Commit, was_asked).await
    })
}

pub(super) fn abort<'a>(
    shared: &'a Arc<Shared>,
    transactions: &'a Transactions,
) -> BoxFuture<'a, Result<(), TransactionError>> {
    Box::pin(async move {
        let _one_at_a_time = transactions.ending.lock().await;
        if matches!(transactions.state().phase, TxnState::Committing) {
            match end(shared, transactions, TransactionOutcome::Commit, true).await {
                Ok(()) => return Err(TransactionError::AlreadyCommitted),
                Err(error) if error.remedy() == Remedy::Abort => {}
                Err(error) => return Err(error),
            }
        }
        {
            let mut state = transactions.state();
            match &state.phase {
                TxnState::Idle => return Ok(()),
                TxnState::Dead(error) => return Err(error.clone()),
                // The offsets have not been sent.
                TxnState::Open => state.offsets.clear(),
                TxnState::Writing
                | TxnState::Failed(_)
                | TxnState::Committing
                | TxnState::Aborting => {}
            }
            state.phase = TxnState::Aborting;
            drop_unsent(state, shared);
        }
        // In-flight batches complete within `request.timeout.ms`, leaving the accumulators empty for
        // the next transaction.
        let batches = transactions.state().batches.clone();
        settled(&batches).await;
        if batches.is_empty() && transactions.state().offsets.is_empty() {
            transactions.state().ended(TransactionOutcome::Abort);
            return Ok(());
        }
        end(shared, transactions, TransactionOutcome::Abort, false).await
    })
}

/// Returns when all records and offsets are written, or the transaction has failed.
async fn write_all(shared: &Arc<Shared>, transactions: &Transactions) {
    let (batches, offsets) = {
        let state = transactions.state();
        (state.batches.clone(), state.offsets.clone())
    };
    let records = async {
        settled(&batches).await;
        match batches.iter().find_map(|batch| batch.failure()) {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    };
    let offsets = async {
        for offsets in &offsets {
            requests::add_offsets(shared, transactions, offsets).await?;
        }
        Ok(())
    };
    if let Err(error) = tokio::try_join!(records, offsets) {
        transactions.fail(error, shared);
    }
}

async fn settled(batches: &[Arc<BatchOutcome>]) {
    join_all(batches.iter().map(Settled::of)).await;
}

/// Sends EndTransaction. `was_asked` means that an earlier attempt may have reached the
/// coordinator.
async fn end(
    shared: &Arc<Shared>,
    transactions: &Transactions,
    outcome: TransactionOutcome,
    was_asked: bool,
) -> Result<(), TransactionError> {
    let response = requests::end(shared, transactions, outcome, was_asked).await;
    let mut state = transactions.state();
    match response {
        Ok(next) => {
            shared.identity.set(next);
            state.ended(outcome);
            Ok(())
        }
        Err(error) => {
            match error.remedy() {
                Remedy::Retry | Remedy::Commit | Remedy::GoOn => {}
                Remedy::Abort | Remedy::Discard => state.phase = TxnState::Failed(error.clone()),
                Remedy::GiveUp => state.phase = TxnState::Dead(error.clone()),
            }
            Err(error)
        }
    }
}
