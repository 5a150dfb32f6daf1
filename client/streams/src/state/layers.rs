//! The content of a store: the changes since the last checkpoint began, those that it is writing,
//! and the file. A read looks at them in that order. A store in memory has only the first.

use std::ops::{Bound, ControlFlow, RangeInclusive};
use std::sync::{Arc, OnceLock};

use corelog_client::{PartitionIndex, Timestamp};
use redb::{ReadableTable, StorageError};
use smallvec::SmallVec;

use super::byte_map::Change;
use super::changes::Changes;
use super::disk::Snapshot;
use super::key_buckets::{KeyBuckets, MAX_UNINDEXED_BUCKETS};
use super::mark::{Mark, Position};
use super::table_writer::merge;
use super::tables::{TableId, TableKind, bucket_of};
use crate::time::Progress;
use crate::topology::Layout;
use crate::working_set::{Visit, prefix_end, without_order};

type KeyBounds<'a> = (&'a [u8], Option<&'a [u8]>);

pub(crate) struct Layers {
    pub(super) layout: Layout,
    pub(super) mark: Mark,
    pub(super) recent: Changes,
    pub(super) writing: Arc<Changes>,
    /// A restore has set changes aside that no layer shows.
    pub(super) is_spilled: bool,
    pub(super) file: Option<Snapshot>,
    /// Built by the first read that needs it.
    pub(super) key_buckets: OnceLock<KeyBuckets>,
}

