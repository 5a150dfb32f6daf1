//! `corelog topic move-to-shard`. The controller only records a partition's slot, so the command
//! asks the replicas' brokers whether they have moved it.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use clap::Args;
use corelog_client::{Admin, BrokerId, PartitionIndex, ReplicaShard, Replicas, ShardId, ShardMove};
use serde::Serialize;

use crate::args::Format;
use crate::duration::duration;
use crate::output;
use crate::replicas::{self, Partition, Progress};

/// The feature level that has slots.
const SLOTS_LEVEL: u16 = 8;

#[derive(Debug, Args)]
pub(crate) struct MoveToShardArguments {
    /// The topic's name.
    topic: String,
    /// The partition to move. May be repeated.
    #[arg(long, required = true, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// A shard of the partition's leader, counted from 0. The followers move to the corresponding
    /// shards of their brokers.
    #[arg(long)]
    shard: u16,
    /// How long to wait for the replicas. After this time the command says why, and the move goes on.
    /// A broker that hangs and is not fenced yet delays that by up to 20 s.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "60s")]
    timeout: Duration,
    /// Only validate the request.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Report {
    moves: Vec<Move>,
    dry_run: bool,
    /// Every live replica is open on its new shard.
    complete: bool,
}

#[derive(Serialize)]
struct Move {
    topic: String,
    partition: i32,
    /// The broker whose shard was named.
    broker: i32,
    shard: u16,
    replicas: Vec<Replica>,
}

#[derive(Serialize)]
struct Replica {
    broker: i32,
    fenced: bool,
    /// Where it was open before the move, and where it is now.
    former_shard: Option<u16>,
    shard: Option<u16>,
}

/// A partition, and the shard that it is to have on one of its brokers.
struct Goal {
    index: PartitionIndex,
    broker: BrokerId,
    shard: ShardId,
}

pub(super) async fn run(
    admin: &Admin,
    arguments: &MoveToShardArguments,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let (topic, dry_run) = (&arguments.topic, arguments.dry_run);
    let topics = std::slice::from_ref(topic);
    let before = replicas::describe(admin, topics).await?;
    let chosen = replicas::chosen(&before, &arguments.partition)?.into_iter();
    let goals = chosen.filter_map(|it| {
        Some(Goal {
            index: it.state.index,
            broker: it.state.leader.or(it.state.replicas.first().copied())?,
            shard: ShardId::new(arguments.shard),
        })
    });
    let goals = Vec::from_iter(goals);
    // A broker that is not yet upgraded does not know the request.
    let level = before.feature_level;
    ensure!(
        level >= SLOTS_LEVEL,
        "partitions cannot move between shards below feature level {SLOTS_LEVEL}, and the cluster \
         is at {level}: when all nodes run this version, `corelog cluster upgrade --finalize` \
         raises it"
    );
    send(admin, topic, &goals, dry_run).await?;
    let (mut now, mut obstacles) = (before.clone(), Vec::new());
    if !dry_run {
        let remaining =
            |now: &Replicas| Vec::from_iter(goals.iter().flat_map(|it| it.obstacles(now)));
        let progress = |now: &Replicas| match remaining(now).into_iter().next() {
            Some(first) => Progress::Waits(first),
            None => Progress::Done,
        };
        now = replicas::follow(admin, topics, Some(arguments.timeout), progress).await?;
        obstacles = remaining(&now);
    }
    let moves = goals.iter().map(|it| it.report(topic, &before, &now));
    let report = Report {
        moves: moves.collect(),
        dry_run,
        complete: !dry_run && obstacles.is_empty(),
    };
    let printed = output::print(format, &report, |out| {
        let mut moves = report.moves.iter();
        moves.try_for_each(|it| writeln!(out, "{}", it.line(dry_run)))
    });
    for obstacle in &obstacles {
        let error = anyhow!("{obstacle}; the move is recorded, and this command can be repeated");
        output::print_error(format, &error);
    }
    output::finish(printed, ExitCode::from(u8::from(!obstacles.is_empty())))
}

/// Validates all moves before it makes any.
async fn send(admin: &Admin, topic: &str, goals: &[Goal], dry_run: bool) -> anyhow::Result<()> {
    let moves = Vec::from_iter(
        goals
            .iter()
            .map(|it| ShardMove::new(topic, it.index, it.shard)),
    );
    let (_, rejections) = output::split(admin.validate_move_to_shards(&moves).await?);
    if let Some(first) = rejections.first() {
        bail!("{first}; nothing was changed");
    }
    if !dry_run {
        let (accepted, rejections) = output::split(admin.move_to_shards(&moves).await?);
        if let Some(first) = rejections.first() {
            let (accepted, all) = (accepted.len(), moves.len());
            bail!("{first}; {accepted} of the {all} partitions move all the same");
        }
    }
    Ok(())
}

