//! The immutable image of the cluster's metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use corelog_collections::DynSort;
use corelog_config::{Settings, TopicConfig};
use corelog_protocol::{BrokerId, ProducerId, TopicId};
use corelog_security::SecurityImage;

use super::chunked_map::ChunkedMap;
use super::defaults::{BrokerDefaults, TopicDefaults};
use super::partition_counts::{BrokerLoad, PartitionCounts};
use super::shard_loads::ShardLoads;
use super::topic_name::collision_key;
use super::{
    ApplyError, BrokerDemotion, BrokerRegistration, COMPARISON_LEVEL, FIRST_LEVEL, MetadataRecord,
    REPLICATION_LEVEL, RemoteLogs, SECURITY_LEVEL, SHARE_GROUPS_LEVEL, SettingsOwner, TopicImage,
};

/// The cluster's metadata at one offset. Immutable, and shared between shards through `Arc`.
///
/// The next image shares everything that its records do not touch, and copies each changed topic
/// once.
#[derive(Clone, PartialEq, Debug)]
pub struct MetadataImage {
    /// The offset of the last record applied; -1 before the first.
    pub offset: i64,
    /// The epoch of the controller that wrote it.
    pub epoch: i32,
    pub cluster_id: Arc<str>,
    /// Determines which records and messages may be written. Never decreases.
    pub feature_level: u16,
    pub brokers: BTreeMap<BrokerId, BrokerRegistration>,
    /// The registered brokers that are demoted as outliers.
    pub demotions: BTreeMap<BrokerId, BrokerDemotion>,
    /// Producer ids below this one are allocated.
    pub next_producer_id: ProducerId,
    /// Whether groups map to partitions as in Kafka: see
    /// [`MetadataRecord::KafkaGroupPartitioning`].
    pub kafka_group_partitioning: bool,
    /// See [`MetadataRecord::BalancedByDefault`].
    pub(super) balances_by_default: bool,
    /// The same `Arc` in all images until a security record replaces it.
    pub security: Arc<SecurityImage>,
    /// What is recorded of the object store.
    pub remote: RemoteLogs,
    pub(super) topics: ChunkedMap<TopicId, Arc<TopicImage>>,
    pub(super) topic_ids: Arc<ChunkedMap<Arc<str>, TopicId>>,
    /// The topics whose names contain `.` or `_`, by `collision_key`. The controller keeps the keys
    /// unique.
    pub(super) collision_keys: Arc<ChunkedMap<Arc<str>, TopicId>>,
    pub(super) counts: Arc<PartitionCounts>,
    pub(super) shard_loads: ShardLoads,
    /// Tombstones of topics that a journal may still reference, with the offset of each deletion.
    pub(super) deleted_topics: Arc<BTreeMap<TopicId, i64>>,
    /// The dynamic configs of brokers, groups and client metrics subscriptions.
    pub(super) settings: Arc<BTreeMap<SettingsOwner, Settings>>,
    /// `None` until a second broker registers. A single broker uses its static config.
    pub(super) cluster_defaults: Option<Settings>,
    pub(super) static_defaults: BrokerDefaults,
    pub(super) topic_defaults: TopicDefaults,
}

impl MetadataImage {
    /// The image before the first record.
    pub fn empty(static_defaults: BrokerDefaults) -> Self {
        Self {
            offset: -1,
            epoch: 0,
            cluster_id: Arc::from(""),
            feature_level: FIRST_LEVEL,
            brokers: BTreeMap::new(),
            demotions: BTreeMap::new(),
            next_producer_id: ProducerId::ZERO,
            kafka_group_partitioning: false,
            balances_by_default: false,
            security: Arc::default(),
            remote: RemoteLogs::default(),
            topics: ChunkedMap::default(),
            topic_ids: Arc::default(),
            collision_keys: Arc::default(),
            counts: Arc::default(),
            shard_loads: ShardLoads::default(),
            deleted_topics: Arc::default(),
            settings: Arc::default(),
            cluster_defaults: None,
            topic_defaults: TopicDefaults::from(&static_defaults),
            static_defaults,
        }
    }

    /// The unfenced brokers, sorted by id.
    pub fn live_brokers(&self) -> impl Iterator<Item = &BrokerRegistration> + Clone {
        self.brokers.values().filter(|broker| !broker.fenced)
    }

