//! `corelog topic elect`: preferred and unclean leader elections.

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Args;
use corelog_client::{Admin, AdminError, BrokerId, Election, ElectionKind, ErrorCode, ReplicaLog};
use corelog_collections::DynSort;
use serde::Serialize;

use crate::args::Format;
use crate::output::TextWriter;
use crate::replicas::{self, Partition, Progress};
use crate::table::{Table, dash};
use crate::{confirmation, output};

#[derive(Debug, Args)]
pub(crate) struct ElectArguments {
    /// The topics' names [default: all].
    #[arg(value_delimiter = ',')]
    topics: Vec<String>,
    /// Only this partition of each topic. May be repeated [default: all].
    #[arg(long, requires = "topics", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// For each offline partition, elect the most up-to-date live, intact replica without waiting
    /// for others. Records that it lacks are lost, even acknowledged ones: a returning replica
    /// moves them to its broker's `quarantine` directory.
    #[arg(long)]
    unclean: bool,
    /// Only show who would lead.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before an unclean election.
    #[arg(long, short, requires = "unclean")]
    yes: bool,
}

#[derive(Serialize)]
struct Report {
    elections: Vec<Elected>,
    dry_run: bool,
}

#[derive(Serialize)]
struct Elected {
    topic: String,
    partition: i32,
    leader: i32,
    /// For an unclean election, the offset from which records are lost.
    log_end_offset: Option<i64>,
}

/// A partition, and who is to lead it.
type Candidate<'a> = (Partition<'a>, BrokerId);

pub(super) async fn run(
    admin: &Admin,
    arguments: &ElectArguments,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let described = replicas::describe(admin, &arguments.topics).await?;
    let chosen = replicas::chosen(&described, &arguments.partition)?.into_iter();
    let (mut candidates, mut failures) = (Vec::new(), Vec::new());
    for partition in chosen {
        match candidate(partition, arguments.unclean) {
            Ok(leader) => candidates.extend(leader.map(|leader| (partition, leader))),
            Err(why) => failures.push(anyhow!("{}: {why}", partition.name())),
        }
    }
    if arguments.unclean && !candidates.is_empty() {
        write_losses(&candidates, &mut output::stderr())?;
        if !arguments.dry_run && !arguments.yes {
            confirmation::ask()?;
        }
    }
    if !arguments.dry_run && !candidates.is_empty() {
        candidates = elect(admin, arguments, candidates, &mut failures).await?;
    }
    let elections = candidates.iter().map(|(partition, leader)| Elected {
        topic: partition.topic.to_owned(),
        partition: partition.state.index.get(),
        leader: leader.get(),
        log_end_offset: partition
            .log_of(*leader)
            .filter(|_| arguments.unclean)
            .map(|it| it.log_end_offset.get()),
    });
    let report = Report {
        elections: elections.collect(),
        dry_run: arguments.dry_run,
    };
    failures
        .iter()
        .for_each(|failure| output::print_error(format, failure));
    let printed = output::print(format, &report, |out| {
        let is = if report.dry_run { "would be" } else { "is" };
        for it in &report.elections {
            writeln!(
                out,
                "{}-{} {is} led by broker {}",
                it.topic, it.partition, it.leader
            )?;
        }
        match report.elections.is_empty() && failures.is_empty() {
            true => writeln!(out, "no partition needs an election"),
            false => Ok(()),
        }
    });
    output::finish(printed, ExitCode::from(u8::from(!failures.is_empty())))
}

/// `None`: it needs no election.
fn candidate(partition: Partition<'_>, unclean: bool) -> Result<Option<BrokerId>, String> {
    let state = partition.state;
    match (unclean, state.replicas.first().copied()) {
        (true, _) if state.leader.is_some() => match partition.damaged_leader() {
            Some(leader) => Err(format!(
                "the partition's leader, broker {leader}, is damaged and has not given up the \
                 lead: try again in a few seconds. If that lasts, stop that broker; `corelog log \
                 repair` mends its files"
            )),
            None => Ok(None),
        },
        (true, _) => match furthest(&state.logs, partition.damaged) {
            Some(log) => Ok(Some(log.broker)),
            None if !partition.damaged.is_empty() => Err(
                "all of the partition's replicas that respond are damaged: start another one's \
                 broker, or see `corelog log repair --help`"
                    .to_owned(),
            ),
            None => Err("none of its replicas answers: start one of their brokers".to_owned()),
        },
        (false, preferred) if preferred == state.leader => Ok(None),
        (false, Some(preferred))
            if !state.in_sync.contains(&preferred) || state.leader.is_none() =>
        {
            Err(format!(
                "the partition's preferred leader, broker {preferred}, is away or not in sync"
            ))
        }
        (false, preferred) => Ok(preferred),
    }
}

