//! Measures producers at full speed for minutes, while retention deletes old records.
//!
//! A consumer would take CPU time from the broker, but not from the minimal server that it is
//! compared with. So the measured records are counted by the log end offsets, and only a sample
//! that follows them is read back.

use std::time::Duration;

use anyhow::{Result, ensure};
use corelog_bench_load::ceilings::{Served, Transfer};
use corelog_bench_load::workload::consume::OffsetRange;
use corelog_bench_load::workload::produce::Produced;
use corelog_bench_load::workload::session::Topic;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;
use corelog_testbed::machine::disk_bytes_written;
use corelog_testbed::quantity::Thousands;

use super::Suite;
use super::slice::span;
use crate::plan::{self, Part, SLICE_BYTES};
use crate::results::{Activity, Busy, RowName, Throughput};

/// Less than any partition retains.
const SAMPLE_BYTES: usize = 64 << 10;

/// The short report retains this much of its load. A segment is a quarter of what a partition
/// retains, so a partition rolls about once a second however fast the disk is.
const RETAINED_TIME: Duration = Duration::from_secs(4);

/// A topic that has had its warm-up.
struct WarmTopic {
    topic: Topic,
    /// Its ends before the warm-up.
    before: Vec<OffsetRange>,
    sent: u64,
}

/// A finished run, whose topic the caller deletes.
pub(super) struct FullSpeed {
    /// Without a ceiling.
    pub(super) figure: Throughput,
    pub(super) records: u64,
    /// Meaningful only with external brokers.
    pub(super) clients_busy: f64,
    pub(super) busiest: Busy,
    pub(super) part: Part,
    pub(super) topic: Topic,
}

