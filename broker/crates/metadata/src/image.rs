use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_config::{Settings, TopicConfig};
use corelog_protocol::{BrokerId, ProducerId, TopicId};

use super::defaults::{BrokerDefaults, TopicDefaults};
use super::{
    ApplyError, BrokerRegistration, COMPARISON_LEVEL, FIRST_LEVEL, MetadataRecord,
    REPLICATION_LEVEL, SettingsOwner, TopicImage,
};

/// The cluster at one metadata offset. Never changes; shared by `Arc` between the cores.
///
/// The next image shares with it all that its records do not touch, and copies a topic once however many do.
#[derive(Clone, PartialEq, Debug)]
pub struct MetadataImage {
    /// The offset of the last record applied; -1 before the first.
    pub offset: i64,
    /// The epoch of the controller that wrote it.
    pub epoch: i32,
    pub cluster_id: Arc<str>,
    /// Which records and messages may be written. It never falls.
    pub feature_level: u16,
    pub brokers: BTreeMap<BrokerId, BrokerRegistration>,
    /// Producer ids below this one were handed out to brokers.
    pub next_producer_id: ProducerId,
    /// Otherwise some lie elsewhere: see [`MetadataRecord::GroupsLieAsInKafka`].
    pub groups_lie_as_in_kafka: bool,
    pub(super) topics: BTreeMap<TopicId, Arc<TopicImage>>,
    pub(super) topic_ids: Arc<BTreeMap<Arc<str>, TopicId>>,
    /// Deleted topics that a journal may still name, and the offset at which each was deleted.
    pub(super) deleted_topics: Arc<BTreeMap<TopicId, i64>>,
    /// What brokers, groups and subscriptions to metrics set themselves; nothing is left out.
    pub(super) settings: Arc<BTreeMap<SettingsOwner, Settings>>,
    /// `None` until a second broker registers: the only one gives its topics what it was started with.
    pub(super) cluster_defaults: Option<Settings>,
    pub(super) started_with: BrokerDefaults,
    /// What this broker gives a topic for settings that it does not set itself.
    pub(super) topic_defaults: TopicDefaults,
}

impl MetadataImage {
    /// The image before the first record.
    pub fn empty(started_with: BrokerDefaults) -> Self {
        Self {
            offset: -1,
            epoch: 0,
            cluster_id: Arc::from(""),
            feature_level: FIRST_LEVEL,
            brokers: BTreeMap::new(),
            next_producer_id: ProducerId::ZERO,
            groups_lie_as_in_kafka: false,
            topics: BTreeMap::new(),
            topic_ids: Arc::default(),
            deleted_topics: Arc::default(),
            settings: Arc::default(),
            cluster_defaults: None,
            topic_defaults: TopicDefaults::from(&started_with),
            started_with,
        }
    }

    /// The brokers that are not fenced, in the order of their ids.
    pub fn live_brokers(&self) -> impl Iterator<Item = &BrokerRegistration> + Clone {
        self.brokers.values().filter(|broker| !broker.fenced)
    }

