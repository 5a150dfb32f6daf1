//! Reconciles a log's transaction index files with its checkpoint when the log is opened.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use corelog_collections::InsertAll;
use corelog_protocol::Offset;
use corelog_runtime::DirEntry;

use crate::partition::{PartitionLog, PartitionStart, directory};
use crate::segments::Segment;
use crate::transactions::{EXTENSION, Summary, TransactionIndex, Transactions};

/// Indexes to verify before the log is served, in offset order, each with whether its file may be
/// valid.
pub(super) type UnverifiedIndexes = Vec<(Rc<TransactionIndex>, bool)>;

/// The length of each transaction index file, by segment base offset.
pub(super) fn lengths(entries: &[DirEntry]) -> BTreeMap<Offset, u64> {
    let lists = entries.iter().filter(|it| it.name.ends_with(EXTENSION));
    lists
        .filter_map(|it| Some((directory::sidecar_base(Path::new(&it.name))?, it.len)))
        .insert_all()
}

/// Builds the log's transaction indexes. A file of the expected length is verified lazily, except
/// in a newly adopted directory, where another broker wrote it.
pub(super) fn find(
    start: &PartitionStart,
    segments: &BTreeMap<Offset, Rc<Segment>>,
    lengths: &BTreeMap<Offset, u64>,
    is_taken_over: bool,
) -> (Transactions, UnverifiedIndexes) {
    let (mut lists, mut unverified_indexes) = (BTreeMap::new(), UnverifiedIndexes::new());
    let mut transactions_end = start.transactions.end;
    let ends = segments.keys().skip(1).chain([&start.next_offset]);
    for ((&base, segment), &end) in segments.iter().zip(ends) {
        let length = lengths.get(&base).copied().unwrap_or(0);
        let (summary, may_be_right) = match start.transactions.lists.get(&base) {
            Some(named) => (*named, named.bytes() == length),
            // Written by a repair or by an interrupted checkpoint.
            None if length > 0 && end > base => {
                transactions_end = transactions_end.max(end);
                (unnamed(start.log_start, end), false)
            }
            None => continue,
        };
        let list = TransactionIndex::new(segment.path(), summary);
        if is_taken_over || !may_be_right {
            unverified_indexes.push((Rc::clone(&list), may_be_right));
        }
        lists.insert(base, list);
    }
    (
        Transactions::new(transactions_end, lists),
        unverified_indexes,
    )
}

/// Whether an index was rebuilt and no longer matches the last checkpoint.
pub(super) fn differ_from_checkpoint(log: &PartitionLog) -> bool {
    let state = log.state();
    let (now, named) = (state.transactions(), &state.checkpointed().transactions);
    let now = now.checkpointed_at(state.log_end());
    let mut lists = now.lists.iter();
    lists.any(|(base, summary)| named.lists.get(base) != Some(summary))
}

/// A placeholder summary for an index that must be rebuilt. Only the offset range of its markers is
/// known.
fn unnamed(log_start: Offset, end: Offset) -> Summary {
    Summary {
        entries: 1,
        crc: 0,
        since: log_start,
        last_offset: Offset::new(end.get() - 1),
    }
}
