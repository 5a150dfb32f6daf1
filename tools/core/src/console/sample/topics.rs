//! The sizes and rates of topics. A rate is a difference of high watermarks, so it counts
//! transaction markers too.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_client::{
    BrokerId, Offset, PartitionReplicas, ReplicaLog, Replicas, TieredTopic, TopicId,
    TopicPartition, TopicReplicas,
};
use corelog_collections::InsertAll;

use crate::replicas::records_between;
use crate::tiers::Tiers;

pub type Topics = BTreeMap<Arc<str>, Topic>;

pub struct Topic {
    id: TopicId,
    pub internal: bool,
    pub replication_factor: usize,
    pub under_replicated: usize,
    /// Partitions of which no leader has reported a log.
    pub offline: usize,
    pub size_bytes: Option<u64>,
    pub rate: Option<f64>,
    /// By index.
    pub partitions: Vec<Partition>,
}

pub struct Partition {
    pub leader: Option<BrokerId>,
    /// The leader's log. It starts where readers can, which may be in the object store.
    pub log: Option<ReplicaLog>,
    /// Only of a tiered topic.
    pub tiers: Option<Tiers>,
    pub rate: Option<f64>,
    /// Created since the first sample, and not yet seen often enough to have a rate.
    is_new: bool,
}

pub(super) fn of(replicas: &Replicas, previous: Option<&Topics>, seconds: f64) -> Topics {
    let topics = replicas.topics.iter().map(|topic| {
        let name = topic.name.as_str();
        (name.into(), Topic::new(topic, previous, seconds))
    });
    topics.insert_all()
}

pub(super) fn add_tiers<'a>(topics: &mut Topics, tiered: impl Iterator<Item = &'a TieredTopic>) {
    for remote in tiered {
        let topic = topics
            .get_mut(remote.name.as_str())
            .filter(|it| it.id == remote.id);
        let partitions = topic.into_iter().flat_map(|it| &mut it.partitions);
        for (index, partition) in (0..).zip(partitions) {
            let tiers = Tiers::new(remote, index, partition.log);
            if let Some((log, start)) = partition.log.as_mut().zip(tiers.remote_start_offset) {
                log.log_start_offset = Offset::new(start);
            }
            partition.tiers = Some(tiers);
        }
    }
}

pub fn find<'a>(topics: &'a Topics, partition: &TopicPartition) -> Option<&'a Partition> {
    let index = usize::try_from(partition.partition.get()).ok()?;
    topics.get(&partition.topic)?.partitions.get(index)
}

/// Unknown if a leader is silent. New partitions, and those without a leader, are left out.
pub(super) fn total_rate<'a>(partitions: impl Iterator<Item = &'a Partition>) -> Option<f64> {
    let mut led = partitions.filter(|it| it.leader.is_some() && !it.is_new);
    led.try_fold(0.0, |total, it| Some(total + it.rate?))
}

impl Topic {
    fn new(topic: &TopicReplicas, previous: Option<&Topics>, seconds: f64) -> Self {
        let before = previous.and_then(|it| it.get(topic.name.as_str()));
        let before = before.filter(|it| it.id == topic.id);
        let states = topic.partitions.iter();
        let partitions = Vec::from_iter(states.clone().enumerate().map(|(index, state)| {
            let before = before.and_then(|it| it.partitions.get(index));
            let is_new = before.map_or(previous.is_some(), |it| it.is_new && it.log.is_none());
            Partition::new(state, before.and_then(|it| it.log), seconds, is_new)
        }));
        let is_behind = |state: &&PartitionReplicas| {
            let mut replicas = state.replicas.iter();
            replicas.any(|it| !state.in_sync.contains(it) && !state.adding.contains(it))
        };
        let factors = states
            .clone()
            .map(|it| it.replicas.len().saturating_sub(it.adding.len()));
        let has_rate = partitions.iter().any(|it| it.rate.is_some());
        Self {
            id: topic.id,
            internal: topic.internal,
            replication_factor: factors.max().unwrap_or(0),
            under_replicated: states.filter(is_behind).count(),
            offline: partitions.iter().filter(|it| it.log.is_none()).count(),
            size_bytes: partitions.iter().map(|it| Some(it.log?.size_bytes)).sum(),
            rate: total_rate(partitions.iter()).filter(|_| has_rate),
            partitions,
        }
    }
}

impl Partition {
    fn new(
        state: &PartitionReplicas,
        before: Option<ReplicaLog>,
        seconds: f64,
        is_new: bool,
    ) -> Self {
        let leader = state.leader;
        let log = state
            .logs
            .iter()
            .find(|it| Some(it.broker) == leader)
            .copied();
        let rate = before.zip(log).map(|(before, log)| {
            records_between(before.high_watermark, log.high_watermark) as f64 / seconds
        });
        Self {
            leader,
            log,
            tiers: None,
            rate,
            is_new,
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_client::{ErrorCode, LeaderEpoch, PartitionIndex};

    use super::*;

    /// `end` is `None` if the leader has reported no log.
    fn partition(end: Option<i64>) -> PartitionReplicas {
        let broker = BrokerId::new(1);
        let log = end.map(Offset::new).map(|end| ReplicaLog {
            broker,
            log_start_offset: Offset::ZERO,
            high_watermark: end,
            log_end_offset: end,
            last_epoch: None,
            size_bytes: 0,
        });
        PartitionReplicas {
            index: PartitionIndex::ZERO,
            leader: Some(broker),
            leader_epoch: LeaderEpoch::ZERO,
            min_in_sync: 1,
            replicas: vec![broker],
            in_sync: vec![broker],
            logs: Vec::from_iter(log),
            eligible: vec![],
            adding: vec![],
            removing: vec![],
            last_known_leader: None,
            successor: None,
            recovering_since: None,
        }
    }

    #[test]
    fn a_silent_leader_makes_a_rate_unknown_but_a_new_partition_does_not() {
        let mut previous = None;
        for (ends, rate) in [
            (vec![Some(0)], None),
            (vec![Some(10), None], Some(5.0)),
            (vec![Some(20), Some(100)], Some(5.0)),
            (vec![Some(30), Some(104)], Some(7.0)),
            (vec![Some(40), None], None),
        ] {
            let replicas = TopicReplicas {
                error: ErrorCode::None,
                name: "orders".to_owned(),
                id: TopicId::ZERO,
                internal: false,
                throttled: false,
                partitions: ends.into_iter().map(partition).collect(),
            };
            let topic = Topic::new(&replicas, previous.as_ref(), 2.0);
            assert_eq!(topic.rate, rate);
            previous = Some(Topics::from([("orders".into(), topic)]));
        }
    }
}
