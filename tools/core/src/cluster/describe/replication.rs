//! Diagnoses replication problems and suggests remedies.

use corelog_client::{BrokerId, Replicas};
use corelog_collections::InsertAll;
use corelog_telemetry::TroubleKind;

use super::findings::Finding;
use crate::cluster::listed;
use crate::replicas::{Partition, moves_left, named, partitions};

const REFUSE: &str = "refuse produces at acks=all, as too few replicas are in sync";
const LOWER_MINIMUM: &str = "a lower `min.insync.replicas` lets produces go on with fewer copies";
const BEHIND: &str = "are not fully replicated";

pub(super) fn is_below_minimum(partition: Partition<'_>) -> bool {
    let state = partition.state;
    state.leader.is_some() && state.in_sync.len() < usize::from(state.min_in_sync)
}

fn needs_all_replicas(partition: Partition<'_>) -> bool {
    let minimum = usize::from(partition.state.min_in_sync);
    minimum > 1 && minimum >= partition.state.replicas.len()
}

/// Whether the election is waiting for the intact replicas to report their log end offsets.
fn awaits_logs(partition: Partition<'_>) -> bool {
    partition.state.leader.is_none() && awaited(partition).next().is_some()
}

fn awaited(partition: Partition<'_>) -> impl Iterator<Item = BrokerId> {
    let awaited = partition.awaited.iter().copied();
    awaited.filter(move |it| !partition.damaged.contains(it))
}

/// Whether a replica is corrupt and no other is known to hold all acknowledged records, so the
/// partition cannot recover automatically.
fn has_no_sound_copy(partition: Partition<'_>) -> bool {
    let state = partition.state;
    let mut holders = state.in_sync.iter().chain(&state.eligible);
    !partition.damaged.is_empty()
        && !awaits_logs(partition)
        && holders.all(|it| partition.damaged.contains(it))
}

fn lacks_minimum(partition: Partition<'_>) -> bool {
    is_below_minimum(partition) && !has_no_sound_copy(partition)
}

fn is_behind(partition: Partition<'_>) -> bool {
    partition.state.leader.is_some()
        && !is_below_minimum(partition)
        && !has_no_sound_copy(partition)
        && partition.behind().next().is_some()
}

fn lacks_only(partition: Partition<'_>, broker: BrokerId) -> bool {
    partition.behind().eq([broker])
}

/// Adds to the finding of a broker that is away the partitions that lack only its replica.
pub(super) fn add_effects(finding: &mut Finding, replicas: &Replicas, broker: BrokerId) {
    let affected = partitions(replicas).filter(|it| lacks_only(*it, broker));
    let refusing = named(affected.clone().filter(|it| lacks_minimum(*it)));
    if !refusing.is_empty() {
        finding.what += &format!("; partitions that {REFUSE}: {refusing}");
        finding.remedy += &format!(". Meanwhile, {LOWER_MINIMUM}");
    }
    let behind = named(affected.filter(|it| is_behind(*it)));
    if !behind.is_empty() {
        finding.what += &format!("; partitions that {BEHIND}: {behind}");
    }
}

