//! Measures a consumer group's throughput against standalone consumers, and the cost of a
//! rebalance.
//!
//! Records are written once. Standalone consumers and a new group then read them alternately, with
//! the same work per record, and the medians are compared.

use std::time::Duration;

use anyhow::Result;
use corelog_bench_load::workload::consume::OffsetRange;
use corelog_bench_load::workload::group::{GroupClients, Outcome};
use corelog_bench_load::workload::session::Topic;
use corelog_bench_load::workload::tracker::{RecordTracker, Sent};
use corelog_testbed::interrupt;
use corelog_testbed::payload::Payloads;

use super::Suite;
use super::slice::Slice;
use crate::plan::{GroupPlan, Part};
use crate::results::{
    Activity, Group, RateCeiling, Rebalance, RowName, Throughput, Verdict, median,
};

impl Suite<'_> {
    /// Does nothing unless the plan has a group. `part` configures how the records are produced.
    pub(super) fn measure_group(&mut self, part: &Part) -> Result<()> {
        let Some(plan) = self.plan.group.as_ref().filter(|_| !interrupt::requested()) else {
            return Ok(());
        };
        let topic = self.topic(part.durability, plan.partitions)?;
        let read = self.read_alternately(plan, part, &topic)?;
        self.session.delete_topic(&topic)?;
        let Some((throughput, mut verdict)) = read else {
            return Ok(());
        };
        // Use a new topic, so that members cannot mistake old records for the load.
        let topic = self.topic(part.durability, plan.partitions)?;
        let rebalance = self.rebalance_under_load(plan, &topic, &mut verdict)?;
        self.session.delete_topic(&topic)?;
        self.report.group = Some(Group {
            members: plan.members,
            partitions: usize::try_from(topic.partitions).unwrap_or(0),
            throughput,
            rebalance,
            verdict,
        });
        Ok(())
    }

    /// The group's figure, with that of plain consumers as its ceiling.
    fn read_alternately(
        &mut self,
        plan: &GroupPlan,
        part: &Part,
        topic: &Topic,
    ) -> Result<Option<(Throughput, Verdict)>> {
        let once = Part {
            slices: 1,
            slice: plan.written,
            ..part.clone()
        };
        let expected = plan.written.expected();
        let (sent, stretches) = self.write_once(&once, topic)?;

        let (mut plain, mut slices) = (Vec::new(), Vec::new());
        let mut verdict = Verdict::default();
        for number in 0..plan.slices {
            // Alternate the order (A B, B A, …), so that carry-over effects hit both equally.
            for is_group in [number % 2 == 1, number % 2 == 0] {
                let who = if is_group { "group" } else { "plain consumers" };
                let name = format!("read by {who}, slice {}", number + 1);
                self.progress.step(name, expected);
                let (slice, tracker) = match is_group {
                    true => self.read_as_group(plan, &topic.name, &stretches)?,
                    false => self.read_all(&stretches)?,
                };
                if interrupt::requested() {
                    return Ok(None);
                }
                let read = sent.verdict(&tracker, &format!("read by {who}"))?;
                if is_group {
                    verdict.add(read);
                    slices.push(slice);
                } else {
                    // The records were sent once, so count only the first pass.
                    if number == 0 {
                        self.report.verdict.add(read);
                    }
                    plain.push(slice);
                }
            }
        }
        let members = plan.members;
        let what = RowName::new(None, None, Activity::Group { members });
        let plain: Vec<f64> = plain.iter().map(|it| it.transfer.mb_per_s()).collect();
        let name = match self.plan.consumers {
            1 => "plain consumer",
            _ => "plain consumers",
        };
        let mut figure = self.figure(what, &slices, |reached| {
            Some(RateCeiling::new(name, median(plain.clone()), reached))
        });
        figure.ceiling_slices_mb_per_s = plain;
        // The CPU samples include joining and leaving, so discard them.
        figure.busy = None;
        figure.cpu_per_gb = None;
        Ok(Some((figure, verdict)))
    }

    /// One slice: a new group reads the ranges once.
    fn read_as_group(
        &self,
        plan: &GroupPlan,
        topic: &str,
        stretches: &[OffsetRange],
    ) -> Result<(Slice, RecordTracker)> {
        let clients = self.group_clients(plan, topic);
        let read = self.watched_reading(|| clients.read(stretches))?;
        self.session.delete_group(&clients.group)?;
        Ok(read)
    }

    /// Of a new group.
    fn group_clients<'s>(&'s self, plan: &GroupPlan, topic: &'s str) -> GroupClients<'s> {
        GroupClients {
            session: &self.session,
            group: self.session.new_group(),
            topic,
            members: plan.members,
            payloads: Payloads::new(self.plan.record_size),
            progress: self.progress.bytes(),
        }
    }

    /// `None` if it was interrupted. What the group read is added to `verdict`.
    fn rebalance_under_load(
        &self,
        plan: &GroupPlan,
        topic: &Topic,
        verdict: &mut Verdict,
    ) -> Result<Option<Rebalance>> {
        self.progress
            .step("a member joins and leaves", plan.stretch * 4);
        let ends = self.session.ends(topic)?;
        let clients = self.group_clients(plan, &topic.name);
        let outcomes = clients.rebalance(&ends, plan.rate, plan.stretch)?;
        self.session.delete_group(&clients.group)?;
        if interrupt::requested() {
            return Ok(None);
        }
        let mut tracker = RecordTracker::default();
        let (mut sent, mut change) = (Sent::default(), None);
        let mut records_per_s = 0.0;
        for outcome in &outcomes {
            match outcome {
                Outcome::Sent(theirs) => {
                    sent.extend(Sent::of_one(theirs.records, theirs.acknowledged));
                    records_per_s += theirs.records as f64 / theirs.elapsed.as_secs_f64().max(1e-9);
                }
                Outcome::Read(seen) => tracker.merge(seen),
                Outcome::Changed(noticed) => change = *noticed,
            }
        }
        let read = sent.verdict(&tracker, "a member joins and leaves")?;
        verdict.add(read);
        let micros = |time: Duration| time.as_secs_f64() * 1e6;
        Ok(change.map(|change| Rebalance {
            rate: plan.rate,
            records_per_s,
            joining_us: micros(change.joining),
            leaving_us: micros(change.leaving),
            longest_pause_us: change.longest_pause.map(micros),
            longest_pause_before_us: change.calm_pause.map(micros),
            records: read.sent,
            delivered_twice: read.duplicated,
        }))
    }
}
