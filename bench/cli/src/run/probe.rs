//! `--probe`: sends one record at a time and prints when each was acknowledged, so that an external
//! fault injector can measure failover time.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use corelog_bench_load::workload::probe;
use corelog_bench_load::workload::session::Session;
use corelog_client::Durability;
use corelog_testbed::cores;
use corelog_testbed::interrupt;

use super::setup::warn_once;
use crate::args::Args;
use crate::plan::Plan;

pub(crate) fn run(args: &Args) -> Result<()> {
    let plan = Plan::new(args, &cores::available())?;
    let servers = plan.brokers.clone().context("--probe needs --brokers")?;
    interrupt::watch()?;
    let session = Session::new(plan.session_options(), servers);
    warn_once(&session.notes_on_settings());
    let durability = args.durability.unwrap_or(Durability::Written);
    let partitions = args.partitions.unwrap_or(1);
    let topic = session.create_topic(durability, partitions)?;
    let probed = probe::run(&session, &topic, Duration::from_secs(args.duration_s()));
    let deleted = session.delete_topic(&topic);
    interrupt::failure().map_or(probed.and(deleted), |reason| bail!(reason))
}
