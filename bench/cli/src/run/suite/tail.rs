//! Consuming from the tail: the newest records, which the broker still holds in memory.
//!
//! A tailing consumer is limited by the producers' rate. To find the broker's limit, the newest
//! records of several partitions are read repeatedly. These samples alternate with those of a
//! loopback stream.

use std::time::Duration;

use anyhow::Result;
use corelog_bench_load::workload::consume::OffsetRange;
use corelog_bench_load::workload::tail::{self, Readers};
use corelog_bench_load::workload::tracker::Sent;
use corelog_protocol::Durability;
use corelog_testbed::interrupt;

use super::Suite;
use super::slice::{Slice, middle_of};
use crate::results::Activity;

/// Minimum partition count, so that a pass is long compared with the round trip that starts it.
const LEAST_PARTITIONS: i32 = 16;

/// Slices per median.
const SLICES: u32 = 3;

impl Suite<'_> {
    pub(super) fn consume_from_the_tail(
        &mut self,
        durability: Durability,
        readers: Readers,
    ) -> Result<()> {
        if interrupt::requested() {
            return Ok(());
        }
        let topic = self.topic(durability, self.plan.partitions.max(LEAST_PARTITIONS))?;
        let before = self.session.ends(&topic)?;
        let time = self.plan.times.tail;
        self.progress.step("consume from the tail", time);
        let filled = tail::fill(&self.session, &before)?;
        let stretches = self.session.written_since(&before, filled)?;
        // Check every record once here, since the timed passes only count batches.
        let sent = Sent::of_one(filled, filled);
        self.read_and_account(&sent, &stretches, "consume from the tail")?;
        let mut slices = Vec::new();
        let mut streams = Vec::new();
        for _ in 0..SLICES {
            slices.push(self.read_tail(&stretches, readers, time / SLICES)?);
            if self.report.ceilings.is_some() {
                streams.push(self.loopback_stream(time / SLICES)?);
            }
        }
        self.session.delete_topic(&topic)?;
        if interrupt::requested() {
            return Ok(());
        }
        let what = match readers {
            Readers::Share => self.row(None, Activity::Tail),
            Readers::All => self.row(Some(durability), Activity::FanOut),
        };
        if let (Some(ceilings), Some(stream)) = (&mut self.report.ceilings, middle_of(&streams)) {
            ceilings.loopback_stream_mb_per_s = stream;
        }
        let mut figure = self.figure(what, &slices, |reached| self.loopback_ceiling(reached));
        figure.stands_beside(&streams);
        self.report.throughput.push(figure);
        Ok(())
    }

    /// One slice: pass after pass until its time is over.
    fn read_tail(
        &self,
        stretches: &[OffsetRange],
        readers: Readers,
        time: Duration,
    ) -> Result<Slice> {
        let consumers = self.plan.consumers;
        let (session, progress) = (&self.session, self.progress.bytes());
        let (consumed, observed) = self.watched_from_start(consumers, |line| {
            tail::read(session, stretches, readers, time, line, progress)
        })?;
        Ok(Slice::of_consumers(&consumed, observed))
    }
}