    /// Whether the broker is registered and unfenced.
    pub fn is_live(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|it| !it.fenced)
    }

    /// Whether a replica that caught up under `broker_epoch` may join an ISR (KIP-903).
    pub fn may_join_isr(&self, broker: BrokerId, broker_epoch: i64) -> bool {
        let broker = self.brokers.get(&broker);
        broker.is_some_and(|it| it.broker_epoch == broker_epoch && !it.fenced && !it.stopping)
    }

    /// Whether the feature level allows more than one replica per partition.
    pub fn supports_replication(&self) -> bool {
        self.feature_level >= REPLICATION_LEVEL
    }

    /// Whether the feature level allows elections by log comparison.
    pub fn compares_logs(&self) -> bool {
        self.feature_level >= COMPARISON_LEVEL
    }

    /// Whether the feature level allows acknowledgements from the page cache ring.
    #[doc(hidden)]
    pub fn uses_cache_ring(&self) -> bool {
        self.feature_level >= super::CACHE_RING_LEVEL
    }

    /// Whether the feature level allows the page cache ring to grow.
    #[doc(hidden)]
    pub fn grows_cache_ring(&self) -> bool {
        self.feature_level >= super::features::RING_GROWTH_LEVEL
    }

    /// Whether the feature level allows share groups.
    pub fn supports_share_groups(&self) -> bool {
        self.feature_level >= SHARE_GROUPS_LEVEL
    }

    /// Whether the feature level allows users, ACLs and quotas.
    pub fn supports_security(&self) -> bool {
        self.feature_level >= SECURITY_LEVEL
    }

    #[inline]
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    #[inline]
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(&id)
    }

    /// For an unused `name`: the topic whose name differs from it only in `.` and `_`.
    pub fn colliding_topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        let key = collision_key(name);
        self.topic_by_id(*self.collision_keys.get(key.as_str())?)
    }

    /// The number of partitions in all topics.
    pub fn partition_count(&self) -> usize {
        self.counts.total
    }

    pub fn shard_loads(&self) -> &ShardLoads {
        &self.shard_loads
    }

    pub fn load_of(&self, broker: BrokerId) -> BrokerLoad {
        let load = self.counts.by_broker.get(&broker);
        load.copied().unwrap_or_default()
    }

    /// All topics in order of their names.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<TopicImage>> {
        let ids = self.topic_ids.values();
        ids.map(|id| self.topic_by_id(*id).expect("every name has its topic"))
    }

    /// All topics sorted by id. Cheaper than `topics`, which does one lookup per topic.
    pub fn topics_by_id(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    /// The topics that `other` lacks or does not hold as the same `Arc`, in order of their names.
    /// Against an older image these are the created and changed topics; against a newer one, the
    /// deleted and changed ones. Skips the chunks of topics that the images share.
    pub fn topics_differing_from(&self, other: &Self) -> Vec<&Arc<TopicImage>> {
        let mut topics = self.topics.unshared_values(&other.topics);
        topics.retain(|topic| {
            let theirs = other.topic_by_id(topic.id);
            theirs.is_none_or(|theirs| !Arc::ptr_eq(theirs, topic))
        });
        topics.dyn_sort_by(|left, right| left.name.cmp(&right.name));
        topics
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

    /// Deleted topics that a journal may still reference.
    pub fn deleted_topic_ids(&self) -> impl Iterator<Item = TopicId> {
        self.deleted_topics.keys().copied()
    }

    /// The offset of the oldest topic tombstone.
    pub fn earliest_deletion(&self) -> Option<i64> {
        self.deleted_topics.values().copied().min()
    }

    /// True when the topic is known to have been deleted.
    pub fn is_deleted(&self, id: TopicId) -> bool {
        self.deleted_topics.contains_key(&id)
    }

    /// This broker's effective topic defaults.
    pub fn topic_defaults(&self) -> &TopicConfig {
        &self.topic_defaults.config
    }

    /// The dynamic configs set on `owner`, without inherited values.
    pub fn settings(&self, owner: &SettingsOwner) -> &Settings {
        static NONE: Settings = Settings::new();
        self.settings.get(owner).unwrap_or(&NONE)
    }

    /// All resources with dynamic configs, except topics.
    pub fn settings_owners(&self) -> impl Iterator<Item = (&SettingsOwner, &Settings)> {
        self.settings.iter()
    }

    /// Returns the image after `records`, which start at the next offset.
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

    /// Like [`MetadataImage::apply`], without a copy. After an error the image must be discarded.
    pub fn apply_in_place(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        let offset = self.offset + 1;
        self.change(offset, record)?;
        self.offset = offset;
        Ok(())
    }

    /// The records that rebuild this image from an empty one, except for its offset and epoch.
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let formed = MetadataRecord::ClusterFormed {
            cluster_id: self.cluster_id.to_string(),
        };
        let level = self.feature_level;
        let level = (level > FIRST_LEVEL).then_some(MetadataRecord::FeatureLevelRaised { level });
        // Brokers before topics, because a registration bumps the leader epochs of existing
        // partitions.
        let brokers = self
            .brokers
            .values()
            .cloned()
            .map(MetadataRecord::BrokerRegistered);
        let demotions = self.demotions.iter();
        let demotions = demotions.map(|(&id, it)| MetadataRecord::BrokerDemoted {
            id,
            demotion: Some(it.clone()),
        });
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
        let groups = self.kafka_group_partitioning;
        let groups = groups.then_some(MetadataRecord::KafkaGroupPartitioning);
        let settings = self.settings.iter();
        let settings = settings.map(|(owner, settings)| MetadataRecord::SettingsChanged {
            owner: owner.clone(),
            settings: settings.clone(),
        });
        let defaults = self.cluster_defaults.clone();
        let defaults = defaults.map(|settings| MetadataRecord::ClusterDefaultsChanged { settings });
        let balanced = self
            .balances_by_default
            .then_some(MetadataRecord::BalancedByDefault);
        let mut records = vec![formed];
        records.extend(
            [level, allocated, groups, balanced, defaults]
                .into_iter()
                .flatten(),
        );
        records.extend(settings);
        records.extend(brokers);
        records.extend(demotions);
        records.extend(topics);
        records.extend(self.topics_by_id().filter_map(|topic| {
            let (id, mirror) = (topic.id, topic.mirror.as_deref()?.clone());
            Some(MetadataRecord::MirrorChanged { id, mirror })
        }));
        records.extend(tombstones);
        records.extend(self.remote.to_records().map(MetadataRecord::Remote));
        records.extend(self.security.to_records().map(MetadataRecord::Security));
        records
    }

    /// Rebuilds an image from [`MetadataImage::to_records`].
    pub fn from_records<'a>(
        offset: i64,
        epoch: i32,
        records: impl IntoIterator<Item = &'a MetadataRecord>,
        static_defaults: BrokerDefaults,
    ) -> Result<Self, ApplyError> {
        let mut image = Self::empty(static_defaults);
        for record in records {
            image.change(offset, record)?;
        }
        image.offset = offset;
        image.epoch = epoch;
        Ok(image)
    }

    /// A checksum that is equal on all brokers at the same offset. Excludes values from the local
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
