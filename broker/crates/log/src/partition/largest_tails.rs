//! Bounds the bytes that a shard's logs buffer in memory (their tails), by writing the largest
//! tails to their segments early. Logs that fill together are then written in turn, and a
//! checkpoint has no more to write than its usual pace allows.
//!
//! A tail is normally written out at 1 MiB. While all tails together exceed 15 % of the journal or
//! half of the memory, the largest are written out from 256 KiB on.

use std::cmp::Reverse;

use corelog_collections::DynSort;

use super::OpenLogs;
use crate::resources::Resources;

/// The bound, as a part of the journal. Tails grow while a checkpoint visits them, so it writes twice
/// as much, and has 70 % of half the journal for that.
const JOURNAL_PART: f64 = 0.15;
const MEMORY_PART: f64 = 0.5;
/// The searches while the journal takes as many bytes as the bound.
const SEARCHES: u64 = 8;
/// A search visits every log, so the journal takes at least this much for each in between.
const BYTES_PER_VISIT: u64 = 16 << 10;
/// An early write-out has at least the usual bytes divided by these. Smaller ones would add too many
/// operations to those of the checkpoint.
const EARLY_DIVISOR: u64 = 4;
const EARLY_DIVISOR_FOR_MEMORY: u64 = 16;

pub(super) fn queue_largest_tails(resources: &Resources, logs: &OpenLogs) {
    let (options, write_outs) = (&resources.options, &resources.write_outs);
    let journal = options.journal.file_bytes as f64 * options.journal.files as f64;
    let memory = resources.memory.tails.budget() as f64;
    let bound = (journal * JOURNAL_PART).min(memory * MEMORY_PART) as u64;
    write_outs.search_after((bound / SEARCHES).max(logs.len() as u64 * BYTES_PER_VISIT));
    let least = match resources.memory_backlog() > 0.0 {
        true => options.write_out_bytes / EARLY_DIVISOR_FOR_MEMORY,
        // It takes the largest tails itself.
        false if resources.checkpoints.is_running() => return,
        false => (options.write_out_bytes / EARLY_DIVISOR).max(resources.operation_bytes()),
    };
    let (mut sum, mut large) = (0, Vec::new());
    for log in logs.all().iter().filter(|it| it.writing.available() > 0) {
        let bytes = log.state().unwritten_span();
        sum += bytes;
        if bytes >= least {
            large.push((bytes, log.id()));
        }
    }
    large.dyn_sort_by_key(|(bytes, _)| Reverse(*bytes));
    for (bytes, id) in large {
        if sum <= bound {
            break;
        }
        write_outs.request(id);
        sum -= bytes;
    }
}
