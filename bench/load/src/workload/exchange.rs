//! Latency from a producer to a consumer, or to the acknowledgement.
//!
//! *Open loop*: records are sent on schedule and timed from their due time, so a stall counts for
//! every record it delays (no coordinated omission). *Closed loop*: each producer sends once its
//! previous record is acknowledged, which measures latency without queueing.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{iter, thread};

use anyhow::Result;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;
use corelog_testbed::payload::{Epoch, Payloads, Stamp};
use corelog_testbed::progress::Progress;
use serde::{Deserialize, Serialize};

use super::clients;
use super::consume::{Consumed, OffsetRange, read_repeatedly, share_out, start_at};
use super::session::{Session, Topic};
use super::start_barrier::{BarrierGuard, StartBarrier};
use super::steady::SteadyRecorder;
use super::tracker::{RecordTracker, Sent};
use crate::client::{Sender, Times};

/// tokio's timers are too coarse for the last part of a wait, so it busy-polls the sockets. That
/// costs client CPU but adds no delay.
const TIMER_STEP: Duration = Duration::from_millis(2);

const POLL: Duration = Duration::from_millis(50);

/// All threads share the progress bar's histogram, so it gets one record in this many.
const PROGRESS_STRIDE: usize = 64;

/// How long consumers wait for records after the last one was acknowledged, and producers for the
/// first to arrive.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A producer that waits for nothing sends each record at once.
const LINGER_MS: u32 = 0;

/// What the session's producers and consumers shall exchange.
pub struct Exchange<'a> {
    pub topic: &'a Topic,
    /// Where the consumers start.
    pub ends: &'a [OffsetRange],
    /// What one more consumer reads meanwhile, repeatedly.
    pub backlog: &'a [OffsetRange],
    /// Records a second of all producers. `None`: one record at a time.
    pub rate: Option<u64>,
    pub time: SendWindow,
    pub until: Until,
    pub steady: Option<&'a SteadyRecorder>,
}

/// How long records are sent, and in batches of at most which size.
#[derive(Clone, Copy)]
pub struct SendWindow {
    /// Records due before this are not measured. Both durations start once every producer's first
    /// record has arrived.
    pub warm_up: Duration,
    pub total: Duration,
    pub batch_bytes: usize,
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

/// What one client, or all of them, have counted and timed. The counts include the warm-up.
#[derive(Default)]
pub struct Exchanged {
    pub sent: Sent,
    /// Records that fell due. In a closed loop, those that were sent.
    pub due: u64,
    /// The highest latency of any client's last record.
    pub lag: Duration,
    pub latencies: Latencies,
    pub tracker: RecordTracker,
    /// What was read of the backlog.
    pub caught_up: Option<Consumed>,
}

impl Exchange<'_> {
    /// Producers are the first tasks, so that their numbers start at zero. The backlog consumer is
    /// the last.
    pub fn run(
        &self,
        session: &Session,
        line: &StartBarrier<'_>,
        progress: &Progress,
    ) -> Result<Exchanged> {
        let options = &session.options;
        let producers = options.producers;
        let consumers = match self.until {
            Until::Consumed => options.consumers.min(self.ends.len()),
            Until::Acknowledged => 0,
        };
        let run = &LatencyRun {
            exchange: self,
            session,
            progress,
            payloads: Payloads::new(options.record_size),
            epoch: Epoch::now(),
            line,
            awaited: AtomicUsize::new(consumers),
            sending: AtomicUsize::new(producers),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
        };
        let tasks = producers + consumers + usize::from(!self.backlog.is_empty());
        let results = clients::run(&options.cores, tasks, |task| {
            // Taken before anything in the producer can fail.
            let guards = (task < producers).then(|| (ProducerGuard(run), line.place()));
            async move {
                match guards {
                    Some((sending, place)) => run.produce(task.try_into()?, sending, place).await,
                    None if task - producers == consumers => run.catch_up().await,
                    None => {
                        run.receive(&share_out(self.ends, task - producers, consumers))
                            .await
                    }
                }
            }
        })?;
        let mut all = Exchanged::default();
        for result in results {
            all.sent.extend(result.sent);
            all.due += result.due;
            all.lag = all.lag.max(result.lag);
            all.latencies.merge(&result.latencies);
            all.tracker.merge(&result.tracker);
            all.caught_up = all.caught_up.or(result.caught_up);
        }
        Ok(all)
    }
}

