//! Refuses a start after which state would vanish or count twice: the topology, the committed
//! offsets and the internal topics must belong together.
//!
//! It runs before any topic is created or any task commits, so a refusal changes nothing and repeats.

use std::collections::BTreeSet;
use std::time::Duration;

use corelog_client::{Admin, Consumer, Offset, PartitionIndex, TopicPartition};
use corelog_collections::InsertAll;
use siphasher::sip::SipHasher24;
use tracing::warn;

use super::topics::{Existing, Plan};
use super::{CommittedOffsets, Instance, Topic};
use crate::TaskId;
use crate::error::StreamsError;
use crate::task::TaskMetadata;
use crate::topology::{Origin, Subtopology, TopicSpec};

/// A poll does not return for aborted records.
const POLL_TIMEOUT: Duration = Duration::from_millis(10);

pub(super) struct Continuity<'a> {
    pub(super) plan: &'a Plan<'a>,
    pub(super) admin: &'a Admin,
    pub(super) existing: &'a Existing,
    /// Read before `existing`.
    pub(super) committed: &'a CommittedOffsets,
}

impl Continuity<'_> {
    pub(super) async fn check(&self) -> Result<(), StreamsError> {
        self.check_changelog_ids()?;
        self.check_abandoned_sources().await?;
        self.check_lost_offsets().await?;
        self.check_repartition_formats().await?;
        self.check_added_stores()
    }

    fn application_id(&self) -> String {
        self.plan.settings.application_id().to_owned()
    }

    /// The committed offsets of a sub-topology's tasks, with their metadata.
    fn offsets_of(
        &self,
        subtopology: &Subtopology,
    ) -> impl Iterator<Item = (&TopicPartition, Offset, Option<TaskMetadata>)> {
        let is_source = |topic: &str| {
            let mut sources = subtopology.sources.iter();
            sources.any(|it| self.plan.by_id[it.topic] == topic)
        };
        let offsets = self.committed.iter();
        offsets
            .filter(move |(it, _)| is_source(&it.topic))
            .map(|(it, at)| (it, at.offset, TaskMetadata::parse(&at.metadata)))
    }

    /// What tasks have committed for topics that are no sources any more.
    fn abandoned(&self) -> impl Iterator<Item = (&TopicPartition, Offset, TaskMetadata)> {
        let all = self.plan.topology.subtopologies().iter();
        let sources: BTreeSet<_> = all.flat_map(|it| self.source_names(it)).insert_all();
        let offsets = self.committed.iter();
        offsets
            .filter(move |(it, _)| !sources.contains(&*it.topic))
            .filter_map(|(it, at)| Some((it, at.offset, TaskMetadata::parse(&at.metadata)?)))
    }

    fn source_names(&self, subtopology: &Subtopology) -> impl Iterator<Item = &str> {
        let sources = subtopology.sources.iter();
        sources.map(|it| &*self.plan.by_id[it.topic])
    }

    fn check_changelog_ids(&self) -> Result<(), StreamsError> {
        let Plan {
            topology,
            of_stores,
            ..
        } = self.plan;
        for subtopology in topology.subtopologies() {
            for metadata in self.offsets_of(subtopology).filter_map(|it| it.2) {
                let stores = subtopology.stores.iter();
                let known = stores.filter(|it| metadata.has_store(&topology.stores()[**it]));
                let changelogs = known.filter_map(|it| self.existing.get(&of_stores[*it]));
                if metadata
                    .changelogs
                    .is_some_and(|it| it != hash_of_ids(changelogs.clone()))
                {
                    return Err(StreamsError::ChangelogRecreated {
                        application_id: self.application_id(),
                        can_be_accepted: !has_frontier(self.committed),
                        topics: changelogs.map(|it| it.name.to_string()).collect(),
                    });
                }
            }
        }
        Ok(())
    }

    /// A sub-topology whose sources are all renamed has no offsets, and would pass for a new one.
    async fn check_abandoned_sources(&self) -> Result<(), StreamsError> {
        let mut all = self.plan.topology.subtopologies().iter();
        let has_new_state = all.any(|it| !it.stores.is_empty() && self.offsets_of(it).count() == 0);
        let mut repartitioned = Vec::new();
        for (partition, offset, metadata) in self.abandoned() {
            // An earlier release let a sub-topology go unasked, and its offsets may still be there.
            if metadata.has_stores() && (has_new_state || metadata.changelogs.is_some()) {
                let difference = "its task had a store that is gone or renamed";
                return Err(self.abandoned_error(partition, offset, difference));
            }
            let name = partition.topic.strip_prefix(&(self.application_id() + "-"));
            if name.is_some_and(|it| it.ends_with("-repartition")) {
                repartitioned.push((partition.clone(), offset));
            }
        }
        if !repartitioned.is_empty() {
            // The offsets of a deleted topic go a little later.
            let listed = self.admin.list_topics().await?;
            repartitioned.retain(|(it, _)| listed.iter().any(|topic| *topic.name == *it.topic));
        }
        match self.first_with_records(&repartitioned).await? {
            None => Ok(()),
            Some(partition) => Err(self.abandoned_error(
                &partition,
                self.committed[&partition].offset,
                "it has more records, which nothing would read",
            )),
        }
    }

    fn abandoned_error(
        &self,
        partition: &TopicPartition,
        offset: Offset,
        why: &str,
    ) -> StreamsError {
        let (application_id, topic) = (self.application_id(), &partition.topic);
        StreamsError::TopologyChanged {
            difference: format!(
                "{why}; if that loss is intended, run `corelog group delete-offsets {application_id} --topic {topic}` and delete the unused internal topics"
            ),
            application_id,
            partition: partition.clone(),
            offset,
        }
    }

    /// Every transaction commits offsets, so a sub-topology that has written an internal topic had
    /// some. Its tasks cannot tell that themselves if the state lies downstream.
    async fn check_lost_offsets(&self) -> Result<(), StreamsError> {
        let Plan {
            topology,
            settings,
            by_id,
            of_stores,
        } = self.plan;
        let all = topology.subtopologies();
        for (index, subtopology) in all.iter().enumerate() {
            let is_on_other_topics = subtopology.stores.is_empty()
                && self.abandoned().any(|(_, _, it)| !it.has_stores());
            if is_on_other_topics || self.without_offsets(subtopology, self.committed).is_empty() {
                continue;
            }
            // With two writers, the records may be the other one's.
            let sources = all.iter().flat_map(|it| &it.sources);
            let repartitions = sources
                .filter(|it| it.writers == [index])
                .map(|it| &by_id[it.topic]);
            let written = repartitions.chain(subtopology.stores.iter().map(|it| &of_stores[*it]));
            let partitions = written
                .filter_map(|it| self.existing.get(it))
                .flat_map(Topic::all_partitions);
            let partitions = Vec::from_iter(partitions.map(|it| (it, Offset::ZERO)));
            if self.first_with_records(&partitions).await?.is_none() {
                continue;
            }
            // Another instance may have committed for the first time meanwhile.
            let committed = self
                .admin
                .stable_group_offsets(settings.application_id())
                .await?;
            let Some(topic) = self
                .without_offsets(subtopology, &committed)
                .into_iter()
                .next()
            else {
                continue;
            };
            let Some(store) = topology.first_store_from(index) else {
                warn!(
                    topic,
                    "a source that was processed has no committed offsets any more, and starts at auto.offset.reset"
                );
                continue;
            };
            let topics = all
                .iter()
                .flat_map(|it| self.without_offsets(it, &committed));
            return Err(StreamsError::OffsetsLost {
                application_id: self.application_id(),
                partition: TopicPartition::new(topic, PartitionIndex::ZERO),
                store: store.name.clone(),
                topics: topics.map(str::to_owned).collect(),
            });
        }
        Ok(())
    }

    /// A repartition topic may get other formats only while it has no unread records.
    async fn check_repartition_formats(&self) -> Result<(), StreamsError> {
        for (spec, name) in self.plan.topology.topics().iter().zip(&self.plan.by_id) {
            let topic = self.existing.get(name);
            let Some(topic) = topic.filter(|_| format_conflict(spec, self.committed).is_some())
            else {
                continue;
            };
            let offset_of = |it: &_| self.committed.get(it).map_or(Offset::ZERO, |at| at.offset);
            let partitions = topic.all_partitions().into_iter();
            let partitions = Vec::from_iter(partitions.map(|it| (it.clone(), offset_of(&it))));
            let Some(partition) = self.first_with_records(&partitions).await? else {
                continue;
            };
            // Another instance may have written them in the new formats meanwhile.
            let application_id = self.application_id();
            let committed = self.admin.stable_group_offsets(&application_id).await?;
            if let Some(conflict) = format_conflict(spec, &committed) {
                return Err(StreamsError::TopologyChanged {
                    difference: format!("its unread records have {conflict}"),
                    offset: offset_of(&partition),
                    application_id,
                    partition,
                });
            }
        }
        Ok(())
    }

    /// The existing sources of which no partition has an offset.
    fn without_offsets(
        &self,
        subtopology: &Subtopology,
        committed: &CommittedOffsets,
    ) -> Vec<&str> {
        let names = self.source_names(subtopology);
        names
            .filter(|name| self.existing.contains_key(*name))
            .filter(|name| committed.keys().all(|it| *it.topic != **name))
            .collect()
    }

    /// A store that follows a table's changes would never hear of the rows that are there already.
    /// It is new if it has no changelog, since all are created before the first commit.
    fn check_added_stores(&self) -> Result<(), StreamsError> {
        let Plan {
            topology,
            of_stores,
            ..
        } = self.plan;
        let stores = topology.stores().iter().zip(of_stores);
        for (added, _) in stores.filter(|(_, it)| !self.existing.contains_key(*it)) {
            if let Some(table) = added.follows.iter().find(|it| self.may_have_rows(**it)) {
                return Err(StreamsError::StoreAddedToTable {
                    application_id: self.application_id(),
                    store: added.name.clone(),
                    table: topology.stores()[*table].name.clone(),
                });
            }
        }
        Ok(())
    }

    fn may_have_rows(&self, table: usize) -> bool {
        let Plan {
            topology,
            by_id,
            of_stores,
            ..
        } = self.plan;
        let spec = &topology.stores()[table];
        let subtopology = spec
            .subtopology
            .iter()
            .map(|it| &topology.subtopologies()[*it]);
        let mut offsets = subtopology.flat_map(|it| self.offsets_of(it));
        offsets.any(|(partition, offset, metadata)| {
            offset > Offset::ZERO
                && match (spec.origin, metadata) {
                    (Origin::Source { topic }, _) => *by_id[topic] == *partition.topic,
                    (_, Some(metadata)) => metadata.has_store(spec),
                    (_, None) => self.existing.contains_key(&of_stores[table]),
                }
        })
    }

    /// One of these partitions that has, or had, a committed record from the given offset on.
    async fn first_with_records(
        &self,
        partitions: &[(TopicPartition, Offset)],
    ) -> Result<Option<TopicPartition>, StreamsError> {
        if partitions.is_empty() {
            return Ok(None);
        }
        let mut consumer = Consumer::new(&self.plan.settings.consumer()).await?;
        let all = Vec::from_iter(partitions.iter().map(|(it, _)| it.clone()));
        let starts = consumer.beginning_offsets(&all).await?;
        let ends = consumer.end_offsets(&all).await?;
        for (partition, from) in partitions {
            let from = *from;
            if from < starts[partition] {
                return Ok(Some(partition.clone()));
            }
            if from >= ends[partition] {
                continue;
            }
            consumer.assign(std::slice::from_ref(partition)).await?;
            consumer.seek_committed(partition, &from.into()).await?;
            while consumer.position(partition)? < Some(ends[partition]) {
                if !consumer.poll_batches(POLL_TIMEOUT, 1).await?.is_empty() {
                    return Ok(Some(partition.clone()));
                }
            }
        }
        Ok(None)
    }
}

