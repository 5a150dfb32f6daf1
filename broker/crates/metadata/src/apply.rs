//! Applies metadata records to an image. There is no policy here, because brokers of different
//! versions must compute the same image.

use std::sync::Arc;

use corelog_config::TopicConfigError;
use corelog_protocol::{BrokerId, PartitionIndex, ProducerId, TopicId};

use super::topic_name::{collision_key, may_collide};
use super::{MetadataImage, MetadataRecord, PartitionChange, SettingsOwner, TopicImage};

/// A record that does not apply to the image: the log is corrupt, or was written by a more
/// permissive version.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum ApplyError {
    #[error("the cluster was formed twice: as `{first}` and as `{second}`")]
    FormedTwice { first: String, second: String },
    #[error("controller epoch {found} does not follow epoch {current}")]
    EpochNotRaised { current: i32, found: i32 },
    #[error("topic `{name}` ({id}) is created although its name or id is taken")]
    TopicExists { name: String, id: TopicId },
    #[error("a metadata record names topic {id}, which does not exist")]
    UnknownTopic { id: TopicId },
    #[error("the settings of topic `{name}` are not valid here: {error}")]
    Config {
        name: String,
        #[source]
        error: TopicConfigError,
    },
    #[error(
        "producer ids up to {found} are handed out although those up to {current} were already \
         allocated"
    )]
    ProducerIdsTwice {
        current: ProducerId,
        found: ProducerId,
    },
    #[error(
        "partitions from {first} on are added to topic `{name}`, which has {held}: the partition \
         numbers would not be consecutive"
    )]
    PartitionsDoNotFollow {
        name: String,
        held: usize,
        first: PartitionIndex,
    },
    #[error("the leader epoch of {topic}-{partition} cannot be raised any further")]
    EpochExhausted { topic: String, partition: usize },
    #[error("a metadata record names the remote log of topic {id}, which has none")]
    NoRemoteLog { id: TopicId },
    #[error("a metadata record gives topic {id} a remote log, but the topic has one already")]
    RemoteLogExists { id: TopicId },
    #[error("a metadata record names broker {id}, which is not registered")]
    UnknownBroker { id: BrokerId },
    #[error("a metadata record names {topic}-{partition}, which does not exist")]
    UnknownPartition {
        topic: String,
        partition: PartitionIndex,
    },
}

