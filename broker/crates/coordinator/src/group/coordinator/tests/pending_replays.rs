//! Random transactions, plain commits and deletions. OffsetFetch must match the log: live, after a
//! reload, and after compaction.

use corelog_protocol::TransactionOutcome;
use corelog_protocol::kafka::GroupRecord;
use corelog_runtime::testing::seeds_for_steps;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::fixture::{Entry, Fixture, commit, partition};
use super::pending::{Seen, producer};
use crate::group::coordinator::canary::Canary;
use crate::group::coordinator::*;

/// The total number of random steps. `CORELOG_TEST_STEPS` overrides it.
const STEPS: u64 = 3_000;
const STEPS_OF_SEED: u64 = 100;
const GROUPS: [&str; 2] = ["g", "h"];

/// A record of an offset, and what has become of it.
struct Written<'a> {
    position: usize,
    key: (&'a str, i32),
    offset: Option<i64>,
    /// `None`: its transaction is open.
    counts: Option<bool>,
}

fn written(entries: &[Entry]) -> Vec<Written<'_>> {
    let records = entries.iter().enumerate().filter_map(|(position, entry)| {
        let Entry::Record(
            GroupRecord::OffsetCommit {
                group_id,
                partition,
                value,
                ..
            },
            by,
        ) = entry
        else {
            return None;
        };
        let counts = by.map_or(Some(true), |by| {
            entries[position..].iter().find_map(|later| match later {
                Entry::Marker(id, outcome) if *id == by.id => {
                    Some(*outcome == TransactionOutcome::Commit)
                }
                _ => None,
            })
        });
        Some(Written {
            position,
            key: (group_id, partition.get()),
            offset: value.as_ref().map(|value| value.offset),
            counts,
        })
    });
    records.collect()
}

/// The key's last non-aborted record wins. Pending records matter only with `require_stable`.
fn expected(written: &[Written<'_>], key: (&str, i32), require_stable: bool) -> Seen {
    let mut of_key = written.iter().filter(|it| it.key == key);
    match of_key.rfind(|it| it.counts.unwrap_or(require_stable)) {
        Some(Written { counts: None, .. }) => Seen::Unstable,
        last => last
            .and_then(|it| it.offset)
            .map_or(Seen::Nothing, Seen::At),
    }
}

/// Below the first open transaction, only the last record of each key that counts is left, unless it is a tombstone.
fn compacted(entries: &[Entry]) -> Vec<Entry> {
    let written = written(entries);
    let stable: Vec<_> = written
        .iter()
        .take_while(|it| it.counts.is_some())
        .collect();
    let stays = |it: &Written<'_>| {
        let last = stable
            .iter()
            .rfind(|last| last.key == it.key && last.counts == Some(true));
        last.is_some_and(|last| last.position == it.position) && it.offset.is_some()
    };
    let goes = |position| {
        stable
            .iter()
            .any(|it| it.position == position && !stays(it))
    };
    let left = entries
        .iter()
        .enumerate()
        .filter(|(position, _)| !goes(*position));
    left.map(|(_, entry)| entry.clone()).collect()
}

fn run(seed: u64) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut fixture = Fixture::new();
    for step in 0..STEPS_OF_SEED as i64 {
        let group = GROUPS[random.random_range(0..2)];
        let index = random.random_range(0..2);
        let who = producer(random.random_range(0..3), 0);
        let offset = [commit("orders", index, step)];
        match random.random_range(0..20) {
            0..=7 => fixture
                .commit_in(who, group, MemberIdentity::default(), &offset)
                .unwrap(),
            8..=11 => fixture.end(who, TransactionOutcome::Commit),
            12..=13 => fixture.end(who, TransactionOutcome::Abort),
            14..=15 => fixture
                .commit(group, MemberIdentity::default(), &offset)
                .unwrap(),
            16 => {
                let topics = vec![("orders".to_owned(), vec![partition(index)])];
                let _ = fixture.ask(group, Command::DeleteOffsets { topics });
            }
            17 => drop(fixture.ask(group, Command::Delete)),
            18 => fixture.load_from(&fixture.entries.clone()),
            _ => fixture.load_from(&compacted(&fixture.entries)),
        }
        let entries = fixture.entries.clone();
        let written = written(&entries);
        for key in GROUPS
            .into_iter()
            .flat_map(|group| [(group, 0), (group, 1)])
        {
            for require_stable in [false, true] {
                let seen = fixture.seen(key.0, key.1, require_stable);
                let expected = expected(&written, key, require_stable);
                if seen != expected {
                    return Err(format!(
                        "step {step}: {key:?} is {seen:?}, not {expected:?}"
                    ));
                }
            }
        }
    }
    Ok(())
}

#[test]
fn what_is_fetched_is_the_last_record_that_counts() {
    for seed in seeds_for_steps(STEPS, STEPS_OF_SEED) {
        assert_eq!(run(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_coordinator_that_shows_pending_offsets_is_caught() {
    Canary::PendingOffsetsShown.assert_is_caught(10, run, |_| true);
}
