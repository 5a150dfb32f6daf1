//! Plans `--sweep-cores`: how many shards each step has, and where broker and clients run.
//!
//! Each shard gets a physical core, in the order of the NUMA nodes. The clients run on the cores that
//! no step's broker uses, so they neither take its CPU time nor move closer to it as it grows.

use std::collections::BTreeSet;
use std::iter;

use anyhow::{Result, ensure};
use corelog_collections::DynSort;
use corelog_protocol::Durability;
use corelog_testbed::cores::{CoreChoice, CoreLayout, Topology};

use super::Plan;
use crate::args::Args;

const STEP_S: u64 = 20;
const LEAST_STEP_S: u64 = 3;
/// Enough to saturate a shard. Many more would only queue at it.
const CLIENTS_FOR_A_SHARD: usize = 4;

/// `quota` is how many CPUs the process can keep busy.
pub(crate) fn steps(args: &Args, topology: &Topology, quota: usize) -> Result<Vec<Plan>> {
    let layouts = layouts(args, topology, quota)?;
    let shared_out = |total: u64| (total / layouts.len() as u64).max(LEAST_STEP_S);
    let args = Args {
        duration: Some(args.duration.map_or(STEP_S, shared_out)),
        durability: args.durability.or(Some(Durability::Sync)),
        ..args.clone()
    };
    layouts.into_iter().map(|it| Plan::on(&args, it)).collect()
}

fn layouts(args: &Args, topology: &Topology, quota: usize) -> Result<Vec<CoreLayout>> {
    let mut cores = topology.cores();
    let mut available = cores.concat();
    available.dyn_sort();
    // Rejects CPUs that the process may not use.
    CoreLayout::choose(&available, args.cores.as_ref(), args.client_cores.as_ref())?;
    let is_named = |choice: &Option<CoreChoice>| matches!(choice, Some(CoreChoice::Named(_)));
    if quota < available.len() && !is_named(&args.cores) && !is_named(&args.client_cores) {
        cores = cores.into_iter().take(quota).map(|it| &it[..1]).collect();
    }
    let stated = args.sweep_cores.iter().flatten();
    let mut counts = BTreeSet::from_iter(stated.map(|it| usize::from(*it)));
    let largest = broker_cpus(args, &cores, counts.last().copied())?;
    if counts.is_empty() {
        let doubling = iter::successors(Some(1), |it| Some(it * 2));
        counts.extend(doubling.take_while(|it| *it < largest.len()));
        counts.insert(largest.len());
    }
    let layout = |shards: usize| {
        let broker = largest[..shards].to_vec();
        let mut clients = client_cpus(args, &cores, &broker, &largest);
        clients.dyn_sort();
        let has_both = |core: &&[usize]| has_any(core, &broker) && has_any(core, &clients);
        CoreLayout {
            shared: clients.is_empty() || cores.iter().any(has_both),
            broker,
            clients,
        }
    };
    Ok(counts.into_iter().map(layout).collect())
}

/// The CPUs of the largest broker, in the order in which the steps add them. `most` is the largest
/// step that was stated.
fn broker_cpus(args: &Args, cores: &[&[usize]], most: Option<usize>) -> Result<Vec<usize>> {
    let free = match &args.client_cores {
        Some(CoreChoice::Named(clients)) => without(cores, clients),
        _ => cores.to_vec(),
    };
    let (flag, count) = match (&args.cores, most) {
        (Some(CoreChoice::Named(named)), _) => ("--cores", named.len()),
        (Some(CoreChoice::Count(count)), _) => ("--cores", *count),
        (None, Some(most)) => ("--sweep-cores", most),
        (None, None) => ("--sweep-cores", (cores.len() / 2).min(free.len()).max(1)),
    };
    ensure!(
        most <= Some(count),
        "--sweep-cores has a step with more cores than the {count} of --cores"
    );
    if let Some(CoreChoice::Named(named)) = &args.cores {
        // Every core gets a shard before any gets a second.
        let of_core =
            |core: &&[usize]| Vec::from_iter(named.iter().copied().filter(|it| core.contains(it)));
        let by_core = Vec::from_iter(cores.iter().map(of_core));
        return Ok(in_turns(&Vec::from_iter(by_core.iter().map(Vec::as_slice))));
    }
    ensure!(
        count <= free.len(),
        "{flag}: {count} physical cores are needed, and the broker can have {}: lower the number, or \
         name CPUs as in --cores 0-3",
        free.len()
    );
    Ok(free[..count].iter().map(|it| it[0]).collect())
}

