//! The group coordinator's event loop. Each iteration processes the queued requests or due timers,
//! appends the resulting records, and responds once they are durable.

use std::collections::{BTreeMap, VecDeque};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use corelog_coordinator::group::classic::Token;
use corelog_coordinator::group::consumer::{Heartbeat, HeartbeatEpoch, HeartbeatReply, Topics};
use corelog_coordinator::group::coordinator::{
    Command, Coordinator, Decision, RequestContext, Response, group_of,
};
use corelog_protocol::kafka::GroupRecord;
use corelog_runtime::{Alarm, Instant, expiry_millis, now, unix_millis};
use corelog_types::{ApiError, GroupId};

use super::CoordinatorContext;
use super::backup::PAGE_OFFSETS;
use super::counts::{Cause, count};
use super::load::load;
use super::parked::{ParkedHeartbeat, ParkedHeartbeats};
use super::request::{DeferredResponse, Reply, Request};
use super::transactions::TransactionAppends;
use crate::coordination::coordinator_log::{
    CoordinatorWriter, EventReceiver, Rejectable, ServeExit, encode_error, unavailable,
};

#[allow(
    clippy::large_enum_variant,
    reason = "there is one at a time, and its request moves on at once"
)]
enum Event {
    Request(Request),
    /// A timer is due, or parked heartbeats need checking.
    Time,
    Closed,
}

struct EventLoop<'a> {
    context: &'a CoordinatorContext,
    machine: Coordinator,
    writer: CoordinatorWriter<DeferredResponse>,
    /// Transactional requests, which are processed last in each iteration.
    last: VecDeque<Request>,
    transactions: TransactionAppends,
    parked: ParkedHeartbeats,
    /// Classic-protocol JoinGroup and SyncGroup requests that wait for other members.
    waiting: BTreeMap<Token, Reply<Response>>,
    /// The topic metadata used in the last iteration.
    topics: Rc<Topics>,
    alarm: Alarm,
    /// Set after a timer event, so that timers and requests alternate and neither starves.
    requests_first: bool,
}

/// Runs until the coordinator is closed. Later requests fail with NOT_COORDINATOR.
pub(super) async fn run(context: CoordinatorContext, requests: EventReceiver<Request>) {
    let context = &context;
    let serve = async |machine, requests: &mut EventReceiver<Request>| {
        let serving = EventLoop {
            context,
            machine,
            writer: CoordinatorWriter::new(
                context.id,
                context.epoch,
                Rc::clone(&context.partition),
            ),
            last: VecDeque::new(),
            transactions: TransactionAppends::new(),
            parked: ParkedHeartbeats::default(),
            waiting: BTreeMap::new(),
            topics: Rc::default(),
            alarm: Alarm::default(),
            requests_first: false,
        };
        serving.serve(requests).await
    };
    let load = async || load(context).await;
    requests.serve(context.id, "groups", load, serve).await;
}

