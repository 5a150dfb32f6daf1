//! How well partitions are replicated, by one image.

use corelog_metadata::{MetadataImage, PartitionImage, TopicImage};
use corelog_protocol::BrokerId;
use corelog_telemetry::metrics::PartitionStates;

/// The partitions of the cluster, and those of which one broker has a replica.
#[derive(Default)]
pub(super) struct Survey {
    pub all: PartitionStates,
    /// The broker has a partition that has other replicas.
    pub has_replicas: bool,
    own: PartitionStates,
    /// The broker's replicas that are not in sync. Those that a move adds do not count: nobody relies on them yet.
    behind: u64,
}

impl Survey {
    pub(super) fn of(image: &MetadataImage, broker: BrokerId) -> Self {
        let mut survey = Self::default();
        for topic in image.topics() {
            for partition in &topic.partitions {
                count(&mut survey.all, topic, partition);
                // A partition's only replica is as well as its broker.
                if partition.replicas.len() > 1 && partition.replicas.contains(&broker) {
                    survey.has_replicas = true;
                    count(&mut survey.own, topic, partition);
                    let is_in_sync = partition.in_sync_replicas.contains(&broker);
                    survey.behind += u64::from(!is_in_sync && !partition.adding.contains(&broker));
                }
            }
        }
        survey
    }

    /// What `/health` says of the broker's partitions, the gravest first.
    pub(super) fn troubles(&self) -> impl Iterator<Item = String> {
        let troubles = [
            (self.own.offline, "have no leader"),
            (
                self.own.under_min_in_sync,
                "have too few replicas in sync to take produces at acks=all",
            ),
            (
                self.own.under_replicated,
                "have replicas that are not in sync",
            ),
        ];
        let troubles = troubles.into_iter().filter(|(count, _)| *count > 0);
        troubles.map(|(count, what)| {
            format!("partitions of this broker that {what}: {count}; `corelog cluster describe` says why")
        })
    }

    /// Why the next broker should not be stopped yet.
    pub(super) fn lag(&self) -> Option<String> {
        (self.behind > 0).then(|| {
            format!(
                "replicas of this broker that are not in sync: {}",
                self.behind
            )
        })
    }
}

/// A partition without a leader counts as offline only. One below the minimum is under-replicated too, as in Kafka.
fn count(states: &mut PartitionStates, topic: &TopicImage, partition: &PartitionImage) {
    let in_sync = partition.in_sync_replicas.len();
    states.reassigning += u64::from(partition.is_reassigned());
    states.recovering += u64::from(partition.recovering_since.is_some());
    if partition.leader.is_none() {
        states.offline += 1;
        return;
    }
    states.under_min_in_sync += u64::from(in_sync < topic.min_in_sync(partition));
    states.under_replicated += u64::from(in_sync < partition.replication_factor());
}
