//! Checks the cluster's topics and offsets against the topology, and creates the internal topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use corelog_client::{
    Admin, AdminError, CommittedOffset, ConfigChange, ErrorCode, NewTopic, PartitionIndex,
    TopicDescription, TopicId, TopicPartition,
};
use corelog_collections::InsertAll;
use tracing::warn;

use super::CommittedOffsets;
use super::continuity::Continuity;
use super::growth::first_task_counts;
use super::partition_counts::task_counts;
use crate::Topology;
use crate::error::StreamsError;
use crate::settings::Settings;
use crate::task::TaskMetadata;
use crate::topology::{Layout, Origin, StoreSpec, Subtopology};

/// Only closed segments are compacted or deleted, and a restore reads all of the open one.
const SEGMENT_BYTES: usize = 50 << 20;
/// Leaves room for batches of many records where `max.request.size` is small.
const MIN_MESSAGE_BYTES: usize = 1 << 20;

/// Another instance may be creating the same topics, which every broker knows a moment later.
const CREATION_ATTEMPTS: u32 = 10;
const CREATION_BACKOFF: Duration = Duration::from_millis(200);

/// The topology's topics, as they were at the start.
pub(crate) struct Topics {
    pub(crate) by_id: Vec<Topic>,
    /// For each store, the topic that restores it.
    pub(crate) of_stores: Vec<Topic>,
    /// By sub-topology.
    pub(super) first_task_counts: Vec<usize>,
}

#[derive(Clone)]
pub(crate) struct Topic {
    pub(crate) name: Arc<str>,
    pub(crate) id: TopicId,
    pub(crate) partitions: usize,
    pub(crate) is_compacted: bool,
    pub(crate) delete_retention_ms: i64,
    /// Whether the broker deletes records by their age or size.
    has_retention: bool,
    max_message_bytes: Option<usize>,
}

pub(super) type Existing = BTreeMap<String, Topic>;

impl Topics {
    pub(super) async fn prepare(
        admin: &Admin,
        topology: &Topology,
        settings: &Settings,
    ) -> Result<Self, StreamsError> {
        topology.check_dead_letter_topic(&settings.task)?;
        let plan = Plan::new(topology, settings);
        // Before the topics: whoever committed these offsets had created the changelogs by then.
        let committed = admin.group_offsets(settings.application_id()).await?;
        let mut attempts = 0;
        loop {
            let existing = plan.describe(admin).await?;
            plan.check_external(&existing)?;
            plan.check_offsets(&existing, &committed)?;
            let missing = plan.missing_internal(&existing)?;
            if attempts == 0 {
                let continuity = Continuity {
                    plan: &plan,
                    admin,
                    existing: &existing,
                    committed: &committed,
                };
                continuity.check().await?;
            }
            if missing.is_empty() {
                plan.raise_size_limits(admin, &existing).await?;
                return Ok(plan.finish(&existing, &committed));
            }
            if attempts == CREATION_ATTEMPTS {
                return Err(StreamsError::MissingTopics {
                    topics: missing.into_iter().map(|it| it.name).collect(),
                });
            }
            tokio::time::sleep(CREATION_BACKOFF * attempts).await;
            attempts += 1;
            create(admin, &missing).await?;
        }
    }
}

impl Topic {
    fn new(described: &TopicDescription) -> Self {
        let config = |name| Some(&described.configs.iter().find(|it| it.name == name)?.value);
        Self {
            name: described.name.as_str().into(),
            id: described.id,
            partitions: described.partitions.len(),
            is_compacted: config("cleanup.policy").is_some_and(|it| it.contains("compact")),
            delete_retention_ms: config("delete.retention.ms")
                .and_then(|it| it.parse().ok())
                .unwrap_or(0),
            max_message_bytes: config("max.message.bytes").and_then(|it| it.parse().ok()),
            has_retention: config("cleanup.policy").is_some_and(|it| it.contains("delete"))
                && ["retention.ms", "retention.bytes"]
                    .into_iter()
                    .any(|name| config(name).is_some_and(|it| !it.starts_with('-'))),
        }
    }

    pub(crate) fn indexes(&self) -> impl Iterator<Item = PartitionIndex> + use<> {
        (0..).take(self.partitions).map(PartitionIndex::new)
    }

    pub(crate) fn partition(&self, index: PartitionIndex) -> TopicPartition {
        TopicPartition::new(Arc::clone(&self.name), index)
    }

    pub(crate) fn all_partitions(&self) -> Vec<TopicPartition> {
        self.indexes().map(|it| self.partition(it)).collect()
    }
}

