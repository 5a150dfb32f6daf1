//! The transaction coordinator's event loop. Each iteration processes the queued requests and
//! appends the resulting records, then sends responses and markers once those are durable.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use corelog_coordinator::transaction::canary::{Canary, is_planted};
use corelog_coordinator::transaction::{
    Command, Coordinator, ListFilter, RequestContext, Response, TransactionError, TransactionStats,
    TransactionSummary,
};
use corelog_protocol::ProducerId;
use corelog_protocol::kafka::TransactionRecord;
use corelog_runtime::{Alarm, Task, now, oneshot, sleep, spawn};
use corelog_types::{ApiError, TransactionalId};
use futures_util::future::{Either, select};

use super::load::load;
use super::markers::MarkerSender;
use super::{CoordinatorContext, CoordinatorStats, request_context};
use crate::Router;
use crate::coordination::coordinator_log::{
    CoordinatorWriter, Deferred, EventReceiver, Rejectable, ServeExit, encode_error,
};
use crate::state::ShardState;

/// Backoff after a failed request for producer ids.
const PRODUCER_ID_BACKOFF: Duration = Duration::from_secs(1);

type Reply<T> = oneshot::Sender<Result<T, ApiError>>;

pub(super) type StateMachine = Coordinator<Reply<Response>>;

/// A request to the coordinator's task.
pub(super) enum Request {
    Command(TransactionalId, Command, Reply<Response>),
    List(ListFilter, Reply<Vec<TransactionSummary>>),
}

/// A response that is withheld until the current batch is durable.
enum DeferredResponse {
    Command(Reply<Response>, Result<Response, TransactionError>),
    List(Reply<Vec<TransactionSummary>>, Vec<TransactionSummary>),
}

/// The trigger of an event loop iteration.
enum Event {
    Request(Request),
    /// Markers were written, or a timer is due.
    Progress,
    /// The request for a producer id has finished.
    ProducerId(Option<ProducerId>),
    Closed,
}

struct EventLoop<'a> {
    context: &'a CoordinatorContext,
    machine: StateMachine,
    writer: CoordinatorWriter<DeferredResponse>,
    markers: MarkerSender,
    /// The request in flight for a producer id, after the shard's block ran out.
    producer_id_request: Option<Task<Option<ProducerId>>>,
    alarm: Alarm,
}

/// Runs until the coordinator is closed.
pub(super) async fn run(context: CoordinatorContext, requests: EventReceiver<Request>) {
    let has_served = std::cell::Cell::new(false);
    let load = async || load(&context, has_served.get()).await;
    let serve = async |machine, requests: &mut EventReceiver<Request>| {
        has_served.set(true);
        let (shard, partition_and_epoch) = (context.shard.upgrade(), (context.id, context.epoch));
        let Some(markers) = shard.map(|shard| MarkerSender::new(partition_and_epoch, &shard))
        else {
            return ServeExit::Closed;
        };
        let serving = EventLoop {
            context: &context,
            machine,
            writer: CoordinatorWriter::new(
                context.id,
                context.epoch,
                Rc::clone(&context.partition),
            ),
            markers,
            producer_id_request: None,
            alarm: Alarm::default(),
        };
        serving.serve(requests).await
    };
    let what = "transactional ids";
    requests.serve(context.id, what, load, serve).await;
}

