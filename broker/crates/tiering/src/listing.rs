//! A leader's list of objects. Each listing replaces it, so it loses the objects that have vanished.
//! The lists of a shard share a limit on their memory, and the least recently used are evicted.
//!
//! A list that a consumer has used in the last minute is not evicted, and may exceed the limit
//! until the next retention check after that minute.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Weak;
use std::time::Duration;

use corelog_collections::DynSort;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_remote::{ObjectList, ObjectName, RemoteObject};
use corelog_runtime::{Instant, Semaphore, now};

use crate::ambiguities::Resolved;
use crate::canary::{Canary, is_planted};
use crate::failure::Failure;
use crate::leader::Leader;
use crate::partition_store::Listed;

/// An eviction frees this part of the limit, so that not every listing causes one.
const EVICTED_DIVISOR: usize = 8;
/// A list stays for this long after a fetch, or its consumer would wait for a listing with each.
const KEPT_AFTER_READ: Duration = Duration::from_secs(60);

/// What a leader keeps beside its list.
pub(crate) struct ListState {
    /// Held during a listing. A merge takes it between its put and its deletions, because a listing
    /// that overlapped both could miss the sources and the merged object.
    pub(crate) lock: Semaphore,
    /// The uploads that the current listing may miss.
    late_uploads: RefCell<Vec<RemoteObject>>,
    /// See [`Resolved::is_uncertain`].
    pub(crate) is_uncertain: Cell<bool>,
    /// Damaged objects, which listings pass over for as long as others have their offsets.
    pub(crate) damaged: RefCell<BTreeSet<ObjectName>>,
    /// The first object and the size of an evicted list, which spare retention most listings.
    pub(crate) evicted: Cell<Option<(RemoteObject, u64)>>,
    /// That of the last object at the last listing.
    pub(crate) highest_epoch: Cell<Option<LeaderEpoch>>,
    used_at: Cell<Instant>,
    read_at: Cell<Option<Instant>>,
    /// The list's part of the shard's count.
    pub(crate) counted_bytes: Cell<usize>,
}

impl ListState {
    pub(crate) fn new() -> Self {
        Self {
            lock: Semaphore::new(1),
            late_uploads: RefCell::default(),
            is_uncertain: Cell::default(),
            damaged: RefCell::default(),
            evicted: Cell::default(),
            highest_epoch: Cell::default(),
            used_at: Cell::new(now()),
            read_at: Cell::default(),
            counted_bytes: Cell::default(),
        }
    }

    fn is_being_read(&self) -> bool {
        self.read_at
            .get()
            .is_some_and(|at| at.elapsed() < KEPT_AFTER_READ)
    }
}

impl Leader {
    /// Looks at the list for a reader.
    pub(crate) fn with_loaded_list<T>(&self, look: impl FnOnce(&ObjectList) -> T) -> Option<T> {
        self.listing.read_at.set(Some(now()));
        self.list.borrow().as_ref().map(look)
    }

    /// Looks at the list, after a listing if it is not loaded.
    pub(crate) async fn with_list<T>(
        &self,
        look: impl FnOnce(&ObjectList) -> T,
    ) -> Result<T, Failure> {
        if self.list.borrow().is_none() {
            let _only_one = self.listing.lock.acquire(1).await;
            if self.list.borrow().is_none() {
                Box::pin(self.replace_list()).await?;
            }
        }
        self.listing.used_at.set(now());
        Ok(look(self.list.borrow().as_ref().expect("it was listed")))
    }

    /// Whether another object has the offsets of one that is gone or damaged, as after a merge.
    pub(crate) async fn has_successor(&self, name: &ObjectName) -> Result<bool, Failure> {
        let is_replaced = |list: &ObjectList| {
            let last = list.containing(Offset::new(name.end_offset.get() - 1));
            last.is_some_and(|it| it.name != *name)
        };
        if self.with_loaded_list(is_replaced) != Some(true) {
            let _only_one = self.listing.lock.acquire(1).await;
            if self.with_loaded_list(is_replaced) != Some(true) {
                Box::pin(self.replace_list()).await?;
            }
        }
        self.with_list(is_replaced).await
    }

    /// Makes the list anew. Returns all that was listed, and the offsets that the store had to have.
    pub(crate) async fn list_objects(&self) -> Result<(Listed, Range<Offset>), Failure> {
        let _only_one = self.listing.lock.acquire(1).await;
        Box::pin(self.replace_list()).await
    }

    async fn replace_list(&self) -> Result<(Listed, Range<Offset>), Failure> {
        let (store, state) = (self.partition_store(), &self.listing);
        state.late_uploads.take();
        let end = store.recorded().end.max(self.uploaded_end.get());
        let listed = store.list().await?;
        let expected = store.recorded().start..end;
        let Resolved {
            mut list,
            is_uncertain,
        } = self.resolve_intact(&listed.objects, &expected).await?;
        for upload in state.late_uploads.take() {
            list.push(upload);
        }
        let marked_start = listed.starts.last().copied().unwrap_or_default();
        if is_planted(Canary::StartMarkerObeyed) {
            self.want_start(list.start_after_sweep(store.recorded(), marked_start));
        }
        self.note_gaps(list.gaps(store.recorded()), marked_start);
        state.is_uncertain.set(is_uncertain);
        state.highest_epoch.set(list.highest_epoch());
        state.evicted.set(None);
        state.used_at.set(now());
        self.list.replace(Some(list));
        self.list_changed();
        Ok((listed, expected))
    }

