//! Measures latency at each durability, from a record's due time until it is consumed or
//! acknowledged.

use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_protocol::Durability;
use corelog_testbed::cpu_time::CpuTime;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;
use corelog_testbed::payload::{Epoch, Payloads};

use super::Suite;
use super::slice::Slice;
use crate::results::{Activity, Latency, LatencyCeiling, RowName, Until};
use crate::run::workload::clients;
use crate::run::workload::consume::{Consumed, OffsetRange, read_repeatedly, share_out};
use crate::run::workload::end_to_end::{LatencyRun, OnArrival, Pace, Sent, receive, send};
use crate::run::workload::session::Topic;
use crate::run::workload::start_barrier::StartBarrier;
use crate::run::workload::tracker::RecordTracker;

/// A producer that waits for nothing sends each record at once.
const LINGER_MS: u32 = 0;

pub(super) const BATCH: usize = 64 << 10;

/// How long records are sent, and in batches of at most which size.
#[derive(Clone, Copy)]
pub(super) struct SendWindow {
    /// Records due before this are not measured. Both durations start once every producer's first
    /// record has arrived.
    pub(super) warm_up: Duration,
    pub(super) total: Duration,
    pub(super) batch_bytes: usize,
}

/// The result of a latency run. Latencies exclude the warm-up.
pub(super) struct LatencyResult {
    /// Records sent. Like `due`, this includes the warm-up.
    pub(super) records: u64,
    pub(super) due: u64,
    pub(super) latencies: Latencies,
    /// Includes the warm-up.
    pub(super) broker_cpu: CpuTime,
    /// What was read of the backlog.
    pub(super) caught_up: Slice,
}

/// The result of one client task.
enum Outcome {
    Sent(Sent, Latencies),
    Received(Latencies, RecordTracker),
    CaughtUp(Consumed),
}

