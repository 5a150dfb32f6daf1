//! Random scenarios against the models: disorder, equal times, tombstones and late records, with
//! commits, evictions and restarts between any two records. `PROPTEST_CASES` sets their number.

use std::collections::BTreeSet;

use corelog_streams::{DropReason, Text};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestCaseResult, TestRunner};

use super::cases::Case;
use super::model::{Expected, ExpectedStore, one_per_key};
use super::run::{Emission, LATE, Run, STORE, key_in};
use super::scenario::{Entries, Input, Scenario, Side, Spans, materialize};

const SCENARIOS: u32 = 64;
/// One is a prefix of another, which a scan of a key's entries must tell apart.
const KEYS: [&str; 4] = ["a", "b", "ab", "c"];

#[derive(Clone, Debug)]
struct Trial {
    scenario: Scenario,
    /// One after each input.
    events: Vec<Event>,
    every_update: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Commit,
    Nothing,
    Evict,
    CommitAndEvict,
    CommitAndRestart,
    /// A restart that processes the uncommitted records again.
    Crash,
}

pub(super) fn check(case: &Case) {
    let mut config = Config {
        failure_persistence: None,
        max_shrink_iters: 4096,
        ..Config::default()
    };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = SCENARIOS;
    }
    if let Err(error) = TestRunner::new(config).run(&trials(), |trial| play(case, &trial)) {
        panic!("{error:?}");
    }
}

fn trials() -> impl Strategy<Value = Trial> {
    use Event::{Commit, CommitAndEvict, CommitAndRestart, Crash, Evict, Nothing};
    let event = prop::sample::select(
        &[
            Commit,
            Nothing,
            Nothing,
            Evict,
            CommitAndEvict,
            CommitAndRestart,
            Crash,
        ][..],
    );
    let step = prop_oneof![6 => 0..3_i64, 1 => 0..25_i64];
    let delay = prop_oneof![2 => Just(0), 2 => 0..6_i64, 1 => 0..25_i64];
    let side = prop_oneof![Just(Side::Left), Just(Side::Right)];
    let record = (
        side,
        0..KEYS.len(),
        step,
        delay,
        prop::bool::weighted(0.25),
        event,
    );
    let records = prop::collection::vec(record, 1..=26);
    let spans = (1..8_i64, 1..8_i64, 0..6_i64).prop_map(|(size, advance, grace)| Spans {
        size,
        advance,
        grace,
    });
    // The second start crosses a carry through five bytes of a stored time.
    let start = prop_oneof![Just(0), Just((1_i64 << 40) - 20)];
    (spans, records, 1..=KEYS.len(), start, any::<bool>()).prop_map(
        |(spans, records, keys, mut clock, every_update)| {
            let (mut inputs, mut events) = (Vec::new(), Vec::new());
            for ((side, key, step, delay, deletes, event), value) in records.into_iter().zip('A'..)
            {
                clock += step;
                let (key, value) = (KEYS[key % keys].to_owned(), value.into());
                inputs.push(Input {
                    side,
                    key,
                    value,
                    time: (clock - delay).max(0),
                    deletes,
                });
                events.push(event);
            }
            Trial {
                scenario: Scenario { spans, inputs },
                events,
                every_update,
            }
        },
    )
}