impl MetadataImage {
    pub(super) fn change(
        &mut self,
        offset: i64,
        record: &MetadataRecord,
    ) -> Result<(), ApplyError> {
        match record {
            MetadataRecord::ClusterFormed { cluster_id } => {
                if !self.cluster_id.is_empty() {
                    return Err(ApplyError::FormedTwice {
                        first: self.cluster_id.to_string(),
                        second: cluster_id.clone(),
                    });
                }
                self.cluster_id = Arc::from(cluster_id.as_str());
            }
            MetadataRecord::ControllerStarted { epoch } => {
                if *epoch <= self.epoch {
                    return Err(ApplyError::EpochNotRaised {
                        current: self.epoch,
                        found: *epoch,
                    });
                }
                self.epoch = *epoch;
            }
            MetadataRecord::BrokerRegistered(registration) => {
                self.brokers.insert(registration.id, registration.clone());
                self.demotions.remove(&registration.id);
                let topics = self.topics.values().map(|topic| &**topic);
                self.shard_loads
                    .register(registration.id, registration.shards, topics);
                self.raise_leader_epochs(registration.id)?;
            }
            MetadataRecord::BrokerChanged { id, fenced } => {
                let broker = self.brokers.get_mut(id);
                broker.ok_or(ApplyError::UnknownBroker { id: *id })?.fenced = *fenced;
            }
            MetadataRecord::BrokerDrained {
                id,
                draining,
                stopping,
            } => {
                let broker = self.brokers.get_mut(id);
                let broker = broker.ok_or(ApplyError::UnknownBroker { id: *id })?;
                (broker.draining, broker.stopping) = (*draining, *stopping);
            }
            MetadataRecord::BrokerDemoted { id, demotion } => {
                if !self.brokers.contains_key(id) {
                    return Err(ApplyError::UnknownBroker { id: *id });
                }
                match demotion {
                    Some(demotion) => self.demotions.insert(*id, demotion.clone()),
                    None => self.demotions.remove(id),
                };
            }
            MetadataRecord::Security(record) => Arc::make_mut(&mut self.security).apply(record),
            MetadataRecord::Remote(record) => self.change_remote(record)?,
            MetadataRecord::FeatureLevelRaised { level } => {
                self.feature_level = self.feature_level.max(*level);
                self.refresh_defaults()?;
            }
            MetadataRecord::BrokerRemoved { id } => {
                let removed = self.brokers.remove(id);
                removed.ok_or(ApplyError::UnknownBroker { id: *id })?;
                self.shard_loads.unregister(*id);
                self.demotions.remove(id);
                Arc::make_mut(&mut self.settings).remove(&SettingsOwner::Broker(*id));
                self.refresh_defaults()?;
            }
            MetadataRecord::ClusterDefaultsChanged { settings } => {
                self.cluster_defaults = Some(settings.clone());
                self.refresh_defaults()?;
            }
            MetadataRecord::TopicCreated {
                id,
                name,
                internal,
                configs,
                partitions,
            } => {
                let taken = self.topic(name).is_some()
                    || self.topic_by_id(*id).is_some()
                    || self.deleted_topics.contains_key(id);
                if taken {
                    return Err(ApplyError::TopicExists {
                        name: name.clone(),
                        id: *id,
                    });
                }
                let mut topic = TopicImage {
                    id: *id,
                    name: Arc::from(name.as_str()),
                    internal: *internal,
                    config: Arc::clone(&self.topic_defaults.config),
                    configs: configs.clone(),
                    has_implicit_min_isr: false,
                    partitions: partitions.clone(),
                    mirror: None,
                };
                self.topic_defaults.apply_to(&mut topic)?;
                self.insert_topic(topic);
            }
            MetadataRecord::TopicDeleted { id } => {
                self.remove_topic(*id)?;
                Arc::make_mut(&mut self.deleted_topics).insert(*id, offset);
            }
            MetadataRecord::TopicConfigChanged { id, configs } => {
                self.topic_mut(*id)?.configs.clone_from(configs);
                self.refresh_topic_config(*id)?;
            }
            MetadataRecord::PartitionsAdded {
                id,
                first,
                partitions,
            } => {
                let topic = self.topic_mut(*id)?;
                let held = topic.partitions.len();
                if usize::try_from(first.get()) != Ok(held) {
                    return Err(ApplyError::PartitionsDoNotFollow {
                        name: topic.name.to_string(),
                        held,
                        first: *first,
                    });
                }
                topic.partitions.extend_from_slice(partitions);
                Arc::make_mut(&mut self.counts).add(partitions);
                self.shard_loads.add(*id, *first, partitions);
                self.refresh_topic_config(*id)?;
            }
            MetadataRecord::PartitionsChanged { id, changes } => {
                self.change_and_recount(*id, changes)?;
                if changes
                    .iter()
                    .any(|it| it.replicas.is_some() || it.adding.is_some())
                {
                    self.refresh_topic_config(*id)?;
                } else if changes.iter().any(|it| it.eligible.is_some()) {
                    // The ELR may have been computed before another record of the same entry
                    // lowered min ISR.
                    self.topic_mut(*id)?.clear_stale_elr();
                }
            }
            MetadataRecord::LeaderEpochsRaised { id, epochs } => {
                let topic = self.topic_mut(*id)?;
                for (partition, epoch) in epochs {
                    let index = partition.get() as usize;
                    let partition = topic.partitions.get_mut(index);
                    if let Some(partition) = partition.filter(|it| it.leader_epoch < *epoch) {
                        partition.leader_epoch = *epoch;
                    }
                }
            }
            MetadataRecord::MirrorChanged { id, mirror } => {
                let (topic, epoch) = (self.topic_mut(*id)?, mirror.epochs.lowest_current());
                topic.mirror = Some(Arc::new(mirror.clone()));
                for (index, partition) in topic.partitions.iter_mut().enumerate() {
                    if partition.leader_epoch < epoch {
                        let raised = partition.lead(partition.leader);
                        raised.ok_or_else(|| exhausted(&topic.name, index))?;
                        partition.leader_epoch = epoch;
                        partition.log_reports.clear();
                    }
                }
            }
            MetadataRecord::DeletedTopicsForgotten { through_offset } => {
                Arc::make_mut(&mut self.deleted_topics)
                    .retain(|_, deleted_at| *deleted_at > *through_offset);
            }
            MetadataRecord::TopicTombstone { id, deleted_at } => {
                Arc::make_mut(&mut self.deleted_topics).insert(*id, *deleted_at);
            }
            MetadataRecord::KafkaGroupPartitioning => self.kafka_group_partitioning = true,
            MetadataRecord::BalancedByDefault => self.balances_by_default = true,
            MetadataRecord::ProducerIdsAllocated { next } => {
                if *next <= self.next_producer_id {
                    return Err(ApplyError::ProducerIdsTwice {
                        current: self.next_producer_id,
                        found: *next,
                    });
                }
                self.next_producer_id = *next;
            }
            MetadataRecord::SettingsChanged { owner, settings } => {
                let all = Arc::make_mut(&mut self.settings);
                match settings.is_empty() {
                    true => all.remove(owner),
                    false => all.insert(owner.clone(), settings.clone()),
                };
                if matches!(owner, SettingsOwner::AllBrokers | SettingsOwner::Broker(_)) {
                    self.refresh_defaults()?;
                }
            }
        }
        Ok(())
    }

