//! The lists of aborted transactions of a log that is opened: what the checkpoint names, beside what the
//! folder holds.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_runtime::DirEntry;

use crate::partition::{PartitionLog, PartitionStart, folder};
use crate::segments::Segment;
use crate::transactions::{AbortedList, EXTENSION, Summary, Transactions};

/// Lists to be looked at before the log is served, in order, each with whether its file may be right.
pub(super) type Doubtful = Vec<(Rc<AbortedList>, bool)>;

/// The length of each list's file, by the base offset of its segment.
pub(super) fn lengths(entries: &[DirEntry]) -> BTreeMap<Offset, u64> {
    let lists = entries.iter().filter(|it| it.name.ends_with(EXTENSION));
    lists
        .filter_map(|it| Some((folder::accompanied_base(Path::new(&it.name))?, it.len)))
        .collect()
}

/// A file of the right length is read when a reader needs it, unless the folder was just taken over: whoever
/// wrote it there did not write the checkpoint.
pub(super) fn find(
    start: &PartitionStart,
    segments: &BTreeMap<Offset, Rc<Segment>>,
    lengths: &BTreeMap<Offset, u64>,
    is_taken_over: bool,
) -> (Transactions, Doubtful) {
    let (mut lists, mut doubtful) = (BTreeMap::new(), Doubtful::new());
    let mut transactions_end = start.transactions.end;
    let ends = segments.keys().skip(1).chain([&start.next_offset]);
    for ((&base, segment), &end) in segments.iter().zip(ends) {
        let length = lengths.get(&base).copied().unwrap_or(0);
        let (summary, may_be_right) = match start.transactions.lists.get(&base) {
            Some(named) => (*named, named.bytes() == length),
            // A repair wrote it, or a checkpoint that was cut short.
            None if length > 0 && end > base => {
                transactions_end = transactions_end.max(end);
                (unnamed(start.log_start, end), false)
            }
            None => continue,
        };
        let list = AbortedList::new(segment.path(), summary);
        if is_taken_over || !may_be_right {
            doubtful.push((Rc::clone(&list), may_be_right));
        }
        lists.insert(base, list);
    }
    (Transactions::new(transactions_end, lists), doubtful)
}

/// Lists were made anew, and are not what the last checkpoint says.
pub(super) fn are_misnamed(log: &PartitionLog) -> bool {
    let state = log.state();
    let (now, named) = (state.transactions(), &state.checkpointed().transactions);
    let now = now.checkpointed_at(state.log_end());
    let mut lists = now.lists.iter();
    lists.any(|(base, summary)| named.lists.get(base) != Some(summary))
}

/// Stands for a list of which nothing is known but that its markers lie below `end`, until it is made anew.
fn unnamed(log_start: Offset, end: Offset) -> Summary {
    Summary {
        entries: 1,
        crc: 0,
        since: log_start,
        last_offset: Offset::new(end.get() - 1),
    }
}
