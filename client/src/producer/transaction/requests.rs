//! Requests to the transaction and group coordinators, with retries and error classification.

use std::sync::atomic::Ordering;
use std::time::Duration;

use corelog_protocol::native::{EndTransactionRequest, InitTransactionsRequest};
use corelog_protocol::{ErrorCode, TransactionOutcome};
use tokio::time::Instant;

use super::state::Transactions;
use crate::backoff::Backoff;
use crate::connection::Request;
use crate::coordinator::CoordinatorResponse;
use crate::error::{RequestError, TransactionError, message_or_default};
use crate::group::{GroupOffsets, TxnOffsetCommitError};
use crate::producer::sequences::ProducerIdAndEpoch;
use crate::producer::shared::Shared;

/// Sends InitTransactions, retrying for the longer of `max.block.ms` and `request.timeout.ms`.
pub(super) async fn init(
    shared: &Shared,
    transactions: &Transactions,
) -> Result<ProducerIdAndEpoch, TransactionError> {
    const ACTION: &str = "taking the transactional.id over";
    let request = InitTransactionsRequest {
        transactional_id: transactions.settings.id.clone(),
        timeout_ms: u32::try_from(transactions.settings.timeout.as_millis()).unwrap_or(u32::MAX),
        current: None,
    };
    let settings = &shared.settings;
    let within = settings.max_block.max(settings.connection.request_timeout);
    let mut attempts = Attempts::new(shared, transactions, within);
    let response = attempts.call(ACTION, &request).await?;
    Ok(ProducerIdAndEpoch {
        id: response.producer_id,
        epoch: response.producer_epoch,
    })
}

/// Sends EndTransaction. Returns the producer id and epoch for the next transaction.
pub(super) async fn end(
    shared: &Shared,
    transactions: &Transactions,
    outcome: TransactionOutcome,
    was_asked: bool,
) -> Result<ProducerIdAndEpoch, TransactionError> {
    let identity = shared.identity.of_transaction();
    let request = EndTransactionRequest {
        transactional_id: transactions.settings.id.clone(),
        producer_id: identity.id,
        producer_epoch: identity.epoch,
        outcome,
    };
    let is_commit = outcome == TransactionOutcome::Commit;
    let action = if is_commit { "committing" } else { "aborting" };
    let mut attempts = Attempts::new(shared, transactions, shared.settings.delivery_timeout);
    let error = match attempts.call(action, &request).await {
        Ok(response) => {
            return Ok(ProducerIdAndEpoch {
                id: response.producer_id,
                epoch: response.producer_epoch,
            });
        }
        Err(error) => error,
    };
    let TransactionError::Refused { source, .. } = &error else {
        return Err(error);
    };
    let RequestError::Broker { code, message, .. } = (**source).clone() else {
        return Err(error);
    };
    let transactional_id = request.transactional_id;
    Err(match code {
        ErrorCode::TransactionAbortable | ErrorCode::InvalidTxnState if is_commit => {
            TransactionError::Aborted {
                transactional_id,
                code,
                message,
            }
        }
        ErrorCode::ProducerFenced
        | ErrorCode::InvalidProducerEpoch
        | ErrorCode::InvalidProducerIdMapping => TransactionError::Fenced {
            transactional_id,
            may_be_committed: is_commit && (was_asked || attempts.was_retried),
            code,
            message,
        },
        _ => error,
    })
}

/// Sends the transaction's offsets to the group coordinator. A fencing error is treated as
/// abortable: the abort then confirms it with the transaction coordinator.
pub(super) async fn add_offsets(
    shared: &Shared,
    transactions: &Transactions,
    offsets: &GroupOffsets,
) -> Result<(), TransactionError> {
    let identity = shared.identity.of_transaction();
    let (id, producer) = (&transactions.settings.id, (identity.id, identity.epoch));
    let mut attempts = Attempts::new(shared, transactions, shared.settings.delivery_timeout);
    let error = loop {
        match attempts
            .make(offsets.send(&shared.cluster, id, producer))
            .await
        {
            Some(Ok(())) => {
                attempts.succeeded();
                return Ok(());
            }
            Some(Err(TxnOffsetCommitError::Fatal(error))) => break error,
            Some(Err(TxnOffsetCommitError::Retriable(why))) => attempts.record_rejection(why),
            None => {}
        }
        if !attempts.pause().await? {
            break offsets.timeout(attempts.start.elapsed(), attempts.reason.clone());
        }
    };
    Err(TransactionError::OffsetsRefused(Box::new(error)))
}

