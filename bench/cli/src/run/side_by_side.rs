//! `--against` and `--sweep`: measures one target or two in rounds.
//!
//! Machine noise lasts longer than one measurement, so the ratio of back-to-back measurements is
//! more reliable than either value.

use std::collections::BTreeSet;
use std::io::{IsTerminal, stderr};

use anyhow::{Context, Error, Result, bail, ensure};
use corelog_bench_load::servers::{Against, Servers, own_kafka_port};
use corelog_bench_load::workload::clients;
use corelog_bench_load::workload::session::Session;
use corelog_embedded::Embedded;
use corelog_testbed::cores::{self, CoreChoice};
use corelog_testbed::interrupt;
use corelog_testbed::machine::Machine;
use corelog_testbed::scratch::Scratch;
use corelog_testbed::shards::ShardCounts;

use super::suite::Suite;
use super::{create_scratch, embedded_options, measure, shard_counts, with_embedded};
use crate::args::Args;
use crate::plan::Plan;
use crate::results::Report;
use crate::results::outcome::{Outcome, Status};
use crate::results::rounds::Rounds;

/// Rounds, if time allows. A median of five is robust to noise.
const ROUNDS: u64 = 5;

/// A workload file runs whole in each round, for minutes.
const ROUNDS_OF_FILE: u64 = 3;

/// Minimum seconds per round. Shorter slices would measure client startup.
const ROUND: u64 = 10;

/// The shortest run that a plan is made for.
const RUN: u64 = 3;

struct Target {
    name: String,
    servers: Servers,
    /// As for one run on this target alone.
    args: Args,
}

/// Measures the targets. After an interrupt, reports the completed rounds.
pub(crate) fn run(args: &Args) -> Result<Rounds> {
    let (args, rates) = &schedule(args);
    if let Some(brokers) = &args.brokers {
        let mut targets = vec![Target::external(args, brokers)];
        match &args.against {
            None => {}
            Some(Against::Servers(servers)) => targets.push(Target::external(args, servers)),
            Some(Against::OwnKafkaPort) => bail!(
                "--against kafka is the embedded broker's own port, and with --brokers there is none: \
                 name an address, kafka://HOST:PORT"
            ),
        }
        return run_in_turn(&targets, rates, None);
    }
    let plan = Plan::new(args, &cores::available())?;
    let scratch = create_scratch(&plan)?;
    let mut options = embedded_options(&plan, &scratch);
    options.serves_kafka = args.against == Some(Against::OwnKafkaPort) || shares_kafka_client(args);
    options.needs_retention |= args.openmessaging_file().is_some();
    with_embedded(options, |broker| {
        let targets = targets_with_embedded(args, &plan, broker)?;
        run_in_turn(&targets, rates, Some(&scratch))
    })
}

/// The arguments of a single run, and the `--rate` of each round.
fn schedule(args: &Args) -> (Args, Vec<Option<u64>>) {
    let own = &args.openmessaging;
    let repeat = |rate, rounds| (0..rounds).map(move |_: u64| rate);
    if !own.sweep.is_empty() {
        let rates = BTreeSet::from_iter(&own.sweep).into_iter();
        let rates = rates.flat_map(|rate| repeat(Some(*rate), own.rounds.unwrap_or(1)));
        return (args.clone(), rates.collect());
    }
    if args.openmessaging_file().is_some() {
        let rounds = own.rounds.unwrap_or(ROUNDS_OF_FILE);
        return (args.clone(), repeat(args.rate, rounds).collect());
    }
    let rounds = match args.records {
        Some(records) => ROUNDS.min(records),
        None => (args.duration_s() / ROUND).clamp(1, ROUNDS),
    };
    // Workloads have durations of their own, unless one was asked for.
    let has_own_time = !args.workloads.is_empty() && args.duration.is_none();
    let shared_out = (args.duration_s() / (2 * rounds)).max(RUN);
    let of_round = Args {
        records: args.records.map(|records| records.div_ceil(rounds)),
        duration: (!has_own_time).then_some(shared_out),
        ..args.clone()
    };
    (of_round, repeat(args.rate, rounds).collect())
}

/// Whether the embedded broker is measured through the other target's client.
fn shares_kafka_client(args: &Args) -> bool {
    args.openmessaging_file().is_some()
        && matches!(&args.against, Some(Against::Servers(it)) if it.are_kafka())
}

