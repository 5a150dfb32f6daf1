//! Checks each success that a command reports against the truth, while the source throttles, stalls,
//! hides its topics or groups, and recreates the topic.
//!
//! The commands, the copier and the brokers are real. A seed chooses the steps, but not their timing.
//! `CORELOG_TEST_SEEDS` and `CORELOG_TEST_FIRST_SEED` choose the seeds.

use std::sync::atomic::{AtomicU64, Ordering};
use std::{env, thread};

use corelog_client::Timestamp;
use corelog_harness::holds_in_time;
use serde_json::Value;

use super::site::{Copier, Site};
use super::unreliable_source::{Faults, UnreliableSource};

const STEPS: usize = 8;
/// The runs mostly wait.
const SEEDS_PER_THREAD: u64 = 4;
const MAX_THREADS: u64 = 8;

struct Run<'a> {
    source: &'a Site,
    target: &'a Site,
    proxy: &'a UnreliableSource,
    topic: String,
    random: u64,
    copier: Option<Copier>,
    /// The source's records after each change, with times before and after that change.
    history: Vec<(i64, i64, Vec<String>)>,
    committed: Option<usize>,
    steps: Vec<String>,
}

#[test]
fn a_command_reports_only_what_is_true() {
    let number = |name, default| env::var(name).map_or(default, |it| it.parse().unwrap());
    let (count, first) = (
        number("CORELOG_TEST_SEEDS", 4),
        number("CORELOG_TEST_FIRST_SEED", 0),
    );
    let next = AtomicU64::new(first);
    thread::scope(|scope| {
        for _ in 0..count.div_ceil(SEEDS_PER_THREAD).min(MAX_THREADS) {
            scope.spawn(|| {
                let settings = ["log.segment.delete.delay.ms=0"];
                let (source, target) = (&Site::start(&settings), &Site::start(&settings));
                let proxy = &UnreliableSource::before(source.broker.process().kafka());
                let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                for seed in seeds.take_while(|it| *it < first + count) {
                    let (topic, history, steps) = (format!("seed-{seed}"), Vec::new(), Vec::new());
                    Run {
                        source,
                        target,
                        proxy,
                        topic,
                        random: seed,
                        copier: None,
                        history,
                        committed: None,
                        steps,
                    }
                    .run();
                }
            });
        }
    });
}

fn now() -> i64 {
    Timestamp::now().get()
}