/// The retry state of one request: backoff and deadline.
struct Attempts<'a> {
    shared: &'a Shared,
    transactions: &'a Transactions,
    start: Instant,
    within: Duration,
    backoff: Backoff,
    was_retried: bool,
    /// The last error.
    reason: String,
}

impl<'a> Attempts<'a> {
    fn new(shared: &'a Shared, transactions: &'a Transactions, within: Duration) -> Self {
        Self {
            shared,
            transactions,
            start: Instant::now(),
            within,
            backoff: Backoff::new(shared.settings.connection.retry_backoff),
            was_retried: false,
            reason: "the coordinator has not responded".to_owned(),
        }
    }

    /// Sends a request to the transaction coordinator, retrying on retriable errors.
    async fn call<R>(
        &mut self,
        action: &'static str,
        request: &R,
    ) -> Result<R::Response, TransactionError>
    where
        R: Request<Response: CoordinatorResponse>,
    {
        let transactions = self.transactions;
        loop {
            let reply = self.make(transactions.coordinator.call(request)).await;
            match reply.map(|reply| without_error::<R>(reply?)) {
                Some(Ok(response)) => {
                    self.succeeded();
                    return Ok(response);
                }
                Some(Err(error)) if !error.is_retriable() => {
                    return Err(TransactionError::Refused {
                        transactional_id: transactions.settings.id.clone(),
                        action,
                        source: Box::new(error),
                    });
                }
                Some(Err(error @ RequestError::Broker { .. })) => {
                    self.record_rejection(error.to_string())
                }
                // Connection failures are reported as a separate stall.
                Some(Err(error)) => self.reason = error.to_string(),
                None => {}
            }
            if !self.pause().await? {
                return Err(TransactionError::Timeout {
                    transactional_id: transactions.settings.id.clone(),
                    action,
                    waited: self.start.elapsed(),
                    reason: self.reason.clone(),
                });
            }
        }
    }

    /// Runs one attempt. `None` if the deadline passes first.
    async fn make<T>(&self, attempt: impl Future<Output = T>) -> Option<T> {
        let deadline = self.start + self.within;
        tokio::time::timeout_at(deadline, attempt).await.ok()
    }

    fn succeeded(&self) {
        self.shared.cluster.stalls().served(self);
    }

    fn record_rejection(&mut self, why: String) {
        self.shared.cluster.stalls().record_rejection(self, &why);
        self.reason = why;
    }

    /// Waits for the next attempt; false if there is no time for one.
    async fn pause(&mut self) -> Result<bool, TransactionError> {
        self.was_retried = true;
        let wait = self.backoff.next_wait();
        if self.start.elapsed() + wait >= self.within {
            self.shared.cluster.stalls().given_up(self);
            return Ok(false);
        }
        tokio::time::sleep(wait).await;
        match self.shared.closed.load(Ordering::Acquire) {
            true => Err(TransactionError::Closed),
            false => Ok(true),
        }
    }
}

/// Names the transaction in stall warnings.
impl std::fmt::Display for Attempts<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the transaction of {}", self.transactions.settings.id)
    }
}

fn without_error<R>(response: R::Response) -> Result<R::Response, RequestError>
where
    R: Request<Response: CoordinatorResponse>,
{
    match response.error() {
        ErrorCode::None => Ok(response),
        code => Err(RequestError::Broker {
            request: R::API.name(),
            code,
            message: message_or_default(code, response.error_message()),
        }),
    }
}
