//! What each operator must produce. The models keep the whole input, never expire anything, and
//! use nothing of the library.

pub(super) mod joins;
pub(super) mod streams;
pub(super) mod tables;
pub(super) mod windows;

use std::collections::BTreeMap;

use super::scenario::{Entries, Input, Output, Steps};

#[derive(Debug, Default)]
pub(super) struct Expected {
    pub(super) steps: Steps,
    /// The values of the inputs that are dropped as late.
    pub(super) late: Vec<String>,
    pub(super) store: ExpectedStore,
}

/// The final contents of the topology's store.
#[derive(Debug, Default)]
pub(super) enum ExpectedStore {
    /// There is none that can be queried.
    #[default]
    Hidden,
    Values(Entries),
    /// It must hold the open windows, and may hold the others.
    Windows {
        open: Entries,
        all: Entries,
    },
}

impl Expected {
    /// `outputs` gets each input with all inputs up to and including it.
    fn for_each<I: IntoIterator<Item = Output>>(
        inputs: &[Input],
        mut outputs: impl FnMut(&Input, &[Input]) -> I,
    ) -> Self {
        let steps = prefixes(inputs).map(|(input, so_far)| Vec::from_iter(outputs(input, so_far)));
        Self {
            steps: steps.collect(),
            ..Self::default()
        }
    }

    /// For an operator whose store holds its result.
    pub(super) fn materialized(mut self) -> Self {
        self.store = ExpectedStore::Values(super::scenario::materialize(&self.steps));
        self
    }

    /// Turns concatenations into counts.
    pub(super) fn counted(mut self) -> Self {
        for output in self.steps.iter_mut().flatten() {
            output.value = output.value.as_ref().map(|it| it.len().to_string());
        }
        self.of_another_type()
    }

    /// For a store whose values are no strings, and so are not compared.
    pub(super) fn of_another_type(mut self) -> Self {
        self.store = ExpectedStore::Hidden;
        self
    }
}

/// What a commit makes of a table's updates: each key's last, unless that deletes nothing.
pub(super) fn one_per_key(updates: Vec<Output>, table: &Entries) -> Vec<Output> {
    let last = BTreeMap::from_iter(updates.into_iter().map(|it| (it.key.clone(), it)));
    last.into_values()
        .filter(|it| it.value.is_some() || table.contains_key(&it.key))
        .collect()
}

fn prefixes(inputs: &[Input]) -> impl Iterator<Item = (&Input, &[Input])> {
    (0..inputs.len()).map(|index| (&inputs[index], &inputs[..=index]))
}

fn without_last(inputs: &[Input]) -> &[Input] {
    &inputs[..inputs.len() - 1]
}

/// The stream time after these inputs, or the time of a result made of them. -1 if there are none.
pub(super) fn max_time<'a>(inputs: impl IntoIterator<Item = &'a Input>) -> i64 {
    inputs.into_iter().map(|it| it.time).max().unwrap_or(-1)
}

fn concatenate<'a>(inputs: impl IntoIterator<Item = &'a Input>) -> String {
    inputs.into_iter().map(|it| it.value.as_str()).collect()
}
