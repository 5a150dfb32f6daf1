//! A store's redb file: its [tables](super::tables), and the table `store` with its format and its
//! mark. Every call blocks.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::{Bound, ControlFlow};
use std::path::Path;

use redb::{
    Database, Error, Range, ReadOnlyTable, ReadableDatabase, ReadableTable, ReadableTableMetadata,
    StorageError, Table, TableDefinition, TableHandle,
};
use tracing::warn;

use super::byte_map::Change;
use super::changes::Changes;
use super::mark::Mark;
use super::tables::TableId;
use crate::topology::Layout;

/// redb's default is meant for one file in a process. Hot entries are in the working sets, and the
/// kernel caches the file too.
const PAGE_CACHE_BYTES: usize = 8 << 20;

/// Appending an entry to a table costs about this many times less than inserting it. A table of
/// which a larger share has changed is written anew.
const APPENDS_PER_INSERT: u64 = 8;

const STORE: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("store");
const FORMAT: &str = "format";
const MARK: &str = "mark";

type Raw = &'static [u8];

/// The tables as one checkpoint left them. The next checkpoint does not disturb their readers.
pub(super) type Snapshot = BTreeMap<TableId, ReadOnlyTable<Raw, Raw>>;

pub(super) struct StoreFile {
    database: Database,
    format: String,
    /// The mark of the last checkpoint.
    pub(super) mark: Option<Mark>,
}

impl StoreFile {
    /// Opens or creates a file. One that is damaged or has another format is replaced by an empty one.
    pub(super) fn open(path: &Path, format: &str) -> Result<Self, Error> {
        match Self::open_verified(path, format) {
            Err(error) if is_caused_by_content(&error) => {
                warn!(file = %path.display(), reason = %error, "a store is discarded, and rebuilt from its topic");
                std::fs::remove_file(path)?;
                Self::open_verified(path, format)
            }
            opened => opened,
        }
    }

    fn open_verified(path: &Path, format: &str) -> Result<Self, Error> {
        // Reads verify no checksums, so this is the only check.
        let database = Database::builder()
            .set_cache_size(PAGE_CACHE_BYTES)
            .set_check_integrity_on_open(true)
            .create(path)?;
        Ok(Self {
            mark: read_mark(&database, format)?,
            format: format.to_owned(),
            database,
        })
    }

    pub(super) fn snapshot(&self) -> Result<Snapshot, Error> {
        let transaction = self.database.begin_read()?;
        let mut snapshot = Snapshot::new();
        for table in transaction.list_tables()? {
            if let Some(id) = TableId::parse(table.name()) {
                snapshot.insert(id, transaction.open_table(definition(table.name()))?);
            }
        }
        Ok(snapshot)
    }

    /// Drops expired tables, and writes the changes and the mark: atomically, and fsynced.
    pub(super) fn write(
        &mut self,
        layout: Layout,
        changes: &Changes,
        mark: Mark,
    ) -> Result<(), Error> {
        let before = self.snapshot()?;
        let transaction = self.database.begin_write()?;
        for table in Vec::from_iter(transaction.list_tables()?) {
            if TableId::parse(table.name()).is_some_and(|id| id.bucket < changes.first_bucket) {
                transaction.delete_table(table)?;
            }
        }
        for (id, changed) in &changes.tables {
            let (name, sorted) = (id.to_string(), changed.range(&[], None));
            let stored = before.get(id).filter(|_| id.bucket >= changes.first_bucket);
            let length = stored.map_or(Ok(0), ReadableTableMetadata::len)?;
            if length <= changed.len() as u64 * APPENDS_PER_INSERT {
                transaction.delete_table(definition(&name))?;
                let stored = stored.map(ReadableTable::iter).transpose()?;
                fill(
                    transaction.open_table(definition(&name))?,
                    stored,
                    sorted,
                    |key| {
                        layout
                            .time_of(key)
                            .is_some_and(|time| time < changes.first_time)
                    },
                )?;
                continue;
            }
            let mut table = transaction.open_table(definition(&name))?;
            for (key, value) in sorted {
                match value {
                    Some(value) => table.insert(key, value)?,
                    None => table.remove(key)?,
                };
            }
        }
        {
            let mut store = transaction.open_table(STORE)?;
            store.insert(FORMAT, self.format.as_bytes())?;
            store.insert(MARK, mark.encode().as_slice())?;
        }
        transaction.commit()?;
        self.mark = Some(mark);
        Ok(())
    }
}

/// Visits what a table holds once the sorted changes are made.
pub(super) fn merge<'a, B>(
    stored: Option<Range<'_, Raw, Raw>>,
    changed: impl Iterator<Item = Change<'a>>,
    mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<B>,
) -> Result<ControlFlow<B>, StorageError> {
    let mut changed = changed.peekable();
    let mut visit_live = |(key, value): Change<'_>| match value {
        Some(value) => visit(key, value),
        None => ControlFlow::Continue(()),
    };
    for entry in stored.into_iter().flatten() {
        let (key, value) = entry?;
        let key = key.value();
        let mut flow =
            std::iter::from_fn(|| changed.next_if(|it| it.0 < key)).try_for_each(&mut visit_live);
        if flow.is_continue() {
            let newer = changed.next_if(|it| it.0 == key);
            flow = visit_live(newer.unwrap_or((key, Some(value.value()))));
        }
        if flow.is_break() {
            return Ok(flow);
        }
    }
    Ok(changed.try_for_each(visit_live))
}

/// Fills an empty table.
fn fill<'a>(
    mut table: Table<'_, Raw, Raw>,
    stored: Option<Range<'_, Raw, Raw>>,
    changed: impl Iterator<Item = Change<'a>>,
    is_expired: impl Fn(&[u8]) -> bool,
) -> Result<(), Error> {
    let mut end = table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?;
    let append = |key: &[u8], value: &[u8]| {
        if !is_expired(key)
            && let Err(error) = end.insert_before(key, value)
        {
            return ControlFlow::Break(error);
        }
        ControlFlow::Continue(())
    };
    match merge(stored, changed, append)? {
        ControlFlow::Break(error) => Err(error.into()),
        ControlFlow::Continue(()) => Ok(end.close()?),
    }
}

fn definition(name: &str) -> TableDefinition<'_, Raw, Raw> {
    TableDefinition::new(name)
}

fn read_mark(database: &Database, format: &str) -> Result<Option<Mark>, Error> {
    let transaction = database.begin_read()?;
    if transaction.list_tables()?.next().is_none() {
        return Ok(None);
    }
    let store = transaction.open_table(STORE)?;
    if store
        .get(FORMAT)?
        .is_none_or(|it| it.value() != format.as_bytes())
    {
        return Err(Error::Corrupted(
            "it was written for other windows, or by another version".to_owned(),
        ));
    }
    let mark = store.get(MARK)?.and_then(|it| Mark::decode(it.value()));
    mark.map(Some)
        .ok_or_else(|| Error::Corrupted("it has no valid mark".to_owned()))
}

/// A full disk or a lack of file descriptors is no reason to discard a file.
fn is_caused_by_content(error: &Error) -> bool {
    match error {
        Error::Io(error) => matches!(
            error.kind(),
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof
        ),
        Error::DatabaseAlreadyOpen => false,
        _ => true,
    }
}
