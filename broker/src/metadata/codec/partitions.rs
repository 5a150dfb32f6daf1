//! The bytes of partitions, and of changes to them.

use corelog_protocol::{BrokerId, LeaderEpoch, PartitionIndex};

use super::RecordError;
use crate::metadata::fields::{Reader, Writer};
use crate::metadata::{PartitionChange, PartitionImage};

/// Bits that say which fields a change holds.
const LEADER: u8 = 1;
const REPLICAS: u8 = 2;
const IN_SYNC: u8 = 4;

pub(super) fn write_partitions(partitions: &[PartitionImage], out: &mut Writer<'_>) {
    out.count(partitions.len());
    for partition in partitions {
        out.i32(BrokerId::to_sentinel(partition.leader));
        out.i32(partition.leader_epoch.get());
        out.i32(partition.partition_epoch);
        out.brokers(&partition.replicas);
        out.brokers(&partition.in_sync_replicas);
    }
}

pub(super) fn read_partitions(body: &mut Reader<'_>) -> Result<Vec<PartitionImage>, RecordError> {
    // A partition takes at least its three numbers and two counts.
    let count = body.count("number of partitions", 20)?;
    let mut partitions = Vec::with_capacity(count);
    for _ in 0..count {
        partitions.push(read_partition(body)?);
    }
    Ok(partitions)
}

pub(super) fn read_partition_index(
    what: &'static str,
    body: &mut Reader<'_>,
) -> Result<PartitionIndex, RecordError> {
    let index = body.i32(what)?;
    let out_of_range = |_| RecordError::OutOfRange {
        what,
        found: index.into(),
    };
    PartitionIndex::try_from(index).map_err(out_of_range)
}

pub(super) fn read_leader_epoch(body: &mut Reader<'_>) -> Result<LeaderEpoch, RecordError> {
    let epoch = body.i32("leader epoch")?;
    let out_of_range = |_| RecordError::OutOfRange {
        what: "leader epoch",
        found: epoch.into(),
    };
    LeaderEpoch::try_from(epoch).map_err(out_of_range)
}

fn read_partition(body: &mut Reader<'_>) -> Result<PartitionImage, RecordError> {
    let leader = BrokerId::from_sentinel(body.i32("leader")?);
    Ok(PartitionImage {
        leader,
        leader_epoch: read_leader_epoch(body)?,
        partition_epoch: body.i32("partition epoch")?,
        replicas: body.brokers("replicas")?,
        in_sync_replicas: body.brokers("in-sync replicas")?,
    })
}

pub(super) fn write_changes(changes: &[PartitionChange], out: &mut Writer<'_>) {
    out.count(changes.len());
    for change in changes {
        let bit = |is_there, bit| if is_there { bit } else { 0 };
        out.i32(change.partition.get());
        out.u8(bit(change.leader.is_some(), LEADER)
            | bit(change.replicas.is_some(), REPLICAS)
            | bit(change.in_sync_replicas.is_some(), IN_SYNC));
        if let Some(leader) = change.leader {
            out.i32(BrokerId::to_sentinel(leader));
        }
        for brokers in change.replicas.iter().chain(&change.in_sync_replicas) {
            out.brokers(brokers);
        }
    }
}

pub(super) fn read_changes(body: &mut Reader<'_>) -> Result<Vec<PartitionChange>, RecordError> {
    let count = body.count("number of partitions", 5)?;
    (0..count).map(|_| read_change(body)).collect()
}

fn read_change(body: &mut Reader<'_>) -> Result<PartitionChange, RecordError> {
    let partition = read_partition_index("partition", body)?;
    let fields = body.u8("list of fields")?;
    if fields & !(LEADER | REPLICAS | IN_SYNC) != 0 {
        return Err(RecordError::OutOfRange {
            what: "list of fields",
            found: fields.into(),
        });
    }
    let leader = (fields & LEADER != 0).then(|| body.i32("leader"));
    let leader = leader.transpose()?.map(BrokerId::from_sentinel);
    let mut brokers = |bit, what| (fields & bit != 0).then(|| body.brokers(what)).transpose();
    Ok(PartitionChange {
        partition,
        leader,
        replicas: brokers(REPLICAS, "replicas")?,
        in_sync_replicas: brokers(IN_SYNC, "in-sync replicas")?,
    })
}