/// Returns the findings, most severe first. A single-replica partition is reported with its broker,
/// unless it is corrupt. `absent` lists the brokers that are not replicating, and `away` those of
/// them whose own findings get [`add_effects`].
pub(super) fn findings(
    replicas: &Replicas,
    absent: &[BrokerId],
    away: &[BrokerId],
) -> Vec<Finding> {
    let offline = |it: Partition<'_>| {
        it.state.leader.is_none()
            && it.state.replicas.len() > 1
            && !awaits_logs(it)
            && !has_no_sound_copy(it)
    };
    let is_unexplained = |it: Partition<'_>| !away.iter().any(|broker| lacks_only(it, *broker));
    let of_partitions = [
        about(
            replicas,
            TroubleKind::NoSoundReplica,
            has_no_sound_copy,
            |found| {
                (
                    "have no sound replica that is known to hold all acknowledged records",
                    replace_damaged(found),
                )
            },
        ),
        about(replicas, TroubleKind::Offline, awaits_logs, |found| {
            let awaited = distinct(found.iter().flat_map(|it| awaited(*it))).unwrap_or_default();
            (
                "have no leader",
                format!(
                    "the election waits for the logs of brokers that may hold more than the others: {awaited}. Start them. \
                     If they are gone for good, `corelog topic elect --unclean` gives up waiting, and first shows what may be lost"
                ),
            )
        }),
        about(replicas, TroubleKind::Offline, offline, |found| {
            let holders = found
                .iter()
                .flat_map(|it| it.state.eligible.iter().chain(&it.state.last_known_leader));
            let start = match distinct(holders.copied()) {
                Some(holders) => format!("start the brokers that hold most of them: {holders}"),
                None => "start their brokers".to_owned(),
            };
            (
                "have no leader",
                format!(
                    "{start}. If those are gone for good, `corelog topic elect --unclean` shows what is lost without them"
                ),
            )
        }),
        about(
            replicas,
            TroubleKind::UnderMinIsr,
            |it| lacks_minimum(it) && is_unexplained(it),
            |found| {
                (
                    REFUSE,
                    format!("{}; {LOWER_MINIMUM}", catch_up(found, absent)),
                )
            },
        ),
        about(
            replicas,
            TroubleKind::UnderReplicated,
            |it| is_behind(it) && is_unexplained(it),
            |found| (BEHIND, catch_up(found, absent)),
        ),
        about(
            replicas,
            TroubleKind::LimitedRedundancy,
            needs_all_replicas,
            |_| {
                let remedy = "give them more replicas, or a lower `min.insync.replicas`";
                (
                    "refuse produces at acks=all while any of their brokers is stopped",
                    remedy.to_owned(),
                )
            },
        ),
        about(
            replicas,
            TroubleKind::Recovering,
            |it| it.state.recovering_since.is_some(),
            |_| {
                let remedy = "that ends when all their replicas are in sync; readers may have to go back to an earlier offset";
                (
                    "got a leader that may lack acknowledged records",
                    remedy.to_owned(),
                )
            },
        ),
        about(
            replicas,
            TroubleKind::LeaderTransfer,
            |it| it.state.successor.is_some(),
            |_| {
                let remedy = "that takes a moment; if it lasts, the successor does not keep up with the leader";
                ("wait for their leader to hand over", remedy.to_owned())
            },
        ),
    ];
    let others = [
        moves(replicas),
        throttle(replicas),
        drained(replicas),
        upgrade(replicas),
    ];
    of_partitions.into_iter().chain(others).flatten().collect()
}

