//! Carries out a plan against brokers, and returns results.

mod ceilings;
mod client;
mod disk_flushes;
pub(crate) mod probe;
pub(crate) mod side_by_side;
mod suite;
mod timelines;
pub(crate) mod transactions;
mod workload;

use anyhow::Result;
use corelog_testbed::embedded::{Embedded, Options};
use corelog_testbed::interrupt;
use corelog_testbed::scratch::Scratch;

use crate::plan::Plan;
use crate::results::Report;
use crate::servers::Servers;
use suite::Suite;

pub(crate) use client::init_security;
pub(crate) use suite::command_line;
pub(crate) use workload::tracker::RecordsLost;

pub(crate) fn suite(plan: &Plan) -> Result<Report> {
    match &plan.brokers {
        Some(brokers) => Suite::new(plan, brokers.clone(), None).run(),
        None => run_embedded(plan),
    }
}

/// Measures an embedded broker, then removes its files.
fn run_embedded(plan: &Plan) -> Result<Report> {
    let scratch = Scratch::create(&plan.data_dir)?;
    interrupt::remove_at_exit(scratch.path());
    let mut options = Options::new(scratch.join("broker"), plan.cores.broker.clone());
    options.needs_retention = plan.needs_retention();
    let broker = Embedded::start(options)?;
    let report = Suite::new(plan, Servers::Native(broker.servers()), Some(&scratch)).run();
    let figures = broker.figures();
    // Stop the broker before its directory is removed, even if the run failed.
    let stopped = broker.stop();
    let mut report = report?;
    stopped?;
    match figures {
        Ok(figures) => report.broker = Some(figures),
        Err(error) => tracing::warn!("the report lacks the broker's own figures: {error:#}"),
    }
    Ok(report)
}
