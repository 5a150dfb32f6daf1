//! Obtains the producer id before the first batch, and bumps the epoch after a sequence gap.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use corelog_protocol::native::InitProducerIdRequest;
use corelog_protocol::{ErrorCode, ProducerEpoch, ProducerId};
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::sequences::ProducerIdAndEpoch;
use super::settle::deny_queued;
use super::shared::Shared;
use crate::backoff::Backoff;
use crate::error::{ProduceError, RequestError, message_or_default};

/// Names InitProducerId failures in stall warnings.
const STALL_SUBJECT: &str = "the producer's id";

/// The producer id and epoch, shared by all partitions.
#[derive(Default)]
pub(super) struct ProducerIdState {
    current: Mutex<Option<ProducerIdAndEpoch>>,
    /// Lets concurrent callers share one InitProducerId request.
    asking: tokio::sync::Mutex<()>,
    is_bumping: AtomicBool,
}

impl ProducerIdState {
    pub(super) fn current(&self) -> Option<ProducerIdAndEpoch> {
        *self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The id and epoch of the open or next transaction.
    pub(super) fn of_transaction(&self) -> ProducerIdAndEpoch {
        self.current()
            .expect("a producer with transactions is built with an identity")
    }

    pub(super) fn set(&self, identity: ProducerIdAndEpoch) {
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Some(identity);
    }
}

impl Shared {
    /// Obtains a producer id within `max.block.ms` of `start`, if the producer is idempotent.
    pub(super) fn ensure_producer_id(
        &self,
        start: Instant,
    ) -> BoxFuture<'_, Result<(), ProduceError>> {
        Box::pin(async move {
            if !self.settings.idempotent || self.identity.current().is_some() {
                return Ok(());
            }
            let mut backoff = Backoff::new(self.settings.connection.retry_backoff);
            let mut reason = "no broker responded".to_owned();
            loop {
                let left = self.settings.max_block.saturating_sub(start.elapsed());
                let asked = tokio::time::timeout(left, async {
                    let _asking = self.identity.asking.lock().await;
                    if self.identity.current().is_none() {
                        let identity = self.init_producer_id(None).await?;
                        self.identity.set(identity);
                    }
                    Ok(())
                });
                let is_final = match asked.await {
                    Ok(Ok(())) => {
                        self.cluster.stalls().served(&STALL_SUBJECT);
                        return Ok(());
                    }
                    Ok(Err(error)) => {
                        let error: RequestError = error;
                        if error.is_access_denied() {
                            return Err(ProduceError::access_denied(&error));
                        }
                        reason = error.to_string();
                        if let RequestError::Broker { .. } = error {
                            self.cluster
                                .stalls()
                                .record_rejection(&STALL_SUBJECT, &reason);
                        }
                        !error.is_retriable()
                    }
                    // The previous error is more informative than the timeout.
                    Err(_elapsed) => true,
                };
                let wait = backoff.next_wait();
                if is_final || start.elapsed() + wait >= self.settings.max_block {
                    self.cluster.stalls().given_up(&STALL_SUBJECT);
                    return Err(ProduceError::NoProducerId {
                        waited: start.elapsed(),
                        reason,
                    });
                }
                tokio::time::sleep(wait).await;
            }
        })
    }

    /// Starts an epoch bump, unless one is in progress. All partitions are rescheduled when it
    /// completes. Returns false if `old` has already been replaced.
    pub(super) fn bump_epoch(self: &Arc<Self>, old: ProducerIdAndEpoch) -> bool {
        if self.identity.current() != Some(old) {
            return false;
        }
        if self.identity.is_bumping.swap(true, Ordering::AcqRel) {
            return true;
        }
        if self.identity.current() != Some(old) {
            // A concurrent bump completed between the two checks.
            self.identity.is_bumping.store(false, Ordering::Release);
            return false;
        }
        let shared = Arc::downgrade(self);
        let backoff = Backoff::new(self.settings.connection.retry_backoff);
        self.keep_task(self.spawn(async move {
            let mut backoff = backoff;
            let mut current = Some((old.id, old.epoch));
            loop {
                let Some(shared) = shared.upgrade() else {
                    return;
                };
                match shared.init_producer_id(current).await {
                    Ok(identity) => {
                        debug!(id = %identity.id, epoch = %identity.epoch, "bumped the producer epoch");
                        shared.identity.set(identity);
                        shared.identity.is_bumping.store(false, Ordering::Release);
                        for accumulator in shared.accumulators() {
                            shared.list(&accumulator);
                        }
                        return;
                    }
                    Err(error) => {
                        warn!(%error, "no new epoch for the producer yet");
                        if error.is_access_denied() {
                            for accumulator in shared.accumulators() {
                                deny_queued(&accumulator, &error, &shared);
                            }
                        }
                        // If the epoch cannot be bumped, request a new producer id.
                        if !error.is_retriable() {
                            current = None;
                        }
                    }
                }
                drop(shared);
                tokio::time::sleep(backoff.next_wait()).await;
            }
        }));
        true
    }

    async fn init_producer_id(
        &self,
        current: Option<(ProducerId, ProducerEpoch)>,
    ) -> Result<ProducerIdAndEpoch, RequestError> {
        let request = InitProducerIdRequest { current };
        let response = self.cluster.call_any(&request).await?;
        if response.error != ErrorCode::None {
            return Err(RequestError::Broker {
                request: "InitProducerId",
                code: response.error,
                message: message_or_default(response.error, response.error_message),
            });
        }
        Ok(ProducerIdAndEpoch {
            id: response.producer_id,
            epoch: response.producer_epoch,
        })
    }
}
