//! CreateTopics: validates new topics and places their replicas.

use std::collections::{HashMap, HashSet};

use corelog_balance::{NewPartitions, Placer, PlacerInputs};
use corelog_config::METADATA_TOPIC;
use corelog_metadata::command::{CreatedTopic, NewTopic, Outcome, TopicError};
use corelog_metadata::topic_name::{check_name, collision_key, may_collide};
use corelog_metadata::{MetadataImage, MetadataRecord, OFFSETS_TOPIC, is_internal};
use corelog_protocol::{ErrorCode, TopicId};

use super::topic_configs::{check_agreement, explicit_configs};
use super::{
    ControllerConfig, Decision, check_cluster_bound, check_topic_bound, named_twice,
    new_partitions, repeated, tiering,
};

pub(super) fn create_topics(
    rules: &ControllerConfig,
    image: &MetadataImage,
    loads: &PlacerInputs,
    topics: &[NewTopic],
    validate_only: bool,
    new_id: &mut dyn FnMut() -> TopicId,
) -> Decision {
    let mut creation = Creation::new(rules, image, loads, topics);
    let outcomes = topics
        .iter()
        .map(|topic| creation.create(topic, validate_only, new_id))
        .collect();
    Decision {
        records: creation.records,
        outcome: Outcome::CreateTopics(outcomes),
    }
}

/// The topics that one command creates, checked against the image and against each other.
struct Creation<'a> {
    rules: &'a ControllerConfig,
    image: &'a MetadataImage,
    named_twice: HashSet<&'a str>,
    /// This command's topic names that contain `.` or `_`, by `collision_key`.
    collisions: HashMap<String, String>,
    partitions: usize,
    placer: Placer<'a>,
    records: Vec<MetadataRecord>,
}

impl<'a> Creation<'a> {
    fn new(
        rules: &'a ControllerConfig,
        image: &'a MetadataImage,
        loads: &'a PlacerInputs,
        topics: &'a [NewTopic],
    ) -> Self {
        Self {
            rules,
            image,
            named_twice: repeated(topics.iter().map(|topic| topic.name.as_str())),
            collisions: HashMap::new(),
            partitions: image.partition_count(),
            placer: Placer::new(image, loads),
            records: Vec::new(),
        }
    }

    fn create(
        &mut self,
        topic: &NewTopic,
        validate_only: bool,
        new_id: &mut dyn FnMut() -> TopicId,
    ) -> Result<CreatedTopic, TopicError> {
        let reject = |code, message| Err(TopicError::named(&topic.name, code, message));
        if self.named_twice.contains(topic.name.as_str()) {
            return Err(named_twice(&topic.name));
        }
        if let Err(message) = check_name(&topic.name) {
            return reject(ErrorCode::InvalidTopicException, message);
        }
        if self.image.topic(&topic.name).is_some() {
            return reject(
                ErrorCode::TopicAlreadyExists,
                format!("topic `{}` exists", topic.name),
            );
        }
        // Not in `check_name`: a topic that got this name from an earlier version stays usable.
        if topic.name == METADATA_TOPIC {
            return reject(
                ErrorCode::InvalidRequest,
                format!("`{METADATA_TOPIC}` is Kafka's name for the metadata log: choose another"),
            );
        }
        let existing = self.image.colliding_topic(&topic.name).map(|it| &*it.name);
        let requested = self.collisions.get(&collision_key(&topic.name));
        if let Some(other) = existing.or(requested.map(String::as_str)) {
            return reject(
                ErrorCode::InvalidTopicException,
                format!(
                    "topic `{}` collides with topic `{other}`: metrics do not tell `.` from `_`",
                    topic.name
                ),
            );
        }
        let partitions = self.partition_count(topic)?;
        let assignment = topic.assignment.as_deref();
        let factor = match (assignment, topic.replication_factor) {
            (Some([first, ..]), _) => first.len() as i64,
            (_, Some(factor)) => factor.into(),
            (_, None) => self.rules.replication_factor_in(self.image, &topic.name) as i64,
        };
        new_partitions::check(self.image, &topic.name, factor, assignment)?;
        let factor = factor as usize;
        let configs = explicit_configs(&topic.name, &topic.configs)?;
        let in_force = self.image.topic_defaults();
        check_agreement(&topic.name, in_force, &configs, |_| true)?;
        tiering::check_topic(self.rules, self.image, &topic.name, None, &configs)?;
        let config = in_force.with_explicit(&configs);
        let new = NewPartitions {
            topic: &topic.name,
            config: config.as_ref().unwrap_or(in_force),
            existing: &[],
            count: partitions as usize,
            factor,
            assignment,
        };
        let placed = new_partitions::place(self.image, &mut self.placer, &new)?;

        if may_collide(&topic.name) {
            self.collisions
                .insert(collision_key(&topic.name), topic.name.clone());
        }
        self.partitions += partitions as usize;
        let mut created = CreatedTopic {
            name: topic.name.clone(),
            id: TopicId::ZERO,
            partitions,
            replication_factor: i16::try_from(factor).unwrap_or(i16::MAX),
            configs: self.image.describe_settings(&configs, factor),
        };
        if !validate_only {
            let id = topic.id.filter(|id| !self.is_taken(*id));
            created.id = id.unwrap_or_else(new_id);
            if topic.name == OFFSETS_TOPIC {
                // Must precede the topic's record, in case a crash leaves only a prefix of the
                // records.
                self.records.push(MetadataRecord::KafkaGroupPartitioning);
            }
            self.records.push(MetadataRecord::TopicCreated {
                id: created.id,
                name: topic.name.clone(),
                internal: is_internal(&topic.name),
                configs,
                partitions: placed,
            });
        }
        Ok(created)
    }

    fn is_taken(&self, id: TopicId) -> bool {
        let is_new = |record: &MetadataRecord| matches!(record, MetadataRecord::TopicCreated { id: new, .. } if *new == id);
        self.image.topic_by_id(id).is_some()
            || self.image.is_deleted(id)
            || self.records.iter().any(is_new)
    }

    fn partition_count(&self, topic: &NewTopic) -> Result<i32, TopicError> {
        let wanted = match (&topic.assignment, topic.partitions) {
            (Some(assignment), _) => assignment.len() as i64,
            (None, Some(partitions)) => partitions.into(),
            (None, None) => self.rules.num_partitions.into(),
        };
        check_topic_bound(self.rules, &topic.name, wanted)?;
        check_cluster_bound(self.rules, &topic.name, self.partitions, wanted)?;
        Ok(wanted as i32)
    }
}
