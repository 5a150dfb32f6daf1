//! The objects of one partition that count, and those that a sweep may delete.
//!
//! A leader begins to put at the recorded end, and only the current leader can move that end. So
//! an object that a higher epoch begins within or before was never recorded, and never will be.

use std::cmp::Reverse;
use std::iter;
use std::ops::Range;

use corelog_protocol::{LeaderEpoch, Offset, Timestamp};

use crate::canary::{Canary, is_planted};
use crate::{ObjectName, RemoteObject};

/// The objects that count, sorted by offset, and so by epoch too.
///
/// They may reach beyond the recorded offsets at both ends. Objects of one epoch may overlap, as
/// when DeleteRecords moves the end into an upload; they then hold the same records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObjectList {
    objects: Vec<RemoteObject>,
    /// No object has more offsets. It bounds the search among those that overlap.
    longest: i64,
}

impl ObjectList {
    /// From a partition's whole listing, in any order.
    pub fn new(listed: Vec<RemoteObject>) -> Self {
        let (mut objects, _void) = split_off_void(listed);
        objects.shrink_to_fit();
        let longest = objects.iter().map(length).max().unwrap_or(0);
        Self { objects, longest }
    }

    /// Adds an object whose put has succeeded, and drops those that it voids.
    pub fn insert(&mut self, object: RemoteObject) {
        // After one of its own epoch, an object voids nothing more.
        let follows = self.objects.last().is_some_and(|last| {
            last.name < object.name && last.name.leader_epoch == object.name.leader_epoch
        });
        self.longest = self.longest.max(length(&object));
        self.objects.push(object);
        if !follows {
            *self = Self::new(std::mem::take(&mut self.objects));
        }
    }

    /// Forgets the objects that end at or below `start`.
    pub fn remove_before(&mut self, start: Offset) {
        self.objects.retain(|it| it.name.end_offset > start);
    }

    pub fn objects(&self) -> &[RemoteObject] {
        &self.objects
    }

    pub fn highest_epoch(&self) -> Option<LeaderEpoch> {
        self.objects.last().map(|it| it.name.leader_epoch)
    }

    /// The object that holds `offset`. Within the recorded offsets, `None` means that it is lost.
    ///
    /// Of several, it is the one that ends first: another may end beyond the recorded end, so that
    /// a later leader voids it and a sweep deletes it.
    pub fn containing(&self, offset: Offset) -> Option<&RemoteObject> {
        let nearest_first = self.objects[..self.begun_at(offset)].iter().rev();
        nearest_first
            .take_while(|it| offset.distance_from(it.name.base_offset) < self.longest)
            .filter(|it| it.name.end_offset > offset)
            .min_by_key(|it| it.name.end_offset)
    }

    /// How many objects begin at or below `offset`.
    fn begun_at(&self, offset: Offset) -> usize {
        self.objects
            .partition_point(|it| it.name.base_offset <= offset)
    }

    /// The objects that a reader of `offsets` needs, in order, up to the first gap.
    pub fn covering(&self, offsets: Range<Offset>) -> impl Iterator<Item = &RemoteObject> {
        let end = offsets.end;
        let at = move |offset| (offset < end).then(|| self.containing(offset)).flatten();
        iter::successors(at(offsets.start), move |it| at(it.name.end_offset))
    }

    /// The first offset from `start` on that no object holds.
    pub fn contiguous_end(&self, start: Offset) -> Offset {
        let last = self.covering(start..Offset::MAX).last();
        last.map_or(start, |it| it.name.end_offset)
    }

    /// The parts of `recorded` that no object holds.
    pub fn gaps(&self, recorded: Range<Offset>) -> Vec<Range<Offset>> {
        let (mut gaps, mut reached) = (Vec::new(), recorded.start);
        for RemoteObject { name, .. } in self.serving(recorded.clone()) {
            if name.base_offset > reached {
                gaps.push(reached..name.base_offset);
            }
            reached = name.end_offset;
        }
        if reached < recorded.end {
            gaps.push(reached..recorded.end);
        }
        gaps
    }

