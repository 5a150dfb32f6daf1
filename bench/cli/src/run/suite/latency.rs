//! Measures latency at each durability, from a record's due time until it is consumed or
//! acknowledged.

use std::time::{Duration, Instant};

use anyhow::Result;
use corelog_bench_load::workload::consume::OffsetRange;
use corelog_bench_load::workload::exchange::{Exchange, SendWindow};
use corelog_bench_load::workload::session::Topic;
use corelog_bench_load::workload::steady::SteadyRecorder;
use corelog_protocol::Durability;
use corelog_testbed::cpu_time::CpuTime;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;

use super::Suite;
use super::slice::Slice;
use crate::results::{Activity, Latency, LatencyCeiling, RateCeiling, RowName, Until};

pub(super) const BATCH: usize = 64 << 10;

/// The result of a latency run. Latencies exclude the warm-up.
pub(super) struct LatencyResult {
    /// Records sent. Like `due`, this includes the warm-up.
    pub(super) records: u64,
    pub(super) due: u64,
    /// See [`Latency::lag_s`].
    lag: Duration,
    pub(super) latencies: Latencies,
    /// Includes the warm-up.
    pub(super) broker_cpu: CpuTime,
    /// What was read of the backlog.
    caught_up: Slice,
}

impl Suite<'_> {
    /// Uses a new topic, unless it is given one. One more consumer reads that topic's `backlog`
    /// meanwhile, and gets a row of its own.
    pub(super) fn measure_latency(
        &mut self,
        durability: Durability,
        topic: Option<Topic>,
        backlog: &[OffsetRange],
    ) -> Result<()> {
        let rate = self.plan.rate;
        let what = self.row(Some(durability), Activity::Paced { rate });
        let time = self.send_window(BATCH);
        let before = self.shortest_way(durability)?;
        let began = Instant::now();
        let exchanged = match topic {
            None => self.exchange_at(durability, rate, time, &what)?,
            Some(topic) => {
                let exchanged = self.exchange_on(&topic, backlog, rate, time, &what, None)?;
                self.session.delete_topic(&topic)?;
                exchanged
            }
        };
        let Some(exchanged) = exchanged else {
            return Ok(());
        };
        if !backlog.is_empty() {
            self.report_catching_up(durability, &exchanged.caught_up);
        }
        let mut latency = self.latency(what, began, exchanged);
        latency.ceiling = self.latency_ceiling(durability, before, &latency)?;
        self.report.latency.push(latency);
        Ok(())
    }

    fn report_catching_up(&mut self, durability: Durability, read: &Slice) {
        let what = self.row(Some(durability), Activity::CatchUp);
        let mut figure = self.figure(what, std::slice::from_ref(read), |reached| {
            let read = self.report.ceilings.as_ref()?.sequential_read_mb_per_s;
            Some(RateCeiling::new("direct sequential read", read, reached))
        });
        // The broker's threads served the others as well.
        figure.cpu_per_gb = None;
        self.report.throughput.push(figure);
    }

    pub(super) fn send_window(&self, batch_bytes: usize) -> SendWindow {
        SendWindow {
            batch_bytes,
            warm_up: self.plan.times.warm_up,
            total: self.plan.times.latency,
        }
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
            lag_s: Some(exchanged.lag.as_secs_f64()),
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
        self.session.delete_topic(&topic)?;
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
        steady: Option<&SteadyRecorder>,
    ) -> Result<Option<LatencyResult>> {
        let ends = self.session.ends(topic)?;
        self.progress.step(format!("latency, {what}"), time.total);
        let exchange = Exchange {
            topic,
            ends: &ends,
            backlog,
            rate,
            time,
            until: self.plan.until,
            steady,
        };
        let (exchanged, observed) = self.watched_from_start(self.plan.producers, |line| {
            exchange.run(&self.session, line, &self.progress)
        })?;
        let (sent, mut tracker) = (exchanged.sent, exchanged.tracker);
        if self.plan.until == Until::Acknowledged && !interrupt::requested() {
            let written = self.session.written_since(&ends, sent.records())?;
            tracker = self.read_all(&written)?.1;
        }
        if !self.account(&sent, &tracker, &format!("latency, {what}"))? {
            return Ok(None);
        }
        let linger = Duration::from_millis(self.plan.linger_ms.unwrap_or(0).into());
        Ok(Some(LatencyResult {
            records: sent.records(),
            due: exchanged.due,
            lag: exchanged.lag.saturating_sub(linger),
            latencies: exchanged.latencies,
            broker_cpu: observed.broker_cpu,
            caught_up: Slice::of_consumers(exchanged.caught_up.as_slice(), observed),
        }))
    }

    /// Measures the second half of the ceiling and merges it with `before`, so that it sees the
    /// same conditions as the broker did.
    fn latency_ceiling(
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
