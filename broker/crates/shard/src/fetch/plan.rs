//! Divides a response's size among the shards, so that they can read side by side.
//!
//! Partitions first get the bytes that they have reported as readable, in the fetch session's
//! order. What is left is shared evenly, for partitions whose size is unknown and for records that
//! arrive meanwhile.

use corelog_protocol::ShardId;
use corelog_replica::partition::ReadFrom;

use super::entries::Entry;
use super::handles::{EntryRead, ReadOptions, ShardRead};
use super::spares::FetchSpares;
use crate::routing::follower_fetch::PreferredReplica;

/// A shard may return twice the reported bytes of a partition, and this much more.
const SLACK_BYTES: usize = 16 << 10;

pub(super) struct Plan {
    options: ReadOptions,
    remaining_bytes: usize,
    /// Whether an earlier partition has records, or is expected to.
    has_records: bool,
    /// By ascending shard.
    reads: Vec<PlannedRead>,
    /// For the first of them.
    spare_entries: Vec<EntryRead>,
}

pub(super) struct PlannedRead {
    pub(super) shard: ShardId,
    pub(super) read: ShardRead,
    /// What it could use beyond its grant.
    wanted_bytes: usize,
}

impl Plan {
    pub(super) fn new(
        options: ReadOptions,
        max_bytes: usize,
        has_records: bool,
        spares: &FetchSpares,
    ) -> Self {
        Self {
            options,
            remaining_bytes: max_bytes,
            has_records,
            reads: spares.reads.take(),
            spare_entries: spares.entries.take(),
        }
    }

    /// Adds a read of `entry`, unless it could return nothing new.
    pub(super) fn add(&mut self, place: usize, entry: &Entry, shard: ShardId) {
        let (source, max_bytes) = match entry.preferred_replica {
            None => (ReadFrom::Leader, entry.max_bytes()),
            Some(PreferredReplica::ThisBroker) => (ReadFrom::AnyReplica, entry.max_bytes()),
            // The leader only validates the position.
            Some(PreferredReplica::Other(_)) => (ReadFrom::Leader, 0),
        };
        let granted = entry
            .readable_bytes
            .min(max_bytes)
            .min(self.remaining_bytes);
        let usable = match entry.is_validated {
            true if granted == 0 => return,
            true => max_bytes.min(2 * granted + SLACK_BYTES),
            false => max_bytes,
        };
        let may_be_first = !self.has_records && self.remaining_bytes > 0;
        let planned = self.read_of(shard);
        planned.wanted_bytes += usable - granted;
        planned.read.max_bytes += granted;
        planned.read.may_be_first |= may_be_first;
        planned.read.entries.push(EntryRead {
            place,
            key: entry.key,
            position: entry.position,
            source,
            max_bytes,
        });
        self.remaining_bytes -= granted;
        self.has_records |= granted > 0;
    }

    pub(super) fn read_of(&mut self, shard: ShardId) -> &mut PlannedRead {
        let found = self.reads.binary_search_by_key(&shard, |it| it.shard);
        let index = found.unwrap_or_else(|index| {
            let mut read = ShardRead::new(self.options);
            read.entries = std::mem::take(&mut self.spare_entries);
            self.reads.insert(
                index,
                PlannedRead {
                    shard,
                    read,
                    wanted_bytes: 0,
                },
            );
            index
        });
        &mut self.reads[index]
    }

    pub(super) fn finish(mut self, spares: &FetchSpares) -> Vec<PlannedRead> {
        spares.entries.put(self.spare_entries);
        self.reads.sort_by_key(|it| it.wanted_bytes);
        let shards = self.reads.len();
        for (
            index,
            PlannedRead {
                read, wanted_bytes, ..
            },
        ) in self.reads.iter_mut().enumerate()
        {
            let share = (self.remaining_bytes / (shards - index)).min(*wanted_bytes);
            self.remaining_bytes -= share;
            // A limit of 1 still returns the first batch.
            read.max_bytes = (read.max_bytes + share).max(read.may_be_first.into());
        }
        self.reads
    }
}