/// What producers and consumers of one measurement share.
struct LatencyRun<'a> {
    exchange: &'a Exchange<'a>,
    session: &'a Session,
    progress: &'a Progress,
    payloads: Payloads,
    epoch: Epoch,
    /// The clock starts when the first record of each producer has arrived.
    line: &'a StartBarrier<'a>,
    /// Consumers that are not yet reading.
    awaited: AtomicUsize,
    /// Producers that may still send, each holding a [`ProducerGuard`].
    sending: AtomicUsize,
    /// Each producer adds its first record at once, and the others at its end.
    sent: AtomicU64,
    /// Distinct records received.
    received: AtomicU64,
}

impl LatencyRun<'_> {
    /// How long after the warm-up this time is. `None` if it is earlier, and so not measured.
    fn after_warm_up(&self, time: Duration) -> Option<Duration> {
        let measured_from = self.line.started()? + self.exchange.time.warm_up;
        self.epoch.at(time).checked_duration_since(measured_from)
    }

    fn is_measured(&self, due: Duration) -> bool {
        let (started, warm_up) = (self.line.started(), self.exchange.time.warm_up);
        started.is_some_and(|started| self.epoch.at(due) >= started + warm_up)
    }

    /// Whether to keep sending: until the time is up, and on a slow machine until one record was
    /// measured.
    fn goes_on(&self, is_measured: bool) -> bool {
        !self.is_over() || (!is_measured && self.line.started().is_some())
    }

    /// Whether the run has started, or no producer is left to start it.
    fn has_begun(&self) -> bool {
        self.line.started().is_some() || self.sending.load(Ordering::Acquire) == 0
    }

    fn is_over(&self) -> bool {
        let started = self.line.started();
        started.is_none_or(|started| started.elapsed() >= self.exchange.time.total)
    }

    /// Sends a first record, and when those of all producers have arrived, others until the time is
    /// over.
    async fn produce(
        &self,
        number: u32,
        sending: ProducerGuard<'_>,
        place: BarrierGuard<'_>,
    ) -> Result<Exchanged> {
        let (exchange, options) = (self.exchange, &self.session.options);
        let linger_ms = options.linger_ms.unwrap_or(LINGER_MS);
        let sender = self
            .session
            .sender(exchange.time.batch_bytes, linger_ms, None);
        let mut producer = Producer {
            run: self,
            sender: sender.await?,
            number,
            payloads: self.payloads.clone(),
            result: Exchanged::default(),
        };
        producer.sender.prepare(&exchange.topic.name).await?;
        wait_until(|| self.awaited.load(Ordering::Acquire) == 0).await;
        self.sent.fetch_add(1, Ordering::AcqRel);
        producer.send(self.epoch.elapsed()).await?;
        producer.sender.flush().await?;
        if exchange.until == Until::Consumed {
            let sent = || self.sent.load(Ordering::Acquire);
            wait_until(|| self.received.load(Ordering::Acquire) >= sent()).await;
        }
        place.ready().await;
        let gap = |rate| Duration::from_secs_f64(options.producers as f64 / rate as f64);
        producer.send_all(exchange.rate.map(gap)).await?;
        drop(sending);
        producer.sender.close().await?;
        Ok(producer.result)
    }

    /// Reads what comes after `stretches` until every record sent was received.
    async fn receive(&self, stretches: &[OffsetRange]) -> Result<Exchanged> {
        let mut receiver = self.session.receiver().await?;
        let mut result = Exchanged::default();
        start_at(&mut receiver, stretches, |stretch| stretch.end).await?;
        let mut of_poll = Vec::new();
        let mut ready = false;
        let mut moved_at = Instant::now();
        loop {
            let (mut now, mut received) = (None, 0);
            let polled = receiver.poll(POLL, |partition, _, value| {
                // All records of a poll share one arrival time.
                let now = *now.get_or_insert_with(|| self.epoch.elapsed());
                let stamp = self.payloads.check(value);
                received += u64::from(result.tracker.enter(partition.get(), stamp));
                let Some(stamp) = stamp else { return };
                let latency = now.saturating_sub(stamp.due);
                of_poll.push(latency);
                if self.is_measured(stamp.due) {
                    result.latencies.record(latency);
                }
            });
            polled.await?;
            if let Some(now) = now.filter(|_| !of_poll.is_empty()) {
                if let Some((steady, arrived)) = self.exchange.steady.zip(self.after_warm_up(now)) {
                    steady.record(arrived, &of_poll);
                }
                result.lag = of_poll[of_poll.len() - 1];
                let samples = of_poll.drain(..).step_by(PROGRESS_STRIDE);
                samples.for_each(|it| self.progress.latencies().record(it));
            }
            if !ready {
                // An empty poll has told the broker where to continue from.
                ready = true;
                self.awaited.fetch_sub(1, Ordering::AcqRel);
            }
            if received > 0 {
                moved_at = Instant::now();
            }
            let all = self.received.fetch_add(received, Ordering::AcqRel) + received;
            let is_done = self.sending.load(Ordering::Acquire) == 0
                && (all >= self.sent.load(Ordering::Acquire) || moved_at.elapsed() > TIMEOUT);
            if is_done || interrupt::requested() {
                return Ok(result);
            }
        }
    }

    /// Reads the backlog from before the start, but counts only what it reads during the run.
    async fn catch_up(&self) -> Result<Exchanged> {
        let (backlog, bytes) = (self.exchange.backlog, self.progress.bytes());
        let (mut receiver, unseen) = (self.session.receiver().await?, AtomicU64::new(0));
        read_repeatedly(&mut receiver, backlog, || self.has_begun(), &unseen).await?;
        let read = read_repeatedly(&mut receiver, backlog, || self.is_over(), bytes).await?;
        Ok(Exchanged {
            caught_up: Some(read),
            ..Exchanged::default()
        })
    }
}