/// The metadata of an offset, unless an operator or a plain consumer committed it.
pub(crate) fn checked_metadata(
    settings: &Settings,
    topology: &Topology,
    subtopology: &Subtopology,
    partition: &TopicPartition,
    committed: &CommittedOffset,
) -> Result<Option<TaskMetadata>, StreamsError> {
    match TaskMetadata::parse(&committed.metadata) {
        Some(metadata) if !metadata.fits(topology, subtopology) => {
            Err(StreamsError::TopologyChanged {
                application_id: settings.application_id().to_owned(),
                partition: partition.clone(),
                offset: committed.offset,
                difference: metadata.difference(topology, subtopology),
            })
        }
        metadata => Ok(metadata),
    }
}

/// The names of the topics that a topology needs.
pub(super) struct Plan<'a> {
    pub(super) topology: &'a Topology,
    pub(super) settings: &'a Settings,
    pub(super) by_id: Vec<String>,
    pub(super) of_stores: Vec<String>,
}

impl<'a> Plan<'a> {
    fn new(topology: &'a Topology, settings: &'a Settings) -> Self {
        let application_id = settings.application_id();
        let by_id = Vec::from_iter(topology.topics().iter().map(|it| it.name(application_id)));
        let of_stores = topology.stores().iter().map(|store| match store.origin {
            Origin::Changelog | Origin::Source { .. } => {
                format!("{application_id}-{}-changelog", store.name)
            }
            Origin::Global { topic } => by_id[topic].clone(),
        });
        Self {
            topology,
            settings,
            of_stores: of_stores.collect(),
            by_id,
        }
    }

