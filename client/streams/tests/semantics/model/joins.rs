//! Joins of streams and tables.

use std::collections::{BTreeMap, BTreeSet};

use super::{Expected, max_time, tables, without_last};
use crate::semantics::functions::{foreign_key, pair};
use crate::semantics::scenario::{Input, Output, Scenario, Side, Spans};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Join {
    Inner,
    Left,
    Outer,
}

impl Join {
    /// The result of at most one record of each side, in any order.
    fn of<'a>(self, records: impl IntoIterator<Item = &'a Input>) -> Option<String> {
        let values: BTreeMap<_, _> = records.into_iter().map(|it| (it.side, &it.value)).collect();
        let [left, right] = [Side::Left, Side::Right].map(|side| values.get(&side).copied());
        let has_result = match self {
            Self::Inner => left.and(right),
            Self::Left => left,
            Self::Outer => left.or(right),
        };
        has_result.map(|_| pair(left, right))
    }
}

/// The latest time that a partner of this record can have.
pub(crate) fn reach(record: &Input, spans: Spans) -> i64 {
    match record.side {
        Side::Left => record.time + spans.advance,
        Side::Right => record.time + spans.size,
    }
}

fn are_partners(one: &Input, other: &Input, spans: Spans) -> bool {
    let in_window = one.time <= reach(other, spans) && other.time <= reach(one, spans);
    one.key == other.key && one.side != other.side && in_window
}

pub(crate) fn streams(scenario: &Scenario, join: Join) -> Expected {
    let spans = scenario.spans;
    let (mut late, mut paired, mut left_alone) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    let expected = Expected::for_each(&scenario.inputs, |input, so_far| {
        let horizon = max_time(so_far) - spans.grace;
        let is_held = |it: &Input| it.time + spans.size + spans.advance >= horizon;
        if !is_held(input) {
            late.push(input.value.clone());
            return Vec::new();
        }
        let mut records = Vec::from_iter(so_far.iter().filter(|it| !late.contains(&it.value)));
        records.retain(|it| !left_alone.contains(&it.value));
        records.sort_by_key(|it| (it.time, it.side == Side::Left, &it.key));

        let (mut alone, mut pairs) = (Vec::new(), Vec::new());
        for &other in &records {
            if is_held(other) && are_partners(input, other, spans) {
                paired.extend([input.value.clone(), other.value.clone()]);
                let value = join.of([input, other]).unwrap();
                pairs.push(Output::new(&input.key, &value, max_time([input, other])));
            }
        }
        for record in records {
            let is_due = reach(record, spans) < horizon && !paired.contains(&record.value);
            if is_due && let Some(value) = join.of([record]) {
                left_alone.insert(record.value.clone());
                alone.push(Output::new(&record.key, &value, record.time));
            }
        }
        [alone, pairs].concat()
    });
    Expected { late, ..expected }
}

fn row<'a>(inputs: &'a [Input], side: Side, key: &String) -> Option<&'a Input> {
    tables::rows(inputs.iter().filter(|it| it.side == side))
        .get(key)
        .copied()
}

pub(crate) fn stream_table(
    scenario: &Scenario,
    join: Join,
    key_of: fn(&Input) -> String,
) -> Expected {
    Expected::for_each(&scenario.inputs, |input, so_far| {
        let found = row(so_far, Side::Right, &key_of(input));
        let value = join.of(found.into_iter().chain([input]))?;
        Some(Output::new(&input.key, &value, input.time))
    })
}

/// An input has an output if its key had or has a result, or has a row on the other side.
pub(crate) fn tables(scenario: &Scenario, join: Join) -> Expected {
    Expected::for_each(&scenario.inputs, |input, so_far| {
        let rows = |inputs| {
            [Side::Left, Side::Right]
                .map(|side| row(inputs, side, &input.key))
                .into_iter()
                .flatten()
        };
        let (old, value) = (join.of(rows(without_last(so_far))), join.of(rows(so_far)));
        let (key, time) = (input.key.clone(), max_time(rows(so_far)).max(input.time));
        let meets_row = rows(so_far).any(|it| it.side != input.side);
        (old.is_some() || value.is_some() || meets_row).then_some(Output { key, value, time })
    })
    .materialized()
}

/// Joins the whole tables before and after each input, and emits the rows that differ, that
/// refer to its key, or that have given up a reference.
pub(crate) fn tables_on_foreign_key(scenario: &Scenario, join: Join) -> Expected {
    Expected::for_each(&scenario.inputs, |input, so_far| {
        let keys: BTreeSet<_> = so_far.iter().map(|it| &it.key).collect();
        Vec::from_iter(keys.into_iter().filter_map(|key| {
            let rows = |inputs| {
                let left = row(inputs, Side::Left, key);
                let right = left.and_then(|it| row(inputs, Side::Right, &foreign_key(&it.value)?));
                left.into_iter().chain(right)
            };
            let (old, value) = (join.of(rows(without_last(so_far))), join.of(rows(so_far)));
            let [before, now] = [without_last(so_far), so_far]
                .map(|inputs| foreign_key(&row(inputs, Side::Left, key)?.value));
            let is_referenced = input.side == Side::Right && now.as_ref() == Some(&input.key);
            let is_emitted = old != value || is_referenced || (before.is_some() && before != now);
            let time = match (&value, before, now) {
                (Some(_), ..) => max_time(rows(so_far)),
                (None, Some(last), None) if join == Join::Inner => {
                    max_time(row(so_far, Side::Right, &last))
                }
                _ => input.time,
            };
            let (key, time) = (key.clone(), time.max(input.time));
            is_emitted.then_some(Output { key, value, time })
        }))
    })
    .materialized()
}
