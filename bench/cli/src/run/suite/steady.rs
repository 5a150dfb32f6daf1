//! Measures latency second by second at a fixed rate, while retention deletes old records.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use corelog_bench_load::ceilings::steady_writes;
use corelog_bench_load::workload::exchange::SendWindow;
use corelog_bench_load::workload::steady::SteadyRecorder;
use corelog_bench_load::workload::tracker::MOST_RECORDS;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Micros;

use super::Suite;
use super::limits::on_core;
use crate::plan::Part;
use crate::results::seconds::LatencyOverTime;
use crate::results::{Activity, ProcessMemory, RowName, Steady, SteadyCpu};

/// What all partitions keep together, at least. A consumer that lags by more fails the run.
pub(super) const RETENTION_BYTES: usize = 1 << 30;

/// Even a spinning disk takes less for an fsync.
const STALL: Duration = Duration::from_millis(50);

impl Suite<'_> {
    /// Without a `rate`, measures the sustained throughput of `part` first and takes half of it.
    pub(super) fn measure_steady(&mut self, part: &Part, rate: Option<u64>) -> Result<()> {
        match rate {
            Some(rate) => self.hold_rate(part, rate, Some(rate)),
            None => match self.measure_sustained(part)? {
                Some(sustained) => self.measure_at_half(part, sustained),
                None => Ok(()),
            },
        }
    }

    pub(super) fn measure_at_half(&mut self, part: &Part, records_per_s: f64) -> Result<()> {
        // Runs are compared by name, so the name leaves out the measured rate.
        self.hold_rate(part, ((records_per_s / 2.0) as u64).max(1), None)
    }

    fn hold_rate(&mut self, part: &Part, rate: u64, rate_in_name: Option<u64>) -> Result<()> {
        if interrupt::requested() {
            return Ok(());
        }
        let what = self.row(
            Some(part.durability),
            Activity::Steady { rate: rate_in_name },
        );
        let records = rate * (self.plan.times.latency.as_secs() + 1);
        ensure!(
            records < MOST_RECORDS * self.plan.producers as u64,
            "{what}: at most {MOST_RECORDS} records of a producer can be checked: \
             lower --duration or --rate, or raise --producers"
        );
        let partitions = usize::try_from(self.plan.partitions)?;
        // On a fast machine, consumers may still lag by two seconds.
        let retained = self
            .retained_bytes
            .max(2 * usize::try_from(rate)? * self.plan.record_size);
        self.session.set_retention(Some(retained / partitions));
        let measured = self.run_steady(part, rate, what);
        self.session.set_retention(None);
        measured
    }

    /// No topic setting says how often retention is checked.
    pub(super) fn warn_of_retention_checks(&self) {
        if self.plan.brokers.is_some() && self.session.servers().plain_streams().is_none() {
            tracing::warn!(
                "the brokers need disk space for all that is sent within their \
                 log.retention.check.interval.ms, by default five minutes; 1000 suits this workload"
            );
        }
    }

    fn run_steady(&mut self, part: &Part, rate: u64, what: RowName) -> Result<()> {
        let durability = part.durability;
        let time = self.send_window(part.batch_size.0);
        let recorder = SteadyRecorder::new(time.total - time.warm_up);
        let topic = self.topic(durability, self.plan.partitions)?;
        if let Some(scratch) = self.scratch {
            scratch.settle()?;
        }
        let earlier_fsyncs = self.embedded.and_then(|it| it.fsyncs().ok());
        let began = Instant::now();
        let exchanged = self.exchange_on(&topic, &[], Some(rate), time, &what, Some(&recorder))?;
        let later_fsyncs = self.embedded.and_then(|it| it.fsyncs().ok());
        let fsyncs = later_fsyncs.zip(earlier_fsyncs);
        let slowest_fsync = fsyncs.map(|(later, earlier)| later.slowest_since(&earlier));
        let process_memory = recorder
            .memory_bytes()
            .filter(|_| self.plan.brokers.is_none())
            .map(|(start_bytes, end_bytes)| ProcessMemory {
                start_bytes,
                end_bytes,
            });
        self.session.delete_topic(&topic)?;
        let Some(exchanged) = exchanged else {
            return Ok(());
        };
        let (cpu, records) = (exchanged.broker_cpu, exchanged.records.max(1));
        let broker_cpu = self.plan.brokers.is_none().then(|| SteadyCpu {
            per_gb: cpu.per_gb(records * self.plan.record_size as u64),
            per_record_us: (cpu.user_s + cpu.kernel_s) * 1e6 / records as f64,
        });
        let mut latency = self.latency(what.clone(), began, exchanged);
        latency.rate = Some(rate);
        let p99 = Duration::from_secs_f64(latency.measured.p99_us / 1e6);
        if let Some(fsync) = slowest_fsync.filter(|it| is_stall(*it, p99)) {
            self.report.notes.push(format!(
                "{what}: the disk stalled. The broker's slowest fsync took at least {}.",
                Micros(fsync.as_secs_f64() * 1e6)
            ));
        }
        self.report.steady.push(Steady {
            what,
            rate,
            mb_per_s: rate as f64 * self.plan.record_size as f64 / 1e6,
            broker: recorder.finish(latency.measured),
            bare_loop: self.steady_bare_loop(rate, time)?,
            process_memory,
            broker_cpu,
        });
        self.report.latency.push(latency);
        Ok(())
    }

    /// `None` for external brokers, and if interrupted.
    fn steady_bare_loop(&self, rate: u64, time: SendWindow) -> Result<Option<LatencyOverTime>> {
        let (Some(scratch), Some(file)) = (self.scratch, self.zero_filled.first()) else {
            return Ok(None);
        };
        scratch.settle()?;
        self.progress.step("bare loop at the same rate", time.total);
        let record_size = self.plan.record_size;
        let measured = on_core(self.plan.cores.broker_core(0), || {
            steady_writes::run(file, rate, record_size, time.warm_up, time.total)
        });
        measured.context("the bare loop cannot write")
    }
}

/// Whether an fsync of at least this length explains a row's p99. It may have taken 2.5 times as long,
/// which is the width of the broker's buckets, and the records behind it queue.
fn is_stall(fsync: Duration, p99: Duration) -> bool {
    fsync >= STALL && p99 >= STALL && fsync >= p99 / 4
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slow_fsync_beside_a_like_p99_is_a_stall() {
        let ms = Duration::from_millis;
        assert!(is_stall(ms(100), ms(261)));
        assert!(!is_stall(ms(25), ms(60)));
        assert!(!is_stall(ms(100), ms(9)), "no record has waited for it");
        assert!(!is_stall(ms(100), ms(2_000)), "it explains too little");
    }
}
