//! Gives a retriable error to the batches that an idempotent producer has pipelined behind one that
//! this leader could not append.
//!
//! Their sequences have a gap. On `OUT_OF_ORDER_SEQUENCE_NUMBER`, librdkafka bumps its epoch, and
//! then duplicates its unacknowledged batches of other partitions
//! (<https://github.com/confluentinc/librdkafka/issues/4953>). A Kafka leader causes no such gap for
//! a full disk or a deadline: it stops leading, or appends late.

use std::cell::Cell;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_runtime::{Instant, now};
use corelog_types::ApiError;

/// After this time without a refusal of any producer, a gap is reported as such. A producer that has
/// given up a batch depends on that.
const PIPELINE_TIME: Duration = Duration::from_secs(5);

/// When a partition last refused a produce for its disk or its deadline, and with which error.
#[derive(Default)]
pub(super) struct LastRefusal(Cell<Option<(Instant, ErrorCode)>>);

impl LastRefusal {
    pub(super) fn record(&self, code: ErrorCode) {
        if matches!(
            code,
            ErrorCode::KafkaStorageError | ErrorCode::RequestTimedOut
        ) {
            self.0.set(Some((now(), code)));
        }
    }

    pub(super) fn time(&self) -> Option<Instant> {
        self.0.get().map(|(at, _)| at)
    }

    /// If there was a refusal since [`Self::time`] gave `before`, it counts as happening now.
    pub(super) fn renew_unless_at(&self, before: Option<Instant>) {
        if let Some((_, code)) = self.0.get().filter(|_| self.time() != before) {
            self.record(code);
        }
    }

    /// The error to send instead of `rejection`, if a refusal may have caused that.
    pub(super) fn explain(&self, rejection: &ApiError) -> Option<ApiError> {
        let (at, code) = self.0.get()?;
        let is_gap = rejection.code == ErrorCode::OutOfOrderSequenceNumber;
        (is_gap && at.elapsed() < PIPELINE_TIME).then(|| {
            let reason = "an earlier batch of this partition was not appended: send both again";
            ApiError::new(code, reason)
        })
    }
}
