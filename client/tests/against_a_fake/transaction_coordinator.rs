//! The fake broker as the coordinator of one transactional id.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use corelog_client::{ErrorCode, ShardId};
use corelog_protocol::native::{
    ApiKey, EndTransactionRequest, EndTransactionResponse, FindTransactionCoordinatorRequest,
    FindTransactionCoordinatorResponse, Frame, InitTransactionsResponse, Message,
    OffsetCommitRequest, TransactionCoordinator, TransactionOffsetCommitRequest,
    TransactionOffsetCommitResponse,
};
use corelog_protocol::{ProducerEpoch, ProducerId, TransactionOutcome};

use crate::coordinator::commit;
use crate::fake::{BROKER, Lost, Outlet, Shared, State};

#[derive(Default)]
pub(crate) struct Transactions {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    /// The producer and outcome of the last completed transaction.
    last: Option<(ProducerId, ProducerEpoch, TransactionOutcome)>,
    /// Offsets of the group in the open transaction.
    pub(crate) pending: Vec<(i32, i64)>,
    pub(crate) init_errors: VecDeque<ErrorCode>,
    pub(crate) end_errors: VecDeque<ErrorCode>,
    /// The next transactions end, and the connection is lost before the answer.
    pub(crate) lose_after_end: usize,
    /// Completes transactions without responding.
    pub(crate) is_silent: bool,
    /// The transactions that have ended, in order.
    pub(crate) ended: Vec<TransactionOutcome>,
}

impl Transactions {
    fn identity(&self) -> (ProducerId, ProducerEpoch) {
        (
            ProducerId::new(self.producer_id),
            ProducerEpoch::new(self.epoch),
        )
    }

    fn raise_epoch(&mut self) {
        self.epoch += 1;
        if self.epoch == i16::MAX {
            (self.producer_id, self.epoch) = (self.producer_id + 1, 0);
        }
    }
}

pub(crate) fn about_transactions(
    api: ApiKey,
    frame: &Frame,
    outlet: &Outlet,
    shared: &Arc<Shared>,
) -> Result<(), Lost> {
    let state = &mut *shared.state();
    match api {
        ApiKey::FindTransactionCoordinator => {
            let request = FindTransactionCoordinatorRequest::decode(&frame.metadata).unwrap();
            let ids = request.transactional_ids.into_iter();
            let coordinators = ids.map(|transactional_id| TransactionCoordinator {
                transactional_id,
                error: ErrorCode::None,
                error_message: None,
                broker: BROKER,
                shard: ShardId::new(1),
            });
            let coordinators = coordinators.collect();
            outlet.reply(
                frame,
                &FindTransactionCoordinatorResponse { coordinators },
                Bytes::new(),
            );
        }
        ApiKey::InitTransactions => {
            let error = state.transactions.init_errors.pop_front();
            let mut response =
                InitTransactionsResponse::refused(error.unwrap_or(ErrorCode::None), None);
            if error.is_none() {
                write_markers(state, TransactionOutcome::Abort);
                state.transactions.last = None;
                (response.producer_id, response.producer_epoch) = state.transactions.identity();
            }
            outlet.reply(frame, &response, Bytes::new());
        }
        ApiKey::EndTransaction => {
            let response = end(
                &EndTransactionRequest::decode(&frame.metadata).unwrap(),
                state,
            );
            if state.transactions.lose_after_end > 0 {
                state.transactions.lose_after_end -= 1;
                return Err(Lost);
            }
            if !state.transactions.is_silent {
                outlet.reply(frame, &response, Bytes::new());
            }
        }
        _ => {
            let request = TransactionOffsetCommitRequest::decode(&frame.metadata).unwrap();
            let plain = OffsetCommitRequest {
                group: request.group,
                member: request.member,
                topics: request.topics,
            };
            // Checked as any commit is, but it does not count yet.
            let before = state.group.committed.clone();
            let response = commit(&plain, state);
            let after = std::mem::replace(&mut state.group.committed, before);
            let news = after
                .into_iter()
                .filter(|(at, offset)| state.group.committed.get(at) != Some(offset));
            state.transactions.pending.extend(news);
            outlet.reply(
                frame,
                &TransactionOffsetCommitResponse(response),
                Bytes::new(),
            );
        }
    }
    Ok(())
}

fn end(request: &EndTransactionRequest, state: &mut State) -> EndTransactionResponse {
    let asked = (request.producer_id, request.producer_epoch, request.outcome);
    if let Some(code) = state.transactions.end_errors.pop_front() {
        return EndTransactionResponse::refused(code, None);
    }
    if state.transactions.identity() == (asked.0, asked.1) {
        write_markers(state, request.outcome);
        state.transactions.last = Some(asked);
        state.transactions.ended.push(request.outcome);
    } else if state.transactions.last != Some(asked) {
        return EndTransactionResponse::refused(ErrorCode::ProducerFenced, None);
    }
    let (producer_id, producer_epoch) = state.transactions.identity();
    EndTransactionResponse {
        producer_id,
        producer_epoch,
        ..EndTransactionResponse::refused(ErrorCode::None, None)
    }
}

fn write_markers(state: &mut State, outcome: TransactionOutcome) {
    let (producer, _) = state.transactions.identity();
    for log in state.topics.values_mut().flat_map(|it| &mut it.partitions) {
        log.end_transaction(producer, outcome);
    }
    let pending = std::mem::take(&mut state.transactions.pending);
    if outcome == TransactionOutcome::Commit {
        state.group.committed.extend(pending);
    }
    state.transactions.raise_epoch();
}
