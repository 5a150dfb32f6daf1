//! The follower's end of a replication stream: one task that connects to the leader, dispatches
//! replica batches to their partitions, and sends reports. It reconnects as long as it has
//! partitions.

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
use super::followed::Followed;
use super::following::{Following, Route};
use super::messages::{Cause, Ended, Lane, Opening, Push, ReportHead, cost};
use super::throttle::Side;
use crate::partition::{Batches, Changed, Partition, Share};

/// Initial and maximum reconnect backoff. It doubles after each failure.
const PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
const _: () = assert!(PAUSE.as_millis() <= LONGEST_PAUSE.as_millis());
/// How long a connection without partitions stays open, in case leadership returns or a replica
/// falls behind again.
const LINGER: Duration = Duration::from_secs(5);
/// A non-empty frame's timestamp gets a dedicated echo only if it is this much newer than the last
/// one echoed.
const ECHO_EVERY: u64 = 200_000_000;
/// Bytes received before yielding so that the partitions can append them.
const BYTES_PER_TURN: usize = 256 << 10;

pub(super) struct Link {
    following: Rc<Following>,
    route: Route,
    followed: RefCell<Followed>,
    changed: Rc<Changed>,
    /// `added` shortens the backoff, since a new partition suggests that the leader is up.
    /// `interrupted` ends the connection.
    added: Notify,
    interrupted: Notify,
}

/// State shared by a connection's read and write halves.
#[derive(Default)]
struct Exchange {
    stamp: Cell<Option<u64>>,
    echoed: Cell<Option<u64>>,
    /// The leader's remaining credit.
    credit: Cell<i64>,
    has_reported: Cell<bool>,
    is_report_due: Cell<bool>,
}

