//! How consumers call an application's handler.

use std::error::Error;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;
use tracing::{Instrument, Span, info_span};

use crate::consumer::YIELD_INTERVAL;
use crate::record::ConsumerRecord;

pub(crate) type HandlerResult = Result<(), Box<dyn Error + Send + Sync>>;

/// The span in which the application processes a record. Keys and values may be secret.
pub(crate) fn span_of(record: &ConsumerRecord) -> Span {
    let (partition, offset) = (record.partition.get(), record.offset.get());
    info_span!("process", topic = &*record.topic, partition, offset)
}

/// Calls `handler` now. Its future is cancelled after `max_poll_interval`.
pub(crate) fn call<F: Future<Output = HandlerResult>>(
    handler: &mut dyn FnMut(ConsumerRecord) -> F,
    record: ConsumerRecord,
    max_poll_interval: Duration,
) -> impl Future<Output = HandlerResult> + use<F> {
    let span = span_of(&record);
    let handled = span.in_scope(|| handler(record)).instrument(span);
    let handled = tokio::time::timeout(max_poll_interval, handled);
    handled.map(move |result| {
        result.unwrap_or_else(|_| {
            let limit = max_poll_interval.as_millis();
            Err(format!("its handler took longer than max.poll.interval.ms = {limit}").into())
        })
    })
}

/// Handlers that never wait would starve the thread's other tasks, and a signal that stops the run.
pub(crate) struct YieldTimer(Instant);

impl YieldTimer {
    pub(crate) fn new() -> Self {
        Self(Instant::now() + YIELD_INTERVAL)
    }

    pub(crate) async fn yield_when_due(&mut self) {
        if Instant::now() >= self.0 {
            tokio::task::yield_now().await;
            *self = Self::new();
        }
    }
}