/// Compares epochs before lengths: a longer log with an older epoch has diverged. A corrupt replica
/// is the last resort.
fn furthest<'a>(logs: &'a [ReplicaLog], damaged: &[BrokerId]) -> Option<&'a ReplicaLog> {
    let is_sound = |log: &ReplicaLog| !damaged.contains(&log.broker);
    logs.iter()
        .max_by_key(|log| (is_sound(log), log.last_epoch, log.log_end_offset))
}

fn write_losses(candidates: &[Candidate<'_>], out: &mut TextWriter) -> io::Result<()> {
    let mut table = Table::new(&[
        "PARTITION",
        "REPLICA",
        "LAST EPOCH",
        "END",
        "AFTER THE ELECTION",
    ]);
    for (partition, leader) in candidates {
        let end = partition
            .log_of(*leader)
            .map_or(0, |log| log.log_end_offset.get());
        for broker in &partition.state.replicas {
            let log = partition.log_of(*broker);
            let holds_all = partition.state.eligible.contains(broker)
                || partition.state.in_sync.contains(broker);
            let fate = match log.map(|log| log.log_end_offset.get() - end) {
                _ if broker == leader => "leads".to_owned(),
                _ if partition.damaged.contains(broker) => {
                    format!("is damaged, and loses what it has from offset {end} on")
                }
                Some(..=0) => "follows".to_owned(),
                Some(more) => format!("loses at least {more} records"),
                None if holds_all => format!(
                    "is away with all that was acknowledged, and loses it from offset {end} on"
                ),
                None => format!("is away, and loses what it has from offset {end} on"),
            };
            table.row([
                partition.name(),
                broker.to_string(),
                dash(log.and_then(|it| it.last_epoch)),
                dash(log.map(|it| it.log_end_offset)),
                fate,
            ]);
        }
    }
    table.write(out, "")
}

/// Returns the candidates that became leaders.
async fn elect<'a>(
    admin: &Admin,
    arguments: &ElectArguments,
    candidates: Vec<Candidate<'a>>,
    failures: &mut Vec<anyhow::Error>,
) -> anyhow::Result<Vec<Candidate<'a>>> {
    let kind = match arguments.unclean {
        true => ElectionKind::Unclean,
        false => ElectionKind::Preferred,
    };
    let elections = candidates.iter().map(|(partition, leader)| Election {
        topic: partition.topic.to_owned(),
        partition: partition.state.index,
        leader: arguments.unclean.then_some(*leader),
    });
    let results = admin
        .elect_leaders(kind, &elections.collect::<Vec<_>>())
        .await?;
    let mut elected = BTreeMap::new();
    for (candidate, result) in candidates.into_iter().zip(results) {
        match result {
            Ok(_) => drop(elected.insert(candidate.0.name(), candidate)),
            Err(AdminError::Partition {
                code: ErrorCode::ElectionNotNeeded,
                ..
            }) => {}
            Err(error) => failures.push(error.into()),
        }
    }
    let is_open = |it: &Partition<'_>| {
        elected
            .get(&it.name())
            .is_some_and(|(_, leader)| it.state.leader != Some(*leader))
    };
    let timeout = Some(replicas::LEADER_TRANSFER_TIMEOUT);
    let last = replicas::follow(admin, &arguments.topics, timeout, |now| {
        let open: Vec<Partition<'_>> = replicas::partitions(now).filter(is_open).collect();
        match open.iter().any(|it| it.state.successor.is_some()) {
            true => Progress::Waits(format!(
                "leaders that have not handed over yet: {}",
                open.len()
            )),
            false if open.is_empty() => Progress::Done,
            false => Progress::Stands,
        }
    });
    let last = last.await?;
    let open: Vec<String> = replicas::partitions(&last)
        .filter(is_open)
        .map(Partition::name)
        .collect();
    for (name, (_, leader)) in open.iter().filter_map(|name| elected.remove_entry(name)) {
        failures.push(anyhow!(
            "{name}: broker {leader} has not taken over as leader; `corelog cluster describe` may \
             say why"
        ));
    }
    let mut elected: Vec<Candidate<'a>> = elected.into_values().collect();
    elected.dyn_sort_by_key(|(partition, _)| (partition.topic, partition.state.index));
    Ok(elected)
}

#[cfg(test)]
mod tests {
    use corelog_client::{LeaderEpoch, Offset};

    use super::*;

    #[test]
    fn the_newest_epoch_goes_before_the_longest_log() {
        let log = |broker, epoch: Option<i32>, end| ReplicaLog {
            broker: BrokerId::new(broker),
            log_start_offset: Offset::ZERO,
            high_watermark: Offset::ZERO,
            log_end_offset: Offset::new(end),
            last_epoch: epoch.map(LeaderEpoch::new),
            size_bytes: 0,
        };
        let logs = [
            log(1, Some(3), 90),
            log(2, Some(4), 70),
            log(3, Some(4), 60),
            log(4, None, 0),
        ];
        assert_eq!(furthest(&logs, &[]), Some(&logs[1]));
        assert_eq!(furthest(&logs, &[logs[1].broker]), Some(&logs[2]));
    }
}
