//! Measures produce throughput at full load, alternating with a minimal reference server (the bare
//! loop).

use std::time::Instant;

use anyhow::Result;
use corelog_bench_load::ceilings::{Served, Transfer};
use corelog_bench_load::workload::consume::OffsetRange;
use corelog_bench_load::workload::produce::{self, FullLoad, Produced};
use corelog_bench_load::workload::session::Topic;
use corelog_bench_load::workload::start_barrier::StartBarrier;
use corelog_bench_load::workload::tracker::Sent;
use corelog_protocol::Durability;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;

use super::Suite;
use super::slice::{Slice, middle_of, span};
use crate::plan::{self, OnePartition, Part};
use crate::results::{Activity, RateCeiling};

impl Suite<'_> {
    /// One produce figure, unless it is interrupted before its first slice ends.
    pub(super) fn produce(&mut self, part: &Part) -> Result<()> {
        let mut slices = Vec::new();
        let mut bare_loop = Vec::new();
        let mut latencies = Latencies::new();
        let began = Instant::now();
        for number in 0..part.slices {
            if interrupt::requested() {
                break;
            }
            // Alternate the order (A B, B A, …), so that leftover disk work hits both equally.
            let bare_loop_first = number % 2 == 1;
            if bare_loop_first {
                bare_loop.extend(self.slice_beside(part, number)?);
            }
            let topic = self.topic(part.durability, self.plan.partitions)?;
            let slice = self.produce_slice(part, &topic, number, &mut latencies)?;
            self.session.delete_topic(&topic)?;
            slices.extend(slice);
            if !bare_loop_first {
                bare_loop.extend(self.slice_beside(part, number)?);
            }
        }
        if slices.is_empty() {
            return Ok(());
        }
        let ceiling = middle_of(&bare_loop);
        let batch_bytes = part.batch_size.0;
        let what = self.row(Some(part.durability), Activity::Burst { batch_bytes });
        let mut figure = self.figure(what, &slices, |reached| match ceiling {
            Some(ceiling) => {
                let name = part.against_one.map_or("bare loop", |_| "one partition");
                Some(RateCeiling::new(name, ceiling, reached))
            }
            None => self.loopback_ceiling(reached),
        });
        figure.stands_beside(&bare_loop);
        figure.acknowledged_after = Some(latencies.summary());
        figure.acknowledgements = latencies.distribution();
        self.keep(&figure.what, began, latencies);
        self.report.throughput.push(figure);
        Ok(())
    }

    /// Runs a baseline slice: the bare loop, or the same load on one partition.
    fn slice_beside(&mut self, part: &Part, number: u32) -> Result<Option<Served>> {
        let Some(OnePartition { batch_size }) = part.against_one else {
            return self.bare_loop_slice(part);
        };
        if interrupt::requested() {
            return Ok(None);
        }
        let alone = Part {
            batch_size,
            ..part.clone()
        };
        let topic = self.topic(part.durability, 1)?;
        let slice = self.produce_slice(&alone, &topic, number, &mut Latencies::new())?;
        self.session.delete_topic(&topic)?;
        Ok(slice.map(|slice| Served {
            transfer: slice.transfer,
            cpu: slice.observed.broker_cpu,
        }))
    }

    /// Produces one slice and reads it back; `None` if it was interrupted.
    pub(super) fn produce_slice(
        &mut self,
        part: &Part,
        topic: &Topic,
        number: u32,
        latencies: &mut Latencies,
    ) -> Result<Option<Slice>> {
        let before = self.session.ends(topic)?;
        if let Some(scratch) = self.scratch {
            scratch.settle()?;
        }
        let (durability, batch_size) = (part.durability, part.batch_size);
        let name = format!("{durability}, {batch_size}, slice {}", number + 1);
        let expected = part.slice.expected();
        let warmed_up = self.warm_up(part, topic)?;
        self.progress.step(format!("produce, {name}"), expected);
        let (produced, slice) = self.timed_slice(part, topic)?;
        let sent = Sent::of(produced.iter().chain(&warmed_up));
        let stretches = self.session.written_since(&before, sent.records())?;
        self.progress.step(format!("read back, {name}"), expected);
        let Some(read) = self.read_and_account(&sent, &stretches, &format!("produce, {name}"))?
        else {
            return Ok(None);
        };
        self.read_back.push(read);
        for part in &produced {
            latencies.merge(&part.latencies);
        }
        Ok(Some(slice))
    }

    /// Runs the producers, and the flush if `part` includes it.
    pub(super) fn timed_slice(&self, part: &Part, topic: &Topic) -> Result<(Vec<Produced>, Slice)> {
        let (produced, observed) = self.watched_from_start(self.plan.producers, |line| {
            self.produce_as(part, topic, 0, Some(line))
        })?;
        let flushing = self.flush_for(part)?;
        let records: u64 = produced.iter().map(|part| part.measured).sum();
        let transfer = Transfer {
            bytes: records * self.plan.record_size as u64,
            elapsed: span(produced.iter().map(|part| (part.started, part.ended))) + flushing,
        };
        Ok((produced, Slice::of_producers(records, transfer, observed)))
    }

    /// Warms up with separate producer numbers, after those of the slice. The records are verified
    /// but not measured.
    pub(super) fn warm_up(&self, part: &Part, topic: &Topic) -> Result<Vec<Produced>> {
        if part.warm_up.is_zero() {
            return Ok(Vec::new());
        }
        self.progress.step("warm-up", part.warm_up);
        let slice = plan::Slice {
            time: Some(part.warm_up),
            ..part.slice
        };
        let part = Part {
            slice,
            ..part.clone()
        };
        self.produce_as(&part, topic, self.plan.producers, None)
    }

    /// Writes one slice for repeated reading, and returns what readers must see, and where.
    pub(super) fn write_once(
        &self,
        part: &Part,
        topic: &Topic,
    ) -> Result<(Sent, Vec<OffsetRange>)> {
        let before = self.session.ends(topic)?;
        let name = self.plan.name.as_deref().unwrap_or("a group");
        let step = format!("produce, for {name}");
        self.progress.step(step, part.slice.expected());
        let sent = Sent::of(&self.produce_as(part, topic, 0, None)?);
        let stretches = self.session.written_since(&before, sent.records())?;
        Ok((sent, stretches))
    }

    /// Producer numbers start at `first`. With `line`, timing starts once every producer has
    /// delivered a record.
    fn produce_as(
        &self,
        part: &Part,
        topic: &Topic,
        first: usize,
        line: Option<&StartBarrier<'_>>,
    ) -> Result<Vec<Produced>> {
        let load = FullLoad {
            topic,
            is_round_robin: part.against_one.is_some(),
            batch_bytes: part.batch_size.0,
            first_producer: first,
            time: part.slice.time,
            records: part.slice.records,
        };
        produce::run(&self.session, &load, line, self.progress.bytes())
    }

    /// The topic to use next: the user's, or a new one.
    pub(super) fn topic(&self, durability: Durability, partitions: i32) -> Result<Topic> {
        match &self.existing {
            Some(topic) => Ok(topic.clone()),
            None => self.session.create_topic(durability, partitions),
        }
    }
}
