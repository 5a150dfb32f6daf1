//! The sizes of disks and partitions, and the partitions' traffic and growth, from the brokers'
//! reports.
//!
//! Brokers report byte counters, and the average is taken here. So it survives a broker's restart,
//! and follows a partition from leader to leader.

mod disks;
mod forecast;
mod growth;
mod traffic;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use corelog_metadata::{
    DiskSpace, LoadReport, MetadataImage, PartitionImage, ReplicaLoad, SpaceView, TopicImage,
};
use corelog_protocol::BrokerId;
use corelog_types::TopicPartition;

use self::growth::LogGrowth;
pub(crate) use self::growth::growth_of_new_log;
use self::traffic::Traffic;
use crate::cluster::Partition;
use crate::disk::{Disk, DiskLimits};
use crate::settings::BalanceSettings;

/// No file system compresses more, so a report with more bytes of logs for each of its disk is absurd.
const COMPRESSION_MAX: u128 = 1_000;

/// What the active controller has learned from all reports of its term.
#[derive(Default, Debug)]
pub struct Measurements {
    /// The image that the last reports reflect.
    image: Option<Arc<MetadataImage>>,
    pub(crate) limits: DiskLimits,
    /// Each broker's latest usable report.
    brokers: BTreeMap<BrokerId, Measured>,
    /// When the reports of the last round arrived.
    at: Option<Duration>,
    traffic: BTreeMap<TopicPartition, Traffic>,
    /// The time since the first reports.
    seconds: f64,
    logs: BTreeMap<TopicPartition, LogGrowth>,
    /// The bytes that plans keep free for each replica of these partitions.
    growth: BTreeMap<TopicPartition, u64>,
    /// With the assignments of `image`.
    disks: BTreeMap<BrokerId, Disk>,
    view: Option<SpaceView>,
}

#[derive(Clone, Debug)]
struct Measured {
    /// It is from the last round.
    is_current: bool,
    disk: DiskSpace,
    is_full: bool,
    replicas: Arc<BTreeMap<TopicPartition, ReplicaLoad>>,
}

impl Measurements {
    /// Adds a round's reports, except for absurd ones. They must reflect `image`, or a later one.
    #[must_use]
    pub fn with(
        &self,
        image: &Arc<MetadataImage>,
        reports: &BTreeMap<BrokerId, LoadReport>,
        settings: &BalanceSettings,
        now: Duration,
    ) -> Self {
        let limits = settings.disk_limits;
        let elapsed = self.at.map_or(0.0, |at| (now - at).as_secs_f64());
        let mut bytes = BTreeMap::<TopicPartition, f64>::new();
        let mut brokers = BTreeMap::new();
        for &broker in image.brokers.keys() {
            let last = self.brokers.get(&broker);
            let was_full = last.is_some_and(|it| it.is_full);
            let report = reports.get(&broker);
            let Some(measured) = report.and_then(|it| Measured::of(it, was_full, limits)) else {
                let outdated = |it: &Measured| Measured {
                    is_current: false,
                    ..it.clone()
                };
                brokers.extend(last.map(|it| (broker, outdated(it))));
                continue;
            };
            for (id, replica) in measured.replicas.iter() {
                // A counter begins anew when its replica is opened.
                let before = last.and_then(|it| it.replicas.get(id));
                let more = before.map(|it| replica.traffic_bytes.saturating_sub(it.traffic_bytes));
                *bytes.entry(*id).or_default() += more.unwrap_or(0) as f64;
            }
            brokers.insert(broker, measured);
        }
        let mut next = Self {
            image: Some(Arc::clone(image)),
            limits,
            brokers,
            at: Some(now),
            traffic: self.traffic_after(image, &bytes, elapsed),
            seconds: self.seconds + elapsed,
            ..Self::default()
        };
        next.logs = next.logs_after(&self.logs, image, now);
        next.growth = next.growth_to_plan_for(image);
        next.disks = next.count_disks(image);
        next.view = Some(next.forecast(image));
        next
    }

    /// The image that the last reports reflect. `None` before the first.
    pub fn image(&self) -> Option<&Arc<MetadataImage>> {
        self.image.as_ref()
    }

    pub fn view(&self) -> Option<&SpaceView> {
        self.view.as_ref()
    }

    /// Whether the broker's last report was neither missing nor absurd.
    pub(crate) fn has_report(&self, broker: BrokerId) -> bool {
        self.current(broker).is_some()
    }

