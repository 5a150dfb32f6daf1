//! Windowed aggregations. Each kind computes all windows that an input has; updates and final
//! results are the differences between two lengths of it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Expected, ExpectedStore, concatenate, max_time, prefixes, without_last};
use crate::semantics::scenario::{Input, Output, Scenario, Spans, windowed_key};

/// Ordered as results are emitted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Window<'a> {
    end: i64,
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
        let (key, size) = (&input.key, spans.size);
        if input.time + size + spans.grace < max_time(so_far) {
            continue;
        }
        let records = accepted.iter().copied().chain([input]);
        let records = records.filter(|it| it.key == *key);
        let ends = records
            .clone()
            .flat_map(|it| [it.time.max(size), it.time + 1 + size]);
        let known = windows.keys().filter(|it| it.key == key).map(|it| it.end);
        for end in BTreeSet::from_iter(ends.chain(known)) {
            let (start, open_until) = (end - size, end + spans.grace);
            let mut within = Vec::from_iter(records.clone());
            within.retain(|it| (start..=end).contains(&it.time));
            if max_time(so_far) <= open_until && !within.is_empty() {
                let window = Window {
                    end,
                    key,
                    start,
                    open_until,
                };
                windows.insert(window, within);
            }
        }
        if holds(&windows, input) {
            accepted.push(input);
        }
    }
    windows
}

pub(crate) fn sessions(inputs: &[Input], spans: Spans) -> Windows<'_> {
    let mut windows = Windows::new();
    for (input, so_far) in prefixes(inputs) {
        let now = max_time(so_far);
        // A session is forgotten one gap after it has closed.
        let meets =
            |it: &Window<'_>| touches(input, it, spans) && it.open_until + spans.size >= now;
        let met = Vec::from_iter(windows.keys().filter(|it| meets(it)));
        let can_start = input.time + spans.size + spans.grace >= now;
        if met.iter().all(|it| it.open_until >= now) && (can_start || !met.is_empty()) {
            let merged = windows.iter().filter(|(it, _)| meets(it));
            let records = Vec::from_iter(merged.flat_map(|(_, it)| it.clone()).chain([input]));
            let end = max_time(records.clone());
            let window = Window {
                end,
                key: &input.key,
                start: records.iter().map(|it| it.time).min().unwrap(),
                open_until: end + spans.size + spans.grace,
            };
            windows.retain(|it, _| !meets(it));
            windows.insert(window, records);
        }
    }
    windows
}

fn touches(input: &Input, session: &Window<'_>, spans: Spans) -> bool {
    let near = session.start - spans.size..=session.end + spans.size;
    session.key == input.key && near.contains(&input.time)
}

/// Whether the last input is within the gap of a closed session.
pub(crate) fn touches_a_closed_session(inputs: &[Input], spans: Spans) -> bool {
    let (input, before) = inputs.split_last().unwrap();
    sessions(before, spans)
        .keys()
        .any(|it| touches(input, it, spans) && it.open_until < max_time(inputs))
}

/// The windows that are new or have grown.
fn changed<'a>(before: &Windows<'a>, now: &Windows<'a>) -> Vec<(Window<'a>, Output)> {
    let changed = now
        .iter()
        .filter(|(window, records)| before.get(window).map(Vec::len) != Some(records.len()));
    changed.map(|it| (*it.0, result(it))).collect()
}

pub(crate) fn updates(scenario: &Scenario, kind: Kind) -> Expected {
    emitting(scenario, kind, |before, now, _| {
        changed(before, now).into_iter().map(|it| it.1).collect()
    })
}

/// In Kafka's order, and with the update that it repeats.
pub(crate) fn sliding_updates(scenario: &Scenario) -> Expected {
    emitting(scenario, sliding, |before, now, so_far| {
        let (Input { key, time, .. }, size) = (so_far.last().unwrap(), scenario.spans.size);
        let mut updates = changed(before, now);
        let previous = before
            .iter()
            .rfind(|(it, _)| it.key == key && (time - size..=*time).contains(&it.end));
        if previous.is_some_and(|(_, records)| max_time(records.clone()) + 1 == time - size) {
            updates.extend(updates.iter().find(|(it, _)| it.end == *time).cloned());
        }
        updates.sort_by_key(|(it, _)| match (*time < size, before.contains_key(it)) {
            (true, _) if it.start == 0 => (2, 0),
            (true, true) => (0, it.end),
            (false, true) => (0, -it.end),
            (false, false) if it.start > *time => (2, 0),
            (_, false) => (1, -it.end),
        });
        updates.into_iter().map(|it| it.1).collect()
    })
}

/// Deletions of the sessions that a record touches, unless all is one instant; then its session.
pub(crate) fn session_updates(scenario: &Scenario) -> Expected {
    emitting(scenario, sessions, |before, now, so_far| {
        let Some((session, update)) = changed(before, now).pop() else {
            return Vec::new();
        };
        let replaced = before.iter().filter(|(it, _)| {
            session.start < session.end
                && it.open_until >= max_time(so_far)
                && touches(so_far.last().unwrap(), it, scenario.spans)
        });
        let deletions = replaced.map(|it| Output {
            value: None,
            ..result(it)
        });
        deletions.chain([update]).collect()
    })
}

pub(crate) fn finals(scenario: &Scenario, kind: Kind) -> Expected {
    emitting(scenario, kind, |_, windows, so_far| {
        let passed = max_time(without_last(so_far))..max_time(so_far);
        let closed = windows
            .iter()
            .filter(|(it, _)| passed.contains(&it.open_until));
        closed.map(result).collect()
    })
}

/// `emit` gets the windows before and after each input, and the inputs up to it.
fn emitting(
    scenario: &Scenario,
    kind: Kind,
    emit: impl for<'a> Fn(&Windows<'a>, &Windows<'a>, &[Input]) -> Vec<Output>,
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
            let [before, now] = [without_last(so_far), so_far].map(|it| kind(it, *spans));
            emit(&before, &now, so_far)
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
