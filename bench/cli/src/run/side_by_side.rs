//! `--against`: measures two targets in alternating rounds.
//!
//! Machine noise lasts longer than a slice, so the ratio of back-to-back measurements is more
//! reliable than either value.

use anyhow::{Context, Error, Result, bail, ensure};
use corelog_bench_load::servers::{Against, Servers, own_kafka_port};
use corelog_embedded::{Embedded, Options};
use corelog_testbed::cores::{self, CoreChoice};
use corelog_testbed::interrupt;
use corelog_testbed::machine::Machine;
use corelog_testbed::scratch::Scratch;

use crate::args::Args;
use crate::plan::Plan;
use crate::results::Report;
use crate::run::suite::Suite;

/// Rounds, if time allows. A median of five is robust to noise.
const ROUNDS: u64 = 5;

/// Minimum seconds per round. Shorter slices would measure client startup.
const ROUND: u64 = 10;

/// The shortest run that a plan is made for.
const RUN: u64 = 3;

/// The reports of both targets, round by round.
pub(crate) struct Rounds {
    pub(crate) names: [String; 2],
    pub(crate) reports: Vec<[Report; 2]>,
}

/// One of the two targets.
struct Side {
    name: String,
    servers: Servers,
    plan: Plan,
    is_embedded: bool,
}

/// Measures both targets. After an interrupt, reports the completed rounds.
pub(crate) fn run(args: &Args, against: &Against) -> Result<Rounds> {
    let rounds = match args.records {
        Some(records) => ROUNDS.min(records),
        None => (args.duration_s() / ROUND).clamp(1, ROUNDS),
    };
    // Workloads have durations of their own, unless one was asked for.
    let has_own_time = !args.workloads.is_empty() && args.duration.is_none();
    let shared_out = (args.duration_s() / (2 * rounds)).max(RUN);
    let args = &Args {
        records: args.records.map(|records| records.div_ceil(rounds)),
        duration: (!has_own_time).then_some(shared_out),
        ..args.clone()
    };
    match &args.brokers {
        Some(brokers) => {
            let Against::Servers(against) = against else {
                bail!(
                    "--against kafka is the embedded broker's own port, and with --brokers there is none: \
                     name an address, kafka://HOST:PORT"
                );
            };
            let first = Side::of(args, brokers)?;
            run_alternately([first, Side::of(args, against)?], rounds, None)
        }
        None => {
            let plan = Plan::new(args, &cores::available())?;
            let scratch = Scratch::create(&plan.data_dir)?;
            interrupt::remove_at_exit(scratch.path());
            let mut options = Options::new(scratch.join("broker"), plan.cores.broker.clone());
            options.serves_kafka = *against == Against::OwnKafkaPort;
            options.needs_retention = plan.needs_retention();
            let broker = Embedded::start(options)?;
            let measured = against_embedded(args, plan, against, &broker, rounds, &scratch);
            // Stop the broker before its directory is removed, even if the run failed.
            let stopped = broker.stop();
            let measured = measured?;
            stopped?;
            Ok(measured)
        }
    }
}

fn against_embedded(
    args: &Args,
    plan: Plan,
    against: &Against,
    broker: &Embedded,
    rounds: u64,
    scratch: &Scratch,
) -> Result<Rounds> {
    let second = match against {
        Against::Servers(servers) => {
            // Both sides' clients get the same cores.
            let clients = plan.cores.clients.clone();
            let client_cores = (!clients.is_empty()).then_some(CoreChoice::Named(clients));
            Side::of(
                &Args {
                    client_cores,
                    ..args.clone()
                },
                servers,
            )?
        }
        Against::OwnKafkaPort => {
            ensure!(
                plan.group.is_none(),
                "--group measures groups of Corelog's own protocol, which --against kafka does not speak"
            );
            let port = broker.kafka_servers();
            let port = port.context("the embedded broker has no port for Kafka's clients")?;
            Side {
                name: "embedded broker, in Kafka's protocol".to_owned(),
                servers: own_kafka_port(&port).map_err(Error::msg)?,
                plan: Plan::new(args, &cores::available())?,
                is_embedded: true,
            }
        }
    };
    let first = Side {
        name: "embedded broker".to_owned(),
        servers: Servers::Native(broker.servers()),
        plan,
        is_embedded: true,
    };
    run_alternately([first, second], rounds, Some(scratch))
}

impl Side {
    /// Brokers that run elsewhere.
    fn of(args: &Args, servers: &Servers) -> Result<Self> {
        let args = Args {
            brokers: Some(servers.clone()),
            ..args.clone()
        };
        Ok(Self {
            name: servers.to_string(),
            servers: servers.clone(),
            plan: Plan::new(&args, &cores::available())?,
            is_embedded: false,
        })
    }

    /// Rejects measurements that this target does not support.
    fn check(&self) -> Result<()> {
        let checked = Suite::new(&self.plan, self.servers.clone(), None).check();
        checked.with_context(|| format!("nothing was measured: {}", self.name))
    }

    fn measure(&self, scratch: Option<&Scratch>) -> Result<Report> {
        if let Some(scratch) = scratch {
            scratch.settle()?;
        }
        let report = Suite::new(&self.plan, self.servers.clone(), None).run();
        let mut report = report.with_context(|| self.name.clone())?;
        if self.is_embedded {
            report.machine = Machine::observe(scratch.map(Scratch::path));
        }
        Ok(report)
    }
}

fn run_alternately(sides: [Side; 2], rounds: u64, scratch: Option<&Scratch>) -> Result<Rounds> {
    for side in &sides {
        side.check()?;
    }
    let [first, second] = &sides;
    let mut measured = Vec::new();
    for round in 0..rounds {
        // Alternate the order (A B, B A, …), so that carry-over effects hit both equally.
        let pair = match round % 2 {
            0 => {
                let report = first.measure(scratch)?;
                [report, second.measure(scratch)?]
            }
            _ => {
                let report = second.measure(scratch)?;
                [first.measure(scratch)?, report]
            }
        };
        if interrupt::requested() {
            break;
        }
        measured.push(pair);
    }
    let [first, second] = sides;
    Ok(Rounds {
        names: [first.name, second.name],
        reports: measured,
    })
}