    fn insert_topic(&mut self, topic: TopicImage) {
        Arc::make_mut(&mut self.topic_ids).insert(Arc::clone(&topic.name), topic.id);
        if may_collide(&topic.name) {
            let key: Arc<str> = collision_key(&topic.name).into();
            Arc::make_mut(&mut self.collision_keys).insert(key, topic.id);
        }
        Arc::make_mut(&mut self.counts).add(&topic.partitions);
        self.shard_loads
            .add(topic.id, PartitionIndex::ZERO, &topic.partitions);
        self.topics.insert(topic.id, Arc::new(topic));
    }

    fn remove_topic(&mut self, id: TopicId) -> Result<(), ApplyError> {
        let topic = self.topics.remove(&id);
        let topic = topic.ok_or(ApplyError::UnknownTopic { id })?;
        Arc::make_mut(&mut self.topic_ids).remove(&topic.name);
        if may_collide(&topic.name) {
            let key: Arc<str> = collision_key(&topic.name).into();
            Arc::make_mut(&mut self.collision_keys).remove(&key);
        }
        Arc::make_mut(&mut self.counts).remove(&topic.partitions);
        self.shard_loads.remove(&topic);
        Ok(())
    }

    fn change_and_recount(
        &mut self,
        id: TopicId,
        changes: &[PartitionChange],
    ) -> Result<(), ApplyError> {
        let topic = self.topics.get_mut(&id).map(Arc::make_mut);
        let topic = topic.ok_or(ApplyError::UnknownTopic { id })?;
        let keeps_target = |it: &PartitionChange| {
            it.replicas.is_none() && it.removing.is_none() && it.placement.is_none()
        };
        if changes.iter().all(keeps_target) {
            return change_partitions(topic, changes);
        }
        let counts = Arc::make_mut(&mut self.counts);
        counts.remove(&topic.partitions);
        self.shard_loads.remove(topic);
        let changed = change_partitions(topic, changes);
        counts.add(&topic.partitions);
        self.shard_loads
            .add(topic.id, PartitionIndex::ZERO, &topic.partitions);
        changed
    }

    /// Copies the topic if another image shares it.
    fn topic_mut(&mut self, id: TopicId) -> Result<&mut TopicImage, ApplyError> {
        let topic = self.topics.get_mut(&id);
        topic
            .map(Arc::make_mut)
            .ok_or(ApplyError::UnknownTopic { id })
    }

    /// Recomputes the effective config after the topic's overrides or replication factor change.
    fn refresh_topic_config(&mut self, id: TopicId) -> Result<(), ApplyError> {
        let defaults = self.topic_defaults.clone();
        defaults.apply_to(self.topic_mut(id)?)
    }

    fn raise_leader_epochs(&mut self, leader: BrokerId) -> Result<(), ApplyError> {
        let leader = Some(leader);
        let topics = self.topics.values_mut();
        for topic in topics.filter(|topic| topic.partitions.iter().any(|it| it.leader == leader)) {
            let topic = Arc::make_mut(topic);
            for (index, partition) in topic.partitions.iter_mut().enumerate() {
                if partition.leader == leader {
                    let raised = partition.lead(leader);
                    raised.ok_or_else(|| exhausted(&topic.name, index))?;
                }
            }
        }
        Ok(())
    }
}

fn change_partitions(
    topic: &mut TopicImage,
    changes: &[PartitionChange],
) -> Result<(), ApplyError> {
    for change in changes {
        let index = change.partition.get() as usize;
        let Some(partition) = topic.partitions.get_mut(index) else {
            return Err(ApplyError::UnknownPartition {
                topic: topic.name.to_string(),
                partition: change.partition,
            });
        };
        let changed = partition.change(change);
        changed.ok_or_else(|| exhausted(&topic.name, index))?;
    }
    Ok(())
}

fn exhausted(topic: &str, partition: usize) -> ApplyError {
    ApplyError::EpochExhausted {
        topic: topic.to_owned(),
        partition,
    }
}