    /// It is registered and not fenced.
    pub fn is_live(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|it| !it.fenced)
    }

    /// It may join an in-sync set with what it had copied under that broker epoch (KIP-903).
    pub fn may_join(&self, broker: BrokerId, broker_epoch: i64) -> bool {
        let broker = self.brokers.get(&broker);
        broker.is_some_and(|it| it.broker_epoch == broker_epoch && !it.fenced && !it.stopping)
    }

    /// Its feature level allows several replicas of a partition.
    pub fn replicates(&self) -> bool {
        self.feature_level >= REPLICATION_LEVEL
    }

    /// Its feature level lets elections compare the logs of the replicas.
    pub fn compares_logs(&self) -> bool {
        self.feature_level >= COMPARISON_LEVEL
    }

    #[inline]
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    #[inline]
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(&id)
    }

    /// All topics in order of their names.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<TopicImage>> {
        self.topic_ids.values().map(|id| &self.topics[id])
    }

    /// All topics in order of their ids, which spares a look-up for each.
    pub fn topics_by_id(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    #[inline]
    pub fn partition(
        &self,
        topic_id: TopicId,
        partition: corelog_protocol::PartitionIndex,
    ) -> Option<(&Arc<TopicImage>, &super::PartitionImage)> {
        let topic = self.topic_by_id(topic_id)?;
        Some((topic, topic.partition(partition)?))
    }

    /// Topics deleted that a journal may still name.
    pub fn deleted_topic_ids(&self) -> impl Iterator<Item = TopicId> {
        self.deleted_topics.keys().copied()
    }

    /// The offset of the earliest deletion that is not forgotten.
    pub fn earliest_deletion(&self) -> Option<i64> {
        self.deleted_topics.values().copied().min()
    }

    /// True when the topic is known to have been deleted.
    pub fn is_deleted(&self, id: TopicId) -> bool {
        self.deleted_topics.contains_key(&id)
    }

    /// What this broker gives a topic for settings that it does not set itself.
    pub fn topic_defaults(&self) -> &TopicConfig {
        &self.topic_defaults.config
    }

    /// What somebody set for it; nothing of what it has from elsewhere.
    pub fn settings(&self, owner: &SettingsOwner) -> &Settings {
        static NONE: Settings = Settings::new();
        self.settings.get(owner).unwrap_or(&NONE)
    }

    /// All who set something themselves, beside topics.
    pub fn settings_owners(&self) -> impl Iterator<Item = (&SettingsOwner, &Settings)> {
        self.settings.iter()
    }

    /// The image after `records`, of which the first has the offset after this image's.
    pub fn apply<'a>(
        &self,
        records: impl IntoIterator<Item = &'a MetadataRecord>,
    ) -> Result<Self, ApplyError> {
        let mut image = self.clone();
        for record in records {
            image.apply_in_place(record)?;
        }
        Ok(image)
    }

    /// As [`MetadataImage::apply`], without a copy; for an image that nobody shares yet. After an
    /// error the image is of no use.
    pub fn apply_in_place(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        let offset = self.offset + 1;
        self.change(offset, record)?;
        self.offset = offset;
        Ok(())
    }

    /// The records that lead from the empty image to this one, apart from its offset and epoch.
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let formed = MetadataRecord::ClusterFormed {
            cluster_id: self.cluster_id.to_string(),
        };
        let level = self.feature_level;
        let level = (level > FIRST_LEVEL).then_some(MetadataRecord::FeatureLevelRaised { level });
        // Brokers before topics: a registration raises the epochs of the topics before it.
        let brokers = self
            .brokers
            .values()
            .cloned()
            .map(MetadataRecord::BrokerRegistered);
        let topics = self.topics().map(|topic| MetadataRecord::TopicCreated {
            id: topic.id,
            name: topic.name.to_string(),
            internal: topic.internal,
            configs: topic.configs.clone(),
            partitions: topic.partitions.clone(),
        });
        let tombstones = self
            .deleted_topics
            .iter()
            .map(|(&id, &deleted_at)| MetadataRecord::TopicTombstone { id, deleted_at });
        let allocated = (self.next_producer_id > ProducerId::ZERO).then_some(
            MetadataRecord::ProducerIdsAllocated {
                next: self.next_producer_id,
            },
        );
        let groups = self.groups_lie_as_in_kafka;
        let groups = groups.then_some(MetadataRecord::GroupsLieAsInKafka);
        let settings = self.settings.iter();
        let settings = settings.map(|(owner, settings)| MetadataRecord::SettingsChanged {
            owner: owner.clone(),
            settings: settings.clone(),
        });
        let defaults = self.cluster_defaults.clone();
        let defaults = defaults.map(|settings| MetadataRecord::ClusterDefaultsChanged { settings });
        std::iter::once(formed)
            .chain(level)
            .chain(allocated)
            .chain(groups)
            .chain(defaults)
            .chain(settings)
            .chain(brokers)
            .chain(topics)
            .chain(tombstones)
            .collect()
    }

    /// Rebuilds an image from [`MetadataImage::to_records`].
    pub fn from_records<'a>(
        offset: i64,
        epoch: i32,
        records: impl IntoIterator<Item = &'a MetadataRecord>,
        started_with: BrokerDefaults,
    ) -> Result<Self, ApplyError> {
        let mut image = Self::empty(started_with);
        for record in records {
            image.change(offset, record)?;
        }
        image.offset = offset;
        image.epoch = epoch;
        Ok(image)
    }

    /// Equal on all brokers for images of one offset: it leaves out what each broker fills in from its own
    /// configuration.
    pub fn digest(&self) -> u32 {
        let mut bytes = self.offset.to_le_bytes().to_vec();
        bytes.extend(self.epoch.to_le_bytes());
        for record in self.to_records() {
            super::encode_record(&record, &mut bytes);
        }
        crc32c::crc32c(&bytes)
    }
}
