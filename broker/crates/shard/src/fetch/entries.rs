//! A fetch session's partitions: the consumer's position in each, and what is readable there.
//!
//! A fetch visits only the *listed* entries. An entry is listed while it has records, an error or
//! offsets that the consumer has not seen.

use std::collections::BTreeSet;

use corelog_protocol::{FetchPartition, Offset, ShardId};
use corelog_replica::partition::{FetchOutcome, PartitionOffsets, next_offset};
use corelog_types::TopicPartition;

use super::reports::Report;
use crate::routing::follower_fetch::PreferredReplica;

/// A slot and its generation, so that a late report cannot reach the slot's next partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct EntryKey(pub(super) u64);

impl EntryKey {
    fn new(slot: usize, generation: u32) -> Self {
        let slot = u32::try_from(slot).expect("a request's size bounds its partitions");
        Self(u64::from(generation) << 32 | u64::from(slot))
    }

    pub(super) fn slot(self) -> usize {
        self.0 as u32 as usize
    }
}

pub(super) struct Entry {
    pub(super) key: EntryKey,
    pub(super) position: FetchPartition,
    /// The shard that was asked to keep a handle.
    pub(super) owner: Option<ShardId>,
    pub(super) preferred_replica: Option<PreferredReplica>,
    /// Whether the replica has accepted the position, and reports its changes.
    pub(super) is_validated: bool,
    /// An estimate of the bytes from the position on. If validated, 0 only if there are none.
    pub(super) readable_bytes: usize,
    pub(super) offsets: Option<PartitionOffsets>,
    /// The end offset and size of the last read. A consumer that continues there stays validated.
    last_read: Option<(Offset, usize)>,
    /// The last read left records behind. Their size is only an estimate, so no fetch waits on it.
    has_backlog: bool,
    /// Lower ranks are served first.
    rank: u64,
}

impl Entry {
    pub(super) fn id(&self) -> TopicPartition {
        TopicPartition {
            topic_id: self.position.topic_id,
            partition: self.position.partition,
        }
    }

    pub(super) fn max_bytes(&self) -> usize {
        self.position.max_bytes as usize
    }

    /// The bytes that a read is expected to return.
    pub(super) fn expected_bytes(&self) -> usize {
        self.readable_bytes.min(self.max_bytes())
    }

    /// The exact size of what a read would return, if that is known and within the entry's limit.
    pub(super) fn exact_bytes(&self) -> Option<usize> {
        let is_exact = self.is_validated && !self.has_backlog;
        (is_exact && self.readable_bytes <= self.max_bytes()).then_some(self.readable_bytes)
    }

    /// Notes a read's result. The records count as readable until the position moves.
    pub(super) fn record_read(&mut self, outcome: &FetchOutcome, unread_bytes: usize) {
        let fetched = outcome.result.as_ref().ok();
        let fetched = fetched.filter(|it| it.diverging_epoch.is_none());
        let is_redirected = matches!(self.preferred_replica, Some(PreferredReplica::Other(_)));
        self.is_validated = fetched.is_some() && !is_redirected;
        self.offsets = outcome.marks;
        self.has_backlog = unread_bytes > 0;
        self.last_read = fetched.and_then(|it| Some((next_offset(&it.data)?, it.data.len())));
        self.readable_bytes = match self.is_validated {
            true => unread_bytes + self.last_read.map_or(0, |(_, bytes)| bytes),
            false => 0,
        };
    }

    fn move_to(&mut self, position: FetchPartition) {
        let before = std::mem::replace(&mut self.position, position);
        self.is_validated &= position.leader_epoch == before.leader_epoch;
        if position.fetch_offset == before.fetch_offset {
            self.is_validated &= position.last_fetched_epoch == before.last_fetched_epoch;
            return;
        }
        // A consumer cannot diverge within the current epoch.
        let epoch = self.offsets.map(|it| it.leader_epoch);
        self.is_validated &= position
            .last_fetched_epoch
            .is_none_or(|it| Some(it) == epoch);
        match self.last_read.take() {
            Some((end, bytes)) if end == position.fetch_offset => {
                self.readable_bytes = self.readable_bytes.saturating_sub(bytes);
            }
            _ => (self.is_validated, self.readable_bytes) = (false, 0),
        }
    }
}

#[derive(Default)]
struct Slot {
    entry: Option<Entry>,
    generation: u32,
    is_listed: bool,
}

#[derive(Default)]
pub(super) struct Entries {
    slots: Vec<Slot>,
    len: usize,
    listed: Vec<usize>,
    /// Listed entries whose records are in the current response. The rest of that fetch skips them.
    served: Vec<usize>,
    last_rank: u64,
    /// The lowest `max_bytes` above 0 that an entry has had.
    lowest_max_bytes: Option<usize>,
    /// The handles that their shards have yet to drop.
    pub(super) removed: Vec<(ShardId, EntryKey)>,
    /// The slots whose error ends no wait of this fetch, so that no consumer spins while the object
    /// store is down.
    pub(super) failed_in_store: BTreeSet<usize>,
}