impl Run<'_> {
    fn run(mut self) {
        let (topic, is_old) = (self.topic.clone(), self.draw(3) == 0);
        self.proxy.change(|it| {
            *it = Faults {
                is_old,
                ..Faults::default()
            }
        });
        self.change_source(|_| Vec::new(), &format!("topic create {topic} -p 1"));
        self.produce();
        self.start_copier();
        self.target.until_copied(self.source, &topic);
        for _ in 0..STEPS {
            self.change_something();
            if self.check_a_command() {
                break;
            }
        }
        self.copier = None;
        for site in [self.source, self.target] {
            site.run(&format!("topic delete {topic}"));
            site.output(&format!("group delete {topic}"));
        }
    }

    /// SplitMix64.
    fn draw(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ self.random >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) % below
    }

    fn records(&self) -> &[String] {
        &self.history.last().unwrap().2
    }

    fn change_source(&mut self, records: impl FnOnce(&Self) -> Vec<String>, command: &str) {
        let before = now();
        self.source.run(command);
        self.history.push((before, now(), records(self)));
    }

    fn produce(&mut self) {
        let (before, count) = (now(), 1 + self.draw(12));
        let values = Vec::from_iter((0..count).map(|it| format!("{}.{it}", self.history.len())));
        self.source.produce(&self.topic, &values.join(" "));
        self.history
            .push((before, now(), [self.records(), &values].concat()));
    }

    fn start_copier(&mut self) {
        let options = format!(
            "{} --topic ^{}$ --security none",
            self.proxy.as_source, self.topic
        );
        self.copier = Some(self.target.run_copier(&options));
    }

    fn change_something(&mut self) {
        let (topic, choice) = (self.topic.clone(), self.draw(14));
        let faults = self.proxy.change(|it| match choice {
            0 => it.throttles = true,
            1 => it.stalls_from_bytes = Some(0),
            2 => it.hides_topics = true,
            3 => it.hides_groups = true,
            4 | 5 => {
                *it = Faults {
                    is_old: it.is_old,
                    ..Faults::default()
                }
            }
            _ => {}
        });
        self.steps.push(format!("step {choice} with {faults:?}"));
        match choice {
            0..=2 | 6 | 7 => self.produce(),
            3 | 8 | 9 => {
                let offset = self.draw(self.records().len() as u64 + 1) as usize;
                self.source.run(&format!(
                    "group reset-offsets {topic} --topic {topic} --to-offset {offset} --execute"
                ));
                self.committed = Some(offset);
            }
            10 if self.copier.take().is_none() => self.start_copier(),
            11 => {
                // Without topic ids, a running copier may never see that the topic was gone.
                let restarts = faults.is_old && self.copier.take().is_some();
                self.source.run(&format!("topic delete {topic}"));
                self.change_source(|_| Vec::new(), &format!("topic create {topic} -p 1"));
                self.committed = None;
                self.produce();
                if restarts {
                    self.start_copier();
                }
            }
            _ => {}
        }
        if self.copier.is_some() {
            let is_honest = || {
                let row = &self.json(&format!("mirror status {topic}")).1["mirrors"][0];
                (row["lag"] != 0 || row["state"] != "copying") || self.copied() == self.records()
            };
            self.assert(
                holds_in_time(is_honest),
                "the status stays at a lag of 0",
                &Value::Null,
            );
        }
    }

    /// Returns whether the topic was promoted.
    fn check_a_command(&mut self) -> bool {
        let (topic, source) = (self.topic.clone(), &self.proxy.as_source);
        let command = match self.draw(12) {
            0..=2 => format!("status {topic}"),
            3 | 4 => format!("status {topic} {source}"),
            5..=7 => format!("verify {topic} {source} --timeout 300ms"),
            8..=10 => format!("promote {topic} {source} --idle 0s --timeout 1s"),
            _ => format!("failover {topic} --yes"),
        };
        self.steps.push(command.clone());
        let (succeeded, printed) = self.json(&format!("mirror {command}"));
        let row = [&printed["mirrors"][0], &printed["topics"][0], &printed[0]];
        let (row, copied) = (
            row.into_iter()
                .find(|it| it.is_object())
                .unwrap_or(&Value::Null),
            self.copied(),
        );
        if let Some(time) = row["complete_as_of"].as_i64() {
            // Any state that the source may have had at that time will do.
            let last = self.history.iter().rposition(|it| it.1 < time).unwrap_or(0);
            let mut states = self.history[last..].iter().take_while(|it| it.0 <= time);
            self.assert(
                states.any(|it| copied.starts_with(&it.2)),
                "it was not complete then",
                &printed,
            );
        }
        if succeeded && command.contains(source) && !command.starts_with("status") {
            self.assert(copied == self.records(), "the records differ", &printed);
            let is_equal = self
                .committed
                .is_none_or(|it| self.target.committed_in(&topic, &topic) == Some(it as i64));
            self.assert(
                is_equal || printed.to_string().contains(r#""is_problem":true"#),
                "the group differs",
                &printed,
            );
        }
        row["promoted"] == true
    }

    fn json(&self, line: &str) -> (bool, Value) {
        let output = self
            .target
            .command(&format!("{line} --format json"))
            .output()
            .unwrap();
        (
            output.status.success(),
            serde_json::from_slice(&output.stdout).unwrap_or_default(),
        )
    }

    fn copied(&self) -> Vec<String> {
        let text = self
            .target
            .run(&format!("consume {} -e -q -o beginning", self.topic));
        text.lines().map(str::to_owned).collect()
    }

    #[track_caller]
    fn assert(&self, holds: bool, what: &str, printed: &Value) {
        let Self {
            topic,
            steps,
            history,
            ..
        } = self;
        assert!(
            holds,
            "{topic}: {what}: {printed}\n{steps:#?}\nsource: {history:?}\nmirror: {:?}",
            self.copied()
        );
    }
}
