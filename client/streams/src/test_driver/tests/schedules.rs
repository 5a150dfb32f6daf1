//! Results do not depend on when holds rise, nor on where commits, evictions and crashes interrupt
//! the closing of windows. The reference is the plain driver, which `tests/semantics` compares with
//! the models.

use proptest::prelude::*;

use super::*;
use crate::task::{CommittedTask, CommittedTimes, TaskMetadata};
use crate::test_driver::Reader;
use crate::test_driver::record::{RawRecord, batch_of};

const KEYS: [&str; 6] = ["a", "b", "ab", "c", "long-key-2", "long-key-1"];
/// Records from this time on only close the windows of the others.
const END: i64 = 1000;

type Stream = KStream<String, String>;
type Log = Vec<(String, RawRecord)>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Tumbling,
    Hopping,
    Sliding,
    Sessions,
    OuterJoin,
    Suppression,
}

/// An operator whose results wait for stream time.
#[derive(Clone, Copy, Debug)]
struct Operator {
    kind: Kind,
    size: u64,
    grace: u64,
}

impl Operator {
    fn apply(self, left: Stream, right: Stream, store: &str) -> Stream {
        let (size, grace) = (ms(self.size), ms(self.grace));
        let both = || left.clone().merge(right.clone()).group_by_key();
        let counts = match self.kind {
            Kind::Tumbling => both()
                .windowed_by(TimeWindows::tumbling(size).grace(grace))
                .count(store)
                .on_window_close(),
            Kind::Hopping => both()
                .windowed_by(TimeWindows::hopping(2 * size, size).grace(grace))
                .count(store)
                .on_window_close(),
            Kind::Sliding => both()
                .windowed_by(SlidingWindows::with_difference(size).grace(grace))
                .count(store)
                .on_window_close(),
            Kind::Sessions => both()
                .windowed_by(SessionWindows::with_gap(size).grace(grace))
                .count(store)
                .on_window_close(),
            Kind::OuterJoin => {
                let windows = JoinWindows::within(size).grace(grace);
                return left.outer_join(right, windows, store, |_, l, r| format!("{l:?} {r:?}"));
            }
            Kind::Suppression => {
                let table = left.merge(right).to_table(format!("{store}-rows"));
                return table
                    .emit_every_update()
                    .at_most_every(size, store)
                    .updates();
            }
        };
        counts.map_values(|it| format!("{} from {}", it.value, it.window.start.get()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Step,
    Commit,
    Evict,
    Crash,
    Observe,
}

/// One task, which sends at most one due result in a step.
struct Stepper {
    driver: TestDriver,
    subtopology: usize,
    input: Log,
    position: usize,
    committed: usize,
    output: Log,
}

impl Stepper {
    fn new(topology: &Topology, subtopology: usize, input: Log, is_held: bool) -> Self {
        let mut driver = TestDriver::new(topology.clone()).unwrap();
        driver.set_auto_commit(false);
        driver.settings.closing_step = 1;
        driver.holds[subtopology] = is_held.then_some(Timestamp::NONE);
        driver.restart().unwrap();
        Self {
            driver,
            subtopology,
            input,
            position: 0,
            committed: 0,
            output: Log::new(),
        }
    }

    fn play(&mut self, event: Event) {
        let driver = &mut self.driver;
        match event {
            Event::Step => {
                let task = &mut driver.tasks[self.subtopology];
                if let Some((topic, record)) = self.input.get(self.position)
                    && let Some(Reader::Task { source, .. }) = driver.topics[topic].reader
                    && task.is_exhausted()
                {
                    let batch = batch_of(std::slice::from_ref(record), Offset::ZERO).unwrap();
                    task.push(source, batch, Offset::ZERO);
                }
                self.position += task
                    .process(&mut driver.transaction, driver.clock, 1)
                    .unwrap();
            }
            Event::Commit => {
                self.output.extend(driver.commit_once().unwrap());
                self.committed = self.position;
            }
            Event::Evict => driver.evict(),
            Event::Crash => {
                driver.restart().unwrap();
                self.position = self.committed;
            }
            Event::Observe => {}
        }
    }

    fn hold_at(&mut self, time: Option<i64>) {
        self.driver.tasks[self.subtopology].hold_time_at(time.map(Timestamp::new));
    }

    fn finish(&mut self) {
        while self.position < self.input.len() || self.driver.tasks[self.subtopology].is_closing() {
            self.play(Event::Step);
        }
        self.play(Event::Commit);
    }

    /// Calling it idle whenever it has no input left is safe, since none follows.
    fn committed(&self) -> CommittedTask {
        let metadata = TaskMetadata::parse(&self.driver.metadata[self.subtopology]);
        CommittedTask {
            metadata: metadata.unwrap_or_default(),
            is_idle: self.committed == self.input.len(),
        }
    }
}

fn reference(topology: &Topology, input: &Log) -> TestDriver {
    let mut driver = TestDriver::new(topology.clone()).unwrap();
    driver.step(|it| it.deliver(input.clone())).unwrap();
    driver
}

fn results(driver: &mut TestDriver) -> Vec<(i64, String, String)> {
    let records = driver.read("out", Text).unwrap().into_iter();
    records
        .filter(|it| it.time < END)
        .map(|it| (it.time, it.key, it.value))
        .collect()
}

fn sorted_results(driver: &mut TestDriver) -> Vec<(i64, String, String)> {
    let mut results = results(driver);
    results.sort();
    results
}

fn operators() -> impl Strategy<Value = Operator> {
    use Kind::*;
    let kinds =
        prop::sample::select(&[Tumbling, Hopping, Sliding, Sessions, OuterJoin, Suppression][..]);
    (kinds, 1..6_u64, 0..3_u64).prop_map(|(kind, size, grace)| Operator { kind, size, grace })
}

/// Which changes a suppression sends does depend on the holds.
fn windows() -> impl Strategy<Value = Operator> {
    operators().prop_filter("no windows", |it| it.kind != Kind::Suppression)
}

/// Topic, key and time.
type Input = (&'static str, &'static str, i64);

fn inputs(disorder: i64) -> impl Strategy<Value = Vec<Input>> {
    let step = prop_oneof![8 => Just(0), 3 => 1..3_i64, 1 => 0..20_i64];
    let delay = prop_oneof![3 => Just(0), 1 => 0..=disorder];
    let [topic, key] = [&["left", "right"][..], &KEYS].map(prop::sample::select);
    prop::collection::vec((topic, key, step, delay), 1..30).prop_map(move |records| {
        let mut clock = disorder;
        let records = records.into_iter().map(|(topic, key, step, delay)| {
            clock += step;
            (topic, key, clock - delay)
        });
        let ends = [END, 2 * END].map(|time| ["a", "ab"].map(|key| ("left", key, time)));
        records.chain(ends.into_iter().flatten()).collect()
    })
}

fn log_of(inputs: &[Input]) -> Log {
    let records = inputs
        .iter()
        .enumerate()
        .map(|(index, &(topic, key, time))| {
            let record = TestRecord::new(key.to_owned(), index, time);
            (
                topic.to_owned(),
                RawRecord::encode(topic, record, &Text).unwrap(),
            )
        });
    records.collect()
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    use Event::*;
    let choices = &[
        Step, Step, Step, Step, Step, Step, Step, Commit, Commit, Commit, Evict, Crash, Observe,
    ];
    prop::collection::vec(prop::sample::select(&choices[..]), 0..600)
}

fn config() -> ProptestConfig {
    let mut config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = 96;
    }
    config
}

fn check_closing(operator: Operator, input: Log, events: Vec<Event>) {
    let topology = build(|b| {
        operator
            .apply(stream(b, "left"), stream(b, "right"), "s")
            .to("out", Text)
    })
    .unwrap();
    let mut expected = reference(&topology, &input);
    let mut task = Stepper::new(&topology, 0, input, false);
    events.into_iter().for_each(|it| task.play(it));
    task.finish();
    // A record's own pairs may come between the results that it has made due.
    let read = if operator.kind == Kind::OuterJoin {
        sorted_results
    } else {
        results
    };
    assert_eq!(read(&mut task.driver), read(&mut expected));
}

fn check_within_task([first, second]: [Operator; 2], input: Log, events: Vec<Event>) {
    let topology = build(|b| {
        let right = stream(b, "right");
        let results = first.apply(stream(b, "left"), right.clone(), "first");
        second.apply(results, right, "second").to("out", Text);
    })
    .unwrap();
    let mut expected = reference(&topology, &input);
    let mut task = Stepper::new(&topology, 0, input, true);
    for event in events {
        task.play(event);
        if event == Event::Observe {
            task.hold_at(task.input.get(task.position).map(|(_, it)| it.time));
        }
    }
    task.finish();
    task.driver.tasks[0].release_time();
    task.finish();
    assert_nothing_lost(first, &mut task.driver, &mut expected);
}

fn check_across_tasks([first, second]: [Operator; 2], input: Log, events: Vec<Event>) {
    let topology = build(|b| {
        let results = first.apply(stream(b, "left"), stream(b, "right"), "first");
        let all = results
            .map(|key, _| (String::new(), key))
            .repartition("all");
        let (left, right) = all.branch(|_, key| key.starts_with('a'));
        second.apply(left, right, "second").to("out", Text);
    })
    .unwrap();
    let mut expected = reference(&topology, &input);
    let (short, long) = input
        .into_iter()
        .partition(|(_, it)| it.key.as_ref().unwrap().len() == 1);
    let mut writers = [short, long].map(|input| Stepper::new(&topology, 0, input, false));
    let mut reader = Stepper::new(&topology, 1, Log::new(), true);
    let observe = |writers: &mut [Stepper; 2], reader: &mut Stepper| {
        let tasks = vec![writers.iter().map(Stepper::committed).collect()];
        let slowest = CommittedTimes::new(&topology, tasks).slowest_before(1);
        for writer in writers {
            reader.input.append(&mut writer.output);
        }
        while reader.position < reader.input.len() {
            reader.play(Event::Step);
        }
        reader.hold_at(slowest.map(|it| it.time));
    };
    for (turn, event) in events.into_iter().enumerate() {
        match event {
            Event::Observe => observe(&mut writers, &mut reader),
            _ => writers.get_mut(turn % 3).unwrap_or(&mut reader).play(event),
        }
    }
    writers.iter_mut().for_each(Stepper::finish);
    observe(&mut writers, &mut reader);
    reader.finish();
    assert_nothing_lost(first, &mut reader.driver, &mut expected);
}

fn assert_nothing_lost(first: Operator, found: &mut TestDriver, expected: &mut TestDriver) {
    assert_eq!(expected.dropped(DropReason::Late), 0);
    assert_eq!(found.dropped(DropReason::Late), 0);
    if first.kind != Kind::Suppression {
        assert_eq!(sorted_results(found), sorted_results(expected));
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn each_due_result_leaves_once(operator in operators(), input in inputs(8), events in events()) {
        check_closing(operator, log_of(&input), events);
    }

    #[test]
    fn a_hold_that_jumps_makes_no_result_late_in_its_task(
        chain in (operators(), windows()), input in inputs(0), events in events()
    ) {
        check_within_task(chain.into(), log_of(&input), events);
    }

    #[test]
    fn no_result_is_late_behind_a_repartition(
        chain in (operators(), windows()), input in inputs(0), events in events()
    ) {
        check_across_tasks(chain.into(), log_of(&input), events);
    }
}