impl Goal {
    fn partition<'a>(&self, now: &'a Replicas) -> Option<Partition<'a>> {
        replicas::partitions(now).find(|it| it.state.index == self.index)
    }

    fn replica<'a>(&self, now: &'a Replicas, broker: BrokerId) -> Option<&'a ReplicaShard> {
        (now.shards).get(&(now.topics.first()?.id, self.index, broker))
    }

    /// Empty once every live replica is open on the shard of the same slot.
    fn obstacles(&self, now: &Replicas) -> Vec<String> {
        let Some(partition) = self.partition(now) else {
            return vec![format!("partition {} has been deleted", self.index)];
        };
        let name = partition.name();
        let brokers = partition.state.replicas.iter().copied();
        let live = Vec::from_iter(brokers.filter(|it| !is_fenced(now, *it)));
        if live.is_empty() {
            return vec![format!("all brokers of {name} are fenced: start one")];
        }
        let named = self.replica(now, self.broker);
        if let Some(named) = named.filter(|it| it.assigned_shard != self.shard) {
            return vec![format!(
                "broker {} assigns {name} to shard {}: its metadata lags, the leader or its \
                 number of shards has changed, or the partition was moved again",
                self.broker, named.assigned_shard
            )];
        }
        let reference = named.or_else(|| live.iter().find_map(|it| self.replica(now, *it)));
        let slot = reference.and_then(|it| it.slot);
        let obstacles = live.into_iter().filter_map(|broker| {
            let why = obstacle(self.replica(now, broker), slot)?;
            Some(format!("{name} has not moved on broker {broker}: {why}"))
        });
        obstacles.collect()
    }

    fn report(&self, topic: &str, before: &Replicas, now: &Replicas) -> Move {
        let brokers = self.partition(now).into_iter();
        let replicas = brokers.flat_map(|it| &it.state.replicas).map(|&broker| {
            let shard_in = |state| Some(self.replica(state, broker)?.shard?.get());
            Replica {
                broker: broker.get(),
                fenced: is_fenced(now, broker),
                former_shard: shard_in(before),
                shard: shard_in(now),
            }
        });
        Move {
            topic: topic.to_owned(),
            partition: self.index.get(),
            broker: self.broker.get(),
            shard: self.shard.get(),
            replicas: replicas.collect(),
        }
    }
}

fn is_fenced(now: &Replicas, broker: BrokerId) -> bool {
    now.brokers.iter().any(|it| it.id == broker && it.fenced)
}

/// Why a live broker's replica is not open on the shard of `slot`.
fn obstacle(replica: Option<&ReplicaShard>, slot: Option<u16>) -> Option<&str> {
    let Some(replica) = replica else {
        return Some("the broker does not respond");
    };
    if replica.slot != slot {
        return Some("the broker's metadata lags");
    }
    let unexplained = match replica.shard {
        Some(shard) if shard == replica.assigned_shard => return None,
        Some(_) => {
            "it waits for produces, a checkpoint or its new shard; the broker's log may say why"
        }
        None => "it is not open yet",
    };
    Some(replica.obstacle.as_deref().unwrap_or(unexplained))
}

impl Move {
    fn line(&self, dry_run: bool) -> String {
        let name = format!("{}-{}", self.topic, self.partition);
        if dry_run {
            let (shard, broker) = (self.shard, self.broker);
            return format!("{name} would be on shard {shard} of broker {broker}");
        }
        let places = self.replicas.iter().map(|it| match (it.shard, it.broker) {
            (Some(shard), broker) => format!("on shard {shard} of broker {broker}"),
            (None, broker) if it.fenced => format!("to move when fenced broker {broker} returns"),
            (None, broker) => format!("not open on broker {broker}"),
        });
        format!("{name} is {}", Vec::from_iter(places).join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_has_moved_only_when_it_is_open_on_the_shard_of_the_new_slot() {
        let mut it = ReplicaShard::default();
        (it.slot, it.shard) = (Some(1), Some(it.assigned_shard));
        assert_eq!(obstacle(Some(&it), Some(1)), None);
        assert!(obstacle(Some(&it), Some(40_000)).is_some_and(|why| why.contains("lags")));
        assert!(obstacle(None, Some(1)).is_some());
        it.shard = None;
        assert!(obstacle(Some(&it), Some(1)).is_some());
        (it.shard, it.obstacle) = (Some(ShardId::new(1)), Some("the disk is full".to_owned()));
        assert_eq!(obstacle(Some(&it), Some(1)), Some("the disk is full"));
    }
}
