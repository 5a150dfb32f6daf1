//! `corelog top`: the busiest clients and topics, and what produces wait for.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use corelog_cli_core::traffic::{Broker, Client, Topic, Traffic, millis, percent, throughput};
use corelog_client::AdminError;
use indicatif::{HumanBytes, HumanCount};

use crate::admin::connect;
use crate::args::{Format, Global};
use crate::duration::duration;
use crate::interrupt::Interrupt;
use crate::output::{self, TextWriter};
use crate::table::Table;

const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[2J";
/// A longer name is cut in a table. The JSON has more of it.
const NAME_CHARS_MAX: usize = 40;
/// Stands for the names in a sum.
const OTHERS: &str = "(others)";

#[derive(Debug, Args)]
pub(crate) struct TopArguments {
    /// How long each measurement lasts, from 100ms to 5s.
    #[arg(long, value_name = "DURATION", value_parser = interval, default_value = "2s")]
    interval: Duration,
    /// How many clients and topics to list. The others are summed.
    #[arg(short = 'n', long, value_parser = clap::value_parser!(u8).range(1..=100), default_value = "5")]
    limit: u8,
    /// Measure once and exit, as without a terminal or with `--format json`.
    #[arg(long)]
    once: bool,
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_millis(100)..=Duration::from_secs(5);
    let interval = duration(text).ok().filter(|it| allowed.contains(it));
    interval.ok_or("expected a duration from 100ms to 5s")
}

pub(crate) async fn run(arguments: &TopArguments, global: &Global) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    let measure = || Traffic::measure(&admin, arguments.interval, arguments.limit.into());
    let mut measured: Result<_, AdminError> = Ok(measure().await?);
    if arguments.once || matches!(global.format, Format::Json) || !io::stdout().is_terminal() {
        let traffic = measured?;
        let code = ExitCode::from(u8::from(!traffic.unmeasured.is_empty()));
        let printed = output::print(global.format, &traffic, |out| write(&traffic, out));
        return output::finish(printed, code);
    }
    let mut interrupt = Interrupt::listen()?;
    loop {
        io::stdout().write_all(CLEAR_SCREEN)?;
        match &measured {
            Ok(traffic) => write(traffic, &mut output::stdout())?,
            Err(error) => writeln!(output::stdout(), "{error}; trying again")?,
        }
        // An error may come at once.
        let next = async { tokio::join!(measure(), tokio::time::sleep(arguments.interval)).0 };
        tokio::select! {
            next = next => measured = next,
            () = interrupt.came() => return Ok(ExitCode::SUCCESS),
        }
    }
}

fn write(traffic: &Traffic, out: &mut TextWriter) -> io::Result<()> {
    let summary = traffic.summary.iter().map(|it| &it.what);
    let mut lines = traffic.unmeasured.iter().chain(summary).peekable();
    if lines.peek().is_none() {
        writeln!(
            out,
            "no client has sent a request in {} ms",
            traffic.duration_ms
        )?;
    }
    lines.try_for_each(|line| writeln!(out, "{line}"))?;

    let mut brokers = Table::new(&[
        "BROKER",
        "CPU",
        "FSYNC",
        "PRODUCES",
        "WAIT =",
        "SHARD",
        "MEMORY",
        "DISK",
        "OTHER",
        "FOLLOWERS",
        "+ QUOTA",
    ]);
    traffic
        .brokers
        .iter()
        .for_each(|it| brokers.row(broker_row(it)));
    let mut clients = Table::new(&[
        "CLIENT ID",
        "USER",
        "ADDRESS",
        "LIBRARY",
        "IN",
        "OUT",
        "REQUESTS",
        "BATCH",
        "ERRORS",
        "THROTTLED",
    ]);
    traffic
        .clients
        .iter()
        .for_each(|it| clients.row(client_row(it)));
    let mut topics = Table::new(&["TOPIC", "IN", "RECORDS", "OUT", "BUSIEST PARTITION"]);
    traffic
        .topics
        .iter()
        .for_each(|it| topics.row(topic_row(it)));
    for table in [clients, topics, brokers] {
        writeln!(out)?;
        table.write(out, "")?;
    }
    Ok(())
}

fn broker_row(it: &Broker) -> Vec<String> {
    let wait = &it.wait_ms;
    let mut row = vec![
        it.broker.to_string(),
        percent(it.cpu),
        it.fsync_ms.map_or_else(none, millis),
        rate(it.produces),
    ];
    let waits = [wait.total, wait.shard, wait.memory, wait.disk, wait.other];
    let cell = |ms: f64| if ms > 0.0 { millis(ms) } else { none() };
    row.extend(waits.map(cell));
    let mut followers = Vec::from_iter(&wait.followers);
    followers.sort_by(|a, b| b.1.total_cmp(a.1));
    let followers = followers
        .iter()
        .map(|(id, ms)| format!("{id}: {}", millis(**ms)));
    let followers = Some(Vec::from_iter(followers).join(", ")).filter(|it| !it.is_empty());
    row.extend([followers.unwrap_or_else(none), cell(wait.quota)]);
    row
}

fn client_row(it: &Client) -> [String; 10] {
    [
        name(&it.client_id),
        name(&it.user),
        name(&it.address),
        name(&it.library),
        throughput(it.produce_bytes),
        throughput(it.fetch_bytes),
        rate(it.requests),
        (it.mean_batch_bytes).map_or_else(none, |it| HumanBytes(it).to_string()),
        rate(it.errors),
        match it.throttled_ms {
            0 => none(),
            ms => millis(ms as f64),
        },
    ]
}

fn topic_row(it: &Topic) -> [String; 5] {
    let busiest = it.busiest_partition.map_or_else(none, |busiest| {
        let share = percent(busiest.produce_bytes / it.produce_bytes);
        format!(
            "{} ({share}) on broker {}",
            busiest.partition, busiest.broker
        )
    });
    [
        name(&it.topic),
        throughput(it.produce_bytes),
        rate(it.produce_records),
        throughput(it.fetch_bytes),
        busiest,
    ]
}

fn name(name: &Option<String>) -> String {
    match name.as_deref() {
        None => OTHERS.to_owned(),
        Some("") => none(),
        Some(name) => match name.char_indices().nth(NAME_CHARS_MAX) {
            Some((end, _)) => format!("{}…", &name[..end]),
            None => name.to_owned(),
        },
    }
}

fn rate(per_second: f64) -> String {
    match per_second {
        0.0 => "0/s".to_owned(),
        ..9.95 => format!("{per_second:.1}/s"),
        _ => format!("{}/s", HumanCount(per_second.round() as u64)),
    }
}

fn none() -> String {
    "-".to_owned()
}
