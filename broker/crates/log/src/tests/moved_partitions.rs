//! Recovery of a partition that has moved between shards, so that the journal of a shard that has
//! given it up still has its entries.

use corelog_protocol::{Durability, ShardId};
use corelog_runtime::Simulator;

use super::shared_disk::{append, configs};
use crate::checkpoint::format::Checkpoint;
use crate::testing::rig::{
    batch, known, partition, recover_on, small_options, start_shards, storage, synced,
};
use crate::{PartitionStart, ShardFile};

/// A shard's checkpoint at the crash.
#[derive(Clone, Copy, Debug)]
enum Listing {
    /// It has the partition with this many records.
    At(usize),
    Omitted,
    Missing,
}

/// One of two shards journals three records. Returns how many are recovered with these checkpoints of
/// that shard and the other, or `None` if the partition is suspect.
fn recovered_end(writer: usize, old: Listing, new: Listing) -> Option<i64> {
    let mut simulator = Simulator::new(1);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    let id = partition(i32::try_from(writer).unwrap());
    let path = |shard: usize| ShardFile::Checkpoint.path(ShardId::new(shard as u16));
    let checkpoints = simulator.run(async {
        let configs = configs(Durability::Sync, 2);
        let rig = start_shards(2, storage.clone(), small_options(), &configs).await;
        let (shard, log) = (rig.shards().nth(writer).unwrap(), &rig.logs[&writer]);
        let mut checkpoints = Vec::new();
        for _ in 0..3 {
            append(log, &batch(&[vec![7; 1_000]], 1)).await;
            synced(log).await;
            shard.checkpoint_now().await.unwrap();
            checkpoints.push(disk.contents(&path(writer)).unwrap());
        }
        checkpoints
    });
    simulator.crash();
    let at = |records: usize| Checkpoint::decode(&checkpoints[records - 1]).unwrap();
    for (shard, listing) in [(writer, old), (1 - writer, new)] {
        // The checkpoints of a move cover no further group.
        let mut checkpoint = Checkpoint {
            covered_sequence: 0,
            partitions: [].into(),
            ..at(3)
        };
        if shard != writer {
            checkpoint.flushed_sequence = 0;
        }
        match listing {
            Listing::At(records) => {
                let start = at(records).partitions[&id].clone();
                let start = PartitionStart {
                    applied_sequence: start.applied_sequence.min(checkpoint.flushed_sequence),
                    ..start
                };
                checkpoint.partitions.insert(id, start);
            }
            Listing::Omitted => {}
            Listing::Missing => continue,
        }
        disk.put(&path(shard), &checkpoint.encode()).unwrap();
    }
    let recovered = simulator.run(async { recover_on(2, &storage, &known(2)).await.unwrap() });
    let start = recovered.partitions.get(&id);
    assert_eq!(recovered.suspects.len(), usize::from(start.is_none()));
    start.map(|it| it.next_offset.get())
}

#[test]
fn a_partition_is_replayed_from_the_shard_that_has_it_last() {
    use Listing::{At, Missing, Omitted};
    for (old, new, end, story) in [
        (At(1), Missing, Some(3), "it has not moved"),
        (At(1), At(3), Some(3), "both shards list it"),
        (Omitted, At(3), Some(3), "it has moved"),
        (Omitted, At(1), Some(1), "the new shard has truncated it"),
        (At(1), At(1), Some(3), "a stale checkpoint lists it too"),
        (At(2), At(1), Some(3), "an even older one does"),
        (Omitted, Missing, None, "its new checkpoint is lost"),
        (Omitted, Omitted, None, "its new checkpoint is stale"),
    ] {
        for writer in [0, 1] {
            assert_eq!(recovered_end(writer, old, new), end, "{story}");
        }
    }
}