impl EventLoop<'_> {
    async fn serve(mut self, requests: &mut EventReceiver<Request>) -> ServeExit {
        loop {
            let event = self.next(requests).await;
            self.requests_first = matches!(event, Event::Time);
            let decided = match event {
                Event::Request(request) => self.run_iteration(request, requests),
                Event::Time => self.tick(),
                Event::Closed => return ServeExit::Closed,
            };
            let recorded = match decided {
                Ok(()) => self.record().await,
                Err(rejection) => Err(rejection),
            };
            if let Err(rejection) = recorded {
                self.fail_pending(&rejection);
                return ServeExit::NeedsReload;
            }
        }
    }

    async fn next(&mut self, requests: &mut EventReceiver<Request>) -> Event {
        if requests.is_closed() {
            return Event::Closed;
        }
        let alarm = &mut self.alarm;
        let requests_first = self.requests_first;
        let has_changed_groups = self.parked.has_changed_groups();
        let deadlines = [self.machine.next_deadline(), self.parked.next_end()];
        let deadline = deadlines.into_iter().flatten().min();
        let mut request = pin!(requests.next());
        poll_fn(|cx| {
            let is_time = has_changed_groups || alarm.poll_until(cx, deadline).is_ready();
            if is_time && !requests_first {
                return Poll::Ready(Event::Time);
            }
            match request.as_mut().poll(cx) {
                Poll::Ready(request) => Poll::Ready(request.map_or(Event::Closed, Event::Request)),
                Poll::Pending if is_time => Poll::Ready(Event::Time),
                Poll::Pending => Poll::Pending,
            }
        })
        .await
    }

    /// Returns the current topic metadata, and informs the state machine of deleted topics.
    fn topics(&mut self) -> Result<Rc<Topics>, ApiError> {
        let Some(topics) = self.context.topics() else {
            return Err(unavailable("the coordinator's shard has stopped"));
        };
        if topics.version() != self.topics.version() {
            if topics.has_deletions_since(&self.topics) {
                self.machine.topics_deleted(now());
            }
            self.topics = Rc::clone(&topics);
        }
        Ok(topics)
    }

    /// Processes `first` and the requests queued behind it, until the batch is full.
    fn run_iteration(
        &mut self,
        first: Request,
        requests: &mut EventReceiver<Request>,
    ) -> Result<(), ApiError> {
        let topics = self.topics()?;
        let mut next = Some(first);
        while let Some(request) = next {
            match request.is_of_a_transaction() {
                true => self.last.push_back(request),
                false => self.take(request, &topics)?,
            }
            next = match self.writer.is_full() {
                true => None,
                false => requests.try_next(),
            };
        }
        self.complete_heartbeats(&topics)?;
        while let Some(request) = self.last.pop_front() {
            self.take(request, &topics)?;
        }
        Ok(())
    }

    fn take(&mut self, request: Request, topics: &Topics) -> Result<(), ApiError> {
        match request {
            Request::Command {
                group_id,
                command: Command::Heartbeat(heartbeat),
                max_wait,
                reply,
            } => {
                self.context.metrics.group_heartbeats.increment();
                // A new heartbeat completes the member's parked one.
                let before = self.parked.take(&group_id, &heartbeat.member_id);
                if let Some(before) = before {
                    self.writer.defer(before.into());
                }
                let until = now() + max_wait;
                self.heartbeat(&group_id, heartbeat, until, reply, topics)?;
            }
            Request::Command {
                group_id,
                command,
                max_wait: _,
                reply,
            } => self.command(&group_id, command, reply, topics)?,
            Request::EndTransaction { marker, reply } => {
                self.transactions
                    .add_marker(marker, reply, &self.machine, self.context)
            }
            Request::List { reply } => self
                .writer
                .defer(DeferredResponse::List(reply, self.machine.list())),
            Request::CommittedPage { after, reply } => {
                let page = self.machine.committed_page(topics, after, PAGE_OFFSETS);
                self.writer
                    .defer(DeferredResponse::CommittedPage(reply, page));
            }
            Request::ShareOffsets { most, reply } => {
                let offsets = self.machine.all_share_offsets(topics, most);
                self.writer
                    .defer(DeferredResponse::ShareOffsets(reply, offsets));
            }
            Request::Committed { most, reply } => {
                let committed = self.machine.all_committed(topics, most);
                self.writer
                    .defer(DeferredResponse::Committed(reply, committed));
            }
        }
        Ok(())
    }

    /// Processes any command other than a heartbeat.
    fn command(
        &mut self,
        group_id: &GroupId,
        command: Command,
        reply: Reply<Response>,
        topics: &Topics,
    ) -> Result<(), ApiError> {
        if let Command::CommitInTransaction {
            producer,
            txn_producer,
            ..
        } = &command
            && let Err(rejection) = self
                .transactions
                .admit(*producer, txn_producer, self.context)
        {
            let _ = reply.send(Err(rejection));
            return Ok(());
        }
        let (changes_membership, producer) = (command.changes_membership(), command.producer());
        let decision = self
            .machine
            .handle(group_id, command, &request_context(topics));
        if changes_membership && !decision.records.is_empty() {
            self.parked.mark_changed(group_id);
        }
        let offsets = &decision.in_transaction;
        match (decision.result, producer) {
            (_, Some(producer)) if !offsets.is_empty() => {
                count(offsets, Cause::Client, &self.context.metrics);
                self.transactions.add_offsets(producer, offsets, reply)?;
            }
            (Ok(Response::Deferred(token)), _) => drop(self.waiting.insert(token, reply)),
            (result, _) => self.writer.defer(DeferredResponse::Command(reply, result)),
        }
        self.hold_released();
        if let Some(record) = decision.share_group {
            let (key, value) = record.encode();
            self.writer.write(&key, value.as_deref())?;
        }
        self.stage(&decision.records, Cause::Client)
    }

    /// Adds the JoinGroup and SyncGroup responses that became ready to this iteration's responses.
    fn hold_released(&mut self) {
        for (token, result) in self.machine.take_released() {
            if let Some(reply) = self.waiting.remove(&token) {
                self.writer.defer(DeferredResponse::Command(reply, result));
            }
        }
    }

    /// Processes a heartbeat. If its member has no update, parks it, at most until `until`.
    fn heartbeat(
        &mut self,
        group_id: &GroupId,
        heartbeat: Heartbeat,
        until: Instant,
        reply: Reply<Response>,
        topics: &Topics,
    ) -> Result<(), ApiError> {
        let context = request_context(topics);
        let command = Command::Heartbeat(heartbeat.clone());
        let decision = self.machine.handle(group_id, command, &context);
        self.hold_released();
        if !decision.records.is_empty() {
            self.parked.mark_changed(group_id);
        }
        match unchanged_response(&heartbeat, &decision) {
            Some(response) if until > context.now => {
                // Parking it any longer would risk a session timeout.
                let longest = context.now + response.heartbeat_interval;
                let parked = ParkedHeartbeat {
                    response: response.clone(),
                    heartbeat,
                    until: until.min(longest),
                    reply,
                };
                self.parked.park(group_id, parked);
            }
            _ => self
                .writer
                .defer(DeferredResponse::Command(reply, decision.result)),
        }
        self.stage(&decision.records, Cause::Client)
    }

    /// Reprocesses the parked heartbeats whose members have an update.
    fn complete_heartbeats(&mut self, topics: &Topics) -> Result<(), ApiError> {
        while !self.writer.is_full() {
            let machine = &self.machine;
            let has_update = |group: &GroupId, member: &_| machine.has_update(group, member);
            let Some((group_id, parked)) = self.parked.take_with_update(has_update) else {
                break;
            };
            // A heartbeat from a closed connection must not renew the session.
            if !parked.reply.is_closed() {
                let ParkedHeartbeat {
                    heartbeat,
                    until,
                    reply,
                    ..
                } = parked;
                self.heartbeat(&group_id, heartbeat, until, reply, topics)?;
            }
        }
        Ok(())
    }

    fn tick(&mut self) -> Result<(), ApiError> {
        let topics = self.topics()?;
        let context = request_context(&topics);
        while let Some(ended) = self.parked.take_ended(context.now) {
            self.writer.defer(DeferredResponse::from(ended));
        }
        let records = self.machine.tick(&context);
        self.hold_released();
        for group_id in records.iter().filter_map(group_of) {
            self.parked.mark_changed(&group_id);
        }
        self.stage(&records, Cause::Time)?;
        self.complete_heartbeats(&topics)
    }

    fn stage(&mut self, records: &[GroupRecord], cause: Cause) -> Result<(), ApiError> {
        count(records, cause, &self.context.metrics);
        for record in records {
            let (key, value) = record.encode().map_err(encode_error)?;
            self.writer.write(&key, value.as_deref())?;
        }
        Ok(())
    }

    /// Appends this iteration's records, and responds once they are durable.
    async fn record(&mut self) -> Result<(), ApiError> {
        let stats = &self.context.stats;
        stats.groups.set(self.machine.groups());
        stats.waiting_heartbeats.set(self.parked.len());
        let batch = self.writer.submit();
        let in_flight = self.transactions.submit(self.context);
        in_flight.finish(batch, &mut self.machine).await?;
        // A marker may have removed the last state of a group.
        stats.groups.set(self.machine.groups());
        Ok(())
    }

    /// Fails all pending requests, since their results may never become durable.
    fn fail_pending(self, cause: &ApiError) {
        let rejection = self.writer.fail_pending(cause);
        self.transactions.reject(&rejection);
        for request in self.last {
            request.reject(&rejection);
        }
        for reply in self.waiting.into_values() {
            let _ = reply.send(Err(rejection.clone()));
        }
    }
}

impl CoordinatorContext {
    fn topics(&self) -> Option<Rc<Topics>> {
        Some(self.shard.upgrade()?.topics())
    }
}

/// Returns the heartbeat's response if it changes nothing for the member.
fn unchanged_response<'a>(
    heartbeat: &Heartbeat,
    decision: &'a Decision,
) -> Option<&'a HeartbeatReply> {
    match &decision.result {
        Ok(Response::Heartbeat(reply)) => {
            let is_same_epoch = heartbeat.epoch == HeartbeatEpoch::At(reply.member_epoch);
            let has_changes = reply.assignment.is_some() || !decision.records.is_empty();
            (is_same_epoch && !has_changes).then_some(reply)
        }
        _ => None,
    }
}

fn request_context(topics: &Topics) -> RequestContext<'_> {
    RequestContext {
        now: now(),
        unix_millis: unix_millis(),
        expiry_millis: expiry_millis(),
        topics,
    }
}
