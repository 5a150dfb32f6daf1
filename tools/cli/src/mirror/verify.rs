//! `corelog mirror verify`, which prints the [comparison](super::comparison).

use std::io;
use std::process::ExitCode;

use corelog_cli_core::mirror::ends::{Ends, TopicEnds};
use corelog_cli_core::mirror::{Millis, time_of};
use corelog_client::Mirror;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::arguments::VerifyArguments;
use super::comparison::{Comparison, Differences, is_complete, shortfall};
use super::status::choose;
use super::waiting::POLL_INTERVAL;
use crate::admin::connect;
use crate::args::Global;
use crate::output::{self, TextWriter};
use crate::table::{Table, dash};

#[derive(Serialize)]
struct Verified {
    source_cluster_id: String,
    compared_all_records: bool,
    topics: Vec<Topic>,
    differences: Differences,
}

#[derive(Serialize)]
struct Topic {
    topic: String,
    promoted: bool,
    /// The offsets that the source had when the command began, and that the topic lacks.
    lag: Option<u64>,
    /// In milliseconds since 1970.
    complete_as_of: Option<Millis>,
}

pub(super) async fn run(arguments: &VerifyArguments, global: &Global) -> anyhow::Result<ExitCode> {
    let (source, admin) = (arguments.source.open()?, connect(global).await?);
    let mut snapshot = choose(&admin, &arguments.topics).await?;
    let cluster_id = super::first_metadata(&source).await?.cluster_id;
    if arguments.topics.is_empty()
        && snapshot
            .mirrors
            .iter()
            .any(|it| it.source_cluster_id == cluster_id)
    {
        snapshot
            .mirrors
            .retain(|it| it.source_cluster_id == cluster_id || it.is_being_reversed());
    }
    let comparison = Comparison {
        source: &source,
        admin: &admin,
        mirrors: &snapshot.mirrors,
        state: &snapshot.state,
        excluded_groups: &arguments.source.excluded_groups,
    };
    let deadline = Instant::now() + arguments.timeout;
    let mut ends = comparison.ends().await?;
    while Instant::now() < deadline && is_catching_up(&comparison, &ends) {
        sleep(POLL_INTERVAL).await;
        catch_up(&snapshot.mirrors, &mut ends, comparison.ends().await?);
    }
    let mut differences = comparison.all_else(&ends).await;
    while Instant::now() < deadline
        && differences
            .0
            .iter()
            .any(|it| matches!(it.kind, "group_offsets" | "topic_settings"))
    {
        sleep(5 * POLL_INTERVAL).await;
        differences = comparison.all_else(&ends).await;
    }
    comparison.records(&mut ends, arguments.records).await?;
    if arguments.topics.is_empty() {
        comparison.topics_without_mirror(&mut differences).await?;
    }
    for (topic, problem) in snapshot.refusals() {
        differences.problem(
            "topics",
            &format!("these topics get no mirror: {problem}"),
            topic.clone(),
        );
    }
    let mut topics = Vec::new();
    for (mirror, found) in snapshot.mirrors.iter().zip(&ends.topics) {
        let shortfall = shortfall(mirror, found);
        if let Some(what) = &shortfall {
            differences.problem("records", what, mirror.name.clone());
        }
        topics.push(Topic {
            topic: mirror.name.clone(),
            promoted: mirror.promoted_epoch.is_some(),
            lag: found.lag(),
            complete_as_of: is_complete(mirror, found).then_some(ends.at),
        });
    }
    let verified = Verified {
        source_cluster_id: cluster_id,
        compared_all_records: arguments.records,
        topics,
        differences,
    };
    let printed = output::print(global.format, &verified, |out| verified.write(out));
    output::finish(
        printed,
        ExitCode::from(u8::from(verified.differences.has_problems())),
    )
}

fn is_catching_up(comparison: &Comparison<'_>, ends: &Ends) -> bool {
    let mut topics = comparison.mirrors.iter().zip(&ends.topics);
    topics.any(|(mirror, it)| {
        matches!(it, TopicEnds::Unknown(_)) || mirror.promoted_epoch.is_none() && it.lag() > Some(0)
    })
}

/// Keeps the source's ends of the first comparison, which a mirror reaches although producers run.
fn catch_up(mirrors: &[Mirror], first: &mut Ends, later: Ends) {
    first.source_topics = later.source_topics;
    for ((first, later), mirror) in first.topics.iter_mut().zip(later.topics).zip(mirrors) {
        match (first, later) {
            (TopicEnds::Known(first), TopicEnds::Known(later))
                if mirror.promoted_epoch.is_none() =>
            {
                for (first, later) in first.iter_mut().zip(later) {
                    first.end = later.end.min(first.written).max(first.end);
                    (first.start, first.copied) = (later.start, later.copied.min(first.end));
                    first.stable = first.end;
                    first.lag = first
                        .written
                        .distance_from(first.copied.max(first.start))
                        .max(0)
                        .unsigned_abs();
                }
            }
            (first, later) => *first = later,
        }
    }
}

impl Verified {
    fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        let mut table = Table::new(&["TOPIC", "LAG", "COMPLETE AS OF"]);
        for it in &self.topics {
            let lag = it.lag.map_or("unknown".to_owned(), |it| it.to_string());
            table.row([it.topic.clone(), lag, dash(it.complete_as_of.map(time_of))]);
        }
        table.write(out, "")?;
        self.differences.write(out)?;
        match (self.differences.has_problems(), self.compared_all_records) {
            (true, _) => Ok(()),
            (false, true) => writeln!(
                out,
                "no problems; all records that both clusters have are equal"
            ),
            (false, false) => writeln!(
                out,
                "no problems; --records compares more than the last records"
            ),
        }
    }
}
