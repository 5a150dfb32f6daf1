//! Writes a checkpoint's sorted changes into the tables of a file.

use std::ops::{Bound, ControlFlow, Deref};

use redb::{
    Error, Range, ReadableTable, ReadableTableMetadata, StorageError, TableHandle, WriteTransaction,
};

use super::changes::Expiry;
use super::disk::{Raw, Snapshot, definition};
use super::tables::TableId;
use crate::topology::Layout;

/// Appending an entry to a table costs several times less than inserting it. So a table is
/// written anew if it has at most this many entries for each change.
const MAX_APPENDS_PER_CHANGE: u64 = if cfg!(test) { 1 } else { 6 };

pub(super) struct TableWriter<'a> {
    transaction: &'a WriteTransaction,
    /// The tables that have not expired, as they were before the transaction.
    before: Snapshot,
    layout: Layout,
    first_time: i64,
}

impl<'a> TableWriter<'a> {
    /// Drops the expired tables.
    pub(super) fn new(
        transaction: &'a WriteTransaction,
        mut before: Snapshot,
        layout: Layout,
        expiry: Expiry,
    ) -> Result<Self, Error> {
        for table in Vec::from_iter(transaction.list_tables()?) {
            if let Some(id) = TableId::parse(table.name())
                && id.bucket < expiry.first_bucket
            {
                before.remove(&id);
                transaction.delete_table(table)?;
            }
        }
        Ok(Self {
            transaction,
            before,
            layout,
            first_time: expiry.first_time,
        })
    }

    pub(super) fn write<B: Deref<Target = [u8]>>(
        &self,
        id: TableId,
        count: usize,
        sorted: impl Iterator<Item = (B, Option<B>)>,
    ) -> Result<(), Error> {
        let length = self.before.get(&id).map_or(Ok(0), |it| it.len())?;
        if length <= count as u64 * MAX_APPENDS_PER_CHANGE {
            return self.rewrite(id, sorted);
        }
        let mut table = self.transaction.open_table(definition(&id.to_string()))?;
        for (key, value) in sorted {
            match value {
                Some(value) => table.insert(&*key, &*value)?,
                None => table.remove(&*key)?,
            };
        }
        Ok(())
    }

    /// Leaves out the expired entries.
    fn rewrite<B: Deref<Target = [u8]>>(
        &self,
        id: TableId,
        sorted: impl Iterator<Item = (B, Option<B>)>,
    ) -> Result<(), Error> {
        let name = id.to_string();
        self.transaction.delete_table(definition(&name))?;
        let mut table = self.transaction.open_table(definition(&name))?;
        let mut end = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
        let append = |key: &[u8], value: &[u8]| {
            let is_live = self
                .layout
                .time_of(key)
                .is_none_or(|it| it >= self.first_time);
            if is_live && let Err(error) = end.insert_before(key, value) {
                return ControlFlow::Break(error);
            }
            ControlFlow::Continue(())
        };
        let stored = self.before.get(&id).map(ReadableTable::iter).transpose()?;
        match merge(stored, sorted, append)? {
            ControlFlow::Break(error) => Err(error.into()),
            ControlFlow::Continue(()) => Ok(end.close()?),
        }
    }
}

/// Visits what a range of a table holds once the sorted changes are made.
pub(super) fn merge<B: Deref<Target = [u8]>, T>(
    stored: Option<Range<'_, Raw, Raw>>,
    changed: impl Iterator<Item = (B, Option<B>)>,
    mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<T>,
) -> Result<ControlFlow<T>, StorageError> {
    let mut changed = changed.peekable();
    let mut visit_live = |key: &[u8], value: Option<&[u8]>| match value {
        Some(value) => visit(key, value),
        None => ControlFlow::Continue(()),
    };
    for entry in stored.into_iter().flatten() {
        let (key, value) = entry?;
        let key = key.value();
        let mut earlier = std::iter::from_fn(|| changed.next_if(|it| *it.0 < *key));
        let mut flow = earlier.try_for_each(|(key, value)| visit_live(&key, value.as_deref()));
        if flow.is_continue() {
            flow = match changed.next_if(|it| *it.0 == *key) {
                Some((_, newer)) => visit_live(key, newer.as_deref()),
                None => visit_live(key, Some(value.value())),
            };
        }
        if flow.is_break() {
            return Ok(flow);
        }
    }
    Ok(changed.try_for_each(|(key, value)| visit_live(&key, value.as_deref())))
}