/// Keeps the consumers reading. Dropping it, also on error, signals that the producer is done.
struct ProducerGuard<'a>(&'a LatencyRun<'a>);

impl Drop for ProducerGuard<'_> {
    fn drop(&mut self) {
        self.0.sending.fetch_sub(1, Ordering::AcqRel);
    }
}

struct Producer<'a> {
    run: &'a LatencyRun<'a>,
    sender: Sender<'static>,
    number: u32,
    payloads: Payloads,
    result: Exchanged,
}

impl Producer<'_> {
    /// Sends a record after every `gap`, or else when the last one was acknowledged.
    async fn send_all(&mut self, gap: Option<Duration>) -> Result<()> {
        let run = self.run;
        let first = run.epoch.elapsed();
        let (mut due, mut next) = (first, first);
        let mut is_measured = false;
        while run.goes_on(is_measured) && !interrupt::requested() {
            match gap {
                None => due = run.epoch.elapsed(),
                Some(gap) => {
                    (due, next) = (next, next + gap);
                    self.take_until(due).await?;
                }
            }
            is_measured |= run.is_measured(due);
            self.send(due).await?;
            if gap.is_none() {
                self.sender.take_all().await?;
                self.record_arrivals();
            }
        }
        let (sent, time) = (self.sender.sent(), run.epoch.elapsed() - first);
        run.sent.fetch_add(sent - 1, Ordering::AcqRel);
        self.sender.flush().await?;
        self.record_arrivals();
        self.result.sent = Sent::of_one(sent, self.sender.acknowledged());
        // Plus the initial record.
        self.result.due = gap.map_or(sent, |gap| time.div_duration_f64(gap) as u64 + 1);
        if gap.is_some() {
            self.result.lag = run.epoch.elapsed().saturating_sub(due);
        }
        Ok(())
    }

    async fn send(&mut self, due: Duration) -> Result<()> {
        let (run, exchange) = (self.run, self.run.exchange);
        let value = self.payloads.stamped(Stamp {
            producer: self.number,
            sequence: self.sender.sent(),
            due,
        });
        let is_timed = exchange.until == Until::Acknowledged && run.is_measured(due);
        let times = is_timed.then_some(Times { due, sent: due });
        let record = iter::once((None, value));
        self.sender
            .send_all(&exchange.topic.name, record, times)
            .await
    }

    /// Waits until a record is due, and takes each response when it comes.
    async fn take_until(&mut self, due: Duration) -> Result<()> {
        loop {
            self.sender.take_ready().await?;
            self.record_arrivals();
            let left = due.saturating_sub(self.run.epoch.elapsed());
            if left.is_zero() {
                return Ok(());
            }
            if left > TIMER_STEP && !self.sender.is_waiting() {
                tokio::time::sleep(left - TIMER_STEP).await;
            } else {
                if self.sender.has_threads() {
                    thread::yield_now();
                }
                tokio::task::yield_now().await;
            }
        }
    }

    /// There are none unless latency is measured to the acknowledgement.
    fn record_arrivals(&mut self) {
        for (times, arrived) in self.sender.arrivals() {
            let latency = self.run.epoch.until(arrived).saturating_sub(times.due);
            self.result.latencies.record(latency);
            self.run.progress.latencies().record(latency);
        }
    }
}

/// Waits for the condition, a timeout or an interrupt.
async fn wait_until(is_so: impl Fn() -> bool) {
    let called = Instant::now();
    while !is_so() && called.elapsed() < TIMEOUT && !interrupt::requested() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