impl Entries {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// One more than the highest slot that was ever used.
    pub(super) fn slots(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn get(&self, slot: usize) -> Option<&Entry> {
        self.slots.get(slot)?.entry.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: usize) -> Option<&mut Entry> {
        self.slots.get_mut(slot)?.entry.as_mut()
    }

    pub(super) fn set(&mut self, slot: usize, position: FetchPartition) {
        let id = |it: &FetchPartition| (it.topic_id, it.partition);
        match self.get_mut(slot) {
            Some(entry) if entry.position == position => return,
            Some(entry) if id(&entry.position) == id(&position) => entry.move_to(position),
            _ => self.insert(slot, position),
        }
        if let max_bytes @ 1.. = position.max_bytes as usize {
            self.lowest_max_bytes = Some(max_bytes.min(self.lowest_max_bytes.unwrap_or(max_bytes)));
        }
        self.list(slot);
    }

    fn insert(&mut self, slot: usize, position: FetchPartition) {
        self.remove(slot);
        if self.slots.len() <= slot {
            self.slots.resize_with(slot + 1, Slot::default);
        }
        let Slot {
            entry, generation, ..
        } = &mut self.slots[slot];
        *generation = generation.wrapping_add(1);
        *entry = Some(Entry {
            key: EntryKey::new(slot, *generation),
            position,
            owner: None,
            preferred_replica: None,
            is_validated: false,
            readable_bytes: 0,
            offsets: None,
            last_read: None,
            has_backlog: false,
            rank: 0,
        });
        self.len += 1;
        self.move_to_back(slot);
    }

    pub(super) fn remove(&mut self, slot: usize) {
        if let Some(entry) = self.slots.get_mut(slot).and_then(|it| it.entry.take()) {
            self.len -= 1;
            self.removed
                .extend(entry.owner.map(|owner| (owner, entry.key)));
        }
    }

    pub(super) fn move_to_back(&mut self, slot: usize) {
        self.last_rank += 1;
        let rank = self.last_rank;
        if let Some(entry) = self.get_mut(slot) {
            entry.rank = rank;
        }
    }

    /// Makes the next fetch read the entries for which `is_outdated` holds.
    pub(super) fn invalidate(&mut self, is_outdated: impl Fn(&Entry) -> bool) {
        for slot in 0..self.slots.len() {
            if let Some(entry) = self.get_mut(slot).filter(|it| is_outdated(it)) {
                entry.is_validated = false;
                self.list(slot);
            }
        }
    }

    /// Returns whether attached records from `start` on are all that the consumer lacks.
    pub(super) fn apply(&mut self, key: EntryKey, report: &Report, start: Option<Offset>) -> bool {
        let Some(entry) = self.get_mut(key.slot()).filter(|it| it.key == key) else {
            return false;
        };
        entry.offsets = Some(report.offsets);
        entry.readable_bytes += report.bytes;
        entry.is_validated &= !report.is_last;
        let has_all = entry.is_validated && start == Some(entry.position.fetch_offset);
        if !self.failed_in_store.is_empty() {
            self.failed_in_store.remove(&key.slot());
        }
        self.list(key.slot());
        has_all
    }

    /// How many more bytes must be reported before a fetch can be complete: it has `min_bytes`, or
    /// a partition has reached its limit. 0 if it is time to read.
    pub(super) fn missing_bytes(&self, min_bytes: usize) -> usize {
        let (mut total, mut to_a_limit) = (0, self.lowest_max_bytes.unwrap_or(0));
        for entry in self.listed() {
            if !entry.is_validated && self.failed_in_store.contains(&entry.key.slot()) {
                continue;
            }
            if !entry.is_validated || (entry.has_backlog && entry.expected_bytes() > 0) {
                return 0;
            }
            if entry.max_bytes() > 0 {
                total += entry.expected_bytes();
                to_a_limit = to_a_limit.min(entry.max_bytes() - entry.expected_bytes());
            }
        }
        min_bytes.saturating_sub(total).min(to_a_limit)
    }

    pub(super) fn listed(&self) -> impl Iterator<Item = &Entry> {
        self.listed.iter().filter_map(|slot| self.get(*slot))
    }

    /// Brings the listed entries into the order in which they are served.
    pub(super) fn sort(&mut self) {
        self.retain_listed(|_| true);
        let rank = |slot: &usize| self.slots[*slot].entry.as_ref().map(|it| it.rank);
        self.listed.sort_by_key(rank);
    }

    /// A slot's place among the [sorted](Entries::sort) listed entries.
    pub(super) fn place_of(&self, slot: usize) -> Option<usize> {
        let rank = |slot: &usize| self.get(*slot).map(|it| it.rank);
        self.listed.binary_search_by_key(&rank(&slot), rank).ok()
    }

    pub(super) fn listed_at(&self, place: usize) -> Option<&Entry> {
        self.get(*self.listed.get(place)?)
    }

    /// Notes that a validated entry is in the response. [`Entries::skip_served`] must follow.
    pub(super) fn mark_served(&mut self, slot: usize) {
        if self.get(slot).is_some_and(|it| it.readable_bytes > 0) {
            self.move_to_back(slot);
            self.served.push(slot);
        } else {
            self.slots[slot].is_listed = false;
        }
    }

    /// Hides the first `count` listed entries from the rest of this fetch.
    pub(super) fn skip_served(&mut self, count: usize) {
        self.listed.drain(..count);
    }

    /// Called with each response.
    pub(super) fn unlist_caught_up(&mut self) {
        if !self.failed_in_store.is_empty() {
            self.failed_in_store.clear();
        }
        self.retain_listed(|entry| !entry.is_validated || entry.readable_bytes > 0);
        if !self.served.is_empty() {
            self.served.append(&mut self.listed);
            std::mem::swap(&mut self.served, &mut self.listed);
        }
    }

    fn retain_listed(&mut self, keep: impl Fn(&Entry) -> bool) {
        self.listed.retain(|slot| {
            let slot = &mut self.slots[*slot];
            slot.is_listed = slot.entry.as_ref().is_some_and(&keep);
            slot.is_listed
        });
    }

    fn list(&mut self, slot: usize) {
        if !std::mem::replace(&mut self.slots[slot].is_listed, true) {
            self.listed.push(slot);
        }
    }
}
