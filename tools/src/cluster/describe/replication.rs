//! What is amiss with the replicas of partitions, and what to do about it.

use corelog_client::Replicas;

use super::findings::Finding;
use crate::cluster::listed;
use crate::replicas::{Partition, moves_left, named, partitions};

pub(super) fn is_below_minimum(partition: Partition<'_>) -> bool {
    let state = partition.state;
    state.leader.is_some() && state.in_sync.len() < usize::from(state.min_in_sync)
}

fn needs_all_replicas(partition: Partition<'_>) -> bool {
    let minimum = usize::from(partition.state.min_in_sync);
    minimum > 1 && minimum >= partition.state.replicas.len()
}

/// The gravest first. A partition's only replica is told of with its broker.
pub(super) fn findings(replicas: &Replicas) -> Vec<Finding> {
    let offline = |it: Partition<'_>| it.state.leader.is_none() && it.state.replicas.len() > 1;
    let is_behind = |it: Partition<'_>| {
        it.state.leader.is_some() && !is_below_minimum(it) && it.behind().next().is_some()
    };
    let of_partitions = [
        about(replicas, offline, |found| {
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
        about(replicas, is_below_minimum, |found| {
            let lower = "; a lower `min.insync.replicas` lets produces go on with fewer copies";
            (
                "refuse produces at acks=all, as too few replicas are in sync",
                catch_up(found) + lower,
            )
        }),
        about(replicas, is_behind, |found| {
            ("are not fully replicated", catch_up(found))
        }),
        about(replicas, needs_all_replicas, |_| {
            let remedy = "give them more replicas, or a lower `min.insync.replicas`";
            (
                "refuse produces at acks=all while any of their brokers is stopped",
                remedy.to_owned(),
            )
        }),
        about(
            replicas,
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

/// `tell` says what holds of the partitions that are found, and the remedy.
fn about<'a>(
    replicas: &'a Replicas,
    is_found: impl Fn(Partition<'a>) -> bool,
    tell: impl Fn(&[Partition<'a>]) -> (&'static str, String),
) -> Option<Finding> {
    let found: Vec<Partition<'a>> = partitions(replicas).filter(|it| is_found(*it)).collect();
    (!found.is_empty()).then(|| {
        let (what, remedy) = tell(&found);
        let what = format!("partitions that {what}: {}", named(found));
        Finding { what, remedy }
    })
}

fn catch_up(found: &[Partition<'_>]) -> String {
    let behind = distinct(found.iter().flat_map(|it| it.behind())).unwrap_or_default();
    format!(
        "brokers whose replicas are behind: {behind}. They catch up by themselves while they run, and their logs say why not"
    )
}

fn moves(replicas: &Replicas) -> Option<Finding> {
    Some(Finding {
        what: moves_left(partitions(replicas))?,
        remedy: "`corelog topic reassign` lists them, with --watch it waits for them, and with --cancel gives them up".to_owned(),
    })
}

fn throttle(replicas: &Replicas) -> Option<Finding> {
    let throttled = replicas.topics.iter().filter(|topic| topic.throttled);
    let idle = throttled.filter(|topic| topic.partitions.iter().all(|it| it.adding.is_empty()));
    let topics = distinct(idle.map(|topic| &topic.name))?;
    Some(Finding {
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
        what: format!("brokers that are drained, and lead only what no other can: {drained}"),
        remedy: "`corelog broker undrain ID` ends that".to_owned(),
    })
}

fn upgrade(replicas: &Replicas) -> Option<Finding> {
    let (level, known) = (replicas.feature_level, replicas.highest_feature_level());
    (level < known).then(|| Finding {
        what: format!(
            "the cluster is at feature level {level}, and all its brokers know level {known}"
        ),
        remedy: "once none is to go back to an older program: `corelog cluster upgrade --finalize`"
            .to_owned(),
    })
}

fn distinct<T: Ord + ToString>(items: impl Iterator<Item = T>) -> Option<String> {
    let items = std::collections::BTreeSet::from_iter(items);
    (!items.is_empty()).then(|| listed(items))
}
