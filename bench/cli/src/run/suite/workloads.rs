//! Runs the workloads sequentially, each with its own plan.

use std::slice;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_bench_load::workload::exchange::SendWindow;
use corelog_bench_load::workload::tail::Readers;
use corelog_protocol::Durability;
use corelog_testbed::interrupt;

use super::{Measurements, Suite};
use crate::plan::workload::{Kind, Workload};
use crate::plan::{GroupPlan, KneePlan, Part};
use crate::results::{Activity, RateCeiling, RowName, WorkloadSummary};

impl Suite<'_> {
    /// `possible`: what can be measured of each.
    pub(super) fn run_workloads(
        &mut self,
        possible: &[Vec<Part>],
        figures: &mut Measurements,
    ) -> Result<()> {
        let whole = self.plan;
        for (Workload { kind, plan, .. }, parts) in whole.workloads.iter().zip(possible) {
            if interrupt::requested() {
                break;
            }
            self.plan = plan;
            self.session.switch_to(plan.session_options());
            self.read_back.clear();
            self.read_loop.clear();
            self.run_workload(*kind, parts, figures)?;
        }
        self.plan = whole;
        Ok(())
    }

    fn run_workload(
        &mut self,
        kind: Kind,
        parts: &[Part],
        figures: &mut Measurements,
    ) -> Result<()> {
        match kind {
            Kind::Produce | Kind::ManyPartitions => {
                for part in parts {
                    figures.throughput.extend(self.produce(part)?);
                }
            }
            Kind::EndToEnd | Kind::CommitLatency => self.measure_latencies(parts, figures)?,
            Kind::Consume => {
                let tail = self.consume_from_the_tail(parts[0].durability, Readers::Share)?;
                figures.throughput.extend(tail);
                figures.throughput.extend(self.catch_up(&parts[0])?);
            }
            Kind::FanOut => {
                for part in parts {
                    let all = self.consume_from_the_tail(part.durability, Readers::All)?;
                    figures.throughput.extend(all);
                }
            }
            Kind::Mixed => {
                for part in parts {
                    self.mix(part, figures)?;
                }
            }
            Kind::ManyClients => {
                for part in parts {
                    self.measure_many_clients(part.durability, figures)?;
                }
            }
            Kind::Steady => {
                self.warn_of_retention_checks();
                for part in parts {
                    self.measure_steady(part, self.plan.rate, figures)?;
                }
            }
            Kind::FullSpeed => {
                self.warn_of_retention_checks();
                for part in parts {
                    self.measure_full_speed(part, figures)?;
                }
            }
            Kind::Rebalance => {
                if let Some(plan) = &self.plan.group {
                    figures.group = self.measure_group(plan, &parts[0])?;
                }
            }
        }
        Ok(())
    }

    /// Runs rate-limited producers and tailing consumers, while another consumer reads a backlog.
    fn mix(&mut self, part: &Part, figures: &mut Measurements) -> Result<()> {
        if interrupt::requested() {
            return Ok(());
        }
        let durability = part.durability;
        let topic = self.topic(durability, self.plan.partitions)?;
        let backlog = self.write_once(part, &topic)?;
        let (_, tracker) = self.read_all(&backlog.stretches)?;
        let time = SendWindow {
            batch_bytes: super::latency::BATCH,
            warm_up: self.plan.times.warm_up,
            total: self.plan.times.latency,
        };
        let rate = self.plan.rate;
        let what = self.row(Some(durability), Activity::Paced { rate });
        let before = self.shortest_way(durability)?;
        let began = Instant::now();
        let exchanged = self.exchange_on(&topic, &backlog.stretches, rate, time, &what, None)?;
        self.session.delete_topic(&topic)?;
        let Some(exchanged) = exchanged else {
            return Ok(());
        };
        let verdict = backlog
            .verdict(&tracker)
            .context("the records to catch up on")?;
        self.verdict.add(verdict);
        let caught_up = self.row(Some(durability), Activity::CatchUp);
        let mut caught_up = self.figure(
            caught_up,
            slice::from_ref(&exchanged.caught_up),
            |reached| {
                let read = self.ceilings.as_ref()?.sequential_read_mb_per_s;
                Some(RateCeiling::new("direct sequential read", read, reached))
            },
        );
        // The broker's threads served the others as well.
        caught_up.cpu_per_gb = None;
        let mut latency = self.latency(what, began, exchanged);
        latency.ceiling = self.latency_ceiling(durability, before, &latency)?;
        figures.latency.push(latency);
        figures.throughput.push(caught_up);
        Ok(())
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