impl Suite<'_> {
    pub(super) fn measure_latency(&mut self, durability: Durability) -> Result<Option<Latency>> {
        let rate = self.plan.rate;
        let what = self.row(Some(durability), Activity::Paced { rate });
        let time = SendWindow {
            batch_bytes: BATCH,
            warm_up: self.plan.times.warm_up,
            total: self.plan.times.latency,
        };
        let before = self.shortest_way(durability)?;
        let began = Instant::now();
        let Some(exchanged) = self.exchange_at(durability, rate, time, &what)? else {
            return Ok(None);
        };
        let mut latency = self.latency(what, began, exchanged);
        latency.ceiling = self.latency_ceiling(durability, before, &latency)?;
        Ok(Some(latency))
    }

    /// Builds the report row, without its ceiling.
    pub(super) fn latency(
        &mut self,
        what: RowName,
        began: Instant,
        exchanged: LatencyResult,
    ) -> Latency {
        let sent = exchanged.records as f64 / exchanged.due.max(1) as f64;
        let latencies = exchanged.latencies;
        let (measured, distribution) = (latencies.summary(), latencies.distribution());
        self.keep(&what, began, latencies);
        Latency {
            what,
            until: self.plan.until,
            rate: self.plan.rate,
            measured_s: Some(self.plan.times.measured().as_secs_f64()),
            sent: sent.min(1.0),
            measured,
            ceiling: None,
            distribution,
        }
    }

    /// Produces to a new topic at `rate`, consuming concurrently or afterwards. `None` if
    /// interrupted.
    pub(super) fn exchange_at(
        &mut self,
        durability: Durability,
        rate: Option<u64>,
        time: SendWindow,
        what: &str,
    ) -> Result<Option<LatencyResult>> {
        if interrupt::requested() {
            return Ok(None);
        }
        let topic = self.topic(durability, self.plan.partitions)?;
        let exchanged = self.exchange_on(&topic, &[], rate, time, what, None)?;
        self.delete(&topic)?;
        Ok(exchanged)
    }

    /// `backlog` is what one more consumer reads meanwhile, repeatedly.
    pub(super) fn exchange_on(
        &mut self,
        topic: &Topic,
        backlog: &[OffsetRange],
        rate: Option<u64>,
        time: SendWindow,
        what: &str,
        on_arrival: Option<OnArrival<'_>>,
    ) -> Result<Option<LatencyResult>> {
        let ends = self.ends(topic)?;
        self.progress.step(format!("latency, {what}"), time.total);
        let (outcomes, observed) = self.watched_from_start(self.plan.producers, |line| {
            self.exchange(topic, &ends, backlog, (rate, time), line, on_arrival)
        })?;
        let mut caught_up = Vec::new();
        let mut latencies = Latencies::new();
        let mut tracker = RecordTracker::default();
        let (mut sent, mut due, mut acknowledged) = (Vec::new(), 0, 0);
        for outcome in &outcomes {
            match outcome {
                Outcome::Sent(theirs, until_acknowledged) => {
                    // Empty unless latency is measured to the acknowledgement.
                    latencies.merge(until_acknowledged);
                    sent.push(theirs.records);
                    due += theirs.due;
                    acknowledged += theirs.acknowledged;
                }
                Outcome::Received(theirs, seen) => {
                    latencies.merge(theirs);
                    tracker.merge(seen);
                }
                Outcome::CaughtUp(consumed) => caught_up.push(consumed),
            }
        }
        if self.plan.until == Until::Acknowledged && !interrupt::requested() {
            let written = self.written_since(&ends, sent.iter().sum())?;
            tracker = self.read_all(&written)?.1;
        }
        if interrupt::requested() {
            return Ok(None);
        }
        let verdict = tracker.account(&sent, acknowledged);
        self.verdict
            .add(verdict.with_context(|| format!("latency, {what}"))?);
        Ok(Some(LatencyResult {
            records: sent.iter().sum(),
            due,
            latencies,
            broker_cpu: observed.broker_cpu,
            caught_up: Slice::of_consumers(&caught_up, observed),
        }))
    }

    /// Producers are the first tasks, so that their numbers start at zero. The backlog consumer is
    /// the last.
    fn exchange(
        &self,
        topic: &Topic,
        ends: &[OffsetRange],
        backlog: &[OffsetRange],
        (rate, time): (Option<u64>, SendWindow),
        line: &StartBarrier<'_>,
        on_arrival: Option<OnArrival<'_>>,
    ) -> Result<Vec<Outcome>> {
        let plan = self.plan;
        let producers = plan.producers;
        let consumers = match plan.until {
            Until::Consumed => plan.consumers.min(ends.len()),
            Until::Acknowledged => 0,
        };
        let exchange = &LatencyRun {
            epoch: Epoch::now(),
            line,
            warm_up: time.warm_up,
            total: time.total,
            awaited: AtomicUsize::new(consumers),
            sending: AtomicUsize::new(producers),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            latencies_end: plan.until,
            recent: self.progress.latencies(),
            on_arrival,
        };
        let pace = match rate {
            None => Pace::OneAtATime,
            Some(rate) => Pace::Every(Duration::from_secs_f64(producers as f64 / rate as f64)),
        };
        let (session, progress) = (&self.session, &self.progress);
        let tasks = producers + consumers + usize::from(!backlog.is_empty());
        clients::run(&plan.cores, tasks, |task| {
            let sending = (task < producers).then(|| (exchange.sending(), line.place()));
            async move {
                let mut payloads = Payloads::new(plan.record_size);
                let Some((sending, place)) = sending else {
                    let number = task - producers;
                    let mut receiver = session.receiver().await?;
                    if number == consumers {
                        let (unseen, bytes) = (AtomicU64::new(0), progress.bytes());
                        let has_begun = || exchange.has_begun();
                        read_repeatedly(&mut receiver, backlog, has_begun, &unseen).await?;
                        let is_over = || exchange.is_over();
                        let read = read_repeatedly(&mut receiver, backlog, is_over, bytes);
                        return Ok(Outcome::CaughtUp(read.await?));
                    }
                    let mine = share_out(ends, number, consumers);
                    let (latencies, tracker) =
                        receive(&mut receiver, &mine, &payloads, exchange).await?;
                    return Ok(Outcome::Received(latencies, tracker));
                };
                let linger_ms = plan.linger_ms.unwrap_or(LINGER_MS);
                let unseen = AtomicU64::new(0);
                let mut sender = session.sender(time.batch_bytes, linger_ms, &unseen).await?;
                let number = u32::try_from(task).context("fewer producers than 2^32")?;
                let whose = (&*topic.name, number);
                let sent = send(&mut sender, whose, &mut payloads, pace, place, exchange).await?;
                drop(sending);
                Ok(Outcome::Sent(sent, sender.close().await?))
            }
        })
    }

    /// Measures the second half of the ceiling and merges it with `before`, so that it sees the
    /// same conditions as the broker did.
    pub(super) fn latency_ceiling(
        &self,
        durability: Durability,
        before: Option<Latencies>,
        figure: &Latency,
    ) -> Result<Option<LatencyCeiling>> {
        let Some(mut shortest) = before else {
            return Ok(None);
        };
        if let Some(after) = self.shortest_way(durability)? {
            shortest.merge(&after);
        }
        let name = match durability {
            Durability::Memory => "round trip",
            Durability::Written => "round trip + write",
            Durability::Sync => "round trip + synced write",
        };
        let measured = figure.measured.p50_us;
        let ceiling = LatencyCeiling::new(name, &shortest, measured);
        Ok(Some(ceiling))
    }
}
