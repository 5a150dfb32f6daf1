//! Counts the records that global tables and restores leave out, which no task sees.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use corelog_collections::InsertAll;
use tracing::warn;

use crate::Topology;
use crate::topology::Origin;

/// By the name of each store that is read from an external topic.
pub(crate) struct SkippedRows(BTreeMap<String, AtomicU64>);

impl SkippedRows {
    pub(crate) fn new(topology: &Topology) -> Self {
        let stores = topology.stores().iter();
        let tables = stores.filter(|it| it.origin != Origin::Changelog);
        Self(tables.map(|it| (it.name.clone(), 0.into())).insert_all())
    }

    /// Counts a record, and logs ever fewer of them.
    pub(super) fn note(&self, store: &str, reason: &str) {
        let count = self.0[store].fetch_add(1, Ordering::Relaxed) + 1;
        if count.is_power_of_two() {
            warn!(
                store,
                count, "a table skips a record of its topic: {reason}"
            );
        }
    }

    pub(crate) fn counts(&self) -> BTreeMap<String, u64> {
        let counts = self.0.values().map(|it| it.load(Ordering::Relaxed));
        self.0.keys().cloned().zip(counts).insert_all()
    }
}