/// Empty if the broker has every CPU.
fn client_cpus(args: &Args, cores: &[&[usize]], broker: &[usize], largest: &[usize]) -> Vec<usize> {
    let count = match &args.client_cores {
        Some(CoreChoice::Named(named)) => return named.clone(),
        Some(CoreChoice::Count(count)) => *count,
        None => CLIENTS_FOR_A_SHARD * broker.len(),
    };
    // If the broker has all cores, their sibling threads are left.
    let mut choices = [without(cores, largest), without(cores, broker)].into_iter();
    let mut spare = choices
        .find(|it| !it.is_empty())
        .unwrap_or_else(|| cores.to_vec());
    spare.reverse();
    let cpus = in_turns(&spare).into_iter();
    cpus.filter(|it| !broker.contains(it)).take(count).collect()
}

fn has_any(core: &[usize], cpus: &[usize]) -> bool {
    core.iter().any(|it| cpus.contains(it))
}

fn without<'a>(cores: &[&'a [usize]], cpus: &[usize]) -> Vec<&'a [usize]> {
    cores
        .iter()
        .copied()
        .filter(|it| !has_any(it, cpus))
        .collect()
}

/// The first CPU of each core, then the second of each, and so on.
fn in_turns(cores: &[&[usize]]) -> Vec<usize> {
    let turns = 0..cores.iter().map(|it| it.len()).max().unwrap_or(0);
    let of_turn = |turn: usize| cores.iter().filter_map(move |it| it.get(turn).copied());
    turns.flat_map(of_turn).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use clap::Parser;

    use super::*;

    /// On two sockets of 12 cores with two threads each.
    fn planned(flags: &str, quota: usize) -> Result<Vec<String>> {
        let words = ["corelog-bench", "--sweep-cores"].into_iter();
        let args = Args::try_parse_from(words.chain(flags.split_whitespace())).unwrap();
        let topology = Topology::new(&Vec::from_iter(0..48), &|cpu| (cpu % 24 / 12, cpu % 24));
        let describe = |it: Plan| match it.cores.shared {
            true => format!("{}, shared", it.cores),
            false => it.cores.to_string(),
        };
        Ok(steps(&args, &topology, quota)?
            .into_iter()
            .map(describe)
            .collect())
    }

    #[test]
    fn the_broker_grows_over_one_half_of_the_machine_and_the_clients_over_the_other() {
        assert_eq!(
            planned("", 48).unwrap(),
            [
                "broker on core 0, clients on cores 20-23",
                "broker on cores 0,1, clients on cores 16-23",
                "broker on cores 0-3, clients on cores 12-23,44-47",
                "broker on cores 0-7, clients on cores 12-23,36-47",
                "broker on cores 0-11, clients on cores 12-23,36-47",
            ]
        );
        let under_quota = planned("", 4).unwrap();
        assert_eq!(
            under_quota[1..],
            ["broker on cores 0,1, clients on cores 2,3"]
        );
    }

    #[test]
    fn clients_on_the_siblings_of_shards_share_their_cores() {
        assert_eq!(
            planned("24,20", 48).unwrap(),
            [
                "broker on cores 0-19, clients on cores 20-23,44-47",
                "broker on cores 0-23, clients on cores 24-47, shared",
            ]
        );
    }

    #[test]
    fn named_cores_get_one_shard_each_before_any_gets_a_second() {
        assert_eq!(
            planned("2,4 --cores 0,1,0,1 --client-cores 5,", 48).unwrap(),
            [
                "broker on cores 0,1, clients on core 5",
                "broker on cores 0,1,0,1, clients on core 5",
            ]
        );
    }

    #[test]
    fn steps_that_do_not_fit_are_rejected() {
        for (flags, expected) in [
            ("25", "the broker can have 24"),
            ("8 --client-cores 4-23", "the broker can have 4"),
            ("8 --cores 4", "than the 4 of --cores"),
            ("--cores 0,99", "may not use core 99"),
        ] {
            let error = planned(flags, 48).unwrap_err().to_string();
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }
}