impl Layers {
    /// Applies a committed record. The mark must follow before the store's lock is released.
    pub(crate) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        let time = self.layout.time_of(key);
        let bucket = bucket_of(self.layout, time);
        if time.is_some() {
            self.mark.note_bucket(bucket);
        }
        if let (Some(index), Some(_)) = (self.key_buckets.get_mut(), value) {
            index.note(key, bucket);
        }
        self.set(TableKind::Entries.of(bucket), key, value);
        if let (Layout::TimeLast { indexed: true, .. }, Some(time)) = (self.layout, time) {
            let mut by_time = SmallVec::<u8, 128>::inline(time.to_be_bytes());
            by_time.extend(key);
            self.set(TableKind::ByTime.of(bucket), &by_time, value.and(Some(&[])));
        }
    }

    fn set(&mut self, table: TableId, key: &[u8], value: Option<&[u8]>) {
        match (value, &self.file) {
            (None, None) => self.recent.remove(table, key),
            _ => self.recent.insert(table, key, value),
        }
    }

    /// Drops the buckets that lie wholly before a time.
    pub(crate) fn expire_before(&mut self, time: i64) {
        let bucket = bucket_of(self.layout, Some(time));
        self.recent.expire_before(bucket);
        self.mark.expire_before(bucket);
        self.recent.expiry.first_time = time;
        if let Some(mut index) = self.key_buckets.take()
            && (self.entry_tables(bucket..=i64::MAX))
                .nth(MAX_UNINDEXED_BUCKETS / 2)
                .is_some()
        {
            index.expire_before(bucket);
            self.key_buckets = index.into();
        }
    }

    pub(crate) fn note_progress(&mut self, progress: Progress) {
        self.mark.progress = Some(progress);
    }

    pub(crate) fn advance_mark(&mut self, partition: PartitionIndex, position: Position) {
        self.mark.positions.insert(partition, position);
    }

    /// Notes that the store holds all that was committed before `time`.
    pub(crate) fn renew_mark(&mut self, time: Timestamp) {
        self.mark.time = time;
    }

    pub(super) fn clear(&mut self, mark: Mark) {
        self.recent = Changes::default();
        self.recent.expire_before(i64::MAX);
        self.key_buckets.take();
        self.mark = mark;
    }

    pub(super) fn get(&self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, StorageError> {
        assert!(!self.is_spilled, "a store is read during its restore");
        let table = TableKind::Entries.of(bucket_of(self.layout, self.layout.time_of(key)));
        let mut copy = |found: Option<&[u8]>| {
            value.extend_from_slice(found.unwrap_or_default());
            found.is_some()
        };
        let changed = self.recent.get(table, key);
        if let Some(found) = changed.or_else(|| self.writing.get(table, key)) {
            return Ok(copy(found));
        }
        match self.file.as_ref().and_then(|file| file.get(&table)) {
            Some(table) => Ok(copy(table.get(key)?.as_ref().map(|it| it.value()))),
            None => Ok(false),
        }
    }

    /// Visits the keys in `[from, to)`, ordered by bucket and then by key.
    pub(super) fn scan(
        &self,
        kind: TableKind,
        from: &[u8],
        to: Option<&[u8]>,
        visit: Visit<'_>,
    ) -> Result<(), StorageError> {
        assert!(!self.is_spilled, "a store is read during its restore");
        if to.is_some_and(|to| to <= from) {
            return Ok(());
        }
        let mut bucket = self.leading_bucket(kind, from).unwrap_or(0);
        let last = to
            .and_then(|to| self.leading_bucket(kind, to))
            .unwrap_or(i64::MAX);
        while bucket <= last
            && let Some(table) = self.first_table(kind.of(bucket)..=kind.of(last))
            && self.scan_table(table, (from, to), visit)?.is_continue()
        {
            bucket = table.bucket + 1;
        }
        Ok(())
    }

    /// Visits the entries that differ from `from` only in a later or equal time and tiebreak.
    pub(super) fn scan_key(&self, from: &[u8], visit: Visit<'_>) -> Result<(), StorageError> {
        assert!(!self.is_spilled, "a store is read during its restore");
        let to = prefix_end(without_order(from));
        let mut first = bucket_of(self.layout, self.layout.time_of(from));
        if self.key_buckets.get().is_none() {
            let mut tables = self.entry_tables(first..=i64::MAX);
            for table in tables.by_ref().take(MAX_UNINDEXED_BUCKETS) {
                if self
                    .scan_table(table, (from, to.as_deref()), visit)?
                    .is_break()
                {
                    return Ok(());
                }
            }
            match tables.next() {
                Some(table) => first = table.bucket,
                None => return Ok(()),
            }
        }
        let buckets = self.key_buckets()?.of(from, first);
        for table in buckets.flat_map(|it| self.entry_tables(it)) {
            if self
                .scan_table(table, (from, to.as_deref()), visit)?
                .is_break()
            {
                break;
            }
        }
        Ok(())
    }

    fn key_buckets(&self) -> Result<&KeyBuckets, StorageError> {
        if let Some(index) = self.key_buckets.get() {
            return Ok(index);
        }
        let mut index = KeyBuckets::default();
        self.scan(TableKind::Entries, &[], None, &mut |key, _| {
            index.note(key, bucket_of(self.layout, self.layout.time_of(key)));
            ControlFlow::Continue(())
        })?;
        Ok(self.key_buckets.get_or_init(|| index))
    }

    fn entry_tables(&self, buckets: RangeInclusive<i64>) -> impl Iterator<Item = TableId> {
        let (first, last) = buckets.into_inner();
        let from = move |bucket| {
            let among = TableKind::Entries.of(bucket)..=TableKind::Entries.of(last);
            (bucket <= last).then(|| self.first_table(among))?
        };
        std::iter::successors(from(first), move |table| from(table.bucket + 1))
    }

    /// The bucket of a bound, where keys begin with their time.
    fn leading_bucket(&self, kind: TableKind, bound: &[u8]) -> Option<i64> {
        let has_time = kind == TableKind::ByTime || matches!(self.layout, Layout::TimeFirst { .. });
        let time = i64::from_be_bytes(*bound.first_chunk()?);
        (has_time && time >= 0).then(|| bucket_of(self.layout, Some(time)))
    }

    fn first_table(&self, among: RangeInclusive<TableId>) -> Option<TableId> {
        let changed = [&self.recent, &*self.writing].into_iter();
        let changed = changed.filter_map(|it| Some(*it.tables.range(among.clone()).next()?.0));
        let stored = self
            .file
            .iter()
            .filter_map(|it| Some(*it.range(among.clone()).next()?.0));
        changed.chain(stored).min()
    }

    fn scan_table(
        &self,
        table: TableId,
        keys: KeyBounds<'_>,
        visit: Visit<'_>,
    ) -> Result<ControlFlow<()>, StorageError> {
        let is_live = table.bucket
            >= self
                .recent
                .expiry
                .first_bucket
                .max(self.writing.expiry.first_bucket);
        let stored = self.file.as_ref().and_then(|file| file.get(&table));
        let bounds = (
            Bound::Included(keys.0),
            keys.1.map_or(Bound::Unbounded, Bound::Excluded),
        );
        let stored = stored.filter(|_| is_live).map(|it| it.range(bounds));
        merge(stored.transpose()?, self.changed(table, keys), visit)
    }

    /// Merges the two layers of changes.
    fn changed<'a>(
        &'a self,
        table: TableId,
        keys: KeyBounds<'a>,
    ) -> impl Iterator<Item = Change<'a>> {
        let is_live = table.bucket >= self.recent.expiry.first_bucket;
        let tables = [
            self.recent.tables.get(&table),
            self.writing.tables.get(&table).filter(|_| is_live),
        ];
        let [mut newer, mut older] = tables.map(|table| {
            let entries = table.map(|it| it.range(keys.0, keys.1));
            entries.into_iter().flatten().peekable()
        });
        std::iter::from_fn(move || {
            let earlier = older.next_if(|old| newer.peek().is_none_or(|new| old.0 < new.0));
            let (key, value) = earlier.or_else(|| newer.next())?;
            older.next_if(|old| old.0 == key);
            Some((key, value))
        })
    }
}
