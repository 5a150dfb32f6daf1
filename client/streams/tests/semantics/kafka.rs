//! Recorded scenarios against the results of Kafka's `TopologyTestDriver`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::LazyLock;

use flate2::read::GzDecoder;

use super::cases::Case;
use super::differences::{self, Comparison};
use super::run::Run;
use super::scenario::{Output, Scenario, Steps};

const SCENARIOS: usize = 200;

static FIXTURE: LazyLock<String> = LazyLock::new(|| {
    let compressed = include_bytes!("../fixtures/kafka/results.txt.gz");
    io::read_to_string(GzDecoder::new(&compressed[..])).unwrap()
});

/// Each input must be followed by Kafka's outputs, with their times and in their order, unless a
/// listed difference explains why not.
pub(super) fn check(case: &Case) {
    let listed = differences::of_case(case.fixture);
    let mut counts = BTreeMap::new();
    for (input, results) in lines("input").into_iter().zip(lines(case.fixture)) {
        let scenario = Scenario::parse(input);
        let comparison = Comparison {
            ours: play(case, &scenario),
            kafka: parse_steps(results),
            scenario,
        };
        let Comparison {
            scenario,
            ours,
            kafka,
        } = &comparison;
        assert_eq!(ours.len(), kafka.len());

        assert!(
            !comparison.differs_in_order(),
            "{scenario:?}\nours:  {ours:?}\nKafka: {kafka:?}"
        );

        let mut found = BTreeSet::new();
        for mismatch in comparison.mismatches() {
            let Some((difference, _)) = listed
                .iter()
                .find(|(it, _)| comparison.explains(*it, mismatch))
            else {
                panic!("{mismatch:?}\n{scenario:?}\nours:  {ours:?}\nKafka: {kafka:?}");
            };
            found.insert(*difference);
        }
        if !found.is_empty() {
            assert_eq!(*ours, (case.model)(scenario).steps, "{scenario:?}");
        }
        for difference in found {
            *counts.entry(difference).or_default() += 1;
        }
    }
    assert_eq!(Vec::from_iter(counts), listed);
}

fn play(case: &Case, scenario: &Scenario) -> Steps {
    let mut run = Run::new(case, scenario.spans, true);
    let steps = scenario.inputs.iter().map(|input| {
        run.pipe(input);
        run.read()
    });
    steps.collect()
}

fn lines(name: &str) -> Vec<&'static str> {
    let lines = FIXTURE
        .lines()
        .filter_map(|it| it.strip_prefix(name)?.strip_prefix(' '));
    let lines = Vec::from_iter(lines);
    assert_eq!(lines.len(), SCENARIOS, "add {name} to Fixtures.java");
    lines
}

fn parse_steps(line: &str) -> Steps {
    line.split('|')
        .map(|it| it.split_whitespace().map(Output::parse).collect())
        .collect()
}