/// Builds a finding for the matching partitions. `explain` returns the problem and the remedy.
fn about<'a>(
    replicas: &'a Replicas,
    kind: TroubleKind,
    is_found: impl Fn(Partition<'a>) -> bool,
    explain: impl Fn(&[Partition<'a>]) -> (&'static str, String),
) -> Option<Finding> {
    let found: Vec<Partition<'a>> = partitions(replicas).filter(|it| is_found(*it)).collect();
    (!found.is_empty()).then(|| {
        let (what, remedy) = explain(&found);
        let what = format!("partitions that {what}: {}", named(found));
        Finding { kind, what, remedy }
    })
}

fn replace_damaged(found: &[Partition<'_>]) -> String {
    let damaged = distinct(found.iter().flat_map(|it| it.damaged)).unwrap_or_default();
    let repair = "stop such a broker and see `corelog log repair --help`";
    let first = match found.iter().any(|it| it.state.leader.is_some()) {
        true => "once the broker of a damaged leader is stopped, ",
        false => "",
    };
    let remedy = match found
        .iter()
        .any(|it| it.state.replicas.len() > it.damaged.len())
    {
        true => format!(
            "{first}`corelog topic elect --unclean` lets the longest other log lead, and first shows what may be lost; or {repair}"
        ),
        false => repair.to_owned(),
    };
    format!(
        "brokers whose replicas are damaged or cannot be opened: {damaged}. Their logs say why. A replica that \
         lacks only disk space or inodes opens once there are some. Damage does not heal \
         here without an operator: {remedy}"
    )
}

fn catch_up(found: &[Partition<'_>], absent: &[BrokerId]) -> String {
    let behind = || found.iter().flat_map(|it| it.behind());
    let copying = distinct(behind().filter(|it| !absent.contains(it))).map(|brokers| {
        format!(
            "brokers whose replicas are behind: {brokers}. They catch up by themselves while they run, and their logs say why not"
        )
    });
    let stuck = distinct(behind().filter(|it| absent.contains(it))).map(|brokers| {
        format!(
            "brokers whose replicas may stay out of sync while they are away or have a fault: {brokers}"
        )
    });
    Vec::from_iter(stuck.into_iter().chain(copying)).join("; ")
}

fn moves(replicas: &Replicas) -> Option<Finding> {
    Some(Finding {
        kind: TroubleKind::Reassignment,
        what: moves_left(partitions(replicas))?,
        remedy: "`corelog topic reassign` lists them, with --watch it waits for them, and with --cancel gives them up".to_owned(),
    })
}

fn throttle(replicas: &Replicas) -> Option<Finding> {
    let throttled = replicas.topics.iter().filter(|topic| topic.throttled);
    let idle = throttled.filter(|topic| topic.partitions.iter().all(|it| it.adding.is_empty()));
    let topics = distinct(idle.map(|topic| &topic.name))?;
    Some(Finding {
        kind: TroubleKind::IdleThrottle,
        what: format!(
            "topics that are throttled although nothing moves, so that their replicas catch up slowly: {topics}"
        ),
        remedy: "`corelog topic reassign --watch` lifts that".to_owned(),
    })
}

fn drained(replicas: &Replicas) -> Option<Finding> {
    let drained = distinct(
        replicas
            .brokers
            .iter()
            .filter(|it| it.draining)
            .map(|it| it.id),
    )?;
    Some(Finding {
        kind: TroubleKind::Drained,
        what: format!("brokers that are drained, and lead only what no other can: {drained}"),
        remedy: "`corelog broker undrain ID` ends that".to_owned(),
    })
}

fn upgrade(replicas: &Replicas) -> Option<Finding> {
    let (level, known) = (replicas.feature_level, replicas.highest_feature_level());
    (level < known).then(|| Finding {
        kind: TroubleKind::Upgrade,
        what: format!(
            "the cluster is at feature level {level}, and all its brokers know level {known}"
        ),
        remedy: "once none is to go back to an older program: `corelog cluster upgrade --finalize`"
            .to_owned(),
    })
}

fn distinct<T: Ord + ToString>(items: impl Iterator<Item = T>) -> Option<String> {
    let items: std::collections::BTreeSet<_> = items.insert_all();
    (!items.is_empty()).then(|| listed(items))
}

#[cfg(test)]
mod tests {
    use corelog_client::{LeaderEpoch, PartitionIndex, PartitionReplicas};

    use super::*;

    fn brokers(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId::new).collect()
    }

    fn leaderless(eligible: &[i32]) -> PartitionReplicas {
        PartitionReplicas {
            index: PartitionIndex::new(0),
            leader: None,
            leader_epoch: LeaderEpoch::ZERO,
            min_in_sync: 2,
            replicas: brokers(&[1, 2, 3]),
            in_sync: Vec::new(),
            eligible: brokers(eligible),
            adding: Vec::new(),
            removing: Vec::new(),
            last_known_leader: None,
            successor: None,
            recovering_since: None,
            logs: Vec::new(),
        }
    }

    fn partition(state: &PartitionReplicas) -> Partition<'_> {
        let topic = "orders";
        Partition {
            topic,
            state,
            awaited: &[],
            damaged: &[],
        }
    }

    #[test]
    fn damage_needs_an_operator_only_if_no_other_replica_is_worth_waiting_for() {
        for (state, awaited, damaged, awaits, is_stuck) in [
            (leaderless(&[1]), brokers(&[3]), brokers(&[]), true, false),
            (leaderless(&[1]), brokers(&[3]), brokers(&[1]), true, false),
            (
                leaderless(&[1, 2]),
                brokers(&[]),
                brokers(&[1]),
                false,
                false,
            ),
            (leaderless(&[1]), brokers(&[1]), brokers(&[1]), false, true),
            (leaderless(&[]), brokers(&[]), brokers(&[1]), false, true),
        ] {
            let partition = Partition {
                awaited: &awaited,
                damaged: &damaged,
                ..partition(&state)
            };
            let case = format!("{state:?}, awaited {awaited:?}, damaged {damaged:?}");
            assert_eq!(awaits_logs(partition), awaits, "{case}");
            assert_eq!(has_no_sound_copy(partition), is_stuck, "{case}");
        }
    }

    #[test]
    fn a_broker_that_is_away_or_demoted_is_not_said_to_catch_up() {
        let mut state = leaderless(&[]);
        state.in_sync = brokers(&[1]);
        let one = catch_up(&[partition(&state)], &brokers(&[3]));
        assert!(one.contains("away or have a fault: 3;"), "{one}");
        assert!(one.contains("are behind: 2. They catch up"), "{one}");
        let both = catch_up(&[partition(&state)], &brokers(&[2, 3]));
        assert!(!both.contains("catch up"), "{both}");
    }

    #[test]
    fn the_topics_of_users_are_named_first() {
        let state = leaderless(&[]);
        let internal = Partition {
            topic: "__consumer_offsets",
            ..partition(&state)
        };
        let names = named([internal; 50].into_iter().chain([partition(&state)]));
        assert!(
            names.starts_with("orders-0, __consumer_offsets-0"),
            "{names}"
        );
    }
}
