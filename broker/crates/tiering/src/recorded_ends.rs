//! Finds a partition's remote end offset in the metadata snapshots in the object store. That offset
//! only rises, so a snapshot with a higher one proves that the cluster's metadata was rolled back.

use corelog_backup::ClusterStore;
use corelog_objects::{ErrorKind, ObjectStore};
use corelog_protocol::{Offset, PartitionIndex};
use corelog_remote::{ClusterPrefix, ClusterSnapshot, LogId};
use corelog_runtime::beside;

use crate::failure::Failure;

/// Bytes may be damaged on their way, so a snapshot is passed over only the second time.
const ATTEMPTS: usize = 2;

/// An end beyond `recorded` that a snapshot has. It looks behind the snapshots with lower ends,
/// because a controller that has gone back writes such ones after a while. But if the store
/// `was_taken_over`, the operator has given up what lies behind those.
pub(crate) async fn later_end(
    objects: &ObjectStore,
    cluster: ClusterPrefix,
    (log_id, partition): (LogId, PartitionIndex),
    recorded: Offset,
    was_taken_over: bool,
) -> Result<Option<Offset>, Failure> {
    let files = ClusterStore::new(objects.clone(), cluster.clone());
    for offset in files.snapshot_offsets().await?.into_iter().rev() {
        for _ in 0..ATTEMPTS {
            let key = cluster.snapshot(offset);
            let bytes = match objects.get(&key, ClusterSnapshot::BYTES_MAX).await {
                Err(error) if error.kind() == ErrorKind::NotFound => break,
                bytes => bytes?,
            };
            let end_in = move |snapshot: ClusterSnapshot| {
                let topic = snapshot.topics.iter().find(|it| it.log_id == Some(log_id));
                Some(topic?.ranges.get(&partition)?.end)
            };
            match beside(move || ClusterSnapshot::parse(&bytes, &key).map(end_in)).await? {
                Ok(end) if end > Some(recorded) => return Ok(end),
                Ok(end) if end < Some(recorded) && was_taken_over => return Ok(None),
                Ok(_) => break,
                Err(_) => {}
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_objects::SimulatedStore;
    use corelog_protocol::TopicId;
    use corelog_remote::SnapshotTopic;
    use corelog_runtime::sim::Simulator;

    use super::*;

    /// With 20 recorded for log 1, and snapshots of these logs and ends, the oldest first.
    async fn found_in(snapshots: &[(u64, i64)]) -> Option<i64> {
        let objects = ObjectStore::from(SimulatedStore::new(0));
        for (metadata_offset, &(log_id, end)) in (0..).zip(snapshots) {
            let topic = SnapshotTopic {
                name: "orders".to_owned(),
                id: TopicId::from_bytes([1; 16]),
                partitions: 1,
                replication_factor: 3,
                settings: [].into(),
                inherited: [].into(),
                log_id: Some(LogId(log_id)),
                ranges: [(PartitionIndex::ZERO, Offset::ZERO..Offset::new(end))].into(),
            };
            let snapshot = ClusterSnapshot {
                cluster_id: "own".to_owned(),
                metadata_offset,
                written_at_ms: 0,
                topics: vec![topic],
                dropped_logs: Vec::new(),
            };
            let (key, bytes) = (snapshot.key(), snapshot.encode());
            objects.put(&key, vec![bytes]).await.unwrap();
        }
        let (cluster, log) = (ClusterPrefix::new("own"), (LogId(1), PartitionIndex::ZERO));
        let found = later_end(&objects, cluster, log, Offset::new(20), false).await;
        found.unwrap().map(Offset::get)
    }

    #[test]
    fn only_a_later_end_of_the_same_log_proves_that_the_metadata_has_gone_back() {
        Simulator::new(0).run(async {
            assert_eq!(found_in(&[]).await, None);
            assert_eq!(found_in(&[(1, 10), (1, 20)]).await, None);
            assert_eq!(found_in(&[(2, 90)]).await, None);
            assert_eq!(found_in(&[(1, 20), (1, 90)]).await, Some(90));
            assert_eq!(found_in(&[(1, 90), (1, 10), (1, 20)]).await, Some(90));
        });
    }
}
