//! The follower's end of a replication stream: one task that connects to the leader, dispatches
//! replica batches to their partitions, and sends reports. It reconnects as long as it has
//! partitions.

mod pacing;

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_peer::{Stream, StreamReader, StreamWriter};
use corelog_protocol::LeaderEpoch;
use corelog_runtime::{Alarm, Instant, Notify, now, sleep, timeout, yield_now};
use corelog_types::{FieldReader, TopicPartition};

use super::first_of;
use super::follower_sessions::FollowerSessions;
use super::following::{FollowerLinks, Route};
use super::messages::{
    EndReason, FollowerFrameHeader, LeaderMessage, Priority, StreamError, StreamHandshake, cost,
};
use super::throttle::ThrottleSide;
use crate::partition::{Batches, ChangeQueue, Partition, ReplicaBatch};

/// Initial and maximum reconnect backoff. It doubles after each failure.
const BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
const _: () = assert!(BACKOFF.as_millis() <= MAX_BACKOFF.as_millis());
/// How long a connection without partitions stays open, in case leadership returns or a replica
/// falls behind again.
const LINGER: Duration = Duration::from_secs(5);
/// A non-empty frame's timestamp gets a dedicated echo only if it is this much newer than the last
/// one echoed.
const ECHO_INTERVAL_NANOS: u64 = 200_000_000;
/// Bytes received before yielding to the shard's other tasks.
const YIELD_BYTES: usize = 256 << 10;
/// The leader gets one window of credit for each such part of the round trip, so that distance does
/// not lower the rate that credit allows: 2 GB/s for a window of 8 MiB.
const ROUND_TRIP_PER_WINDOW: Duration = Duration::from_millis(4);
const MAX_WINDOWS: u32 = 16;

pub(super) struct LeaderLink {
    following: Rc<FollowerLinks>,
    route: Route,
    follower_sessions: RefCell<FollowerSessions>,
    changed: Rc<ChangeQueue>,
    /// `added` shortens the backoff, since a new partition suggests that the leader is up.
    /// `interrupted` ends the connection.
    added: Notify,
    interrupted: Notify,
}

/// State shared by a connection's read and write halves.
#[derive(Default)]
struct ConnectionState {
    stamp: Cell<Option<u64>>,
    echoed: Cell<Option<u64>>,
    /// The leader's remaining credit.
    credit: Cell<i64>,
    has_reported: Cell<bool>,
    is_report_due: Cell<bool>,
}

impl LeaderLink {
    pub(super) fn new(following: Rc<FollowerLinks>, route: Route) -> Rc<Self> {
        let changed = Rc::<ChangeQueue>::default();
        Rc::new(Self {
            follower_sessions: RefCell::new(FollowerSessions::new(
                Rc::clone(&following),
                Rc::clone(&changed),
                route.2,
            )),
            following,
            route,
            changed,
            added: Notify::new(),
            interrupted: Notify::new(),
        })
    }

    pub(super) fn add(&self, id: TopicPartition, partition: Rc<Partition>, epoch: LeaderEpoch) {
        self.follower_sessions
            .borrow_mut()
            .add(id, partition, epoch);
        self.added.notify_waiters();
    }

    pub(super) fn remove(&self, id: TopicPartition) {
        self.follower_sessions.borrow_mut().remove(id);
    }

    pub(super) fn is_agreed(&self, id: TopicPartition) -> bool {
        self.follower_sessions.borrow().is_agreed(id)
    }

    fn follow_moved_leaders(&self) {
        let ended = self.follower_sessions.borrow_mut().take_ended_for_move();
        for id in ended {
            self.following.follow_moved_leader(id);
        }
    }

    pub(super) fn interrupt(&self) {
        self.interrupted.notify_waiters();
    }

    pub(super) async fn run(self: Rc<Self>) {
        let (context, (leader, shard, _)) = (&self.following.context, self.route);
        let mut pause = BACKOFF;
        while !self.follower_sessions.borrow().is_empty() {
            let began = now();
            match context.parts.peers.open_stream(leader, shard).await {
                Ok(stream) => {
                    context.lost_leaders.borrow_mut().forget(leader);
                    let Err(ended) = self.run_connection(stream).await;
                    self.follower_sessions.borrow_mut().connection_ended();
                    self.follow_moved_leaders();
                    if matches!(ended, StreamError::Retired) {
                        continue;
                    }
                    context.lost_leaders.borrow_mut().record(leader, now());
                    context.metrics().replication_streams_broken.increment();
                    context.warn(format_args!(
                        "the stream from broker {leader} has ended: {ended}"
                    ));
                    if began.elapsed() > MAX_BACKOFF {
                        pause = BACKOFF;
                    }
                }
                Err(error) => tracing::debug!(%leader, %error, "cannot connect to the leader"),
            }
            sleep(BACKOFF).await;
            let _ = timeout(pause - BACKOFF, self.added.notified()).await;
            pause = MAX_BACKOFF.min(pause * 2);
        }
        self.following.retire(self.route);
    }

