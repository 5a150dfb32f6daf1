//! Reads the records of every measurement back, which checks for lost records and measures
//! consuming from disk.

use anyhow::Result;
use corelog_bench_load::workload::consume::{self, Consumed, OffsetRange};
use corelog_bench_load::workload::tracker::{RecordTracker, Sent};
use corelog_testbed::interrupt;
use corelog_testbed::payload::Payloads;

use super::Suite;
use super::slice::{Slice, middle_of};
use crate::plan::Part;
use crate::results::{Activity, RateCeiling};

impl Suite<'_> {
    /// Adds a sample's verdict to the run's. False after an interrupt, when records may be unread.
    pub(super) fn account(
        &mut self,
        sent: &Sent,
        read: &RecordTracker,
        what: &str,
    ) -> Result<bool> {
        if interrupt::requested() {
            return Ok(false);
        }
        self.report.verdict.add(sent.verdict(read, what)?);
        Ok(true)
    }

    /// Reads the ranges, and accounts for their records. Returns how fast the reading went, or `None`
    /// after an interrupt.
    pub(super) fn read_and_account(
        &mut self,
        sent: &Sent,
        stretches: &[OffsetRange],
        what: &str,
    ) -> Result<Option<Slice>> {
        let (slice, tracker) = self.read_all(stretches)?;
        Ok(self.account(sent, &tracker, what)?.then_some(slice))
    }

    /// Reads the ranges with all consumers.
    pub(super) fn read_all(&self, stretches: &[OffsetRange]) -> Result<(Slice, RecordTracker)> {
        let payloads = &Payloads::new(self.plan.record_size);
        let (session, progress) = (&self.session, self.progress.bytes());
        self.watched_reading(|| consume::read_all(session, stretches, payloads, progress))
    }

    /// Adds up what the consumers of `read` have seen.
    pub(super) fn watched_reading(
        &self,
        read: impl FnOnce() -> Result<Vec<(Consumed, RecordTracker)>>,
    ) -> Result<(Slice, RecordTracker)> {
        let (results, observed) = self.watched(read)?;
        let (consumed, trackers): (Vec<_>, Vec<_>) = results.into_iter().unzip();
        let mut all = RecordTracker::default();
        trackers.iter().for_each(|it| all.merge(it));
        Ok((Slice::of_consumers(&consumed, observed), all))
    }

    /// Each slice writes a backlog and reads it once, because a broker caches what is read again.
    pub(super) fn catch_up(&mut self, part: &Part) -> Result<()> {
        for number in 1..=part.slices {
            if interrupt::requested() {
                break;
            }
            let topic = self.topic(part.durability, self.plan.partitions)?;
            let (sent, stretches) = self.write_once(part, &topic)?;
            let beside = self.write_beside(sent.records() * self.plan.record_size as u64)?;
            let step = format!("read from the disk, slice {number}");
            self.progress.step(step.clone(), part.slice.expected());
            if let Some(slice) = self.read_and_account(&sent, &stretches, &step)? {
                self.read_back.push(slice);
                if let Some(beside) = &beside {
                    self.read_beside(part, beside)?;
                }
            }
            drop(beside);
            self.remove_beside()?;
            self.session.delete_topic(&topic)?;
        }
        self.report_reading_back();
        Ok(())
    }

    /// Adds the row that all slices give together.
    pub(super) fn report_reading_back(&mut self) {
        if self.read_back.is_empty() {
            return;
        }
        let what = self.row(None, Activity::Beginning);
        let mut figure = self.figure(what, &self.read_back, |reached| {
            let ceiling = middle_of(&self.read_loop)?;
            Some(RateCeiling::new("direct read, send", ceiling, reached))
        });
        figure.stands_beside(&self.read_loop);
        self.report.throughput.push(figure);
    }
}
