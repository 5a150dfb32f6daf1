//! Windowed aggregations. Each kind computes all windows that an input has; updates and final
//! results are the differences between two lengths of it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Expected, ExpectedStore, concatenate, max_time, prefixes};
use crate::semantics::scenario::{Input, Output, Scenario, Spans, windowed_key};

/// Ordered as results are emitted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Window<'a> {
    end: i64,
    /// Sessions and sliding windows are stored behind the length of their key; the others have 0.
    key_length: usize,
    key: &'a str,
    start: i64,
    /// The last stream time at which it is open.
    open_until: i64,
}

type Windows<'a> = BTreeMap<Window<'a>, Vec<&'a Input>>;
type Kind = fn(&[Input], Spans) -> Windows<'_>;

pub(crate) fn tumbling(inputs: &[Input], spans: Spans) -> Windows<'_> {
    hopping(
        inputs,
        Spans {
            advance: spans.size,
            ..spans
        },
    )
}

pub(crate) fn hopping(inputs: &[Input], spans: Spans) -> Windows<'_> {
    let mut windows = Windows::new();
    for (input, so_far) in prefixes(inputs) {
        for start in input.time - spans.size + 1..=input.time {
            let (key, end) = (&input.key, start + spans.size);
            let open_until = end + spans.grace - 1;
            if start >= 0
                && start % spans.advance.min(spans.size) == 0
                && max_time(so_far) <= open_until
            {
                windows
                    .entry(Window {
                        end,
                        key_length: 0,
                        key,
                        start,
                        open_until,
                    })
                    .or_default()
                    .push(input);
            }
        }
    }
    windows
}

pub(crate) fn sliding(inputs: &[Input], spans: Spans) -> Windows<'_> {
    let (mut windows, mut accepted) = (Windows::new(), Vec::new());
    for (input, so_far) in prefixes(inputs) {
        let key = &input.key;
        let records = accepted
            .iter()
            .copied()
            .chain([input])
            .filter(|it| it.key == *key);
        let ends = records
            .clone()
            .flat_map(|it| [it.time.max(spans.size), it.time + 1 + spans.size]);
        let mut open = Windows::new();
        for end in BTreeSet::from_iter(ends) {
            let (start, open_until) = (end - spans.size, end + spans.grace);
            let within = Vec::from_iter(
                records
                    .clone()
                    .filter(|it| (start..=end).contains(&it.time)),
            );
            if max_time(so_far) <= open_until && !within.is_empty() {
                open.insert(
                    Window {
                        end,
                        key_length: key.len(),
                        key,
                        start,
                        open_until,
                    },
                    within,
                );
            }
        }
        if holds(&open, input) {
            accepted.push(input);
            windows.extend(open);
        }
    }
    windows
}

pub(crate) fn sessions(inputs: &[Input], spans: Spans) -> Windows<'_> {
    let (mut windows, gap) = (Windows::new(), spans.size);
    for (input, so_far) in prefixes(inputs) {
        let (key, stream_time) = (&input.key, max_time(so_far));
        let merges = |it: &Window<'_>| {
            let is_near = (it.start - gap..=it.end + gap).contains(&input.time);
            it.key == key && is_near && stream_time <= it.open_until
        };
        let merged = windows.iter().filter(|(window, _)| merges(window));
        let records = Vec::from_iter(merged.flat_map(|(_, it)| it.clone()).chain([input]));
        let start = records.iter().map(|it| it.time).min().unwrap();
        let end = max_time(records.clone());
        if end >= stream_time - spans.grace {
            windows.retain(|window, _| !merges(window));
            let open_until = end + gap + spans.grace;
            windows.insert(
                Window {
                    end,
                    key_length: key.len(),
                    key,
                    start,
                    open_until,
                },
                records,
            );
        }
    }
    windows
}

/// Deletions of the windows that are gone, then the windows that are new or have grown.
pub(crate) fn updates(scenario: &Scenario, kind: Kind) -> Expected {
    let mut before = Vec::new();
    emitting(scenario, kind, |windows, _| {
        let now: Vec<_> = windows.iter().map(result).collect();
        let before = std::mem::replace(&mut before, now.clone());
        let gone = before
            .iter()
            .filter(|old| now.iter().all(|it| it.key != old.key));
        let deletions = gone.map(|old| Output {
            value: None,
            ..old.clone()
        });
        deletions
            .chain(now.iter().filter(|it| !before.contains(it)).cloned())
            .collect()
    })
}

pub(crate) fn finals(scenario: &Scenario, kind: Kind) -> Expected {
    let mut before = 0;
    emitting(scenario, kind, |windows, stream_time| {
        let passed = std::mem::replace(&mut before, stream_time)..stream_time;
        let closed = windows
            .iter()
            .filter(|(it, _)| passed.contains(&it.open_until));
        closed.map(result).collect()
    })
}

fn emitting(
    scenario: &Scenario,
    kind: Kind,
    mut emit: impl FnMut(&Windows<'_>, i64) -> Vec<Output>,
) -> Expected {
    let Scenario { spans, inputs } = scenario;
    let windows = kind(inputs, *spans);
    let open_at = |time| {
        let open = windows.iter().filter(|(it, _)| time <= it.open_until);
        open.map(result)
            .map(|it| (it.key, it.value.unwrap()))
            .collect()
    };
    let late = inputs.iter().filter(|it| !holds(&windows, it));
    Expected {
        late: late.map(|it| it.value.clone()).collect(),
        store: ExpectedStore::Windows {
            open: open_at(max_time(inputs)),
            all: open_at(0),
        },
        ..Expected::for_each(inputs, |_, so_far| {
            emit(&kind(so_far, *spans), max_time(so_far))
        })
    }
}

fn holds(windows: &Windows<'_>, input: &Input) -> bool {
    windows.values().flatten().any(|it| it.value == input.value)
}

fn result((window, records): (&Window<'_>, &Vec<&Input>)) -> Output {
    let key = windowed_key(window.key, window.start, window.end);
    Output::new(
        &key,
        &concatenate(records.clone()),
        max_time(records.clone()),
    )
}