    /// The flow control window of a short link.
    fn window(&self) -> u32 {
        let for_priority: u32 = match self.route.2 {
            Priority::InSync => 8 << 20,
            Priority::CatchUp => 4 << 20,
            Priority::Throttled => 1 << 20,
        };
        // Anything beyond the receive budget would only pile up in socket buffers.
        for_priority.min(
            self.following
                .budget
                .per_leader
                .try_into()
                .unwrap_or(u32::MAX),
        )
    }

    /// The leader's credit when everything it sent has been appended. What exceeds one window is
    /// for bytes in transit: the receive budget still bounds what is read from the socket.
    fn full_credit(&self, round_trip: Duration) -> u32 {
        let windows = match self.route.2 {
            Priority::InSync | Priority::CatchUp => {
                round_trip.div_duration_f32(ROUND_TRIP_PER_WINDOW) as u32
            }
            Priority::Throttled => 1,
        };
        self.window() * windows.clamp(1, MAX_WINDOWS)
    }

    async fn run_connection(&self, stream: Stream) -> Result<Infallible, StreamError> {
        let exchange = ConnectionState::default();
        let credit = self.full_credit(stream.round_trip);
        exchange.credit.set(credit.into());
        // Keep sending keepalives while a large frame is being received.
        let silence = stream.reader.silence(|| {
            if !exchange.has_reported.take() {
                exchange.is_report_due.set(true);
                self.changed.notify();
            }
        });
        let interrupted = self.interrupted.notified();
        let ended = first_of(async { silence.await.into() }, async {
            interrupted.await;
            StreamError::Retired
        });
        let (read, write) = (
            self.read(stream.reader, &exchange),
            self.write(stream.writer, credit, &exchange),
        );
        first_of(first_of(read, write), async { Err(ended.await) }).await
    }

    async fn read(
        &self,
        mut reader: StreamReader,
        exchange: &ConnectionState,
    ) -> Result<Infallible, StreamError> {
        let mut bytes_since_yield = 0;
        loop {
            let frame = reader.next().await?;
            let fields = &mut FieldReader::new(&frame);
            exchange
                .stamp
                .set(Some(fields.u64().ok_or(StreamError::Unreadable)?));
            // Echo an empty frame immediately: the leader may be waiting for a confirmation.
            if fields.rest().is_empty() {
                exchange.is_report_due.set(true);
                self.changed.notify();
            }
            while !fields.rest().is_empty() {
                match LeaderMessage::read(fields).ok_or(StreamError::Unreadable)? {
                    (number, LeaderMessage::ReplicaBatch(replica_batch)) => {
                        let cost = cost(replica_batch.batches as usize);
                        if exchange.credit.replace(exchange.credit.get() - cost as i64) <= 0 {
                            return Err(StreamError::CreditExceeded);
                        }
                        self.receive(number, replica_batch, &mut reader).await?;
                        bytes_since_yield += cost;
                    }
                    (number, LeaderMessage::DivergenceCheck(divergence_check)) => self
                        .follower_sessions
                        .borrow_mut()
                        .apply_divergence_check(number, divergence_check),
                    (number, LeaderMessage::Retry) => {
                        self.follower_sessions.borrow_mut().begin_again(number)
                    }
                    (number, LeaderMessage::Move(priority)) => {
                        let id = self.follower_sessions.borrow().partition_of(number);
                        if let Some(id) = id {
                            self.following.change_priority(id, priority);
                        }
                    }
                    (number, LeaderMessage::OtherShard(shard)) => {
                        let id = self.follower_sessions.borrow().partition_of(number);
                        if let Some(id) = id {
                            self.following.change_shard(id, shard);
                        }
                    }
                }
            }
            if exchange.is_echo_due() {
                self.changed.notify();
            }
            if bytes_since_yield >= YIELD_BYTES {
                bytes_since_yield = 0;
                yield_now().await;
            }
        }
    }

    /// Receives a replica batch's payload. Large ones go directly into an append reservation.
    async fn receive(
        &self,
        number: u64,
        replica_batch: ReplicaBatch<u32>,
        reader: &mut StreamReader,
    ) -> Result<(), StreamError> {
        let length = replica_batch.batches as usize;
        let paced = self.paced_partition(number).filter(|_| length > 0);
        let reservation = match paced {
            Some(_) => None,
            None => self.follower_sessions.borrow().reservation(number, length),
        };
        let FollowerLinks {
            context, budget, ..
        } = &*self.following;
        let (batches, charge) = match reservation {
            Some(mut reservation) => {
                reader.fill(reservation.spare_capacity()).await?;
                (Batches::Reserved(reservation), None)
            }
            None if length == 0 => (Batches::Received(Bytes::new()), None),
            None => {
                let Some(id) = self.follower_sessions.borrow().partition_of(number) else {
                    return self
                        .skip(number, length, EndReason::Restarting, reader)
                        .await;
                };
                let largest = context.parts.log.max_append_bytes();
                if length > largest {
                    context.warn(format_args!(
                        "the replica of {} cannot follow: a batch has {length} bytes, and this core has memory for \
                         {largest}. Raise shard.memory.bytes to its leader's, and restart this broker",
                        context.name_of(id)
                    ));
                    return self.skip(number, length, EndReason::Failed, reader).await;
                }
                let (leader, _, priority) = self.route;
                let charged = budget.charge(leader, priority, length, || reader.reset_idle_timer());
                let Some(charge) = charged.await else {
                    return self
                        .skip(number, length, EndReason::Restarting, reader)
                        .await;
                };
                (Batches::Received(reader.take(length).await?), Some(charge))
            }
        };
        context
            .metrics()
            .replication_received_bytes
            .add(length as u64);
        if let Some(partition) = paced {
            let replica_batch = replica_batch.map(|_| batches.into_bytes());
            // Boxed, so that it does not enlarge the future of every stream.
            Box::pin(self.append_paced(number, &partition, replica_batch, charge, reader)).await;
            return Ok(());
        }
        let replica_batch = replica_batch.map(|_| batches);
        (self.follower_sessions.borrow_mut()).take(number, replica_batch, cost(length), charge);
        Ok(())
    }

