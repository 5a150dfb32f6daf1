//! The part of a run that does not depend on the handler's type.

use std::sync::Arc;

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

pub(super) struct Run {
    shared: Arc<Shared>,
    member: JoinHandle<()>,
    /// Set once the run only handles what it has fetched. Releasing those records would use up one of
    /// their deliveries, and after a few runs they would be rejected without any handler's call.
    result: Option<Result<(), RunError>>,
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
            result: None,
        }
    }

    pub(super) fn next_record(&self) -> Option<(Started, ConsumerRecord)> {
        let (mut state, at) = (self.shared.state(), Instant::now());
        if state.phase == Phase::Closing {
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
        self.result.is_some()
    }

    /// Whether another record may start later. Also shows the background thread that the caller's
    /// task still runs.
    pub(super) fn expects_records(&self) -> bool {
        let mut state = self.shared.state();
        state.active_at = Instant::now();
        match state.phase {
            Phase::Fetching => true,
            Phase::Draining => state.fetches > 0 || state.waiting_records() > 0,
            Phase::Closing => false,
        }
    }

    /// Resolves when there may be something to do, and often enough to count as active.
    pub(super) async fn changed(&self) {
        let interval = self.shared.settings.max_poll_interval / 4;
        drop(tokio::time::timeout(interval, self.shared.wake_run.notified()).await);
    }

    /// The first error is the run's result.
    pub(super) fn stop(&mut self, result: Result<(), RunError>) {
        if !matches!(self.result, Some(Err(_))) {
            self.result = Some(result);
        }
        self.shared.enter(Phase::Draining);
    }

    pub(super) fn finish(&mut self, started: Started, result: HandlerResult) {
        let outcome = match result.map_err(|error| error.downcast::<NotAccepted>()) {
            Ok(()) => AcknowledgeType::Accept,
            Err(Ok(wanted)) => match *wanted {
                NotAccepted::Release => AcknowledgeType::Release,
                NotAccepted::Reject => AcknowledgeType::Reject,
            },
            Err(Err(source)) => {
                self.stop(Err(RunError::Handler {
                    partition: started.partition,
                    offset: started.ticket.id.offset,
                    source,
                }));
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
            let failure = state.error.take().or(state.unconfirmed.take());
            let result = self.result.take().unwrap_or(Ok(()));
            result.and(failure.map_or(Ok(()), |it| Err(it.into())))
        })
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.shared.enter(Phase::Closing);
    }
}
