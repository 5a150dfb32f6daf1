//! Which broker gets a new partition.
//!
//! A topic's partitions spread evenly over the live brokers. Where they cannot be quite even, the racks that hold
//! fewest of the topic come first, and then the brokers that hold fewest of all topics.
//!
//! A broker's partitions follow each other. They go round its shards by their index ([`shard_of`]): dealt in turn
//! to three brokers of three shards, all that a broker got would lie on one shard.
//!
//! [`shard_of`]: crate::metadata::shard_of

use std::collections::BTreeMap;

use corelog_protocol::{BrokerId, ErrorCode};

use crate::controller::command::TopicError;
use crate::metadata::{BrokerRegistration, MetadataImage, PartitionImage};

/// Places the partitions of one command, and counts them as it goes.
pub(super) struct Placement<'a> {
    image: &'a MetadataImage,
    /// Each live broker, and the replicas that it holds of all topics.
    brokers: Vec<(&'a BrokerRegistration, usize)>,
}

impl<'a> Placement<'a> {
    pub(super) fn new(image: &'a MetadataImage) -> Self {
        let brokers = image.live_brokers().map(|broker| (broker, 0)).collect();
        let mut placement = Self { image, brokers };
        // A broker alone gets everything, whatever it holds.
        if placement.brokers.len() > 1 {
            for topic in image.topics_by_id() {
                placement.count(&topic.partitions);
            }
        }
        placement
    }

    /// Refuses what [`Placement::place`] cannot do.
    pub(super) fn check(
        &self,
        topic: &str,
        replication_factor: i16,
        assignment: Option<&[Vec<BrokerId>]>,
    ) -> Result<(), TopicError> {
        let (code, checked) = match assignment {
            Some(assignment) => (
                ErrorCode::InvalidReplicaAssignment,
                assignment.iter().try_for_each(|it| self.check_replicas(it)),
            ),
            None => (
                ErrorCode::InvalidReplicationFactor,
                self.check_factor(replication_factor),
            ),
        };
        checked.map_err(|message| TopicError::named(topic, code, message))
    }

    fn check_factor(&self, wanted: i16) -> Result<(), String> {
        match wanted {
            ..1 => Err(format!(
                "the replication factor must be at least 1, not {wanted}"
            )),
            1 if self.brokers.is_empty() => {
                Err("no broker is live that could hold a partition: start one".to_owned())
            }
            1 => Ok(()),
            2.. => Err(format!(
                "replication factor {wanted} is too high: partitions have one replica so far; ask for 1"
            )),
        }
    }

    fn check_replicas(&self, replicas: &[BrokerId]) -> Result<(), String> {
        let live = || {
            let ids = self.brokers.iter().map(|(it, _)| it.id.to_string());
            ids.collect::<Vec<_>>().join(", ")
        };
        match *replicas {
            [broker] if self.image.is_live(broker) => Ok(()),
            [broker] => Err(format!(
                "a partition is assigned to broker {broker}, which is not live: choose among {}",
                live()
            )),
            _ => Err(format!(
                "a partition is assigned to {} brokers: partitions have one replica so far",
                replicas.len()
            )),
        }
    }

    /// `added` partitions for a topic that has `held`: where they are assigned, or else where they fit best.
    pub(super) fn place(
        &mut self,
        held: &[PartitionImage],
        added: usize,
        assignment: Option<&[Vec<BrokerId>]>,
    ) -> Vec<PartitionImage> {
        let placed: Vec<_> = match assignment {
            Some(assignment) => assignment.iter().map(|it| PartitionImage::on(it)).collect(),
            None => {
                let brokers = self.choose(held, added).into_iter();
                brokers.map(|it| PartitionImage::on(&[it])).collect()
            }
        };
        self.count(&placed);
        placed
    }

    /// A broker for each of `added` partitions.
    fn choose(&self, held: &[PartitionImage], added: usize) -> Vec<BrokerId> {
        let mut of_topic = vec![0usize; self.brokers.len()];
        let mut of_racks = BTreeMap::<Option<&str>, usize>::new();
        let rack = |at: usize| self.brokers[at].0.rack.as_deref();
        let replicas = held.iter().flat_map(|partition| &partition.replicas);
        for at in replicas.filter_map(|broker| self.position(*broker)) {
            of_topic[at] += 1;
            *of_racks.entry(rack(at)).or_default() += 1;
        }
        // Who gets how many, in the order in which they got their first.
        let mut runs: Vec<(usize, usize)> = Vec::new();
        for _ in 0..added {
            let burden = |at: &usize| {
                let of_rack = of_racks.get(&rack(*at)).copied().unwrap_or(0);
                (of_topic[*at], of_rack, self.brokers[*at].1)
            };
            let at = (0..self.brokers.len()).min_by_key(burden);
            let at = at.expect("it was checked that a broker is live");
            of_topic[at] += 1;
            *of_racks.entry(rack(at)).or_default() += 1;
            match runs.iter_mut().find(|(broker, _)| *broker == at) {
                Some((_, length)) => *length += 1,
                None => runs.push((at, 1)),
            }
        }
        let run = |(at, length): (usize, usize)| std::iter::repeat_n(self.brokers[at].0.id, length);
        runs.into_iter().flat_map(run).collect()
    }

    fn count(&mut self, partitions: &[PartitionImage]) {
        for broker in partitions.iter().flat_map(|partition| &partition.replicas) {
            if let Some(at) = self.position(*broker) {
                self.brokers[at].1 += 1;
            }
        }
    }

    fn position(&self, broker: BrokerId) -> Option<usize> {
        let found = self.brokers.binary_search_by_key(&broker, |(it, _)| it.id);
        found.ok()
    }
}
