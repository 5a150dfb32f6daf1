//! Committed changes in memory: the newest bytes of each key, sorted.

use std::collections::BTreeMap;

use smallvec::SmallVec;

use super::tables::TableId;

/// Short keys and values lie in the tree's nodes, which saves allocations and cache misses.
pub(super) type InlineBytes = SmallVec<[u8; 24]>;

/// `None` hides the key in the layers below.
type Value = Option<InlineBytes>;

/// The tree's nodes are about two thirds full.
const ENTRY_BYTES: usize = size_of::<(InlineBytes, Value)>() * 3 / 2;

#[derive(Default)]
pub(super) struct Changes {
    pub(super) tables: BTreeMap<TableId, ChangedTable>,
    /// Earlier buckets of the layers below have expired.
    pub(super) first_bucket: i64,
}

#[derive(Default)]
pub(super) struct ChangedTable {
    pub(super) entries: BTreeMap<InlineBytes, Value>,
    bytes: usize,
}

impl Changes {
    pub(super) fn insert(&mut self, table: TableId, key: &[u8], value: Option<&[u8]>) {
        let table = self.tables.entry(table).or_default();
        table.bytes += bytes_of(key, value);
        let value = value.map(InlineBytes::from_slice);
        if let Some(old) = table.entries.insert(InlineBytes::from_slice(key), value) {
            table.bytes -= bytes_of(key, old.as_deref());
        }
    }

    /// Deletes a key where no layer lies below.
    pub(super) fn remove(&mut self, table: TableId, key: &[u8]) {
        if let Some(table) = self.tables.get_mut(&table)
            && let Some(old) = table.entries.remove(key)
        {
            table.bytes -= bytes_of(key, old.as_deref());
        }
    }

    /// `None` if the layers below decide.
    pub(super) fn get(&self, table: TableId, key: &[u8]) -> Option<Option<&[u8]>> {
        match self.tables.get(&table).and_then(|it| it.entries.get(key)) {
            Some(value) => Some(value.as_deref()),
            None => (table.bucket < self.first_bucket).then_some(None),
        }
    }

    pub(super) fn expire_before(&mut self, bucket: i64) {
        self.first_bucket = self.first_bucket.max(bucket);
        self.tables.retain(|table, _| table.bucket >= bucket);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.first_bucket == 0
    }

    /// An estimate of the memory in use.
    pub(super) fn bytes(&self) -> usize {
        self.tables.values().map(|table| table.bytes).sum()
    }
}

fn bytes_of(key: &[u8], value: Option<&[u8]>) -> usize {
    ENTRY_BYTES + key.len() + value.map_or(0, <[u8]>::len)
}
