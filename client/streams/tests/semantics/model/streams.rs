//! Operators on one stream, without windows.

use std::collections::BTreeMap;

use super::{Expected, ExpectedStore, concatenate, max_time, without_last};
use crate::semantics::functions::{is_kept, letter, pair};
use crate::semantics::scenario::{Entries, Input, Output, Scenario};

pub(crate) fn stateless<I: IntoIterator<Item = (String, String)>>(
    scenario: &Scenario,
    map: fn(String, String) -> I,
) -> Expected {
    Expected::for_each(&scenario.inputs, |input, _| {
        let (results, time) = (map(input.key.clone(), input.value.clone()), input.time);
        results
            .into_iter()
            .map(move |(key, value)| Output::new(&key, &value, time))
    })
}

pub(crate) fn aggregate(scenario: &Scenario, group_of: fn(&Input) -> String) -> Expected {
    Expected::for_each(&scenario.inputs, |input, so_far| {
        let key = group_of(input);
        let group = so_far.iter().filter(|it| group_of(it) == key);
        [Output::new(
            &key,
            &concatenate(group.clone()),
            max_time(group),
        )]
    })
    .materialized()
}

/// A key's newest update leaves `size` after the time of the first one that was held back.
pub(crate) fn at_most_every(scenario: &Scenario, mut updates: Expected) -> Expected {
    let (mut held, mut stream_time) = (BTreeMap::new(), 0);
    for step in &mut updates.steps {
        for update in step.drain(..) {
            stream_time = update.time.max(stream_time);
            let since = held
                .get(&update.key)
                .map_or(update.time, |(since, _)| *since);
            held.insert(update.key.clone(), (since, update));
        }
        let is_due = |(since, _): &(i64, Output)| since + scenario.spans.size <= stream_time;
        let mut due: Vec<_> = held.values().filter(|it| is_due(it)).cloned().collect();
        held.retain(|_, it| !is_due(it));
        due.sort();
        step.extend(due.into_iter().map(|(_, update)| update));
    }
    updates
}

/// Each value with its key's previous one, and the whole store whenever the stream time reaches
/// another multiple of `size`.
pub(crate) fn process(scenario: &Scenario) -> Expected {
    let store = |inputs: &[Input]| {
        let entries = inputs.iter().map(|it| (it.key.clone(), it.value.clone()));
        let mut entries: Entries = entries.collect();
        entries.retain(|_, value| is_kept(value));
        entries
    };
    let interval = |inputs: &[Input]| max_time(inputs).div_euclid(scenario.spans.size);
    let mut expected = Expected::for_each(&scenario.inputs, |input, so_far| {
        let before = without_last(so_far);
        let value = pair(store(before).get(&input.key), &input.value);
        let mut outputs = vec![Output::new(&input.key, &value, input.time)];
        if interval(so_far) > interval(before) {
            for (key, value) in store(so_far) {
                outputs.push(Output::new(&key, &value, max_time(so_far)));
            }
        }
        outputs
    });
    expected.store = ExpectedStore::Values(store(&scenario.inputs));
    expected
}

/// Each value with its key's previous one.
pub(crate) fn process_values(scenario: &Scenario) -> Expected {
    Expected::for_each(&scenario.inputs, |input, so_far| {
        let previous = without_last(so_far).iter().rfind(|it| it.key == input.key);
        [Output::new(
            &input.key,
            &pair(previous.map(|it| &it.value), &input.value),
            input.time,
        )]
    })
}

pub(crate) fn timed_by_letter(scenario: &Scenario) -> Expected {
    Expected::for_each(&scenario.inputs, |it, _| {
        [Output::new(&it.key, &it.value, letter(&it.value).into())]
    })
}
