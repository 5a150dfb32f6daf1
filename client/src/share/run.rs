//! The part of a run that does not depend on the handler's type.

use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_protocol::native::AcknowledgeType;
use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::{Instrument, debug_span};

use super::shared::{Phase, Shared, Ticket};
use super::{NotAccepted, ShareConsumer, member};
use crate::error::RunError;
use crate::handler::HandlerResult;
use crate::record::{ConsumerRecord, TopicPartition};

/// For how long after a stop the waiting records still start. Releasing one uses up a delivery.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Run {
    shared: Arc<Shared>,
    member: JoinHandle<()>,
    /// No handler starts after this time.
    drain_ends: Option<Instant>,
}

/// A record that a handler has.
pub(super) struct Started {
    ticket: Ticket,
    partition: TopicPartition,
    at: Instant,
}

impl Run {
    pub(super) fn begin(consumer: &ShareConsumer, limit: usize) -> Self {
        let shared = Arc::new(Shared::new(consumer, limit));
        let (group, member_id) = (&shared.settings.group_id, &shared.member_id);
        let span = debug_span!("share_consumer", group, member = member_id);
        let member = member::run(Arc::clone(&shared)).instrument(span);
        Self {
            member: consumer.background.spawn(member),
            shared,
            drain_ends: None,
        }
    }

    pub(super) fn next_record(&self) -> Option<(Started, ConsumerRecord)> {
        let (mut state, at) = (self.shared.state(), Instant::now());
        if state.error.is_some() || self.drain_ends.is_some_and(|end| at >= end) {
            return None;
        }
        let waiting = state.waiting_records();
        let next = state.start_next();
        if state.waiting_records() < waiting {
            self.shared.changed();
        }
        let (ticket, record) = next?;
        let partition = TopicPartition::new(Arc::clone(&record.topic), record.partition);
        let started = Started {
            ticket,
            partition,
            at,
        };
        Some((started, record))
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.drain_ends.is_some()
    }

    /// Whether another record may start later. Also shows the background thread that the caller's
    /// task still runs.
    pub(super) fn expects_records(&self) -> bool {
        let (mut state, now) = (self.shared.state(), Instant::now());
        state.active_at = now;
        let has_records = state.fetches > 0 || state.waiting_records() > 0;
        state.error.is_none() && self.drain_ends.is_none_or(|end| now < end && has_records)
    }

    /// Resolves when there may be something to do, and often enough to count as active.
    pub(super) async fn changed(&self) {
        let interval = (self.shared.settings.max_poll_interval / 4).min(Duration::from_secs(1));
        drop(tokio::time::timeout(interval, self.shared.wake_run.notified()).await);
    }

    pub(super) fn stop(&mut self) {
        self.drain_ends = Some(Instant::now() + DRAIN_TIMEOUT);
        self.shared.enter(Phase::Draining);
    }

    pub(super) fn finish(&self, started: Started, result: HandlerResult) {
        let outcome = match result.map_err(|error| error.downcast::<NotAccepted>()) {
            Ok(()) => AcknowledgeType::Accept,
            Err(Ok(wanted)) => match *wanted {
                NotAccepted::Release => AcknowledgeType::Release,
                NotAccepted::Reject => AcknowledgeType::Reject,
            },
            Err(Err(source)) => {
                self.shared.fail(RunError::Handler {
                    partition: started.partition,
                    offset: started.ticket.id.offset,
                    source,
                });
                AcknowledgeType::Release
            }
        };
        let is_held = (self.shared.state()).finish(started.ticket, outcome, started.at);
        if !is_held && outcome != AcknowledgeType::Release {
            let message = "a lock ended while its handler ran, so the record is delivered again";
            let (code, message) = (ErrorCode::InvalidRecordState, message.to_owned());
            let error = self.shared.refused("acknowledging", code, message);
            self.shared.state().note_unconfirmed(error);
        }
        self.shared.changed();
    }

    /// Waits for the last acknowledgements, and until the member has left.
    pub(super) fn end(&mut self) -> BoxFuture<'_, Result<(), RunError>> {
        Box::pin(async move {
            self.shared.enter(Phase::Closing);
            if let Err(error) = (&mut self.member).await {
                std::panic::resume_unwind(error.into_panic());
            }
            let mut state = self.shared.state();
            let unconfirmed = state.unconfirmed.take().map(RunError::from);
            state.error.take().or(unconfirmed).map_or(Ok(()), Err)
        })
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.shared.enter(Phase::Closing);
    }
}
