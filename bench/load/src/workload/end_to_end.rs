//! Latency from a producer to a consumer, or to the acknowledgement.
//!
//! *Open loop*: records are sent on schedule and timed from their due time, so a stall counts for
//! every record it delays (no coordinated omission). *Closed loop*: each producer sends once its
//! previous record is acknowledged, which measures latency without queueing.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use corelog_testbed::interrupt;
use corelog_testbed::latency::{Latencies, RecentLatencies};
use corelog_testbed::payload::{Epoch, Payloads, Stamp};
use serde::{Deserialize, Serialize};

use super::consume::{OffsetRange, start_at};
use super::start_barrier::{BarrierGuard, StartBarrier};
use super::steady::SteadyRecorder;
use super::tracker::RecordTracker;
use crate::client::{Receiver, Record, Sender, Times};

/// tokio's timers are too coarse for the last part of a wait, so it busy-polls the sockets. That
/// costs client CPU but adds no delay.
const TIMER_STEP: Duration = Duration::from_millis(2);

const POLL: Duration = Duration::from_millis(50);

/// All threads share the progress bar's histogram, so it gets one record in this many.
const PROGRESS_STRIDE: usize = 64;

/// How long consumers wait for records after the last one was acknowledged, and producers for the
/// first to arrive.
const TIMEOUT: Duration = Duration::from_secs(10);

/// When a producer sends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Pace {
    /// When the last record was acknowledged.
    OneAtATime,
    /// At a fixed interval.
    Every(Duration),
}

/// The event that ends a latency, which starts at the record's due time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Until {
    /// A consumer received the record.
    #[default]
    Consumed,
    /// The producer received the acknowledgement.
    Acknowledged,
}

/// What producers and consumers of one measurement share.
pub(crate) struct LatencyRun<'a> {
    pub(crate) epoch: Epoch,
    /// The clock starts when the first record of each producer has arrived.
    pub(crate) line: &'a StartBarrier<'a>,
    /// Records that are due in this time are sent but not measured.
    pub(crate) warm_up: Duration,
    /// The warm-up included.
    pub(crate) total: Duration,
    /// Consumers that are not yet reading.
    pub(crate) awaited: AtomicUsize,
    /// Producers that may still send, each holding a [`ProducerGuard`].
    pub(crate) sending: AtomicUsize,
    /// Each producer adds its first record at once, and the others at its end.
    pub(crate) sent: AtomicU64,
    /// Distinct records received.
    pub(crate) received: AtomicU64,
    /// The highest latency of any client's last record.
    pub(crate) lag_us: AtomicU64,
    pub(crate) latencies_end: Until,
    /// Feeds the progress bar.
    pub(crate) recent: &'a RecentLatencies,
    pub(crate) steady: Option<&'a SteadyRecorder>,
}

impl LatencyRun<'_> {
    /// A producer's guard. Take it before anything in the producer can fail.
    pub(crate) fn sending(&self) -> ProducerGuard<'_> {
        ProducerGuard(self)
    }

    fn is_measured(&self, due: Duration) -> bool {
        let started = self.line.started();
        started.is_some_and(|started| self.epoch.at(due) >= started + self.warm_up)
    }

    fn report_arrival(&self, now: Duration, latencies: &[Duration]) {
        if let Some(steady) = self.steady
            && let Some(started) = self.line.started()
            && self.is_measured(now)
        {
            let arrived = self.epoch.at(now) - (started + self.warm_up);
            steady.record(arrived, latencies);
        }
    }

    fn report_lag(&self, lag: Duration) {
        let lag_us = u64::try_from(lag.as_micros()).unwrap_or(u64::MAX);
        self.lag_us.fetch_max(lag_us, Ordering::Relaxed);
    }

    /// Whether to keep sending: until the time is up, and on a slow machine until one record was
    /// measured.
    fn goes_on(&self, is_measured: bool) -> bool {
        !self.is_over() || (!is_measured && self.line.started().is_some())
    }

    /// Whether the run has started, or no producer is left to start it.
    pub(crate) fn has_begun(&self) -> bool {
        self.line.started().is_some() || self.sending.load(Ordering::Acquire) == 0
    }

    pub(crate) fn is_over(&self) -> bool {
        let started = self.line.started();
        started.is_none_or(|started| started.elapsed() >= self.total)
    }
}

