//! A replica in quarantine still gives its intact batches to the repair of another.

use std::ops::Range;

use corelog_protocol::Offset;
use corelog_protocol::record::split_batches;
use corelog_runtime::Simulator;

use super::{EPOCH, Replicas, config, path, record, run};
use crate::{QuarantineReason, RepairBatches, Scrub};

/// The directory of replica 1.
const DIR: &str = "topic-1";

impl Replicas {
    async fn quarantine(&self, why: QuarantineReason) {
        let moved = self.rig.shard.set_aside(self.log(1).id(), DIR, why);
        moved.await.unwrap();
    }

    async fn read_damaged(&self, offsets: Range<Offset>) -> Option<RepairBatches> {
        let (shard, id) = (&self.rig.shard, self.log(1).id());
        shard.read_damaged_for_repair(id, DIR, offsets).await
    }
}

fn only(offset: i64) -> Range<Offset> {
    Offset::new(offset)..Offset::new(offset + 1)
}

#[test]
fn a_replica_in_quarantine_repairs_another() {
    run(&mut Simulator::new(1), &config(), async |replicas| {
        let written = replicas.fill().await;
        for (replica, offset) in [(0, 11), (0, 7), (0, 6), (0, 0), (1, 5), (1, 1)] {
            replicas.flip(replica, offset, 100, 0);
        }
        replicas.quarantine(QuarantineReason::Damaged).await;
        let fetch = async |_, offsets| replicas.read_damaged(offsets).await;
        let repaired = replicas.log(0).repair_segment(Offset::ZERO, 1, fetch);
        assert!(repaired.await.unwrap());
        assert!(replicas.file(0) == written);
    });
}

/// Scenario: the replica is in quarantine because it had another partition's segment, with batches of
/// the same sizes. No `.checksums` file tells them apart.
#[test]
fn the_batches_of_another_log_in_quarantine_are_not_taken() {
    run(&mut Simulator::new(9), &config(), async |replicas| {
        for (replica, keys) in [(0, 0..5), (1, 5..10)] {
            let batches = Vec::from_iter(keys.map(|key| record(key, 1, None)));
            replicas.append_to(replica, &batches, EPOCH).await;
        }
        replicas.settle(true).await;
        let checksums = path(0, 0).with_extension("checksums");
        replicas.disk.lose(&checksums).unwrap();
        replicas.flip(0, 2, 100, 0);
        let corrupt = replicas.file(0);
        replicas.quarantine(QuarantineReason::Damaged).await;
        let fetch = async |_, offsets| replicas.read_damaged(offsets).await;
        let repaired = replicas.log(0).repair_segment(Offset::ZERO, 1, fetch);
        assert!(repaired.await.is_err());
        assert!(replicas.file(0) == corrupt);
    });
}

#[test]
fn a_flip_in_a_header_costs_only_that_batch_and_moves_none() {
    // The base offset grows, shrinks and leaves the segment. Then the length, the magic and the CRC.
    let flips = [(7, 1), (7, 3), (2, 0), (11, 0), (10, 4), (16, 0), (18, 0)];
    for (byte, bit) in flips {
        run(&mut Simulator::new(2), &config(), async |replicas| {
            let written = replicas.fill().await;
            replicas.flip(1, 8, byte, bit);
            replicas.quarantine(QuarantineReason::Damaged).await;
            for batch in split_batches(&written).map(Result::unwrap) {
                let offset = batch.base_offset().get();
                let read = replicas.read_damaged(only(offset)).await;
                let read = read.as_ref().map(|it| (&it.batches[..], &it.aborted));
                let expected = (offset != 8).then_some((batch.bytes(), &None));
                assert!(read == expected, "offset {offset}, byte {byte}, bit {bit}");
            }
        });
    }
}

#[test]
fn a_batch_is_found_in_a_segment_of_many_reads() {
    run(&mut Simulator::new(3), &config(), async |replicas| {
        let batches = Vec::from_iter((0..=u8::MAX).map(|key| record(key, 1, None)));
        replicas.add_segment(&batches).await;
        let written = replicas.file(1);
        assert!(written.len() > 2 * super::small_options().read_bytes);
        replicas.quarantine(QuarantineReason::Damaged).await;
        for batch in split_batches(&written).map(Result::unwrap).step_by(15) {
            let read = replicas.read_damaged(only(batch.base_offset().get())).await;
            assert!(read.unwrap().batches == batch.bytes());
        }
        assert_eq!(replicas.read_damaged(only(256)).await, None);
    });
}

#[test]
fn neither_a_diverged_replica_nor_another_topic_is_a_source() {
    run(&mut Simulator::new(4), &config(), async |replicas| {
        replicas.fill().await;
        replicas.quarantine(QuarantineReason::Diverged).await;
        assert_eq!(replicas.read_damaged(only(0)).await, None);
    });
    run(&mut Simulator::new(4), &config(), async |replicas| {
        replicas.fill().await;
        replicas.quarantine(QuarantineReason::Damaged).await;
        let mut id = replicas.log(1).id();
        id.topic_id = "AAAAAAAAAAAAAAAAAAAJCQ".parse().unwrap();
        let read = replicas.rig.shard.read_damaged_for_repair(id, DIR, only(0));
        assert_eq!(read.await, None);
    });
}