    async fn describe(&self, admin: &Admin) -> Result<Existing, AdminError> {
        let names = self
            .by_id
            .iter()
            .chain(&self.of_stores)
            .chain(&self.settings.task.dead_letter_topic);
        let names = Vec::from_iter(names.map(String::as_str).insert_all::<BTreeSet<_>>());
        let mut existing = Existing::new();
        for described in admin.describe_topics(&names).await? {
            match described {
                Ok(topic) => drop(existing.insert(topic.name.clone(), Topic::new(&topic))),
                Err(AdminError::Topic {
                    code: ErrorCode::UnknownTopicOrPartition,
                    ..
                }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(existing)
    }

    fn check_external(&self, existing: &Existing) -> Result<(), StreamsError> {
        let topics = self.topology.topics().iter().zip(&self.by_id);
        let external = topics.filter_map(|(spec, name)| (!spec.internal).then_some(name));
        let external = external.chain(&self.settings.task.dead_letter_topic);
        let topics = Vec::from_iter(external.filter(|it| !existing.contains_key(*it)).cloned());
        match topics.is_empty() {
            true => Ok(()),
            false => Err(StreamsError::MissingTopics { topics }),
        }
    }

    fn check_offsets(
        &self,
        existing: &Existing,
        committed: &CommittedOffsets,
    ) -> Result<(), StreamsError> {
        for subtopology in self.topology.subtopologies() {
            // A store that was added since the commit has no changelog yet.
            let lost = |metadata: TaskMetadata| {
                let stores = subtopology.stores.iter();
                stores
                    .filter(|it| metadata.has_changelog(&self.topology.stores()[**it]))
                    .map(|it| &self.of_stores[*it])
                    .find(|it| !existing.contains_key(*it))
            };
            for (partition, offset) in committed {
                if subtopology
                    .sources
                    .iter()
                    .any(|it| *self.by_id[it.topic] == *partition.topic)
                    && let Some(metadata) = checked_metadata(
                        self.settings,
                        self.topology,
                        subtopology,
                        partition,
                        offset,
                    )?
                    && let Some(topic) = lost(metadata)
                {
                    return Err(StreamsError::ChangelogLost {
                        application_id: self.settings.application_id().to_owned(),
                        topic: topic.clone(),
                    });
                }
            }
        }
        Ok(())
    }

    fn missing_internal(&self, existing: &Existing) -> Result<Vec<NewTopic>, StreamsError> {
        let application_id = self.settings.application_id();
        let partitions = |name: &String| existing.get(name).map(|it| it.partitions);
        let counts = task_counts(self.topology, application_id, |id| {
            partitions(&self.by_id[id])
        })?;
        let mut missing = Vec::new();
        for (subtopology, needed) in self.topology.subtopologies().iter().zip(counts) {
            let sources = subtopology
                .sources
                .iter()
                .map(|it| (&self.by_id[it.topic], None));
            let stores = subtopology
                .stores
                .iter()
                .map(|id| (&self.of_stores[*id], Some(&self.topology.stores()[*id])));
            for (name, store) in sources.chain(stores) {
                match partitions(name) {
                    None => missing.push(self.new_topic(name, needed, store)),
                    Some(partitions) if partitions == needed => {}
                    Some(partitions) => {
                        return Err(StreamsError::InternalTopicMismatch {
                            application_id: application_id.to_owned(),
                            topic: name.clone(),
                            partitions,
                            needed,
                        });
                    }
                }
            }
        }
        Ok(missing)
    }

    /// The changelog of `store`, or else a repartition topic.
    fn new_topic(&self, name: &str, partitions: usize, store: Option<&StoreSpec>) -> NewTopic {
        // `delete` only allows purging.
        let policy = match store.map(|it| it.layout) {
            None => "delete",
            Some(Layout::KeyValue) => "compact",
            Some(Layout::TimeFirst { .. } | Layout::TimeLast { .. }) => "compact,delete",
        };
        // No default of the broker may delete these records early, restamp them or refuse their times.
        let configs = [
            ("cleanup.policy", policy.to_owned()),
            ("retention.ms", "-1".to_owned()),
            ("retention.bytes", "-1".to_owned()),
            ("message.timestamp.type", "CreateTime".to_owned()),
            ("message.timestamp.before.max.ms", i64::MAX.to_string()),
            ("message.timestamp.after.max.ms", i64::MAX.to_string()),
        ];
        let configs = configs.into_iter().chain(self.size_limits(store));
        NewTopic {
            name: name.to_owned(),
            partitions: Some(i32::try_from(partitions).unwrap_or(i32::MAX)),
            replication_factor: self.settings.replication_factor,
            configs: configs
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
        }
    }

    /// In the changelog of `store`, or else in a repartition topic.
    fn max_record_bytes(&self, store: Option<&StoreSpec>) -> usize {
        let bytes = self.settings.task.max_record_bytes;
        store.map_or(bytes, |it| it.max_entry_bytes(bytes))
    }

    /// The settings with which that topic takes any batch of the producers.
    fn size_limits(&self, store: Option<&StoreSpec>) -> [(&'static str, String); 2] {
        // Compression can enlarge a batch.
        let batch_bytes = self.max_record_bytes(store) / 4 * 5;
        let batch_bytes = batch_bytes.max(MIN_MESSAGE_BYTES);
        [
            ("max.message.bytes", batch_bytes.to_string()),
            ("segment.bytes", batch_bytes.max(SEGMENT_BYTES).to_string()),
        ]
    }

    /// Lets the internal topics follow a `max.request.size` that was raised since their creation.
    async fn raise_size_limits(
        &self,
        admin: &Admin,
        existing: &Existing,
    ) -> Result<(), AdminError> {
        let topics = self.topology.topics().iter().zip(&self.by_id);
        let topics = topics.filter_map(|(it, name)| it.internal.then_some((name, None)));
        let stores = self.topology.stores().iter().zip(&self.of_stores);
        let stores =
            stores.filter_map(|(it, name)| it.global_topic().is_none().then_some((name, Some(it))));
        for (name, store) in Vec::from_iter(topics.chain(stores)) {
            let limit = existing[name].max_message_bytes;
            if limit.is_some_and(|it| it < self.max_record_bytes(store)) {
                let changes = self.size_limits(store).map(|(name, value)| ConfigChange {
                    name: name.to_owned(),
                    value: Some(value),
                });
                admin.alter_topic_configs(name, &changes).await?;
            }
        }
        Ok(())
    }

    fn finish(&self, existing: &Existing, committed: &CommittedOffsets) -> Topics {
        let found = |names: &[String]| names.iter().map(|it| existing[it].clone()).collect();
        let by_id: Vec<_> = found(&self.by_id);
        let topics = Topics {
            first_task_counts: first_task_counts(self.topology, &by_id, committed),
            by_id,
            of_stores: found(&self.of_stores),
        };
        for (spec, topic) in self.topology.topics().iter().zip(&topics.by_id) {
            if spec.has_window_in_value && topic.is_compacted {
                warn!(
                    topic = &*topic.name,
                    "compaction will keep one window of each key: write a `WindowedKey`, or set cleanup.policy=delete"
                );
            }
        }
        for (store, topic) in self.topology.stores().iter().zip(&topics.of_stores) {
            if topic.has_retention {
                let remedy = match store.layout {
                    Layout::KeyValue => "cleanup.policy=compact",
                    _ => "retention.ms=-1 and retention.bytes=-1",
                };
                warn!(
                    store = store.name,
                    topic = &*topic.name,
                    "a restore will lack what retention deletes: set {remedy} on the topic"
                );
            }
        }
        topics
    }
}

/// Succeeds also if the outcome is unknown: the caller looks again.
async fn create(admin: &Admin, topics: &[NewTopic]) -> Result<(), AdminError> {
    let results = admin
        .create_topics(topics)
        .await
        .unwrap_or_else(|error| vec![Err(error)]);
    results.into_iter().try_for_each(|result| match result {
        Ok(_)
        | Err(
            AdminError::OutcomeUnknown { .. }
            | AdminError::Topic {
                code: ErrorCode::TopicAlreadyExists,
                ..
            },
        ) => Ok(()),
        Err(error) => Err(error),
    })
}