impl Instance {
    /// Adds what lets a later start notice a recreated changelog, changed formats or added partitions.
    pub(crate) fn with_continuity(&self, task: TaskId, mut metadata: TaskMetadata) -> TaskMetadata {
        let Subtopology { stores, sinks, .. } = &self.topology.subtopologies()[task.subtopology];
        let specs = self.topology.stores();
        let known = Vec::from_iter(stores.iter().filter(|it| metadata.has_store(&specs[**it])));
        let hash = hash_of_ids(known.iter().map(|it| &self.topics.of_stores[**it]));
        metadata.changelogs = (!stores.is_empty()).then_some(hash);
        metadata.first_task_count = self.first_task_count_to_commit(task.subtopology);
        let sinks = sinks.iter().map(|it| &self.topology.topics()[*it]);
        let of_topics = sinks
            .filter(|it| it.internal)
            .map(|it| (it.name_hash(), it.formats));
        let of_stores = known
            .iter()
            .map(|it| (specs[**it].name_hash(), specs[**it].formats));
        metadata.set_formats(of_stores.chain(of_topics).insert_all());
        metadata
    }
}

/// Whether a task has processed records behind a committed offset. A tool that commits the offset
/// anew drops the [metadata](TaskMetadata) that says which, and they would count twice.
pub(crate) fn has_frontier(committed: &CommittedOffsets) -> bool {
    let mut all = committed
        .values()
        .filter_map(|it| TaskMetadata::parse(&it.metadata));
    all.any(|it| it.has_frontier())
}

/// What a repartition topic's writers have committed, if its reader would misread that. Once one has
/// committed the present formats, the change has passed the check, and the others are merely idle.
fn format_conflict(topic: &TopicSpec, committed: &CommittedOffsets) -> Option<String> {
    let name = topic.name_hash();
    let tasks = committed
        .values()
        .filter_map(|it| TaskMetadata::parse(&it.metadata));
    let written = Vec::from_iter(tasks.filter_map(|it| it.formats.get(&name).copied()));
    let conflict = written
        .iter()
        .find_map(|it| topic.formats.conflict_with(*it));
    conflict.filter(|_| !written.contains(&topic.formats))
}

/// One hash for all, since the metadata has no room for one each. It is a stored format.
fn hash_of_ids<'a>(changelogs: impl Iterator<Item = &'a Topic>) -> u64 {
    changelogs.fold(0, |hash, it| {
        hash ^ SipHasher24::new().hash(it.id.as_bytes())
    })
}
