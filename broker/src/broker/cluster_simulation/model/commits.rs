//! The offsets that groups commit. One client commits for each group, a higher offset every time.

use std::collections::{BTreeMap, BTreeSet};

use super::{Model, ensure};
use crate::metadata::OFFSETS_TOPIC;

#[derive(Default)]
pub(crate) struct Commits(BTreeMap<String, Group>);

#[derive(Default)]
struct Group {
    acknowledged: Option<i64>,
    /// Sent, and not acknowledged at the first try: a request may still be on its way.
    in_doubt: BTreeSet<i64>,
}

impl Commits {
    pub(crate) fn sent(&mut self, group: &str, offset: i64) {
        let group = self.0.entry(group.to_owned()).or_default();
        group.in_doubt.insert(offset);
    }

    /// Of a commit that was sent once.
    pub(crate) fn acknowledged(&mut self, group: &str, offset: i64) {
        let group = self.0.get_mut(group).unwrap();
        group.in_doubt.remove(&offset);
        group.acknowledged = Some(offset);
    }

    pub(crate) fn groups(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }
}

impl Model {
    pub(crate) fn fetched(&self, name: &str, found: Option<i64>) -> Result<(), String> {
        let group = &self.commits.0[name];
        ensure!(
            found == group.acknowledged
                || found.is_some_and(|it| group.in_doubt.contains(&it))
                || self.metadata.has_lost_some_of(OFFSETS_TOPIC),
            "a commit is lost: group {name} was acknowledged {:?}, and has {found:?}",
            group.acknowledged
        );
        Ok(())
    }
}