/// Keeps the consumers reading. Dropping it, also on error, signals that the producer is done.
pub(crate) struct ProducerGuard<'a>(&'a LatencyRun<'a>);

impl Drop for ProducerGuard<'_> {
    fn drop(&mut self) {
        self.0.sending.fetch_sub(1, Ordering::AcqRel);
    }
}

/// One producer's counts.
#[derive(Clone, Copy)]
pub struct Sent {
    pub records: u64,
    /// Records that fell due. In a closed loop, equal to `records`.
    pub due: u64,
    pub acknowledged: u64,
}

/// Sends a first record, and when those of all producers have arrived, others until the time is
/// over.
pub(crate) async fn send(
    sender: &mut Sender<'_>,
    (topic, number): (&str, u32),
    payloads: &mut Payloads,
    pace: Pace,
    place: BarrierGuard<'_>,
    exchange: &LatencyRun<'_>,
) -> Result<(Sent, Latencies)> {
    sender.prepare(topic).await?;
    wait_until(|| exchange.awaited.load(Ordering::Acquire) == 0).await;
    let mut responses = PendingAcks {
        exchange,
        sent: 0,
        latencies: Latencies::new(),
    };
    let whose = (topic, number);
    let now = exchange.epoch.elapsed();
    exchange.sent.fetch_add(1, Ordering::AcqRel);
    responses.send(now, whose, payloads, sender).await?;
    sender.flush().await?;
    if exchange.latencies_end == Until::Consumed {
        let sent = || exchange.sent.load(Ordering::Acquire);
        wait_until(|| exchange.received.load(Ordering::Acquire) >= sent()).await;
    }
    place.ready().await;
    let first = exchange.epoch.elapsed();
    let mut next = first;
    let mut is_measured = false;
    while exchange.goes_on(is_measured) && !interrupt::requested() {
        let due = match pace {
            Pace::OneAtATime => exchange.epoch.elapsed(),
            Pace::Every(gap) => {
                let due = next;
                next += gap;
                responses.take_until(due, sender).await?;
                due
            }
        };
        is_measured |= exchange.is_measured(due);
        responses.send(due, whose, payloads, sender).await?;
        if let Pace::OneAtATime = pace {
            sender.take_all().await?;
            responses.show(sender);
        }
    }
    let sent = responses.sent;
    exchange.sent.fetch_add(sent - 1, Ordering::AcqRel);
    let due = match pace {
        Pace::OneAtATime => sent,
        Pace::Every(gap) => {
            let time = exchange.epoch.elapsed().saturating_sub(first);
            // Plus the initial record.
            (time.as_secs_f64() / gap.as_secs_f64()) as u64 + 1
        }
    };
    sender.flush().await?;
    responses.show(sender);
    if let Pace::Every(gap) = pace {
        exchange.report_lag((exchange.epoch.elapsed() + gap).saturating_sub(next));
    }
    let sent = Sent {
        records: sent,
        due,
        acknowledged: sender.acknowledged(),
    };
    Ok((sent, responses.latencies))
}

/// Waits for the condition, a timeout or an interrupt.
async fn wait_until(is_so: impl Fn() -> bool) {
    let called = Instant::now();
    while !is_so() && called.elapsed() < TIMEOUT && !interrupt::requested() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// The acknowledgements that a producer waits for.
struct PendingAcks<'a> {
    exchange: &'a LatencyRun<'a>,
    sent: u64,
    /// Empty unless latency is measured to the acknowledgement.
    latencies: Latencies,
}

