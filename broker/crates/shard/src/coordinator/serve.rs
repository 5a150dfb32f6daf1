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
    Answer, Command, Coordinator, Decision, Moment, group_of,
};
use corelog_protocol::kafka::GroupRecord;
use corelog_runtime::{Alarm, Instant, now, unix_millis};
use corelog_types::{GroupId, Refusal};

use super::Environment;
use super::counts::{Cause, count};
use super::load::load;
use super::parked::{Parked, ParkedHeartbeat};
use super::request::{Held, Reply, Request};
use super::transactions::Transactions;
use crate::ledger::{End, Ledger, Refusable, Requests, unavailable, unwritable};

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

struct Serving<'a> {
    environment: &'a Environment,
    machine: Coordinator,
    ledger: Ledger<Held>,
    /// Transactional requests, which are processed last in each iteration.
    last: VecDeque<Request>,
    transactions: Transactions,
    parked: Parked,
    /// Classic-protocol JoinGroup and SyncGroup requests that wait for other members.
    waiting: BTreeMap<Token, Reply<Answer>>,
    /// The topic metadata used in the last iteration.
    topics: Rc<Topics>,
    alarm: Alarm,
    /// Set after a timer event, so that timers and requests alternate and neither starves.
    requests_first: bool,
}

/// Runs until the coordinator is closed. Later requests fail with NOT_COORDINATOR.
pub(super) async fn run(environment: Environment, requests: Requests<Request>) {
    let environment = &environment;
    let serve = async |machine, requests: &mut Requests<Request>| {
        let serving = Serving {
            environment,
            machine,
            ledger: Ledger::new(
                environment.id,
                environment.epoch,
                Rc::clone(&environment.partition),
            ),
            last: VecDeque::new(),
            transactions: Transactions::new(),
            parked: Parked::default(),
            waiting: BTreeMap::new(),
            topics: Rc::default(),
            alarm: Alarm::default(),
            requests_first: false,
        };
        serving.serve(requests).await
    };
    let load = async || load(environment).await;
    requests.serve(environment.id, "groups", load, serve).await;
}