impl Link {
    pub(super) fn new(following: Rc<Following>, route: Route) -> Rc<Self> {
        let changed = Rc::<Changed>::default();
        Rc::new(Self {
            followed: RefCell::new(Followed::new(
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
        self.followed.borrow_mut().add(id, partition, epoch);
        self.added.notify_waiters();
    }

    pub(super) fn remove(&self, id: TopicPartition) {
        self.followed.borrow_mut().remove(id);
    }

    pub(super) fn interrupt(&self) {
        self.interrupted.notify_waiters();
    }

    pub(super) async fn run(self: Rc<Self>) {
        let (home, (leader, shard, _)) = (&self.following.home, self.route);
        let mut pause = PAUSE;
        while !self.followed.borrow().is_empty() {
            let began = now();
            match home.parts.peers.open_stream(leader, shard).await {
                Ok(stream) => {
                    home.lost_leaders.borrow_mut().forget(leader);
                    let Err(ended) = self.carry(stream).await;
                    self.followed.borrow_mut().connection_ended();
                    if matches!(ended, Ended::Retired) {
                        continue;
                    }
                    home.lost_leaders.borrow_mut().note(leader, now());
                    home.metrics().replication_streams_broken.increment();
                    home.warn(format_args!(
                        "the stream from broker {leader} has ended: {ended}"
                    ));
                    if began.elapsed() > LONGEST_PAUSE {
                        pause = PAUSE;
                    }
                }
                Err(error) => tracing::debug!(%leader, %error, "cannot connect to the leader"),
            }
            sleep(PAUSE).await;
            let _ = timeout(pause - PAUSE, self.added.notified()).await;
            pause = LONGEST_PAUSE.min(pause * 2);
        }
        self.following.retire(self.route);
    }

    /// The flow control window: the leader's credit when everything it sent has been appended.
    fn window(&self) -> u32 {
        let of_lane: u32 = match self.route.2 {
            Lane::Near => 8 << 20,
            Lane::Far => 4 << 20,
            Lane::Throttled => 1 << 20,
        };
        // Anything beyond the receive budget would only pile up in socket buffers.
        of_lane.min(
            self.following
                .budget
                .per_leader
                .try_into()
                .unwrap_or(u32::MAX),
        )
    }

    async fn carry(&self, stream: Stream) -> Result<Infallible, Ended> {
        let exchange = Exchange::default();
        exchange.credit.set(self.window().into());
        // Keep sending keepalives while a large frame is being received.
        let silence = stream.reader.silence(|| {
            if !exchange.has_reported.take() {
                exchange.is_report_due.set(true);
                self.changed.ring();
            }
        });
        let interrupted = self.interrupted.notified();
        let ended = first_of(async { silence.await.into() }, async {
            interrupted.await;
            Ended::Retired
        });
        let (read, write) = (
            self.read(stream.reader, &exchange),
            self.write(stream.writer, &exchange),
        );
        first_of(first_of(read, write), async { Err(ended.await) }).await
    }

    async fn read(
        &self,
        mut reader: StreamReader,
        exchange: &Exchange,
    ) -> Result<Infallible, Ended> {
        let mut turn_bytes = 0;
        loop {
            let frame = reader.next().await?;
            let fields = &mut FieldReader::new(&frame);
            exchange
                .stamp
                .set(Some(fields.u64().ok_or(Ended::Unreadable)?));
            // Echo an empty frame immediately: the leader may be waiting for a confirmation.
            if fields.rest().is_empty() {
                exchange.is_report_due.set(true);
                self.changed.ring();
            }
            while !fields.rest().is_empty() {
                match Push::read(fields).ok_or(Ended::Unreadable)? {
                    (number, Push::Share(share)) => {
                        let cost = cost(share.batches as usize);
                        if exchange.credit.replace(exchange.credit.get() - cost as i64) <= 0 {
                            return Err(Ended::Overdrawn);
                        }
                        self.receive(number, share, &mut reader).await?;
                        turn_bytes += cost;
                    }
                    (number, Push::Verdict(verdict)) => {
                        self.followed.borrow_mut().obey(number, verdict)
                    }
                    (number, Push::Again) => self.followed.borrow_mut().begin_again(number),
                    (number, Push::Move(lane)) => {
                        let id = self.followed.borrow().partition_of(number);
                        if let Some(id) = id {
                            self.following.change_lane(id, lane);
                        }
                    }
                }
            }
            if exchange.is_echo_due() {
                self.changed.ring();
            }
            if turn_bytes >= BYTES_PER_TURN {
                turn_bytes = 0;
                yield_now().await;
            }
        }
    }

    /// Receives a replica batch's payload. Large ones go directly into an append reservation.
    async fn receive(
        &self,
        number: u64,
        share: Share<u32>,
        reader: &mut StreamReader,
    ) -> Result<(), Ended> {
        let length = share.batches as usize;
        let berth = self.followed.borrow().berth(number, length);
        let Following { home, budget, .. } = &*self.following;
        let (batches, charge) = match berth {
            Some(mut berth) => {
                reader.fill(berth.room()).await?;
                (Batches::Berthed(berth), None)
            }
            None if length == 0 => (Batches::Received(Bytes::new()), None),
            None => {
                let Some(id) = self.followed.borrow().partition_of(number) else {
                    return self.skip(number, length, Cause::MovesOn, reader).await;
                };
                let largest = home.parts.log.largest_batches();
                if length > largest {
                    home.warn(format_args!(
                        "the replica of {} cannot follow: a batch has {length} bytes, and this core has memory for \
                         {largest}. Raise shard.memory.bytes to its leader's, and restart this broker",
                        home.name_of(id)
                    ));
                    return self.skip(number, length, Cause::GivesUp, reader).await;
                }
                let charged = budget.charge(self.route.0, length, || reader.excuse_silence());
                let Some(charge) = charged.await else {
                    return self.skip(number, length, Cause::MovesOn, reader).await;
                };
                (Batches::Received(reader.take(length).await?), Some(charge))
            }
        };
        home.metrics().replication_received_bytes.add(length as u64);
        self.followed
            .borrow_mut()
            .take(number, share.map(|_| batches), charge);
        Ok(())
    }

    /// Discards a payload without buffering it, and ends its session.
    async fn skip(
        &self,
        number: u64,
        length: usize,
        cause: Cause,
        reader: &mut StreamReader,
    ) -> Result<(), Ended> {
        reader.skip(length).await?;
        self.following
            .home
            .metrics()
            .replication_received_bytes
            .add(length as u64);
        self.followed.borrow_mut().skipped(number, length, cause);
        Ok(())
    }

    async fn write(
        &self,
        mut writer: StreamWriter,
        exchange: &Exchange,
    ) -> Result<Infallible, Ended> {
        let opening = Opening {
            lane: self.route.2,
            broker_epoch: self.following.home.broker_epoch().unwrap_or(-1),
            credit: self.window(),
        };
        writer.send(&opening.encode(), std::iter::empty()).await?;
        let (mut alarm, mut needed_at) = (Alarm::default(), now());
        let (mut items, mut frame) = (Vec::new(), Vec::new());
        loop {
            let now = now();
            items.clear();
            let is_all_said = self.followed.borrow_mut().fill(&mut items, now);
            if !self.followed.borrow().is_empty() {
                needed_at = now;
            } else if now - needed_at >= LINGER {
                return Err(Ended::Retired);
            }
            let (grant, throttled_until) = self.grantable(now);
            let is_due = exchange.is_report_due.take()
                || exchange.is_echo_due()
                || grant >= self.window() / 4;
            if is_due || !items.is_empty() {
                // An echo confirms every session not reported as ended, so it must wait until all
                // reports are sent.
                if is_all_said {
                    exchange.echoed.set(exchange.stamp.get());
                }
                self.grant(grant, exchange);
                frame.clear();
                let echo = exchange.echoed.get();
                ReportHead {
                    echo,
                    credit: grant,
                }
                .put(&mut frame);
                frame.extend_from_slice(&items);
                exchange.has_reported.set(true);
                self.following.home.metrics().replication_frames.increment();
                writer.send(&frame, std::iter::empty()).await?;
            }
            if !is_all_said {
                yield_now().await;
                continue;
            }
            let due_at = self.followed.borrow().next_attempt_at();
            let deadline = due_at.into_iter().chain(throttled_until).min();
            self.changed.wait(&mut alarm, deadline).await;
        }
    }

    /// The credit that can be returned now, and when to retry if the throttle withholds it.
    fn grantable(&self, now: Instant) -> (u32, Option<Instant>) {
        let freed = self.followed.borrow().freed_credit();
        let throttle = &self.following.home.parts.throttles.follower;
        let wait = self
            .rate()
            .filter(|_| freed > 0)
            .and_then(|rate| throttle.wait(Some(rate)));
        match wait {
            Some(wait) => (0, Some(now + wait)),
            None => (u32::try_from(freed).unwrap_or(u32::MAX), None),
        }
    }

    fn grant(&self, credit: u32, exchange: &Exchange) {
        let throttled = self.followed.borrow_mut().granted(credit as usize);
        exchange
            .credit
            .set(exchange.credit.get() + i64::from(credit));
        if let rate @ Some(_) = self.rate() {
            (self.following.home.parts.throttles.follower).spend(rate, throttled);
        }
    }

    fn rate(&self) -> Option<u64> {
        let home = &self.following.home;
        let is_throttled = self.route.2 == Lane::Throttled;
        is_throttled.then(|| Side::Follower.rate(&home.image(), home.parts.broker))?
    }
}

impl Exchange {
    fn is_echo_due(&self) -> bool {
        let next = self
            .echoed
            .get()
            .map_or(0, |it| it.saturating_add(ECHO_EVERY));
        self.stamp.get() >= Some(next)
    }
}
