//! The runtime shared by the group and transaction coordinators, like Kafka's `CoordinatorRuntime`.
//! A coordinator's log is one partition of an internal topic.
//!
//! A coordinator is a single task around a pure state machine. Changes apply in memory immediately.
//! The records of one event loop iteration are appended as one batch, and responses are deferred
//! until it is durable. Only one batch is in flight, because the next depends on it and must not
//! reach the log without it. Requests queue up meanwhile, so batches grow with the load.
//!
//! If an append fails, the state machine is ahead of the log. All pending requests then get a
//! retriable error, and the state is reloaded from the log.
//!
//! A coordinator belongs to one leader epoch and writes only in that epoch. Many responses involve
//! no write, so clients' requests pass through `Partition::as_leader`.
//!
//! This module treats records as opaque.
//!
//! | file | contents |
//! |---|---|
//! | `location` | maps a key to its partition; creates the topic |
//! | `event_queue` | the request queue and the load/serve lifecycle |
//! | `read` | replays the log |
//! | `batch` | encodes records |

mod batch;
mod event_queue;
mod location;
mod read;

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::{Acks, ErrorCode, LeaderEpoch};
use corelog_replica::partition::{Partition, ProduceCommand};
use corelog_runtime::now;
use corelog_types::{ApiError, TopicPartition};

pub(crate) use batch::Batch;
pub(crate) use event_queue::{EventQueue, EventReceiver, ServeExit};
pub(crate) use location::CoordinatorLocation;
pub(crate) use location::{KeyPartitioning, compacted_topic};
pub(crate) use read::{Entry, LoadError, contiguous, replay};

/// A pending request that can be failed.
pub(crate) trait Rejectable {
    /// Sends the error, or drops it if the connection has closed.
    fn reject(self, rejection: &ApiError);
}

/// A response that is withheld until the current batch is durable.
pub(crate) trait Deferred: Rejectable {
    /// Sends the response. The state that it reflects is durable.
    fn release(self);
}

/// Collects the records and deferred responses of one event loop iteration.
pub(crate) struct CoordinatorWriter<H> {
    id: TopicPartition,
    epoch: LeaderEpoch,
    partition: Rc<Partition>,
    batch: Batch,
    held: Vec<H>,
}

impl<H: Deferred> CoordinatorWriter<H> {
    pub(crate) fn new(id: TopicPartition, epoch: LeaderEpoch, partition: Rc<Partition>) -> Self {
        partition.become_coordinator_log();
        Self {
            id,
            epoch,
            partition,
            batch: Batch::new(),
            held: Vec::new(),
        }
    }

    /// Whether this iteration should stop processing requests.
    pub(crate) fn is_full(&self) -> bool {
        self.batch.is_full()
    }

    /// Adds a record to the batch. After an error the batch holds a partial change, and the caller
    /// must call `fail_pending`.
    pub(crate) fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ApiError> {
        self.batch.add(key, value)
    }

    /// Defers a response until the batch is durable.
    pub(crate) fn defer(&mut self, response: H) {
        self.held.push(response);
    }

    /// Submits the batch; its order in the partition is fixed when this returns. The future
    /// releases the responses once the batch is durable, or immediately if it is empty. The caller
    /// must process no requests until then.
    ///
    /// On error the deferred responses are failed, and the caller must call `fail_pending`.
    pub(crate) fn submit(&mut self) -> impl Future<Output = Result<(), ApiError>> + use<H> {
        let held = std::mem::take(&mut self.held);
        let batch = self.batch.take();
        let append = batch.map(|batch| append_of(self.id, Some(self.epoch), batch));
        let append = append.map(|append| self.partition.produce_coordinator_records(append));
        async move {
            if let Some(append) = append
                && let Err(rejection) = append.await.result
            {
                reject_all(held, &not_recorded(&rejection));
                return Err(rejection);
            }
            held.into_iter().for_each(H::release);
            Ok(())
        }
    }

    /// Fails the deferred responses, whose results may never become durable. Returns the error to
    /// use for all other pending requests.
    pub(crate) fn fail_pending(self, cause: &ApiError) -> ApiError {
        if self.partition.epoch_if_leader() == Some(self.epoch) {
            tracing::warn!(
                partition = %self.id,
                "reloading the coordinator after a failed write: {}",
                cause.message
            );
        }
        let rejection = not_recorded(cause);
        reject_all(self.held, &rejection);
        rejection
    }
}

/// Builds the produce for a coordinator's batch, fenced by `leader_epoch`.
pub(crate) fn append_of(
    id: TopicPartition,
    leader_epoch: Option<LeaderEpoch>,
    batches: Bytes,
) -> ProduceCommand {
    ProduceCommand {
        topic_partition: id,
        leader_epoch,
        acks: Acks::All,
        batches,
        // No timeout: an abandoned append could still reach the log, putting it ahead of the
        // reloaded state machine.
        deadline: now() + Duration::MAX,
    }
}

fn reject_all(waiting: Vec<impl Rejectable>, rejection: &ApiError) {
    for one in waiting {
        one.reject(rejection);
    }
}

pub(crate) fn not_recorded(cause: &ApiError) -> ApiError {
    unavailable(&format!("the change was not recorded: {}", cause.message))
}

/// Maps an expired leader lease to NOT_COORDINATOR.
pub(crate) fn no_lease(cause: ApiError) -> ApiError {
    ApiError {
        code: ErrorCode::NotCoordinator,
        ..cause
    }
}

/// COORDINATOR_NOT_AVAILABLE, on which clients rediscover the coordinator and retry.
pub(crate) fn unavailable(reason: &str) -> ApiError {
    ApiError::new(
        ErrorCode::CoordinatorNotAvailable,
        format!("{reason}; try again"),
    )
}

/// The error for a record that cannot be encoded.
pub(crate) fn encode_error(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(
        ErrorCode::UnknownServerError,
        format!("the coordinator cannot encode the change for its log: {error}"),
    )
}
