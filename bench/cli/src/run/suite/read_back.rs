//! Reads the records of every measurement back, which checks for lost records and measures
//! consuming from disk.

use anyhow::{Context, Result};
use corelog_bench_load::workload::consume::{self, Consumed, OffsetRange};
use corelog_bench_load::workload::tracker::RecordTracker;
use corelog_testbed::interrupt;
use corelog_testbed::payload::Payloads;

use super::Suite;
use super::slice::{Slice, middle_of};
use crate::plan::Part;
use crate::results::{Activity, RateCeiling, Throughput};

impl Suite<'_> {
    /// Reads the ranges with all consumers and notes how fast it went.
    pub(super) fn read_back_all(&mut self, stretches: &[OffsetRange]) -> Result<RecordTracker> {
        let (slice, tracker) = self.read_all(stretches)?;
        if !interrupt::requested() {
            self.read_back.push(slice);
        }
        Ok(tracker)
    }

    /// Reads the ranges with all consumers.
    pub(super) fn read_all(&self, stretches: &[OffsetRange]) -> Result<(Slice, RecordTracker)> {
        let payloads = &Payloads::new(self.plan.record_size);
        let (session, progress) = (&self.session, self.progress.bytes());
        let (results, observed) =
            self.watched(|| consume::read_all(session, stretches, payloads, progress))?;
        let mut all = RecordTracker::default();
        results.iter().for_each(|(_, tracker)| all.merge(tracker));
        let consumed: Vec<&Consumed> = results.iter().map(|(consumed, _)| consumed).collect();
        Ok((Slice::of_consumers(&consumed, observed), all))
    }

    /// Each slice writes a backlog and reads it once, because a broker caches what is read again.
    pub(super) fn catch_up(&mut self, part: &Part) -> Result<Option<Throughput>> {
        for number in 1..=part.slices {
            if interrupt::requested() {
                break;
            }
            let topic = self.topic(part.durability, self.plan.partitions)?;
            let written = self.write_once(part, &topic)?;
            let records: u64 = written.sent.iter().sum();
            let beside = self.write_beside(records * self.plan.record_size as u64)?;
            let step = format!("read from the disk, slice {number}");
            self.progress.step(step.clone(), part.slice.expected());
            let tracker = self.read_back_all(&written.stretches)?;
            if !interrupt::requested() {
                self.verdict.add(written.verdict(&tracker).context(step)?);
                if let Some(beside) = &beside {
                    self.read_beside(part, beside)?;
                }
            }
            drop(beside);
            self.remove_beside()?;
            self.session.delete_topic(&topic)?;
        }
        Ok(self.consumed_from_the_beginning())
    }

    /// The figure that all slices give together.
    pub(super) fn consumed_from_the_beginning(&self) -> Option<Throughput> {
        if self.read_back.is_empty() {
            return None;
        }
        let what = self.row(None, Activity::Beginning);
        let mut figure = self.figure(what, &self.read_back, |reached| {
            let ceiling = middle_of(&self.read_loop)?;
            Some(RateCeiling::new("direct read, send", ceiling, reached))
        });
        figure.stands_beside(&self.read_loop);
        Some(figure)
    }
}
