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
use crate::results::Report;
use suite::Suite;

pub(crate) use corelog_bench_load::workload::tracker::RecordsLost;
pub(crate) use observation::command_line;
pub(crate) use setup::set_up;

/// The embedded broker's data directory, within the run's.
const BROKER_DIR: &str = "broker";

/// Measures the plan's brokers, or an embedded one whose files it removes afterwards.
pub(crate) fn once(args: &Args, plan: Plan) -> Result<Report> {
    let Some(brokers) = plan.brokers.clone() else {
        return measure_embedded(&plan, &create_scratch(&plan)?);
    };
    let shards = shard_counts(&plan, &brokers)?;
    measure(&plan.for_shards(args, shards), brokers, None, None)
}

/// `scratch` is the run's directory, if these are the embedded broker's `servers`. Only a run that has
/// the `embedded` broker to itself measures ceilings.
fn measure(
    plan: &Plan,
    servers: Servers,
    scratch: Option<&Scratch>,
    embedded: Option<&Embedded>,
) -> Result<Report> {
    match &plan.openmessaging {
        Some(file) => openmessaging::run(plan, file, servers, scratch),
        None => Suite::new(plan, servers, scratch.zip(embedded)).run(),
    }
}

/// Asks the brokers only if the plan's loads depend on the answer.
fn shard_counts(plan: &Plan, servers: &Servers) -> Result<ShardCounts> {
    if !plan.is_short {
        return Ok(ShardCounts::default());
    }
    Session::new(plan.session_options(), servers.clone()).shard_counts()
}

fn measure_embedded(plan: &Plan, scratch: &Scratch) -> Result<Report> {
    let (mut report, figures) = with_embedded(embedded_options(plan, scratch), |broker| {
        let report = measure(
            plan,
            Servers::Native(broker.servers()),
            Some(scratch),
            Some(broker),
        )?;
        Ok((report, broker.figures()))
    })?;
    match figures {
        Ok(figures) => report.broker = Some(figures),
        Err(error) => tracing::warn!("the report lacks the broker's own figures: {error:#}"),
    }
    Ok(report)
}

fn create_scratch(plan: &Plan) -> Result<Scratch> {
    let scratch = Scratch::create(&plan.data_dir)?;
    interrupt::remove_at_exit(scratch.path());
    Ok(scratch)
}

fn embedded_options(plan: &Plan, scratch: &Scratch) -> Options {
    let mut options = Options::new(scratch.join(BROKER_DIR), plan.cores.broker.clone());
    options.needs_retention = plan.needs_retention();
    options
}

/// Stops the broker even if `work` fails, so that its directory can be removed.
fn with_embedded<T>(options: Options, work: impl FnOnce(&Embedded) -> Result<T>) -> Result<T> {
    let broker = Embedded::start(options)?;
    let done = work(&broker);
    let stopped = broker.stop();
    done.and_then(|it| stopped.and(Ok(it)))
}