impl EventLoop<'_> {
    async fn serve(mut self, requests: &mut EventReceiver<Request>) -> ServeExit {
        // Decisions found by the load are already durable. Send their markers now, since the next
        // append may fail.
        if let Some(shard) = self.context.shard.upgrade() {
            self.markers
                .send(self.machine.take_prepared_transactions(), &Router { shard });
        }
        let mut event = Event::Progress;
        loop {
            let Some(shard) = self.context.shard.upgrade() else {
                return ServeExit::Closed;
            };
            if matches!(event, Event::Closed) {
                self.close().await;
                return ServeExit::Closed;
            }
            if let Err(rejection) = self.run_iteration(event, requests, Router { shard }).await {
                return self.fail_pending(&rejection, requests).await;
            }
            event = self.next(requests).await;
        }
    }

    async fn next(&mut self, requests: &mut EventReceiver<Request>) -> Event {
        let mut request = pin!(requests.next());
        poll_fn(|cx| {
            // Always collect written markers, whichever event starts the iteration.
            let written = self.markers.poll_written(cx);
            if let Some(id_request) = &mut self.producer_id_request
                && let Poll::Ready(id) = Pin::new(id_request).poll(cx)
            {
                self.producer_id_request = None;
                return Poll::Ready(Event::ProducerId(id));
            }
            if let Poll::Ready(request) = request.as_mut().poll(cx) {
                return Poll::Ready(request.map_or(Event::Closed, Event::Request));
            }
            if written.is_ready() {
                return Poll::Ready(Event::Progress);
            }
            let deadlines = [self.machine.next_deadline(), self.markers.next_retry()];
            let deadline = deadlines.into_iter().flatten().min();
            let alarm = self.alarm.poll_until(cx, deadline);
            alarm.map(|()| Event::Progress)
        })
        .await
    }

    /// Runs one iteration. Returns once its records are durable and its responses are sent.
    async fn run_iteration(
        &mut self,
        event: Event,
        requests: &mut EventReceiver<Request>,
        router: Router,
    ) -> Result<(), ApiError> {
        self.decide(event, requests, &router.shard);
        for (reply, result) in self.machine.take_responses() {
            self.writer.defer(DeferredResponse::Command(reply, result));
        }
        let records = self.machine.take_records(now());
        self.write(&records)?;
        if is_planted(Canary::MarkersBeforePrepareIsDurable) {
            self.markers
                .send(self.machine.take_prepared_transactions(), &router);
            // Let the markers overtake the append, as they would on a slow disk.
            sleep(Duration::from_millis(1)).await;
        }
        self.writer.submit().await?;
        self.markers
            .send(self.machine.take_prepared_transactions(), &router);
        self.update_metrics(&router.shard);
        Ok(())
    }

    fn decide(
        &mut self,
        event: Event,
        requests: &mut EventReceiver<Request>,
        shard: &Rc<ShardState>,
    ) {
        let image = shard.image();
        let context = request_context(&image);
        // Markers first, so that requests waiting for them run before new ones.
        while !self.machine.is_full()
            && let Some((id, partition)) = self.markers.take_written()
        {
            self.machine.marker_written(&id, partition, context);
        }
        self.machine.tick(context);
        match event {
            Event::Request(request) => self.handle_request(request, context),
            Event::ProducerId(Some(id)) => self.machine.supply_producer_id(id, context),
            Event::ProducerId(None) | Event::Progress | Event::Closed => {}
        }
        while !self.machine.is_full() {
            if self.machine.wants_producer_id()
                && let Some(id) = shard.take_producer_id()
            {
                self.machine.supply_producer_id(id, context);
            } else if let Some(request) = requests.try_next() {
                self.handle_request(request, context);
            } else {
                break;
            }
        }
        if self.machine.wants_producer_id() && self.producer_id_request.is_none() {
            self.producer_id_request = Some(spawn(request_producer_id(Rc::clone(shard))));
        }
    }

    fn handle_request(&mut self, request: Request, context: RequestContext<'_>) {
        match request {
            Request::Command(id, command, reply) => {
                self.machine.handle(id, command, reply, context)
            }
            Request::List(scope, reply) => self
                .writer
                .defer(DeferredResponse::List(reply, self.machine.list(scope))),
        }
    }

    fn write(&mut self, records: &[TransactionRecord]) -> Result<(), ApiError> {
        records.iter().try_for_each(|record| {
            let (key, value) = record.encode().map_err(encode_error)?;
            self.writer.write(&key, value.as_deref())
        })
    }

    fn update_metrics(&mut self, shard: &ShardState) {
        let TransactionStats {
            commits,
            aborts,
            timeouts,
            fenced,
            evicted_ids,
            rejected_ids,
        } = self.machine.take_stats();
        shard
            .coordinators
            .transactions()
            .id_limit_warnings
            .record(evicted_ids, rejected_ids);
        let metrics = &shard.metrics;
        metrics.transactions_committed.add(commits);
        metrics.transactions_aborted.add(aborts);
        metrics.transactions_timed_out.add(timeouts);
        metrics.transactions_fenced.add(fenced);
        self.context.stats.set(CoordinatorStats {
            ids: self.machine.transactional_id_count() as u64,
            open: self.machine.open_transactions() as u64,
            oldest_prepare_at: self.machine.oldest_prepare_at(),
        });
    }

    /// Persists completed transactions, so that the next load need not resend their markers.
    async fn close(mut self) {
        let records = self.machine.take_records_on_close(now());
        if self.write(&records).is_ok() {
            // Best effort: on failure the markers are merely resent.
            let _ = self.writer.submit().await;
        }
    }

    /// Fails all pending requests, and delays the reload until no marker is in flight.
    async fn fail_pending(
        self,
        cause: &ApiError,
        requests: &mut EventReceiver<Request>,
    ) -> ServeExit {
        let rejection = self.writer.fail_pending(cause);
        for reply in self.machine.into_replies() {
            let _ = reply.send(Err(rejection.clone()));
        }
        let reject_all = async {
            while let Some(request) = requests.next().await {
                request.reject(&rejection);
            }
        };
        match select(pin!(self.markers.drain()), pin!(reject_all)).await {
            Either::Left(_) => ServeExit::NeedsReload,
            Either::Right(_) => ServeExit::Closed,
        }
    }
}

async fn request_producer_id(shard: Rc<ShardState>) -> Option<ProducerId> {
    match shard.next_producer_id().await {
        Ok(id) => Some(id),
        Err(rejection) => {
            let reason = rejection.message;
            tracing::warn!("a transactional id waits for a new producer id: {reason}");
            sleep(PRODUCER_ID_BACKOFF).await;
            None
        }
    }
}

impl Deferred for DeferredResponse {
    fn release(self) {
        match self {
            Self::Command(reply, result) => drop(reply.send(result.map_err(ApiError::from))),
            Self::List(reply, ids) => drop(reply.send(Ok(ids))),
        }
    }
}

impl Rejectable for DeferredResponse {
    fn reject(self, rejection: &ApiError) {
        match self {
            Self::Command(reply, _) => drop(reply.send(Err(rejection.clone()))),
            Self::List(reply, _) => drop(reply.send(Err(rejection.clone()))),
        }
    }
}

impl Rejectable for Request {
    fn reject(self, rejection: &ApiError) {
        match self {
            Self::Command(.., reply) => drop(reply.send(Err(rejection.clone()))),
            Self::List(_, reply) => drop(reply.send(Err(rejection.clone()))),
        }
    }
}
