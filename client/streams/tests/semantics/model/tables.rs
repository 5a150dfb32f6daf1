//! Operators on one table.

use std::collections::BTreeMap;

use super::{Expected, concatenate, max_time, prefixes, without_last};
use crate::semantics::functions::{is_kept, other_key};
use crate::semantics::scenario::{Input, Output, Scenario};

/// The last input of each key, unless it is a tombstone.
pub(super) fn rows<'a>(
    inputs: impl IntoIterator<Item = &'a Input>,
) -> BTreeMap<&'a String, &'a Input> {
    let mut rows: BTreeMap<_, _> = inputs.into_iter().map(|it| (&it.key, it)).collect();
    rows.retain(|_, row| !row.deletes);
    rows
}

pub(crate) fn map(scenario: &Scenario, map: fn(&Input) -> String) -> Expected {
    Expected::for_each(&scenario.inputs, |input, _| {
        [Output {
            key: input.key.clone(),
            value: (!input.deletes).then(|| map(input)),
            time: input.time,
        }]
    })
}

pub(crate) fn filter(scenario: &Scenario) -> Expected {
    Expected::for_each(&scenario.inputs, |input, so_far| {
        let value_after =
            |inputs| Some(rows(inputs).get(&input.key)?.value.clone()).filter(|it| is_kept(it));
        let value = value_after(so_far);
        (value != value_after(without_last(so_far))).then(|| Output {
            key: input.key.clone(),
            value,
            time: input.time,
        })
    })
}

/// Groups the rows by `other_key`. A group that has lost all rows stays, empty.
pub(crate) fn aggregate(scenario: &Scenario) -> Expected {
    let changed_groups = |input: &Input, so_far: &[Input]| {
        let group_after = |inputs| Some(other_key(&rows(inputs).get(&input.key)?.value));
        let groups = [without_last(so_far), so_far]
            .into_iter()
            .filter_map(group_after);
        let mut groups: Vec<_> = groups.collect();
        groups.dedup();
        groups
    };
    Expected::for_each(&scenario.inputs, |input, so_far| {
        let result = |group: &String| {
            let mut members: Vec<_> = rows(so_far).into_values().collect();
            members.retain(|it| other_key(&it.value) == *group);
            members.sort_by_key(|it| &it.value);
            let changes = prefixes(so_far).filter(|it| changed_groups(it.0, it.1).contains(group));
            Output::new(
                group,
                &concatenate(members),
                max_time(changes.map(|it| it.0)),
            )
        };
        Vec::from_iter(changed_groups(input, so_far).iter().map(result))
    })
    .materialized()
}
