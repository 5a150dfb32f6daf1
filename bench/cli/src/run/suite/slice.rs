//! Slices, the samples of a measurement, and their aggregation into a result.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::Result;
use corelog_bench_load::ceilings::{Served, Transfer};
use corelog_bench_load::workload::consume::Consumed;
use corelog_bench_load::workload::start_barrier::StartBarrier;
use corelog_embedded::is_broker_thread;
use corelog_testbed::cpu_time::{CpuTime, ThreadTimes};
use corelog_testbed::machine::CpuTimes;

use super::Suite;
use crate::results::timeline::{self, Timeline};
use crate::results::{Busy, CpuPerGb, RateCeiling, RowName, Throughput, median};
use crate::run::timelines::Timelines;

/// The combined traffic of all clients in one slice.
pub(super) struct Slice {
    pub(super) records: u64,
    pub(super) transfer: Transfer,
    pub(super) observed: Observed,
}

/// CPU use and timelines sampled during a slice.
pub(super) struct Observed {
    pub(super) busy: Busy,
    /// Of the busiest core on each side.
    pub(super) busiest: Busy,
    /// Of the broker's threads; zero if it is not in this process.
    pub(super) broker_cpu: CpuTime,
    /// The share of the client threads' time that this process ran, if the brokers are external.
    pub(super) own_busy: f64,
    pub(super) course: Timelines,
}

impl Slice {
    /// Ends the timelines with the transfer: closing the producers is no standstill.
    pub(super) fn of_producers(records: u64, transfer: Transfer, mut observed: Observed) -> Self {
        let steps = transfer.elapsed.div_duration_f64(timeline::STEP) as usize;
        observed.course.mb_per_s.0.truncate(steps);
        observed.course.flushed_s.0.truncate(steps);
        Self {
            records,
            transfer,
            observed,
        }
    }

    pub(super) fn of_consumers(consumed: &[Consumed], observed: Observed) -> Self {
        Self {
            records: consumed.iter().map(|part| part.records).sum(),
            transfer: Transfer {
                bytes: consumed.iter().map(|part| part.bytes).sum(),
                elapsed: span(consumed.iter().map(|part| (part.started, part.ended))),
            },
            observed,
        }
    }

    fn records_per_s(&self) -> f64 {
        self.records as f64 / self.transfer.elapsed.as_secs_f64().max(1e-9)
    }
}

