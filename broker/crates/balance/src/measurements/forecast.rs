//! When each disk will be full if every log keeps its rate until it reaches its retention. Moves
//! under way count as done, and other programs' files as constant.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use corelog_collections::DynSort;
use corelog_metadata::{DiskView, MetadataImage, SpaceView, TopicUsage};
use corelog_protocol::BrokerId;

use super::{Measurements, partitions_of};
use crate::disk::Disk;

const HORIZON: f64 = DiskView::HORIZON.as_secs_f64();
/// The most topics that are named for one disk.
const TOPICS_MAX: usize = 3;

/// A log that grows by `rate` bytes a second for `seconds`.
#[derive(Clone, Copy)]
struct Replica<'a> {
    topic: &'a str,
    size_bytes: u64,
    rate: f64,
    seconds: f64,
}

impl Measurements {
    pub(super) fn forecast(&self, image: &MetadataImage) -> SpaceView {
        let (mut replicas, mut growing) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for topic in image.topics() {
            let mut partitions = Vec::new();
            for (id, state) in partitions_of(topic) {
                partitions.extend(self.growth.get(&id).map(|it| (id.partition, *it)));
                let log = &self.logs[&id];
                let (rate, seconds) = log.trend(&topic.config).unwrap_or_default();
                let replica = Replica {
                    topic: &topic.name,
                    size_bytes: log.size_bytes,
                    rate,
                    seconds,
                };
                for broker in state.target() {
                    replicas.entry(broker).or_default().push(replica);
                }
            }
            if !partitions.is_empty() {
                growing.push((topic.name.to_string(), partitions));
            }
        }
        let disks = self.disks.iter().filter(|(id, _)| self.has_report(**id));
        let disks =
            disks.map(|(id, disk)| view(*id, disk, replicas.get(id).map_or(&[], Vec::as_slice)));
        SpaceView {
            low_percent: self.limits.low_percent,
            high_percent: self.limits.high_percent,
            disks: disks.collect(),
            growing,
        }
    }
}

/// The replicas of a topic are adjacent.
fn view(broker: BrokerId, disk: &Disk, replicas: &[Replica<'_>]) -> DiskView {
    let full_in = seconds_until_full(disk, replicas);
    let until = full_in.unwrap_or(HORIZON);
    let size = |all: &[Replica<'_>]| {
        all.iter()
            .map(|it| it.size_bytes)
            .fold(0, u64::saturating_add)
    };
    let rate = |all: &[Replica<'_>]| all.iter().map(|it| it.rate).sum::<f64>().round() as u64;
    let mut topics = Vec::from_iter(replicas.chunk_by(|one, other| one.topic == other.topic));
    topics.retain(|it| size(it) > 0);
    let mut ranked = Vec::from_iter(topics.into_iter().map(|all| {
        let added: f64 = all.iter().map(|it| it.rate * it.seconds.min(until)).sum();
        ((added as u64, size(all)), all)
    }));
    ranked.dyn_sort_by_key(|(rank, _)| Reverse(*rank));
    let topics = ranked
        .into_iter()
        .take(TOPICS_MAX)
        .map(|(_, all)| TopicUsage {
            topic: all[0].topic.to_owned(),
            size_bytes: size(all),
            bytes_per_second: rate(all),
        });
    DiskView {
        broker,
        usage: disk.usage,
        bytes_per_second: rate(replicas),
        full_in: full_in.map(Duration::from_secs_f64),
        topics: topics.collect(),
    }
}

fn seconds_until_full(disk: &Disk, replicas: &[Replica<'_>]) -> Option<f64> {
    let usage = disk.usage;
    let mut free =
        usage.free_bytes as f64 + usage.outgoing_bytes as f64 - usage.incoming_bytes as f64;
    if disk.is_exhausted() || free <= 0.0 {
        return Some(0.0);
    }
    let mut growing = Vec::from_iter(replicas.iter().filter(|it| it.rate > 0.0));
    growing.dyn_sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
    let mut rate: f64 = growing.iter().map(|it| it.rate).sum();
    // Either the disk fills before the next log reaches its retention, or that log drops out.
    for next in growing {
        let (full_in, seconds) = (free / rate, next.seconds.min(HORIZON));
        if (0.0..=seconds).contains(&full_in) {
            return Some(full_in);
        }
        free -= next.rate * seconds;
        rate -= next.rate;
    }
    None
}