fn play(case: &Case, trial: &Trial) -> TestCaseResult {
    let Scenario { spans, inputs } = &trial.scenario;
    let expected = (case.model)(&trial.scenario);
    let mut run = Run::new(case, *spans, trial.every_update);
    run.driver.set_auto_commit(false);
    let (mut committed, mut table) = (0, Entries::new());
    for (end, (input, event)) in (1..).zip(inputs.iter().zip(&trial.events)) {
        run.pipe(input);
        let commits = match event {
            Event::Nothing | Event::Evict => false,
            // A global table is in no transaction, so a second try would see its later rows.
            // Nor are side effects, which it would repeat.
            Event::Crash => case.name.starts_with("global") || case.name == "for_each",
            Event::Commit | Event::CommitAndEvict | Event::CommitAndRestart => true,
        };
        if commits || end == inputs.len() {
            run.driver.commit().unwrap();
            let (mut outputs, mut updates) = (run.read(), expected.steps[committed..end].concat());
            let every_update = trial.every_update || run.emission == Emission::EveryUpdate;
            if !every_update {
                updates = one_per_key(updates, &table);
            }
            for output in &outputs {
                let changed = output.apply_to(&mut table);
                prop_assert!(
                    changed || output.value.is_some() || every_update,
                    "{output:?} deletes nothing"
                );
            }
            match run.emission {
                Emission::EveryUpdate => prop_assert_eq!(outputs, updates, "after {:?}", input),
                _ if end == committed + 1 => {
                    outputs.sort();
                    updates.sort();
                    prop_assert_eq!(outputs, updates, "after {:?}", input);
                }
                Emission::OnePerKey => {
                    let keys: BTreeSet<_> = outputs.iter().map(|it| &it.key).collect();
                    prop_assert_eq!(keys.len(), outputs.len(), "a key twice in {:?}", outputs);
                }
                Emission::Eventual => {}
            }
            prop_assert_eq!(
                &table,
                &materialize(&expected.steps[..end]),
                "after {:?}",
                input
            );
            committed = end;
        }
        match event {
            Event::Evict | Event::CommitAndEvict => run.driver.evict(),
            Event::CommitAndRestart | Event::Crash => run.driver.restart().unwrap(),
            Event::Commit | Event::Nothing => {}
        }
    }
    compare_late_records(&mut run, &expected)?;
    compare_store(&mut run, expected.store)
}

fn compare_late_records(run: &mut Run, expected: &Expected) -> TestCaseResult {
    prop_assert_eq!(
        run.driver.dropped(DropReason::Late),
        expected.late.len() as u64,
        "late records"
    );
    if !expected.late.is_empty() {
        let late = run.driver.read::<String, String>(LATE, Text).unwrap();
        prop_assert_eq!(
            &Vec::from_iter(late.into_iter().map(|it| it.value)),
            &expected.late
        );
    }
    Ok(())
}

fn compare_store(run: &mut Run, expected: ExpectedStore) -> TestCaseResult {
    match expected {
        ExpectedStore::Hidden => {}
        ExpectedStore::Values(entries) => {
            let stored = run.driver.store::<String, String>(STORE).unwrap();
            prop_assert_eq!(stored, Vec::from_iter(entries), "the store");
        }
        ExpectedStore::Windows { mut open, mut all } => {
            for key in KEYS.map(String::from) {
                for stored in run.driver.windows::<String, String>(STORE, &key).unwrap() {
                    let key = key_in(&key, stored.window);
                    prop_assert_eq!(Some(stored.value), all.remove(&key), "the stored {}", key);
                    open.remove(&key);
                }
            }
            prop_assert!(open.is_empty(), "the store lacks {open:?}");
        }
    }
    Ok(())
}

#[test]
fn a_window_that_closes_a_millisecond_early_is_caught() {
    use corelog_streams::canary::{Canary, plant};
    use proptest::strategy::ValueTree;

    use super::cases::{
        session, session_final, sliding, sliding_final, stream_join, stream_outer_join,
    };

    for case in [
        sliding::CASE,
        sliding_final::CASE,
        session::CASE,
        session_final::CASE,
        stream_join::CASE,
        stream_outer_join::CASE,
    ] {
        let mut runner = TestRunner::deterministic();
        let mut trials = (0..SCENARIOS).map(|_| trials().new_tree(&mut runner).unwrap().current());
        plant(Some(Canary::InclusiveHorizon));
        let failed = trials.find(|trial| play(&case, trial).is_err());
        plant(None);
        play(&case, &failed.expect(case.name)).unwrap();
    }
}
