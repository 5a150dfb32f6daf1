//! Measures the cost of idempotence in instructions, because timings are too noisy to show a few
//! percent.
//!
//! `cargo bench -p corelog-broker --bench idempotence` counts with callgrind (valgrind has to be
//! installed)
//!
//! * `client`: from `send` to the acknowledgement, the whole process of a producer;
//! * `broker`: from a partition's mailbox to the response, with its log on a simulated disk (the
//!   listener's share, which is the same with and without, is left out).
//!
//! Each count is the difference between a long and a short run, divided by the extra records, which
//! cancels one-time costs. Only user-space instructions are counted.

mod append;
mod counting;
mod send;

use std::fmt;

use anyhow::{Context, bail};

use append::Then;
use counting::{Load, of_a_record};

/// Bytes of a record's value.
const VALUE: u32 = 100;

fn main() -> anyhow::Result<()> {
    // Cargo adds `--bench`.
    let arguments: Vec<String> = std::env::args()
        .skip(1)
        .filter(|argument| argument != "--bench")
        .collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match &arguments[..] {
        [] => report(),
        ["--append", idempotent, batches, records, value] => {
            let load = Load::parse([idempotent, batches, records, value])?;
            append::run(load, Then::Done);
            Ok(())
        }
        ["--send", servers, idempotent, batches, records, value] => {
            let load = Load::parse([idempotent, batches, records, value])?;
            send::run(servers, load)
        }
        other => bail!("unknown arguments {other:?}"),
    }
}

/// Instructions per record.
struct Cost {
    without: f64,
    with: f64,
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let more = (self.with / self.without - 1.0) * 100.0;
        write!(f, "{:.0}, {:.0}: {more:+.1} %", self.without, self.with)
    }
}

/// Counts with batches of this many records.
fn cost(records: u32, arguments: impl Fn(Load) -> Vec<String>) -> anyhow::Result<Cost> {
    let load = |idempotent| Load {
        idempotent,
        batches: 0,
        records,
        value_bytes: VALUE,
    };
    Ok(Cost {
        without: of_a_record(load(false), &arguments)?,
        with: of_a_record(load(true), &arguments)?,
    })
}

fn report() -> anyhow::Result<()> {
    let broker = send::Broker::start().context("cannot start a broker")?;
    println!("instructions a record, without idempotence and with it");
    for records in [1, 10, 100] {
        let cost = cost(records, |load| {
            let mut arguments = vec!["--append".to_owned()];
            arguments.extend(load.arguments());
            arguments
        })?;
        println!("broker, {records} records in a batch: {cost}");
    }
    for records in [1, 10, 100] {
        let cost = cost(records, |load| {
            let mut arguments = vec!["--send".to_owned(), broker.servers.clone()];
            arguments.extend(load.arguments());
            arguments
        })?;
        println!("client, {records} records in a batch: {cost}");
    }
    Ok(())
}
