//! Chooses the one journal from which each partition is replayed. No I/O.
//!
//! A partition may move between shards during a run, so several journals may have its entries. The
//! new shard's checkpoint lists it first, then the old shard's omits it, and only then does the new
//! shard change it. So it belongs to the shard that lists it, and if two do, both are right.

use std::collections::BTreeMap;

use corelog_collections::InsertAll;
use corelog_protocol::ShardId;
use corelog_types::TopicPartition;

use super::KnownTopics;
use super::last_run::LastRun;
use super::scan::ShardJournal;
use crate::PartitionStart;

/// Sets `owned` and `possible_partitions` of the `journals`, which are those of `run`'s shards.
pub(super) fn assign_owners(
    topics: &KnownTopics,
    run: &mut LastRun,
    journals: &mut [ShardJournal],
) {
    choose_listings(run, journals);
    let unlisted = unlisted_owners(run, journals);
    let unlisted = unlisted.iter().filter_map(|(id, it)| Some((*id, (*it)?)));
    let mut owners = run.listed_by.clone();
    owners.extend(unlisted);
    for journal in journals {
        let shard = &journal.shard;
        let named = shard.overlay.union(&journal.touched).copied();
        let is_own = |id: &TopicPartition| owners.get(id) == Some(&shard.id);
        journal.owned = named.filter(is_own).insert_all();
        if !journal.has_losses() && shard.lost_checkpoint.is_none() {
            continue;
        }
        let applied = |id| run.partitions.get(id).map_or(0, |it| it.applied_sequence);
        journal.possible_partitions = (topics.partitions.keys())
            .filter(|id| !run.suspects.contains_key(id))
            .filter(|id| is_own(id) || !owners.contains_key(id))
            .map(|id| (*id, applied(id)))
            .insert_all();
    }
}

/// Takes the newer state of each partition that two checkpoints list. The other may be a stale copy.
fn choose_listings(run: &mut LastRun, journals: &[ShardJournal]) {
    for (id, shard, start) in std::mem::take(&mut run.further_listings) {
        let rank = |shard: ShardId, start: &PartitionStart| {
            let mut journals = journals.iter().filter(|it| it.shard.id == shard);
            let goes_on = journals.any(|it| it.has_entry_after(id, start.applied_sequence));
            (start.next_offset, goes_on, start.log_start)
        };
        if rank(shard, &start) > rank(run.listed_by[&id], &run.partitions[&id]) {
            run.listed_by.insert(id, shard);
            run.partitions.insert(id, start);
        }
    }
}

/// The partitions with entries that no checkpoint lists. One has no owner if it has left a shard,
/// because the checkpoint of its new shard is then lost.
pub(super) fn unlisted_owners(
    run: &LastRun,
    journals: &[ShardJournal],
) -> BTreeMap<TopicPartition, Option<ShardId>> {
    let mut owners = BTreeMap::new();
    for journal in journals {
        let earlier = journal.touched_before_checkpoint();
        for id in (journal.touched.iter()).filter(|id| !run.listed_by.contains_key(id)) {
            let is_owner = !owners.contains_key(id) && !earlier.contains(id);
            owners.insert(*id, is_owner.then_some(journal.shard.id));
        }
    }
    owners
}
