//! Measures instructions per record, because timings are too noisy to show a few percent.
//!
//! `cargo bench -p corelog-broker --bench instructions [-- FILTER]` counts with callgrind (valgrind
//! has to be installed) and prints a table. `bench/README.md` says what each step
//! is. FILTER selects the steps whose name contains it.

#[path = "../idempotence/append.rs"]
mod append;
mod counted_broker;
#[path = "../idempotence/counting.rs"]
mod counting;
#[allow(dead_code, clippy::unwrap_used, reason = "the tests' client")]
#[path = "../../tests/kafka/client.rs"]
mod kafka_client;
#[allow(dead_code, clippy::unwrap_used, reason = "the tests' client")]
#[allow(clippy::disallowed_methods, reason = "it talks to a real process")]
#[path = "../../tests/harness"]
mod native_client {
    pub(crate) mod connection;
    mod raw_client;
    mod records;
}
mod poll;
mod requests;
#[path = "../idempotence/send.rs"]
mod send;

use anyhow::{Context, bail};

use append::Then;
use counting::{Load, of_a_record};

/// Records of a batch.
const RECORDS: [u32; 4] = [1, 10, 100, 1000];
/// Bytes of a record's value.
const VALUES: [u32; 2] = [100, 1024];

#[derive(Clone, Copy)]
enum Step {
    Send,
    Append,
    Read,
    Poll,
}

impl Step {
    const ALL: [Self; 4] = [Self::Send, Self::Append, Self::Read, Self::Poll];

    fn name(self) -> &'static str {
        match self {
            Self::Send => "send",
            Self::Append => "append",
            Self::Read => "read",
            Self::Poll => "poll",
        }
    }

    /// Instructions per record.
    fn cost(self, broker: &send::Broker, load: Load) -> anyhow::Result<f64> {
        let run = |what: &'static str| {
            move |load: Load| {
                let mut arguments = vec![what.to_owned(), broker.servers.clone()];
                arguments.extend(load.arguments());
                arguments
            }
        };
        match self {
            Self::Send => of_a_record(load, run("--send")),
            Self::Append => of_a_record(load, run("--append")),
            Self::Read => {
                let both = of_a_record(load, run("--append-and-read"))?;
                Ok(both - of_a_record(load, run("--append"))?)
            }
            Self::Poll => of_a_record(load, run("--poll")),
        }
    }
}

fn main() -> anyhow::Result<()> {
    // Cargo adds `--bench`.
    let arguments: Vec<String> = std::env::args()
        .skip(1)
        .filter(|argument| argument != "--bench")
        .collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [] => report_matching(""),
        ["--serve-counted", ref settings @ ..] => counted_broker::serve(settings),
        [what, servers, idempotent, batches, records, value] => {
            let load = Load::parse([idempotent, batches, records, value])?;
            match what {
                "--send" => send::run(servers, load)?,
                "--append" => append::run(load, Then::Done),
                "--append-and-read" => append::run(load, Then::Fetched),
                "--poll" => poll::run(servers, load)?,
                other => bail!("unknown argument {other}"),
            }
            Ok(())
        }
        [filter] => report_matching(filter),
        ref other => bail!("unknown arguments {other:?}"),
    }
}

fn report_matching(filter: &str) -> anyhow::Result<()> {
    let names = Step::ALL.into_iter().map(Step::name);
    let names: Vec<&str> = names.chain(requests::STEPS.map(|step| step.0)).collect();
    if !names.iter().any(|name| name.contains(filter)) {
        bail!("`{filter}` matches none of {}", names.join(", "));
    }
    for step in Step::ALL {
        if step.name().contains(filter) {
            report(step)?;
        }
    }
    for (name, protocol, api) in requests::STEPS {
        if name.contains(filter) {
            requests::report(name, protocol, api)?;
        }
    }
    Ok(())
}

fn report(step: Step) -> anyhow::Result<()> {
    let broker = send::Broker::start().context("cannot start a broker")?;
    for value_bytes in VALUES {
        print!("| {}, {value_bytes} bytes |", step.name());
        for records in RECORDS {
            let load = Load {
                idempotent: true,
                batches: 0,
                records,
                value_bytes,
            };
            print!(" {:.0} |", step.cost(&broker, load)?);
        }
        println!();
    }
    Ok(())
}
