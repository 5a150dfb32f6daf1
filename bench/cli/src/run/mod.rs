//! Carries out a plan against brokers, and returns results.

pub(crate) mod core_sweep;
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
use corelog_bench_load::workload::session::Session;
use corelog_embedded::{Embedded, Options};
use corelog_testbed::interrupt;
use corelog_testbed::scratch::Scratch;
use corelog_testbed::shards::ShardCounts;

use crate::args::Args;
use crate::plan::Plan;
use crate::plan::openmessaging::OpenMessagingPlan;
use crate::results::Report;
use suite::Suite;

pub(crate) use corelog_bench_load::workload::tracker::RecordsLost;
pub(crate) use observation::command_line;
pub(crate) use setup::set_up;

/// The embedded broker's data directory, within the run's.
const BROKER_DIR: &str = "broker";

/// The embedded broker, and the run's directory on its disk.
#[derive(Clone, Copy)]
pub(crate) struct LocalBroker<'a> {
    scratch: &'a Scratch,
    embedded: &'a Embedded,
}

pub(crate) fn suite(args: &Args, plan: Plan) -> Result<Report> {
    let shards = match &plan.brokers {
        Some(brokers) => shard_counts(&plan, brokers)?,
        None => plan.shards,
    };
    let plan = &plan.for_shards(args, shards);
    on_brokers(plan, plan.needs_retention(), |servers, local| {
        Suite::new(plan, servers, local).run()
    })
}

pub(crate) fn openmessaging(plan: &OpenMessagingPlan) -> Result<Report> {
    on_brokers(&plan.base, true, |servers, local| {
        openmessaging::run(plan, servers, local.map(|it| it.scratch))
    })
}

/// Asks the brokers only if the plan's loads depend on the answer.
fn shard_counts(plan: &Plan, servers: &Servers) -> Result<ShardCounts> {
    if !plan.is_short {
        return Ok(ShardCounts::default());
    }
    Session::new(plan.session_options(), servers.clone()).shard_counts()
}

/// Measures the plan's brokers, or an embedded one whose files it removes afterwards.
fn on_brokers(
    plan: &Plan,
    needs_retention: bool,
    measure: impl FnOnce(Servers, Option<LocalBroker<'_>>) -> Result<Report>,
) -> Result<Report> {
    if let Some(brokers) = &plan.brokers {
        return measure(brokers.clone(), None);
    }
    let scratch = Scratch::create(&plan.data_dir)?;
    interrupt::remove_at_exit(scratch.path());
    on_embedded(plan, &scratch, needs_retention, measure)
}

fn on_embedded(
    plan: &Plan,
    scratch: &Scratch,
    needs_retention: bool,
    measure: impl FnOnce(Servers, Option<LocalBroker<'_>>) -> Result<Report>,
) -> Result<Report> {
    let mut options = Options::new(scratch.join(BROKER_DIR), plan.cores.broker.clone());
    options.needs_retention = needs_retention;
    let broker = Embedded::start(options)?;
    let local = LocalBroker {
        scratch,
        embedded: &broker,
    };
    let report = measure(Servers::Native(broker.servers()), Some(local));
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
