//! Carries out a plan against brokers, and returns results.

mod observation;
mod openmessaging;
pub(crate) mod probe;
mod setup;
pub(crate) mod side_by_side;
mod suite;
mod timelines;
pub(crate) mod transactions;

use anyhow::Result;
use corelog_bench_load::servers::Servers;
use corelog_embedded::{Embedded, Options};
use corelog_testbed::interrupt;
use corelog_testbed::scratch::Scratch;

use crate::plan::Plan;
use crate::plan::openmessaging::OpenMessagingPlan;
use crate::results::Report;
use suite::Suite;

pub(crate) use corelog_bench_load::workload::tracker::RecordsLost;
pub(crate) use observation::command_line;
pub(crate) use setup::set_up;

pub(crate) fn suite(plan: &Plan) -> Result<Report> {
    on_brokers(plan, plan.needs_retention(), |servers, scratch| {
        Suite::new(plan, servers, scratch).run()
    })
}

pub(crate) fn openmessaging(plan: &OpenMessagingPlan) -> Result<Report> {
    on_brokers(&plan.base, true, |servers, scratch| {
        openmessaging::run(plan, servers, scratch)
    })
}

/// Measures the plan's brokers, or an embedded one whose files it removes afterwards.
fn on_brokers(
    plan: &Plan,
    needs_retention: bool,
    measure: impl FnOnce(Servers, Option<&Scratch>) -> Result<Report>,
) -> Result<Report> {
    if let Some(brokers) = &plan.brokers {
        return measure(brokers.clone(), None);
    }
    let scratch = Scratch::create(&plan.data_dir)?;
    interrupt::remove_at_exit(scratch.path());
    let mut options = Options::new(scratch.join("broker"), plan.cores.broker.clone());
    options.needs_retention = needs_retention;
    let broker = Embedded::start(options)?;
    let report = measure(Servers::Native(broker.servers()), Some(&scratch));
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
