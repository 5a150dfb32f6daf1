//! Reports keys that are not in the partition where joins and aggregations expect them.
//!
//! It is a warning, because the results of all other keys are right, and a few such keys are normal
//! in a topic that has got more partitions.

use super::context::Environment;
use super::{Context, Flow, Task, TaskParams};
use crate::topology::Copartitioned;
use crate::{Key, StateError, StreamPartitioner};

/// Hashing each key would slow an aggregation by a tenth. So after its first records, only one in
/// `SAMPLE_INTERVAL` is checked: a prime, so that keys that take turns are all sampled.
const UNSAMPLED_RECORDS: u64 = 1024;
const SAMPLE_INTERVAL: u64 = 61;
const SHOWN_KEY_BYTES: usize = 100;

/// What a task has seen of the keys of [`Copartitioned`] topics.
pub(super) struct Placement {
    /// The partitioners that explain all keys so far, except the misplaced ones. Never empty.
    candidates: Vec<StreamPartitioner>,
    partitions: usize,
    is_sampled: bool,
    records: u64,
    misplaced: u64,
}

impl Placement {
    pub(super) fn new(group: &Copartitioned, partitions: usize) -> Self {
        Self {
            candidates: match &group.partitioner {
                Some(partitioner) => vec![partitioner.clone()],
                None => vec![StreamPartitioner::Murmur2, StreamPartitioner::Crc32],
            },
            partitions,
            is_sampled: group.topics.len() == 1,
            records: 0,
            misplaced: 0,
        }
    }
}

impl TaskParams<'_> {
    /// The [`Copartitioned`] topics to which a source belongs, if its keys must be checked.
    pub(crate) fn checked_group(&self, topic: usize) -> Option<usize> {
        let mut groups = self.topology.copartitioned().iter();
        groups
            .position(|group| group.topics.contains(&topic))
            .filter(|_| self.partitions > 1 && !self.topology.topics()[topic].internal)
    }
}

impl Context<'_> {
    /// The key is encoded anew, as a repartition would: its producer may spell it differently.
    #[inline]
    pub(crate) fn check_placement(&mut self, group: usize, topic: usize, key: &impl Key) {
        let environment = &mut *self.environment;
        let placement = &mut environment.placements[group];
        placement.records += 1;
        let is_skipped = placement.is_sampled
            && placement.records > UNSAMPLED_RECORDS
            && !placement.records.is_multiple_of(SAMPLE_INTERVAL);
        if is_skipped || key.is_null() {
            return;
        }
        environment.buffer.clear();
        if key.encode(&mut environment.buffer).is_ok() && !environment.is_placed(group) {
            let name = environment.topics[topic].clone();
            environment.report_misplaced(group, format_args!("topic {name}"));
        }
    }
}

impl Environment {
    /// Checks a sample of a store's keys, since a restored table may get no further record.
    pub(super) fn check_stored_keys(&mut self, params: &TaskParams<'_>, store: usize) -> Flow {
        let mut groups = params.topology.copartitioned().iter();
        let group = groups.position(|it| it.has_external_topic && it.stores.contains(&store));
        let Some(group) = group.filter(|_| params.partitions > 1) else {
            return Ok(());
        };
        let spec = &params.topology.stores()[store];
        let keys = spec.sample_keys(&*(params.stores)(store));
        let keys = keys.map_err(|cause| StateError {
            store: spec.name.as_str().into(),
            cause: cause.into(),
        })?;
        for key in keys {
            self.buffer = key;
            if !self.is_placed(group) {
                self.report_misplaced(group, format_args!("store {}", spec.name));
            }
        }
        Ok(())
    }

    /// Whether a candidate puts the key in `buffer` into this task. If so, those that do not are out.
    fn is_placed(&mut self, group: usize) -> bool {
        let Placement {
            candidates,
            partitions,
            ..
        } = &mut self.placements[group];
        let fits =
            |it: &StreamPartitioner| it.partition(&self.buffer, *partitions) == self.partition;
        let is_placed = candidates.iter().any(fits);
        if is_placed && candidates.len() > 1 {
            candidates.retain(fits);
        }
        is_placed
    }

    /// Counts the key in `buffer`, and logs ever fewer of them.
    #[cold]
    fn report_misplaced(&mut self, group: usize, place: std::fmt::Arguments<'_>) {
        let placement = &mut self.placements[group];
        placement.misplaced += 1;
        if !placement.misplaced.is_power_of_two() {
            return;
        }
        let topics = self.topology.copartitioned()[group].topics.iter();
        let topics = Vec::from_iter(topics.map(|&it| &*self.topics[it])).join(" and ");
        let (key, partitioner) = (&self.buffer, &placement.candidates[0]);
        tracing::warn!(
            count = placement.misplaced,
            "{place} has the key \"{}\" in partition {}, but the keys of {topics} are expected where \
             {partitioner:?} puts them, this one in partition {}, so joins and aggregations can miss \
             its records; declare each source's partitioner with StreamsBuilder::set_partitioner \
             (librdkafka's default is StreamPartitioner::Crc32), or `repartition` the source",
            key[..key.len().min(SHOWN_KEY_BYTES)].escape_ascii(),
            self.partition,
            partitioner.partition(key, placement.partitions),
        );
    }
}

impl Task {
    pub(crate) fn misplaced_keys(&self) -> u64 {
        let placements = self.environment.placements.iter();
        placements.map(|it| it.misplaced).sum()
    }
}
