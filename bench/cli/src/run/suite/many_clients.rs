//! Measures many connections with one small request each in flight, beside a loopback echo.

use std::time::Instant;

use anyhow::{Context, Result};
use corelog_bench_load::ceilings::{Transfer, echo};
use corelog_bench_load::workload::many_clients;
use corelog_bench_load::workload::session::Topic;
use corelog_bench_load::workload::tracker::Sent;
use corelog_protocol::Durability;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;

use super::Suite;
use super::slice::{Slice, span};
use crate::plan::workload::{Kind, Workload};
use crate::results::{Activity, Latency, LatencyCeiling, RateCeiling};

const ECHO: &str = "loopback echo";

/// The share of their cores' time above which the clients limit the throughput.
const SATURATED: f64 = 0.95;

impl Suite<'_> {
    pub(super) fn check_open_files(&self, workload: &Workload) -> Result<()> {
        let is_wide = self.plan.is_short && self.session.servers().are_native();
        if workload.kind != Kind::ManyClients && !is_wide {
            return Ok(());
        }
        let checked = self.session.ensure_open_files(
            workload.plan.producers,
            if is_wide { self.plan.shards.total } else { 1 },
            "producers",
            "lower --producers",
        );
        checked.with_context(|| format!("workload `{}`", workload.name))
    }

    pub(super) fn measure_many_clients(&mut self, durability: Durability) -> Result<()> {
        if interrupt::requested() {
            return Ok(());
        }
        let plan = self.plan;
        let what = self.row(
            Some(durability),
            Activity::ManyClients {
                clients: plan.producers,
            },
        );
        let topic = self.topic(durability, plan.partitions)?;
        let began = Instant::now();
        let measured = self.many_clients_slice(&topic, &what)?;
        self.session.delete_topic(&topic)?;
        let Some((slice, latencies)) = measured else {
            return Ok(());
        };
        let mut throughput = self.figure(what.clone(), &[slice], |_| None);
        if throughput.busy.is_some_and(|it| it.clients > SATURATED) {
            self.report.notes.push(format!(
                "{what}: the clients' cores were saturated, so the broker may be faster."
            ));
        }
        let mut latency = Latency {
            what,
            until: plan.until,
            rate: None,
            measured_s: throughput.measured_s,
            sent: 1.0,
            lag_s: None,
            measured: latencies.summary(),
            ceiling: None,
            distribution: latencies.distribution(),
        };
        self.keep(&latency.what, began, latencies);
        if self.scratch.is_some() {
            let time = plan.times.measured();
            self.progress.step(ECHO, time);
            let (served, echoed) = echo::run(&plan.cores, plan.producers, plan.record_size, time)?;
            let ceiling = served.transfer.mb_per_s();
            throughput.ceiling = Some(RateCeiling::new(ECHO, ceiling, throughput.mb_per_s));
            throughput.stands_beside(&[served]);
            latency.ceiling = Some(LatencyCeiling::new(ECHO, &echoed, latency.measured.p50_us));
        }
        self.report.throughput.push(throughput);
        self.report.latency.push(latency);
        Ok(())
    }

    /// Runs the producers and reads their records back; `None` if interrupted.
    fn many_clients_slice(
        &mut self,
        topic: &Topic,
        what: &str,
    ) -> Result<Option<(Slice, Latencies)>> {
        let plan = self.plan;
        let before = self.session.ends(topic)?;
        self.progress.step(what, plan.times.latency);
        let threads = plan.cores.client_threads().min(plan.producers);
        let (warm_up, measured) = (plan.times.warm_up, plan.times.measured());
        let (session, progress) = (&self.session, self.progress.bytes());
        let (results, observed) = self.watched_from_start(threads, |line| {
            many_clients::run(session, topic, threads, warm_up, measured, line, progress)
        })?;
        let (mut sent, mut latencies) = (Sent::default(), Latencies::new());
        for result in &results {
            result
                .sent
                .iter()
                .for_each(|it| sent.extend(Sent::of_one(*it, *it)));
            latencies.merge(&result.latencies);
        }
        let stretches = self.session.written_since(&before, sent.records())?;
        if self.read_and_account(&sent, &stretches, what)?.is_none() {
            return Ok(None);
        }
        let records = latencies.summary().count;
        let transfer = Transfer {
            bytes: records * plan.record_size as u64,
            elapsed: span(results.iter().map(|it| (it.started, it.ended))),
        };
        let slice = Slice::of_producers(records, transfer, observed);
        Ok(Some((slice, latencies)))
    }
}