impl Suite<'_> {
    pub(super) fn measure_full_speed(&mut self, part: &Part) -> Result<()> {
        let Some(mut run) = self.run_at_full_speed(part)? else {
            return Ok(());
        };
        // Before the deletion, which would slow the bare loop.
        let bare_loop = self.bare_loop_of(&run.part, run.records)?;
        self.session.delete_topic(&run.topic)?;
        let what = &run.figure.what;
        self.report.notes.push(format!(
            "{what}: the {} measured records were counted by offsets, not read back.",
            Thousands(run.records)
        ));
        if !run.part.includes_flush {
            let note = format!("{what}: the time includes no flush of the remote disks.");
            self.report.notes.push(note);
        }
        run.figure.compare_with_bare_loop(bare_loop.as_slice());
        self.report.sustained.push(run.figure);
        Ok(())
    }

    /// `None` if it was interrupted before it began.
    pub(super) fn run_at_full_speed(&mut self, part: &Part) -> Result<Option<FullSpeed>> {
        if interrupt::requested() {
            return Ok(None);
        }
        let part = Part {
            includes_flush: self.session.servers().are_local(),
            ..part.clone()
        };
        let warm = self.warm_topic(&part)?;
        let batch_bytes = part.batch_size.0;
        let what = self.row(Some(part.durability), Activity::Sustained { batch_bytes });
        let run = self.full_speed_slice(part, warm, what)?;
        let sample = limited_to(
            &run.part,
            SAMPLE_BYTES.div_ceil(self.plan.record_size) as u64,
        );
        self.produce_slice(&sample, &run.topic, 1, &mut Latencies::new())?;
        Ok(Some(run))
    }

    /// Starts again with larger segments for as long as the warm-up is too fast for them.
    fn warm_topic(&mut self, part: &Part) -> Result<WarmTopic> {
        loop {
            let retention = self.retained_bytes / usize::try_from(self.plan.partitions)?;
            self.session.set_retention(Some(retention));
            let topic = self.topic(part.durability, self.plan.partitions)?;
            self.session.set_retention(None);
            let before = self.session.ends(&topic)?;
            let warmed_up = self.warm_up(part, &topic)?;
            let Some(bytes) = self.larger_retention(&warmed_up)? else {
                let sent = warmed_up.iter().map(|it| it.sent).sum();
                return Ok(WarmTopic {
                    topic,
                    before,
                    sent,
                });
            };
            self.retained_bytes = bytes;
            self.session.delete_topic(&topic)?;
        }
    }

    fn larger_retention(&self, warmed_up: &[Produced]) -> Result<Option<usize>> {
        let records: u64 = warmed_up.iter().map(|it| it.sent).sum();
        let transfer = Transfer {
            bytes: records * self.plan.record_size as u64,
            elapsed: span(warmed_up.iter().map(|it| (it.started, it.ended))),
        };
        let larger = |budget| raised_retention(self.retained_bytes, transfer, budget);
        if !self.plan.is_short || interrupt::requested() || larger(u64::MAX).is_none() {
            return Ok(None);
        }
        Ok(self.disk_budget()?.and_then(larger))
    }

    fn full_speed_slice(&self, part: Part, warm: WarmTopic, what: RowName) -> Result<FullSpeed> {
        let topic = warm.topic;
        self.flush_for(&part)?;
        self.progress.step(&*what, part.slice.expected());
        let written_before = self.scratch.and_then(|_| disk_bytes_written());
        let (produced, slice) = self.timed_slice(&part, &topic)?;
        let disk_bytes = written_before.zip(disk_bytes_written());
        // A file system in memory counts nothing.
        let disk_bytes = disk_bytes
            .map(|(before, after)| after - before)
            .filter(|it| *it > 0);
        let sent = warm.sent + produced.iter().map(|it| it.sent).sum::<u64>();
        let ranges = self.session.written_since(&warm.before, sent)?;
        let appended: u64 = ranges.iter().map(OffsetRange::length).sum();
        ensure!(
            appended >= sent || interrupt::requested(),
            "{what}: {sent} records were sent, but only {appended} were appended"
        );
        let (records, bytes) = (slice.records, slice.transfer.bytes.max(1));
        let (clients_busy, busiest) = (slice.observed.own_busy, slice.observed.busiest);
        let longest_pause = produced.iter().map(|it| it.longest_pause).max();
        let mut figure = self.figure(what, &[slice], |_| None);
        figure.longest_pause_us = Some(longest_pause.unwrap_or_default().as_secs_f64() * 1e6);
        figure.disk_bytes_per_byte = disk_bytes.map(|it| it as f64 / bytes as f64);
        if self.plan.is_short {
            figure.busiest_shard = self.session.busiest_shard(&topic, &ranges);
        }
        Ok(FullSpeed {
            figure,
            records,
            clients_busy,
            busiest,
            part,
            topic,
        })
    }

    /// Writes and flushes as many records, in files of [`SLICE_BYTES`] whose deletion is not timed.
    fn bare_loop_of(&mut self, part: &Part, records: u64) -> Result<Option<Served>> {
        let files = (records * self.plan.record_size as u64).div_ceil(SLICE_BYTES);
        let mut slices: Vec<Served> = Vec::new();
        for _ in 0..files {
            slices.extend(self.bare_loop_slice(&limited_to(part, records / files))?);
        }
        Ok(slices.into_iter().reduce(|sum, next| Served {
            transfer: Transfer {
                bytes: sum.transfer.bytes + next.transfer.bytes,
                elapsed: sum.transfer.elapsed + next.transfer.elapsed,
            },
            cpu: sum.cpu + next.cpu,
        }))
    }
}

/// A power of two, so that a similar speed changes nothing.
fn raised_retention(retained: usize, load: Transfer, disk_budget: u64) -> Option<usize> {
    let wanted = (load.mb_per_s() * 1e6 * RETAINED_TIME.as_secs_f64()) as u64;
    let raised = usize::try_from(1_u64 << wanted.min(disk_budget).checked_ilog2()?).ok()?;
    (raised > retained).then_some(raised)
}

fn limited_to(part: &Part, records: u64) -> Part {
    Part {
        slice: plan::Slice {
            time: None,
            records,
        },
        warm_up: Duration::ZERO,
        ..part.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_disk_retains_more_if_it_has_the_space() {
        let raised_gib = |mb_per_s: u64, budget_gib: u64| {
            let load = Transfer {
                bytes: mb_per_s * 1_000_000,
                elapsed: Duration::from_secs(1),
            };
            raised_retention(1 << 30, load, budget_gib << 30).map(|it| it >> 30)
        };
        assert_eq!(raised_gib(0, 500), None);
        assert_eq!(raised_gib(500, 500), None);
        assert_eq!(raised_gib(10_000, 500), Some(32));
        assert_eq!(raised_gib(10_000, 5), Some(4));
        assert_eq!(raised_gib(10_000, 1), None);
    }
}