    /// The start of `recorded`, or a later one if a sweep has deleted objects there, by its highest
    /// start marker. A marker alone hides no record.
    pub fn start_after_sweep(&self, recorded: Range<Offset>, marked_start: Offset) -> Offset {
        let swept = recorded.start..marked_start.min(recorded.end);
        match swept.is_empty() || self.gaps(swept.clone()).is_empty() {
            true => swept.start,
            false => swept.end,
        }
    }

    /// The first object that may hold a record of `timestamp` or later within `offsets`. If that
    /// record lies outside them, ask again from the object's end. `Ok(None)` if there is none.
    ///
    /// # Errors
    /// The offset of a gap before any such object: the record may have been there.
    pub fn first_at_or_after(
        &self,
        timestamp: Timestamp,
        offsets: Range<Offset>,
    ) -> Result<Option<&RemoteObject>, Offset> {
        let mut reached = offsets.start;
        for object in self.covering(offsets.clone()) {
            if object.name.max_timestamp >= timestamp {
                return Ok(Some(object));
            }
            reached = object.name.end_offset;
        }
        if reached < offsets.end {
            Err(reached)
        } else {
            Ok(None)
        }
    }

    /// The objects that serve `offsets`, in order, across gaps.
    pub fn serving(&self, offsets: Range<Offset>) -> impl Iterator<Item = &RemoteObject> {
        let end = offsets.end;
        let from = move |offset: Offset| {
            let after_gap = || self.objects.get(self.begun_at(offset));
            let object = self.containing(offset).or_else(after_gap);
            object.filter(|it| it.name.base_offset.max(offset) < end)
        };
        iter::successors(from(offsets.start), move |it| from(it.name.end_offset))
    }

    /// The size of the objects that serve `recorded`.
    pub fn bytes(&self, recorded: Range<Offset>) -> u64 {
        let sizes = self.serving(recorded).map(|it| it.size);
        sizes.fold(0, u64::saturating_add)
    }
}

fn length(object: &RemoteObject) -> i64 {
    object
        .name
        .end_offset
        .distance_from(object.name.base_offset)
}

/// What a sweep may delete: the void objects, and then those that end at or below the recorded
/// `start`. The listing and the start may be old or incomplete, so any broker may sweep at any time.
pub fn deletable(listed: Vec<RemoteObject>, start: Offset) -> Vec<ObjectName> {
    let (counting, void) = split_off_void(listed);
    let expired = counting.iter().filter(|it| it.name.end_offset <= start);
    void.iter().chain(expired).map(|it| it.name).collect()
}

/// The objects that count, sorted, and the void ones.
fn split_off_void(mut objects: Vec<RemoteObject>) -> (Vec<RemoteObject>, Vec<RemoteObject>) {
    objects.sort_unstable_by_key(|it| (Reverse(it.name.leader_epoch), it.name));
    objects.dedup_by_key(|it| it.name);
    if is_planted(Canary::LowerEpochWins) {
        return split_by_lower_epoch(objects);
    }
    let mut void = Vec::new();
    let (mut epoch, mut lowest_base, mut base_of_higher) = (None, Offset::MAX, Offset::MAX);
    objects.retain(|object| {
        let name = object.name;
        if epoch.replace(name.leader_epoch) != Some(name.leader_epoch) {
            base_of_higher = lowest_base;
        }
        lowest_base = lowest_base.min(name.base_offset);
        let counts = name.end_offset <= base_of_higher;
        if !counts {
            void.push(*object);
        }
        counts
    });
    objects.sort_unstable();
    (objects, void)
}

/// The bug of [`Canary::LowerEpochWins`].
fn split_by_lower_epoch(mut objects: Vec<RemoteObject>) -> (Vec<RemoteObject>, Vec<RemoteObject>) {
    objects.sort_unstable();
    objects.iter().partition(|RemoteObject { name, .. }| {
        !objects.iter().any(|other| {
            other.name.leader_epoch < name.leader_epoch
                && other.name.offsets().contains(&name.base_offset)
        })
    })
}