    /// The planner's input for a partition that may move.
    pub(crate) fn partition(
        &self,
        id: TopicPartition,
        topic: &TopicImage,
        state: &PartitionImage,
    ) -> Partition {
        let traffic = self.traffic.get(&id).copied().unwrap_or_default();
        Partition {
            replicas: state.target().collect(),
            in_sync: state.in_sync_replicas.clone(),
            slot: state.slot(),
            adding: state.adding.clone(),
            min_in_sync: state
                .target()
                .count()
                .min(topic.config.min_insync_replicas.into()),
            size_bytes: self.size_bytes(id),
            growth_bytes: self.growth_bytes(id, topic),
            traffic: traffic.lasting.bytes_per_second(),
            recent_traffic: traffic.recent.bytes_per_second(),
            ..Partition::new(Arc::clone(&topic.name), id, &[])
        }
    }

    /// The bytes a second that clients have lately produced and fetched, and the produced part.
    pub(crate) fn recent_traffic(&self, id: TopicPartition) -> (f64, f64) {
        let traffic = self.traffic.get(&id);
        let traffic = traffic.map_or(0.0, |it| it.recent.bytes_per_second() as f64);
        let appended = self.logs.get(&id).map_or(0.0, LogGrowth::append_rate);
        (traffic, appended.min(traffic))
    }

    /// The recent traffic of all partitions.
    pub(crate) fn total_traffic(&self) -> f64 {
        let all = self.traffic.values();
        all.map(|it| it.recent.bytes_per_second() as f64).sum()
    }

    /// The last known size of the partition's log.
    fn size_bytes(&self, id: TopicPartition) -> u64 {
        self.logs.get(&id).map_or(0, |it| it.size_bytes)
    }

    pub(crate) fn replica(&self, broker: BrokerId, id: TopicPartition) -> Option<&ReplicaLoad> {
        self.current(broker)?.replicas.get(&id)
    }

    fn current(&self, broker: BrokerId) -> Option<&Measured> {
        self.brokers.get(&broker).filter(|it| it.is_current)
    }

    /// Traffic is known from the second round on.
    pub(crate) fn has_traffic(&self) -> bool {
        self.seconds > 0.0
    }

    /// The averages after `seconds` more, in which the partitions had these `bytes`.
    fn traffic_after(
        &self,
        image: &MetadataImage,
        bytes: &BTreeMap<TopicPartition, f64>,
        seconds: f64,
    ) -> BTreeMap<TopicPartition, Traffic> {
        let partitions = image.topics_by_id().flat_map(|it| partitions_of(it));
        let averages = partitions.map(|(id, state)| {
            let known = self.traffic.get(&id).copied();
            let mut traffic = known.unwrap_or_else(|| Traffic::created_after(self.seconds));
            // Without an earlier counter of the leader, the traffic is unknown rather than zero.
            let leader = state.leader.and_then(|it| self.brokers.get(&it));
            if leader.is_some_and(|it| it.replicas.contains_key(&id)) {
                traffic.add(bytes.get(&id).copied().unwrap_or(0.0), seconds);
            }
            (id, traffic)
        });
        averages.collect()
    }
}

impl Measured {
    /// `None` if the report is absurd.
    fn of(report: &LoadReport, was_full: bool, limits: DiskLimits) -> Option<Self> {
        let disk = report.disk?;
        let total = u128::from(disk.used_bytes.checked_add(disk.free_bytes)?);
        let (mut replicas, mut held) = (BTreeMap::<_, ReplicaLoad>::new(), 0);
        for (topic_id, loads) in &report.topics {
            for load in loads {
                held += u128::from(load.size_bytes);
                let id = TopicPartition {
                    topic_id: *topic_id,
                    partition: load.partition,
                };
                let known = replicas.entry(id);
                known.and_modify(|it| it.merge(load)).or_insert(*load);
            }
        }
        let percent = match was_full {
            true => limits.low_percent,
            false => limits.high_percent,
        };
        (total > 0 && held <= total * COMPRESSION_MAX).then(|| Self {
            is_current: true,
            disk,
            is_full: u128::from(disk.used_bytes) * 100 > total * u128::from(percent),
            replicas: Arc::new(replicas),
        })
    }
}

pub(crate) fn partitions_of(
    topic: &TopicImage,
) -> impl Iterator<Item = (TopicPartition, &PartitionImage)> {
    let topic_id = topic.id;
    let partitions = topic.indexed_partitions();
    partitions.map(move |(partition, state)| {
        (
            TopicPartition {
                topic_id,
                partition,
            },
            state,
        )
    })
}
