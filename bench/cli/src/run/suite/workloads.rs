//! Runs the workloads sequentially, each with its own plan.

use std::time::Duration;

use anyhow::Result;
use corelog_bench_load::workload::tail::Readers;
use corelog_protocol::Durability;
use corelog_testbed::interrupt;

use super::Suite;
use crate::plan::workload::{Kind, Workload};
use crate::plan::{GroupPlan, KneePlan, Part};
use crate::results::{Activity, RowName, WorkloadSummary};

impl Suite<'_> {
    /// `possible`: what can be measured of each.
    pub(super) fn run_workloads(&mut self, possible: &[Vec<Part>]) -> Result<()> {
        let whole = self.plan;
        for (Workload { kind, plan, .. }, parts) in whole.workloads.iter().zip(possible) {
            if interrupt::requested() {
                break;
            }
            self.plan = plan;
            self.session.switch_to(plan.session_options());
            self.read_back.clear();
            self.read_loop.clear();
            self.run_workload(*kind, parts)?;
        }
        self.plan = whole;
        Ok(())
    }

    fn run_workload(&mut self, kind: Kind, parts: &[Part]) -> Result<()> {
        let mut each = parts.iter();
        if kind.needs_retention() {
            self.warn_of_retention_checks();
        }
        match kind {
            Kind::Produce | Kind::ManyPartitions => each.try_for_each(|it| self.produce(it)),
            Kind::EndToEnd | Kind::CommitLatency => self.measure_latencies(parts),
            Kind::Consume => {
                self.consume_from_the_tail(parts[0].durability, Readers::Share)?;
                self.catch_up(&parts[0])
            }
            Kind::FanOut => {
                each.try_for_each(|it| self.consume_from_the_tail(it.durability, Readers::All))
            }
            Kind::Mixed => each.try_for_each(|it| self.mix(it)),
            Kind::ManyClients => each.try_for_each(|it| self.measure_many_clients(it.durability)),
            Kind::Steady => each.try_for_each(|it| self.measure_steady(it, self.plan.rate)),
            Kind::FullSpeed => each.try_for_each(|it| self.measure_full_speed(it)),
            Kind::Rebalance => self.measure_group(&parts[0]),
        }
    }

    /// Runs rate-limited producers and tailing consumers, while another consumer reads a backlog.
    fn mix(&mut self, part: &Part) -> Result<()> {
        if interrupt::requested() {
            return Ok(());
        }
        let topic = self.topic(part.durability, self.plan.partitions)?;
        let (sent, backlog) = self.write_once(part, &topic)?;
        self.read_and_account(&sent, &backlog, "the records to catch up on")?;
        self.measure_latency(part.durability, Some(topic), &backlog)
    }

    /// For the report.
    pub(super) fn ran(&self, workload: &Workload) -> WorkloadSummary {
        WorkloadSummary {
            name: workload.name.clone(),
            kind: workload.kind,
            rate: workload.plan.rate,
            settings: self.settings(&workload.plan),
        }
    }

    pub(super) fn row(&self, durability: Option<Durability>, activity: Activity) -> RowName {
        RowName::new(self.plan.name.as_deref(), durability, activity)
    }
}

/// About how long it takes.
pub(super) fn expected(workload: &Workload) -> Duration {
    let plan = &workload.plan;
    let slices = |each: u32| -> Duration {
        let time = |part: &Part| (part.slice.expected() + part.warm_up) * part.slices * each;
        plan.parts.iter().map(time).sum()
    };
    let figures = u32::try_from(plan.parts.len()).unwrap_or(1);
    let knee = plan.knee.as_ref().map(KneePlan::expected);
    match workload.kind {
        Kind::Produce => slices(3),
        Kind::FullSpeed => slices(2),
        Kind::ManyPartitions => slices(4),
        Kind::EndToEnd | Kind::CommitLatency | Kind::Mixed => {
            (plan.times.latency * 5 / 4 + knee.unwrap_or_default()) * figures
        }
        Kind::Consume => plan.times.tail + slices(4),
        Kind::FanOut => plan.times.tail * 2 * figures,
        Kind::Steady | Kind::ManyClients => plan.times.latency * 2 * figures,
        Kind::Rebalance => plan
            .group
            .as_ref()
            .map_or(Duration::ZERO, GroupPlan::expected),
    }
}
