//! Tracks corrupted disks. One must cause no data loss. With several, a partition may lose records,
//! provided that the loss is reported.

use std::collections::{BTreeMap, BTreeSet};

use corelog_protocol::Offset;

use super::super::plan::Node;
use super::{Model, Place, ensure};

#[derive(Default)]
pub(crate) struct BadDisks {
    nodes: BTreeSet<Node>,
    /// The offsets at which the final reads got stuck.
    unreadable_from: BTreeMap<Place, Offset>,
}

impl BadDisks {
    pub(crate) fn has_lied(&self, node: Node) -> bool {
        self.nodes.contains(&node)
    }

    pub(crate) fn are_several(&self) -> bool {
        self.nodes.len() > 1
    }

    pub(super) fn is_one_of_several(&self, node: Node) -> bool {
        self.are_several() && self.has_lied(node)
    }

    pub(crate) fn cannot_be_read(&mut self, place: Place, from: Offset) {
        self.unreadable_from.insert(place, from);
    }

    pub(super) fn is_unreadable(&self, place: Place, offset: Offset) -> bool {
        (self.unreadable_from.get(&place)).is_some_and(|from| offset >= *from)
    }
}

impl Model {
    pub(crate) fn lied(&mut self, node: Node) {
        self.bad_disks.nodes.insert(node);
    }

    /// Checks that a log start offset given to a consumer skips only deleted records.
    pub(crate) fn told_start(&self, place: Place, start: Offset) -> Result<(), String> {
        let partition = &self.partitions.0[&place];
        ensure!(
            start <= partition.doomed_below || partition.is_compacted || !partition.is_unbroken(),
            "a reader skips records: {} begins at {start}, and was deleted below {} at most",
            partition.name,
            partition.doomed_below
        );
        Ok(())
    }

    /// Whether a leader took over without all committed records, or the partition cannot be read to
    /// its end.
    pub(crate) fn is_short(&self, place: Place) -> bool {
        self.breaks(place) > 0 || self.bad_disks.unreadable_from.contains_key(&place)
    }

    /// The number of leaders that took over with possible data loss.
    pub(crate) fn breaks(&self, place: Place) -> usize {
        self.partitions.0[&place].history.breaks.len()
    }

    pub(crate) fn was_recovering(&self, place: Place) -> bool {
        !self.partitions.0[&place].recoveries.is_empty()
    }
}