fn targets_with_embedded(args: &Args, plan: &Plan, broker: &Embedded) -> Result<Vec<Target>> {
    let embedded = |name: &str, servers| Target {
        name: name.to_owned(),
        servers,
        args: args.clone(),
    };
    let kafka_port = || {
        let port = broker.kafka_servers();
        let port = port.context("the embedded broker has no port for Kafka's clients")?;
        own_kafka_port(&port).map_err(Error::msg)
    };
    let servers = match shares_kafka_client(args) {
        true => kafka_port()?,
        false => Servers::Native(broker.servers()),
    };
    let mut targets = vec![embedded("embedded broker", servers)];
    match &args.against {
        None => {}
        Some(Against::Servers(servers)) => {
            // Both targets' clients get the same cores.
            let (mut other, clients) =
                (Target::external(args, servers), plan.cores.clients.clone());
            other.args.client_cores = (!clients.is_empty()).then_some(CoreChoice::Named(clients));
            targets.push(other);
        }
        Some(Against::OwnKafkaPort) => {
            ensure!(
                plan.group.is_none(),
                "--group measures groups of Corelog's own protocol, which --against kafka does not speak"
            );
            targets.push(embedded(
                "embedded broker, in Kafka's protocol",
                kafka_port()?,
            ));
        }
    }
    Ok(targets)
}

impl Target {
    fn external(args: &Args, servers: &Servers) -> Self {
        Self {
            name: servers.to_string(),
            servers: servers.clone(),
            args: Args {
                brokers: Some(servers.clone()),
                ..args.clone()
            },
        }
    }

    fn plan(&self, rate: Option<u64>, shards: ShardCounts) -> Result<Plan> {
        let args = &Args {
            rate,
            ..self.args.clone()
        };
        Ok(Plan::of_run(args, &cores::available())?.for_shards(args, shards))
    }

    /// Fails if this target does not respond, or does not support the measurements.
    fn check(&self, rate: Option<u64>) -> Result<ShardCounts> {
        let (plan, servers) = (
            self.plan(rate, ShardCounts::default())?,
            self.servers.clone(),
        );
        if plan.openmessaging.is_some() {
            let session = Session::new(plan.session_options(), servers);
            clients::run_one(&plan.cores, || session.existing_topic())?;
        } else {
            Suite::new(&plan, servers, None).check()?;
        }
        shard_counts(&plan, &self.servers)
    }

    fn measure(
        &self,
        rate: Option<u64>,
        shards: ShardCounts,
        scratch: Option<&Scratch>,
    ) -> Result<Report> {
        if let Some(scratch) = scratch {
            scratch.settle()?;
        }
        let plan = self.plan(rate, shards)?;
        let own_scratch = scratch.filter(|_| plan.brokers.is_none());
        let mut report = measure(&plan, self.servers.clone(), own_scratch, None)?;
        if let Some(scratch) = own_scratch {
            report.machine = Machine::observe(Some(scratch.path()));
        }
        Ok(report)
    }
}

/// Ends after the first round in which a run fails.
fn run_in_turn(
    targets: &[Target],
    rates: &[Option<u64>],
    scratch: Option<&Scratch>,
) -> Result<Rounds> {
    // All targets get the load of the one with the most shards.
    let mut shards = ShardCounts::default();
    for target in targets {
        let checked = target.check(rates[0]);
        shards =
            shards.max(checked.with_context(|| format!("nothing was measured: {}", target.name))?);
    }
    let (mut reports, mut ending) = (Vec::new(), Outcome::default());
    for (index, rate) in rates.iter().enumerate() {
        if stderr().is_terminal() {
            eprintln!("Round {} of {}", index + 1, rates.len());
        }
        // Alternate the order (A B, B A, …), so that carry-over effects hit both equally.
        let round = run_round(targets, index % targets.len(), *rate, shards, scratch);
        let reports_failure = round.iter().flatten().any(Report::has_failed);
        if interrupt::requested() && !reports_failure {
            ending.add_early_end(&format!("{index} of {} rounds were completed", rates.len()));
            break;
        }
        match round {
            Ok(round) => reports.push(round),
            // The rounds of a workload file may have taken hours.
            Err(error) if index > 0 && targets[0].args.openmessaging_file().is_some() => {
                ending.add(Status::Failed, format!("{error:#}"));
                break;
            }
            Err(error) => return Err(error),
        }
        if reports_failure {
            break;
        }
    }
    ensure!(
        !reports.is_empty(),
        "the run ended before one round of measurements was completed"
    );
    let names = targets.iter().map(|it| it.name.clone()).collect();
    Ok(Rounds {
        names,
        reports,
        ending,
    })
}

/// Begins with the target `first`, and returns the reports in the order of `targets`.
fn run_round(
    targets: &[Target],
    first: usize,
    rate: Option<u64>,
    shards: ShardCounts,
    scratch: Option<&Scratch>,
) -> Result<Vec<Report>> {
    let mut reports = Vec::new();
    for target in targets[first..].iter().chain(&targets[..first]) {
        ensure!(!interrupt::requested(), "interrupted");
        reports.push(
            target
                .measure(rate, shards, scratch)
                .with_context(|| target.name.clone())?,
        );
    }
    reports.rotate_right(first);
    Ok(reports)
}
