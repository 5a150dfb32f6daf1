//! Committed changes in memory: the newest bytes of each key.

use std::collections::BTreeMap;

use super::byte_map::ByteMap;
use super::tables::TableId;

#[derive(Default)]
pub(super) struct Changes {
    /// A tombstone hides its key in the layers below.
    pub(super) tables: BTreeMap<TableId, ByteMap>,
    pub(super) expiry: Expiry,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Expiry {
    /// Earlier buckets of the layers below have expired.
    pub(super) first_bucket: i64,
    /// A checkpoint may leave out earlier entries, also of a bucket that stays.
    pub(super) first_time: i64,
}

impl Changes {
    pub(super) fn insert(&mut self, table: TableId, key: &[u8], value: Option<&[u8]>) {
        self.tables.entry(table).or_default().insert(key, value);
    }

    /// Deletes a key where no layer lies below.
    pub(super) fn remove(&mut self, table: TableId, key: &[u8]) {
        if let Some(table) = self.tables.get_mut(&table) {
            table.remove(key);
        }
    }

    /// `None` if the layers below decide.
    pub(super) fn get(&self, table: TableId, key: &[u8]) -> Option<Option<&[u8]>> {
        let found = self.tables.get(&table).and_then(|it| it.get(key));
        found.or((table.bucket < self.expiry.first_bucket).then_some(None))
    }

    pub(super) fn expire_before(&mut self, bucket: i64) {
        self.expiry.first_bucket = self.expiry.first_bucket.max(bucket);
        self.tables.retain(|table, _| table.bucket >= bucket);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.expiry.first_bucket == 0
    }

    /// An estimate of the memory in use.
    pub(super) fn bytes(&self) -> usize {
        self.tables.values().map(ByteMap::bytes).sum()
    }
}