    /// Leaves out the damaged objects that `expected` can do without, and forgets the others.
    async fn resolve_intact(
        &self,
        listed: &[RemoteObject],
        expected: &Range<Offset>,
    ) -> Result<Resolved, Failure> {
        let store = self.partition_store();
        self.listing
            .damaged
            .borrow_mut()
            .retain(|it| expected.start < it.end_offset && it.end_offset <= expected.end);
        let mut damaged = self.listing.damaged.borrow().clone();
        loop {
            let intact = listed.iter().filter(|it| !damaged.contains(&it.name));
            let resolved = store
                .resolve(intact.copied().collect(), expected.clone())
                .await?;
            let is_needed =
                |it: &ObjectName| !resolved.list.gaps(it.offsets_within(expected)).is_empty();
            // A damaged source costs fewer records than the object that it was merged into.
            let needed = damaged.iter().copied().filter(is_needed);
            let Some(name) = needed.min_by_key(|it| it.end_offset.distance_from(it.base_offset))
            else {
                return Ok(resolved);
            };
            damaged.remove(&name);
            self.listing.damaged.borrow_mut().remove(&name);
        }
    }

    pub(crate) fn add_upload(&self, object: RemoteObject) {
        let state = &self.listing;
        if object.name.end_offset <= self.partition_store().recorded().start {
            // The start has overtaken the upload, and its sweep may be over.
            self.is_swept.set(false);
        }
        if state.lock.available() == 0 {
            state.late_uploads.borrow_mut().push(object);
        }
        state
            .evicted
            .update(|it| it.map(|(first, bytes)| (first, bytes.saturating_add(object.size))));
        self.change_list(|list| {
            let is_voided = |it: &RemoteObject| {
                it.name.end_offset > object.name.base_offset && it.name.leader_epoch < self.epoch
            };
            if list.objects().last().is_some_and(is_voided) {
                self.is_swept.set(false);
            }
            list.push(object);
        });
    }

    pub(crate) fn change_list(&self, change: impl FnOnce(&mut ObjectList)) {
        if let Some(list) = &mut *self.list.borrow_mut() {
            change(list);
        }
        self.list_changed();
    }

    fn list_changed(&self) {
        // The objects of an evicted list wait for its next listing.
        self.may_merge
            .update(|may| may || self.list.borrow().is_some());
        let before = self.shard.list_bytes.get();
        self.count_list_memory();
        if self.shard.list_bytes.get() > self.shard.list_bytes_max.max(before) {
            self.evict_other_lists();
        }
    }

    fn count_list_memory(&self) {
        let bytes = self
            .list
            .borrow()
            .as_ref()
            .map_or(0, ObjectList::memory_bytes);
        let before = self.listing.counted_bytes.replace(bytes);
        self.shard.list_bytes.update(|total| total - before + bytes);
    }

    /// A list for which fetches wait stays, or they might never be served.
    fn evict_other_lists(&self) {
        let shard = &self.shard;
        let mut others = Vec::from_iter(shard.leaders.borrow().values().filter_map(Weak::upgrade));
        others.retain(|it| it.leader.id != self.id && it.leader.demands.borrow().is_empty());
        for leadership in to_evict(
            others,
            |it| &it.leader.listing,
            shard.list_bytes.get(),
            shard.list_bytes_max,
        ) {
            leadership.leader.evict_list();
        }
    }

    /// Frees a list that its consumers have kept beyond the limit, once they have gone.
    pub(crate) fn evict_list_after_reads(&self) {
        if !self.listing.is_being_read()
            && self.demands.borrow().is_empty()
            && self.listing.read_at.take().is_some()
            && self.shard.list_bytes.get() > self.shard.list_bytes_max
        {
            self.evict_list();
        }
    }

    fn evict_list(&self) {
        if let Some(list) = self.list.take() {
            let kept = self.partition_store().recorded().start..Offset::MAX;
            let first = list.serving(kept.clone()).next().copied();
            self.listing
                .evicted
                .set(first.map(|it| (it, list.bytes(kept))));
        }
        self.count_list_memory();
    }
}

/// Those of `lists` that must go to bring the shard's `bytes` well below its `limit`.
fn to_evict<T>(
    mut lists: Vec<T>,
    state: impl Fn(&T) -> &ListState,
    mut bytes: usize,
    limit: usize,
) -> Vec<T> {
    lists.retain(|it| !state(it).is_being_read());
    lists.dyn_sort_by_key(|it| state(it).used_at.get());
    lists.retain(|it| {
        let is_over = bytes > limit - limit / EVICTED_DIVISOR;
        bytes -= state(it).counted_bytes.get();
        is_over
    });
    lists
}

#[cfg(test)]
mod tests {
    use corelog_runtime::sim::Simulator;
    use corelog_runtime::sleep;

    use super::*;

    #[test]
    fn only_lists_that_are_being_read_stay_beyond_the_limit() {
        Simulator::new(0).run(async {
            let mut lists = Vec::new();
            for number in 0..4 {
                let state = ListState::new();
                state.counted_bytes.set(100);
                state.read_at.set((number == 1).then(now));
                lists.insert(0, (number, state));
                sleep(Duration::from_secs(1)).await;
            }
            let evicted = |limit| {
                let chosen = to_evict(Vec::from_iter(&lists), |it| &it.1, 400, limit);
                Vec::from_iter(chosen.iter().map(|it| it.0))
            };
            assert_eq!(evicted(300), [0, 2]);
            assert_eq!(evicted(50), [0, 2, 3]);
            sleep(KEPT_AFTER_READ).await;
            assert_eq!(evicted(50), [0, 1, 2, 3]);
        });
    }
}