impl PendingAcks<'_> {
    /// Sends the next record, of that producer to that topic.
    async fn send(
        &mut self,
        due: Duration,
        (topic, number): (&str, u32),
        payloads: &mut Payloads,
        sender: &mut Sender<'_>,
    ) -> Result<()> {
        let value = payloads.stamped(Stamp {
            producer: number,
            sequence: self.sent,
            due,
        });
        self.sent += 1;
        let is_timed =
            self.exchange.latencies_end == Until::Acknowledged && self.exchange.is_measured(due);
        let times = is_timed.then_some(Times { due, sent: due });
        let record = std::iter::once(Record::new(None, value));
        sender.send_all(topic, record, times).await
    }

    /// Waits until a record is due, and takes each response when it comes.
    async fn take_until(&mut self, due: Duration, sender: &mut Sender<'_>) -> Result<()> {
        loop {
            sender.take_ready().await?;
            self.show(sender);
            let left = due.saturating_sub(self.exchange.epoch.elapsed());
            if left.is_zero() {
                return Ok(());
            }
            if left > TIMER_STEP && sender.acknowledged() == self.sent {
                tokio::time::sleep(left - TIMER_STEP).await;
            } else {
                if sender.has_threads() {
                    thread::yield_now();
                }
                tokio::task::yield_now().await;
            }
        }
    }

    /// Records the latencies of newly acknowledged records.
    fn show(&mut self, sender: &mut Sender<'_>) {
        for (times, arrived) in sender.arrivals() {
            let latency = self.exchange.epoch.until(arrived).saturating_sub(times.due);
            self.latencies.record(latency);
            self.exchange.recent.record(latency);
        }
    }
}

/// Reads what comes after `stretches` until every record sent was received.
pub(crate) async fn receive(
    receiver: &mut Receiver,
    stretches: &[OffsetRange],
    payloads: &Payloads,
    exchange: &LatencyRun<'_>,
) -> Result<(Latencies, RecordTracker)> {
    let mut latencies = Latencies::new();
    let mut tracker = RecordTracker::default();
    start_at(receiver, stretches, |stretch| stretch.end).await?;
    let mut of_poll = Vec::new();
    let mut lag = Duration::ZERO;
    let mut ready = false;
    let mut moved_at = Instant::now();
    loop {
        let (mut now, mut received) = (None, 0);
        let polled = receiver.poll(POLL, |partition, _, value| {
            // All records of a poll share one arrival time.
            let now = *now.get_or_insert_with(|| exchange.epoch.elapsed());
            let stamp = payloads.check(value);
            received += u64::from(tracker.enter(partition.get(), stamp));
            let Some(stamp) = stamp else { return };
            let latency = now.saturating_sub(stamp.due);
            of_poll.push(latency);
            if exchange.is_measured(stamp.due) {
                latencies.record(latency);
            }
        });
        polled.await?;
        if let Some(now) = now.filter(|_| !of_poll.is_empty()) {
            exchange.report_arrival(now, &of_poll);
            lag = of_poll[of_poll.len() - 1];
            let samples = of_poll.drain(..).step_by(PROGRESS_STRIDE);
            samples.for_each(|it| exchange.recent.record(it));
        }
        if !ready {
            // An empty poll has told the broker where to continue from.
            ready = true;
            exchange.awaited.fetch_sub(1, Ordering::AcqRel);
        }
        if received > 0 {
            moved_at = Instant::now();
        }
        let all = exchange.received.fetch_add(received, Ordering::AcqRel) + received;
        let over = exchange.sending.load(Ordering::Acquire) == 0;
        if over && (all >= exchange.sent.load(Ordering::Acquire) || moved_at.elapsed() > TIMEOUT) {
            exchange.report_lag(lag);
            return Ok((latencies, tracker));
        }
        if interrupt::requested() {
            return Ok((latencies, tracker));
        }
    }
}