impl Serving<'_> {
    async fn serve(mut self, requests: &mut Requests<Request>) -> End {
        loop {
            let event = self.next(requests).await;
            self.requests_first = matches!(event, Event::Time);
            let decided = match event {
                Event::Request(request) => self.turn(request, requests),
                Event::Time => self.tick(),
                Event::Closed => return End::Closed,
            };
            let recorded = match decided {
                Ok(()) => self.record().await,
                Err(refusal) => Err(refusal),
            };
            if let Err(refusal) = recorded {
                self.give_up(&refusal);
                return End::Broken;
            }
        }
    }

    async fn next(&mut self, requests: &mut Requests<Request>) -> Event {
        if requests.is_closed() {
            return Event::Closed;
        }
        let alarm = &mut self.alarm;
        let requests_first = self.requests_first;
        let has_disturbed = self.parked.has_disturbed();
        let deadlines = [self.machine.next_deadline(), self.parked.next_end()];
        let deadline = deadlines.into_iter().flatten().min();
        let mut request = pin!(requests.next());
        poll_fn(|context| {
            let is_time = has_disturbed || alarm.poll_until(context, deadline).is_ready();
            if is_time && !requests_first {
                return Poll::Ready(Event::Time);
            }
            match request.as_mut().poll(context) {
                Poll::Ready(request) => Poll::Ready(request.map_or(Event::Closed, Event::Request)),
                Poll::Pending if is_time => Poll::Ready(Event::Time),
                Poll::Pending => Poll::Pending,
            }
        })
        .await
    }

    /// Returns the current topic metadata, and informs the state machine of deleted topics.
    fn topics(&mut self) -> Result<Rc<Topics>, Refusal> {
        let Some(topics) = self.environment.topics() else {
            return Err(unavailable("the shard is gone"));
        };
        if topics.version() != self.topics.version() {
            if topics.lack_some_of(&self.topics) {
                self.machine.topics_gone(now());
            }
            self.topics = Rc::clone(&topics);
        }
        Ok(topics)
    }

    /// Processes `first` and the requests queued behind it, until the batch is full.
    fn turn(&mut self, first: Request, requests: &mut Requests<Request>) -> Result<(), Refusal> {
        let topics = self.topics()?;
        let mut next = Some(first);
        while let Some(request) = next {
            match request.is_of_a_transaction() {
                true => self.last.push_back(request),
                false => self.take(request, &topics)?,
            }
            next = match self.ledger.is_full() {
                true => None,
                false => requests.try_next(),
            };
        }
        self.tell(&topics)?;
        while let Some(request) = self.last.pop_front() {
            self.take(request, &topics)?;
        }
        Ok(())
    }

    fn take(&mut self, request: Request, topics: &Topics) -> Result<(), Refusal> {
        match request {
            Request::Command {
                group_id,
                command: Command::Heartbeat(heartbeat),
                patience,
                reply,
            } => {
                self.environment.metrics.group_heartbeats.increment();
                // A new heartbeat completes the member's parked one.
                let before = self.parked.take(&group_id, &heartbeat.member_id);
                if let Some(before) = before {
                    self.ledger.hold(before.into());
                }
                let until = now() + patience;
                self.heartbeat(&group_id, heartbeat, until, reply, topics)?;
            }
            Request::Command {
                group_id,
                command,
                patience: _,
                reply,
            } => self.command(&group_id, command, reply, topics)?,
            Request::EndTransaction { marker, reply } => {
                self.transactions
                    .add_marker(marker, reply, &self.machine, self.environment)
            }
            Request::List { reply } => self.ledger.hold(Held::List(reply, self.machine.list())),
            Request::Committed { most, reply } => {
                let committed = self.machine.all_committed(topics, most);
                self.ledger.hold(Held::Committed(reply, committed));
            }
        }
        Ok(())
    }

    /// Processes any command other than a heartbeat.
    fn command(
        &mut self,
        group_id: &GroupId,
        command: Command,
        reply: Reply<Answer>,
        topics: &Topics,
    ) -> Result<(), Refusal> {
        if let Command::CommitInTransaction {
            producer, sender, ..
        } = &command
            && let Err(refusal) = self.transactions.admit(*producer, sender, self.environment)
        {
            let _ = reply.send(Err(refusal));
            return Ok(());
        }
        let (moves_members, producer) = (command.moves_members(), command.producer());
        let decision = self.machine.handle(group_id, command, &moment(topics));
        if moves_members && !decision.records.is_empty() {
            self.parked.disturb(group_id);
        }
        let offsets = &decision.in_transaction;
        match (decision.result, producer) {
            (_, Some(producer)) if !offsets.is_empty() => {
                count(offsets, Cause::Somebody, &self.environment.metrics);
                self.transactions.add_offsets(producer, offsets, reply)?;
            }
            (Ok(Answer::Later(token)), _) => drop(self.waiting.insert(token, reply)),
            (result, _) => self.ledger.hold(Held::Command(reply, result)),
        }
        self.hold_released();
        self.stage(&decision.records, Cause::Somebody)
    }

    /// Adds the JoinGroup and SyncGroup responses that became ready to this iteration's responses.
    fn hold_released(&mut self) {
        for (token, result) in self.machine.take_released() {
            if let Some(reply) = self.waiting.remove(&token) {
                self.ledger.hold(Held::Command(reply, result));
            }
        }
    }

    /// Processes a heartbeat. If its member has no update, parks it, at most until `until`.
    fn heartbeat(
        &mut self,
        group_id: &GroupId,
        heartbeat: Heartbeat,
        until: Instant,
        reply: Reply<Answer>,
        topics: &Topics,
    ) -> Result<(), Refusal> {
        let moment = moment(topics);
        let command = Command::Heartbeat(heartbeat.clone());
        let decision = self.machine.handle(group_id, command, &moment);
        self.hold_released();
        if !decision.records.is_empty() {
            self.parked.disturb(group_id);
        }
        match nothing_to_tell(&heartbeat, &decision) {
            Some(answer) if until > moment.now => {
                // Parking it any longer would risk a session timeout.
                let longest = moment.now + answer.heartbeat_interval;
                let parked = ParkedHeartbeat {
                    answer: answer.clone(),
                    heartbeat,
                    until: until.min(longest),
                    reply,
                };
                self.parked.park(group_id, parked);
            }
            _ => self.ledger.hold(Held::Command(reply, decision.result)),
        }
        self.stage(&decision.records, Cause::Somebody)
    }

    /// Reprocesses the parked heartbeats whose members have an update.
    fn tell(&mut self, topics: &Topics) -> Result<(), Refusal> {
        while !self.ledger.is_full() {
            let machine = &self.machine;
            let has_news = |group: &GroupId, member: &_| machine.has_news(group, member);
            let Some((group_id, parked)) = self.parked.take_with_news(has_news) else {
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

    fn tick(&mut self) -> Result<(), Refusal> {
        let topics = self.topics()?;
        let moment = moment(&topics);
        while let Some(ended) = self.parked.take_ended(moment.now) {
            self.ledger.hold(Held::from(ended));
        }
        let records = self.machine.tick(&moment);
        self.hold_released();
        for group_id in records.iter().filter_map(group_of) {
            self.parked.disturb(&group_id);
        }
        self.stage(&records, Cause::Time)?;
        self.tell(&topics)
    }

    fn stage(&mut self, records: &[GroupRecord], cause: Cause) -> Result<(), Refusal> {
        count(records, cause, &self.environment.metrics);
        for record in records {
            let (key, value) = record.encode().map_err(unwritable)?;
            self.ledger.write(&key, value.as_deref())?;
        }
        Ok(())
    }

    /// Appends this iteration's records, and responds once they are durable.
    async fn record(&mut self) -> Result<(), Refusal> {
        let present = &self.environment.present;
        present.groups.set(self.machine.groups());
        present.waiting_heartbeats.set(self.parked.len());
        let batch = self.ledger.submit();
        let under_way = self.transactions.submit(self.environment);
        under_way.finish(batch, &mut self.machine).await?;
        // A marker may have removed the last state of a group.
        present.groups.set(self.machine.groups());
        Ok(())
    }

    /// Fails all pending requests, since their results may never become durable.
    fn give_up(self, cause: &Refusal) {
        let refusal = self.ledger.give_up(cause);
        self.transactions.refuse(&refusal);
        for request in self.last {
            request.refuse(&refusal);
        }
        for reply in self.waiting.into_values() {
            let _ = reply.send(Err(refusal.clone()));
        }
    }
}

impl Environment {
    fn topics(&self) -> Option<Rc<Topics>> {
        Some(self.shard.upgrade()?.topics())
    }
}

/// Returns the heartbeat's response if it changes nothing for the member.
fn nothing_to_tell<'a>(
    heartbeat: &Heartbeat,
    decision: &'a Decision,
) -> Option<&'a HeartbeatReply> {
    match &decision.result {
        Ok(Answer::Heartbeat(reply)) => {
            let goes_on = heartbeat.epoch == HeartbeatEpoch::At(reply.member_epoch);
            let is_told = reply.assignment.is_some() || !decision.records.is_empty();
            (goes_on && !is_told).then_some(reply)
        }
        _ => None,
    }
}

fn moment(topics: &Topics) -> Moment<'_> {
    Moment {
        now: now(),
        unix_millis: unix_millis(),
        topics,
    }
}
