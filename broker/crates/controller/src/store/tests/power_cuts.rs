//! Crashes the store at every step.

use std::cell::RefCell;

use super::*;
use crate::canary::Canary;

/// The state that a node has acknowledged.
#[derive(Clone, PartialEq, Debug)]
struct Held {
    vote: Option<Vote>,
    /// All entries since the bootstrap.
    log: Vec<Entry>,
    committed: usize,
}

impl Held {
    fn is_in(&self, store: &MetadataStore) -> bool {
        let in_snapshot = store.snapshot_id().unwrap().index as usize - 1;
        store.vote() == self.vote
            && Some(store.entries()) == self.log.get(in_snapshot..)
            && store.state().id.unwrap().index == self.committed as u64 + 1
            && topic_count(&store.image()) as usize == self.committed - 1
    }

    /// The state after a random mix of a vote, a replacement of uncommitted entries, and a commit.
    /// Also returns how many entries are kept.
    fn next(&self, choices: &mut StdRng) -> (Self, usize) {
        let mut next = self.clone();
        let term = self.vote.unwrap().term;
        let mut stay = self.log.len();
        if choices.random_bool(0.3) {
            next.vote = Some(vote(term + 1, 3));
            stay = choices.random_range(self.committed..=stay);
            next.log.truncate(stay);
        }
        for _ in 0..choices.random_range(0..3) {
            let number = next.log.len();
            // Sometimes more than one block.
            let topic = created(number as u32, [1, 1, 1, 300][choices.random_range(0..4)]);
            let id = id(next.vote.unwrap().term, 3, number as u64 + 2);
            next.log.push(records(id, number as i64, &[topic]));
        }
        next.committed = choices.random_range(self.committed..=next.log.len());
        (next, stay)
    }
}

/// Whether a follower always recovers either its last completed write or the whole write in flight.
fn keeps_acknowledged_writes(seed: u64) -> bool {
    let mut choices = StdRng::seed_from_u64(seed);
    let mut simulator = Simulator::new(seed);
    let disk = simulator.disk();
    let first = simulator.run(async {
        let mut store = open(&disk, NEVER).await;
        let log = vec![voters(id(1, 1, 2), &[&[1, 2, 3]])];
        store.write(None, &log, Some(log[0].id)).await.unwrap();
        let vote = store.vote();
        Held {
            vote,
            log,
            committed: 1,
        }
    });
    let possible = RefCell::new(vec![first]);
    for _ in 0..6 {
        let is_broken = simulator.run_steps(choices.random_range(1..150), async {
            let Ok(Opened::Store(mut store)) = open_as(1, &disk, ByteSize::kib(24)).await else {
                return;
            };
            let found = possible
                .borrow()
                .iter()
                .find(|it| it.is_in(&store))
                .cloned();
            let Some(mut held) = found else { return };
            loop {
                let (next, stay) = held.next(&mut choices);
                possible.replace(vec![held.clone(), next.clone()]);
                store.truncate(Some(held.log[stay - 1].id)).unwrap();
                let committed = Some(next.log[next.committed - 1].id);
                let written = store.write(next.vote, &next.log[stay..], committed);
                written.await.unwrap();
                possible.replace(vec![next.clone()]);
                let mut state = store.state().clone();
                for entry in &next.log[held.committed..next.committed] {
                    state.apply(entry).unwrap();
                }
                store.record_applied(state);
                if store.wants_snapshot() {
                    store.take_snapshot().await.unwrap();
                }
                held = next;
            }
        });
        if is_broken.is_some() {
            return false;
        }
        cut_power_or_kill(&mut simulator, choices.random());
    }
    true
}

/// A node votes or acknowledges an entry, then loses power. A lost vote could give a term two
/// leaders; a lost entry could drop an acknowledged topic.
#[test]
fn votes_entries_and_commits_survive_power_cuts_and_deaths() {
    for seed in seeds(40) {
        assert!(keeps_acknowledged_writes(seed));
    }
}

#[test]
fn a_vote_or_an_entry_that_is_not_fsynced_is_found() {
    for canary in [Canary::VoteNotFlushed, Canary::EntryNotFlushed] {
        let is_found = canary.planted(|| !(0..40).all(keeps_acknowledged_writes));
        assert!(is_found, "{canary:?}");
    }
}

/// A topic is created and produced to, then the power fails. Losing the topic would lose its
/// acknowledged records.
#[test]
fn a_cluster_of_one_loses_nothing_that_was_acknowledged_or_seen() {
    for seed in seeds(30) {
        let mut choices = StdRng::seed_from_u64(seed);
        let mut simulator = Simulator::new(seed);
        let disk = simulator.disk();
        let mut promised = (0, 0, 0);
        let mut see = |image: &MetadataImage| {
            let seen = (topic_count(image), partition_count(image), image.epoch);
            assert!(
                seen.0 >= promised.0 && seen.1 >= promised.1 && seen.2 >= promised.2,
                "topics, partitions and epoch {promised:?} were promised, {seen:?} are there"
            );
            assert!((0..seen.0).all(|it| image.topic_by_id(topic_id(it)).is_some()));
            promised = seen;
        };
        for _ in 0..6 {
            let many = choices.random_range(150..300);
            simulator.run_steps(choices.random_range(1..250), async {
                let mut store = open(&disk, ByteSize::kib(16)).await;
                see(&store.image());
                see(&*register(&mut store).await);
                for next in topic_count(&store.image())..u32::MAX {
                    // Sometimes more than one block.
                    let count = if next.is_multiple_of(8) { many } else { 1 };
                    see(&append(&mut store, &[created(next, count)]).await.unwrap());
                    if count == 1 {
                        see(&append(&mut store, &[added(next)]).await.unwrap());
                    }
                }
            });
            cut_power_or_kill(&mut simulator, choices.random());
        }
        simulator.crash();
        see(&simulator.run(open(&disk, NEVER)).image());
    }
}

/// The process dies between a write or rename and its fsync. The next startup finds and publishes
/// the topic, producers write to it, and then the power fails. Unless that startup fsynced what it
/// found, the topic and its acknowledged records are lost.
#[test]
fn what_a_start_found_survives_the_next_power_cut() {
    for seed in seeds(400) {
        let mut choices = StdRng::seed_from_u64(seed);
        let mut simulator = Simulator::new(seed);
        let disk = simulator.disk();
        simulator.run_steps(choices.random_range(1..200), async {
            let mut store = open(&disk, ByteSize::kib(8)).await;
            for number in 0..u32::MAX {
                append(&mut store, &[created(number, 1)]).await.unwrap();
            }
        });
        simulator.kill();
        let found = simulator.run(open(&disk, NEVER)).state().clone();
        simulator.crash();
        assert_eq!(*simulator.run(open(&disk, NEVER)).state(), found);
    }
}