    /// Discards a payload without buffering it, and ends its session.
    async fn skip(
        &self,
        number: u64,
        length: usize,
        cause: EndReason,
        reader: &mut StreamReader,
    ) -> Result<(), StreamError> {
        reader.skip(length).await?;
        self.following
            .context
            .metrics()
            .replication_received_bytes
            .add(length as u64);
        self.follower_sessions
            .borrow_mut()
            .skipped(number, length, cause);
        Ok(())
    }

    async fn write(
        &self,
        mut writer: StreamWriter,
        credit: u32,
        exchange: &ConnectionState,
    ) -> Result<Infallible, StreamError> {
        let opening = StreamHandshake {
            priority: self.route.2,
            broker_epoch: self.following.context.broker_epoch().unwrap_or(-1),
            credit,
        };
        writer.send(&opening.encode(), std::iter::empty()).await?;
        let (mut alarm, mut needed_at) = (Alarm::default(), now());
        let (mut items, mut frame) = (Vec::new(), Vec::new());
        loop {
            let now = now();
            items.clear();
            self.follow_moved_leaders();
            let is_drained = self.follower_sessions.borrow_mut().fill(&mut items, now);
            if !self.follower_sessions.borrow().is_empty() {
                needed_at = now;
            } else if now - needed_at >= LINGER {
                return Err(StreamError::Retired);
            }
            let (grant, throttled_until) = self.grantable(now);
            let is_due = exchange.is_report_due.take()
                || exchange.is_echo_due()
                || grant >= self.window() / 4;
            if is_due || !items.is_empty() {
                // An echo confirms every session not reported as ended, so it must wait until all
                // reports are sent.
                if is_drained {
                    exchange.echoed.set(exchange.stamp.get());
                }
                self.grant(grant, exchange);
                frame.clear();
                let echo = exchange.echoed.get();
                FollowerFrameHeader {
                    echo,
                    credit: grant,
                }
                .put(&mut frame);
                frame.extend_from_slice(&items);
                exchange.has_reported.set(true);
                self.following
                    .context
                    .metrics()
                    .replication_frames
                    .increment();
                writer.send(&frame, std::iter::empty()).await?;
            }
            if !is_drained {
                yield_now().await;
                continue;
            }
            let due_at = self.follower_sessions.borrow().next_session_at();
            let deadline = due_at.into_iter().chain(throttled_until).min();
            self.changed.wait(&mut alarm, deadline).await;
        }
    }

    /// The credit that can be returned now, and when to retry if the throttle withholds it.
    fn grantable(&self, now: Instant) -> (u32, Option<Instant>) {
        let freed = self.follower_sessions.borrow().freed_credit();
        let throttle = &self.following.context.parts.throttles.follower;
        let wait = self
            .rate()
            .filter(|_| freed > 0)
            .and_then(|rate| throttle.wait(Some(rate)));
        match wait {
            Some(wait) => (0, Some(now + wait)),
            None => (u32::try_from(freed).unwrap_or(u32::MAX), None),
        }
    }

    fn grant(&self, credit: u32, exchange: &ConnectionState) {
        let throttled = self.follower_sessions.borrow_mut().granted(credit as usize);
        exchange
            .credit
            .set(exchange.credit.get() + i64::from(credit));
        if let rate @ Some(_) = self.rate() {
            (self.following.context.parts.throttles.follower).spend(rate, throttled);
        }
    }

    fn rate(&self) -> Option<u64> {
        let context = &self.following.context;
        let is_throttled = self.route.2 == Priority::Throttled;
        is_throttled.then(|| ThrottleSide::Follower.rate(&context.image(), context.parts.broker))?
    }
}

impl ConnectionState {
    fn is_echo_due(&self) -> bool {
        let next = self
            .echoed
            .get()
            .map_or(0, |it| it.saturating_add(ECHO_INTERVAL_NANOS));
        self.stamp.get() >= Some(next)
    }
}