impl Suite<'_> {
    /// Runs `work` while sampling CPU use and throughput.
    pub(super) fn watched<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, Observed)> {
        self.watched_from_start(0, |_| work())
    }

    /// Like `watched`, but counts from when all `clients` have passed the start barrier.
    pub(super) fn watched_from_start<T>(
        &self,
        clients: usize,
        work: impl FnOnce(&StartBarrier<'_>) -> Result<T>,
    ) -> Result<(T, Observed)> {
        let cores = &self.plan.cores;
        let look = || (ThreadTimes::of_named(is_broker_thread), CpuTimes::now());
        let (called, at_call, at_start) = (Instant::now(), look(), OnceLock::new());
        let note = || {
            at_start.get_or_init(look);
        };
        let line = StartBarrier::new(clients, &note);
        let disk = self.disk.as_ref();
        let (done, course) = Timelines::of(self.progress.bytes(), disk, || work(&line));
        let started = line.started().unwrap_or(called);
        let (threads, before) = at_start.get().unwrap_or(&at_call);
        let after = CpuTimes::now();
        let broker_cpu = ThreadTimes::of_named(is_broker_thread).since(threads);
        let threads_used = cores.client_threads().min(clients.max(1)) as f64;
        let busy = Busy {
            broker: after.busy_since(before, &cores.broker),
            clients: after.busy_since(before, &cores.clients),
        };
        let busiest = |cores: &[usize]| {
            let shares = cores.iter().map(|it| after.busy_since(before, &[*it]));
            shares.fold(0.0, f64::max)
        };
        let observed = Observed {
            busy,
            busiest: Busy {
                broker: busiest(&cores.broker),
                clients: busiest(&cores.clients),
            },
            broker_cpu,
            own_busy: after.own_since(before).div_duration_f64(started.elapsed()) / threads_used,
            course: course.since(started - called),
        };
        Ok((done?, observed))
    }

    /// The medians of the slices. `ceiling` gets the megabytes per second.
    pub(super) fn figure(
        &self,
        what: RowName,
        slices: &[Slice],
        ceiling: impl FnOnce(f64) -> Option<RateCeiling>,
    ) -> Throughput {
        let middle = |of: fn(&Slice) -> f64| median(slices.iter().map(of).collect());
        let mb_per_s = middle(|slice| slice.transfer.mb_per_s());
        let joined = |of: fn(&Timelines) -> &Timeline| {
            Timeline::join(slices.iter().map(|slice| of(&slice.observed.course)))
        };
        let own_cores = self.plan.brokers.is_none() && !self.plan.cores.shared;
        Throughput {
            measured_s: Some(
                slices
                    .iter()
                    .map(|it| it.transfer.elapsed.as_secs_f64())
                    .sum(),
            ),
            ceiling: ceiling(mb_per_s),
            busy: own_cores.then(|| Busy {
                broker: middle(|slice| slice.observed.busy.broker),
                clients: middle(|slice| slice.observed.busy.clients),
            }),
            cpu_per_gb: self.plan.brokers.is_none().then(|| CpuPerGb {
                broker: cpu_per_gb(
                    slices
                        .iter()
                        .map(|it| (it.observed.broker_cpu, it.transfer)),
                ),
                ceiling: None,
            }),
            slices_mb_per_s: slices
                .iter()
                .map(|slice| slice.transfer.mb_per_s())
                .collect(),
            timeline_mb_per_s: joined(|course| &course.mb_per_s),
            timeline_flushed_s: joined(|course| &course.flushed_s),
            ..Throughput::new(what, mb_per_s, middle(Slice::records_per_s))
        }
    }

    /// The ceiling for traffic that does not touch the disk.
    pub(super) fn loopback_ceiling(&self, reached: f64) -> Option<RateCeiling> {
        let ceilings = self.report.ceilings.as_ref()?;
        let stream = ceilings.loopback_stream_mb_per_s;
        Some(RateCeiling::new("loopback stream", stream, reached))
    }
}

impl Throughput {
    pub(super) fn compare_with_bare_loop(&mut self, bare_loop: &[Served]) {
        let ceiling = middle_of(bare_loop);
        self.ceiling = ceiling.map(|it| RateCeiling::new("bare loop", it, self.mb_per_s));
        self.stands_beside(bare_loop);
    }

    /// Attaches the ceiling slices that alternated with this result's.
    pub(super) fn stands_beside(&mut self, ceiling: &[Served]) {
        let rates = ceiling.iter().map(|it| it.transfer.mb_per_s());
        self.ceiling_slices_mb_per_s = rates.collect();
        if let Some(cpu) = &mut self.cpu_per_gb
            && !ceiling.is_empty()
        {
            cpu.ceiling = Some(cpu_per_gb(ceiling.iter().map(|it| (it.cpu, it.transfer))));
        }
    }
}

/// The median rate of a ceiling's slices, if there are any.
pub(super) fn middle_of(ceiling: &[Served]) -> Option<f64> {
    let rates = ceiling.iter().map(|it| it.transfer.mb_per_s());
    (!ceiling.is_empty()).then(|| median(rates.collect()))
}

/// Sums over all slices, because a single one spans too few clock ticks.
fn cpu_per_gb(slices: impl Iterator<Item = (CpuTime, Transfer)>) -> CpuTime {
    let (times, transfers): (Vec<_>, Vec<_>) = slices.unzip();
    let bytes = transfers.iter().map(|it| it.bytes).sum();
    times.into_iter().sum::<CpuTime>().per_gb(bytes)
}

/// From the first start to the last end.
pub(super) fn span(times: impl Iterator<Item = (Instant, Instant)>) -> Duration {
    let (starts, ends): (Vec<_>, Vec<_>) = times.unzip();
    match (starts.into_iter().min(), ends.into_iter().max()) {
        (Some(start), Some(end)) => end - start,
        _ => Duration::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_lasts_from_the_first_start_to_the_last_end() {
        let now = Instant::now();
        let at = |millis| now + Duration::from_millis(millis);
        let times = [(at(10), at(20)), (at(5), at(12)), (at(11), at(30))];
        assert_eq!(span(times.into_iter()), Duration::from_millis(25));
        assert_eq!(span(std::iter::empty()), Duration::ZERO);
    }
}
