//! Determines which partitions are affected by holes in a journal. No I/O.
//!
//! Every journal write after the checkpoint and up to the last known fsync must be intact. A
//! corrupt or missing one may have held acknowledged records, so the partitions of its entries are
//! suspect. If its entries are unreadable, every partition that the shard may have owned is
//! unverified until a later entry continues exactly at its replay position.

use std::collections::{BTreeMap, BTreeSet};

use corelog_types::TopicPartition;

use crate::canary::{Canary, is_planted};
use crate::journal::{ScannedBody, ScannedGroup};

/// Consecutive fsynced groups that are corrupt or missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hole {
    pub first: u64,
    pub last: u64,
    /// The partitions of the readable entries.
    named: BTreeSet<TopicPartition>,
    /// Whether `named` is complete.
    all_named: bool,
    /// A description for messages.
    problem: String,
}

/// Finds the holes after `covered` and up to `flushed`, in order. `groups` is sorted by sequence.
/// `journal` and `place` describe the journal and a group's location for messages.
pub fn find_holes(
    groups: &[ScannedGroup],
    covered: u64,
    flushed: u64,
    journal: &str,
    place: impl Fn(&ScannedGroup) -> String,
) -> Vec<Hole> {
    let mut holes = Vec::new();
    let mut next = covered + 1;
    let missing_before = |next: u64, sequence: u64, holes: &mut Vec<Hole>| {
        if next < sequence && !is_planted(Canary::MissingGroupsIgnored) {
            holes.push(Hole {
                first: next,
                last: sequence - 1,
                named: BTreeSet::new(),
                all_named: false,
                problem: match sequence - next {
                    1 => format!("group {next} is missing from {journal}"),
                    _ => format!(
                        "groups {next} to {} are missing from {journal}",
                        sequence - 1
                    ),
                },
            });
        }
    };
    for group in groups {
        let sequence = group.header.sequence;
        if sequence <= covered {
            continue;
        }
        if sequence > flushed {
            break;
        }
        missing_before(next, sequence, &mut holes);
        next = sequence + 1;
        if let ScannedBody::Damaged { named, all_named } = &group.body
            && !is_planted(Canary::DamagedGroupsIgnored)
        {
            holes.push(Hole {
                first: sequence,
                last: sequence,
                named: named.clone(),
                all_named: *all_named,
                problem: format!("{} is damaged", place(group)),
            });
        }
    }
    missing_before(next, flushed + 1, &mut holes);
    holes
}

/// The partitions that may have lost entries, during the replay of one journal.
pub(super) struct UnverifiedPartitions {
    /// The partitions that the journal may contain, each with its last checkpointed sequence.
    possible_partitions: BTreeMap<TopicPartition, u64>,
    open: BTreeMap<TopicPartition, String>,
}

impl UnverifiedPartitions {
    pub(super) fn new(possible_partitions: BTreeMap<TopicPartition, u64>) -> UnverifiedPartitions {
        UnverifiedPartitions {
            possible_partitions,
            open: BTreeMap::new(),
        }
    }

    /// Processes a hole. Returns the partitions that it makes suspect, with the reason.
    pub(super) fn on_hole(&mut self, hole: &Hole) -> Vec<(TopicPartition, String)> {
        let mut suspects = Vec::new();
        for (&id, _) in self
            .possible_partitions
            .iter()
            .filter(|(_, applied)| **applied < hole.last)
        {
            if hole.named.contains(&id) {
                let reason = format!(
                    "{}, which had been written and held its records",
                    hole.problem
                );
                suspects.push((id, reason));
            } else if !hole.all_named && !is_planted(Canary::UnverifiedIgnored) {
                let reason = format!(
                    "{}, which had been written and may have held its records",
                    hole.problem
                );
                self.open.entry(id).or_insert(reason);
            }
        }
        suspects
    }

    pub(super) fn is_open(&self, id: TopicPartition) -> bool {
        self.open.contains_key(&id)
    }

    /// Clears a partition for which a later entry proves that nothing is missing.
    pub(super) fn clear(&mut self, id: TopicPartition) {
        self.open.remove(&id);
    }

    /// At the end of the journal, the partitions that are still unverified, with the reason.
    pub(super) fn into_suspects(self) -> BTreeMap<TopicPartition, String> {
        self.open
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::{PartitionIndex, TopicId};

    use super::*;
    use crate::journal::format::GroupHeader;

    fn id(partition: i32) -> TopicPartition {
        TopicPartition {
            topic_id: TopicId::from_bytes([7; 16]),
            partition: PartitionIndex::new(partition),
        }
    }

    fn group(sequence: u64, body: ScannedBody) -> ScannedGroup {
        ScannedGroup {
            header: GroupHeader {
                shard: 0,
                generation: 1,
                sequence,
                flushed_sequence: 0,
                written_sequence: 0,
                salt: 2,
                body_length: 0,
                entry_count: 0,
                body_crc: 0,
            },
            body,
            file: 0,
            position: 4096 * sequence,
        }
    }

    fn damaged(named: &[i32], all_named: bool) -> ScannedBody {
        ScannedBody::Damaged {
            named: named.iter().map(|&n| id(n)).collect(),
            all_named,
        }
    }

    fn holes(groups: &[ScannedGroup], covered: u64, flushed: u64) -> Vec<Hole> {
        let place = |group: &ScannedGroup| format!("group {} of a file", group.header.sequence);
        find_holes(groups, covered, flushed, "the journal", place)
    }

    fn spans(holes: &[Hole]) -> Vec<(u64, u64)> {
        holes.iter().map(|hole| (hole.first, hole.last)).collect()
    }

    #[test]
    fn only_what_was_flushed_and_is_not_covered_must_be_there() {
        let groups = [
            group(2, damaged(&[0], true)),
            group(5, ScannedBody::Intact),
            group(6, damaged(&[1], false)),
            group(9, ScannedBody::Intact),
            group(11, damaged(&[1], false)),
        ];
        let found = holes(&groups, 3, 10);
        assert_eq!(spans(&found), [(4, 4), (6, 6), (7, 8), (10, 10)]);
        assert_eq!(
            found[2].problem,
            "groups 7 to 8 are missing from the journal"
        );
        assert_eq!(spans(&holes(&groups, 9, 9)), []);
        assert_eq!(spans(&holes(&[], 3, 5)), [(4, 5)], "a journal that is gone");
        assert_eq!(spans(&holes(&[], 0, 0)), [], "a journal that never was");
    }

    #[test]
    fn a_damaged_group_whose_entries_can_be_read_harms_only_whom_it_names() {
        let hole = &holes(&[group(1, damaged(&[1], true))], 0, 1)[0];
        let mut unverified = UnverifiedPartitions::new([(id(0), 0), (id(1), 0)].into());
        let suspects = unverified.on_hole(hole);
        assert_eq!(suspects.len(), 1);
        assert_eq!(suspects[0].0, id(1));
        assert!(suspects[0].1.contains("group 1 of a file"), "{suspects:?}");
        assert_eq!(unverified.into_suspects(), BTreeMap::new());
    }

    #[test]
    fn a_hole_that_names_no_partition_leaves_all_unverified_that_no_checkpoint_covers() {
        let hole = &holes(&[], 4, 6)[0];
        let mut unverified =
            UnverifiedPartitions::new([(id(0), 4), (id(1), 6), (id(2), 0), (id(3), 5)].into());
        assert_eq!(unverified.on_hole(hole), []);
        assert!(!unverified.is_open(id(1)), "its checkpoint holds group 6");
        assert!(unverified.is_open(id(2)));
        unverified.clear(id(2));
        let left: Vec<_> = unverified.into_suspects().into_keys().collect();
        assert_eq!(left, [id(0), id(3)]);
    }

    #[test]
    fn a_chain_of_entries_that_breaks_affects_its_partition_and_leaves_others_unverified() {
        let hole = &holes(&[group(1, damaged(&[0], false))], 0, 1)[0];
        let mut unverified = UnverifiedPartitions::new([(id(0), 0), (id(1), 0)].into());
        let suspects: Vec<_> = unverified
            .on_hole(hole)
            .into_iter()
            .map(|(id, _)| id)
            .collect();
        assert_eq!(suspects, [id(0)]);
        assert!(unverified.is_open(id(1)));
    }
}
