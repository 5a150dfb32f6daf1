//! The controller's logic: pure functions from an image and a command to metadata records and an
//! outcome.

mod add_partitions;
mod alter_settings;
mod availability;
mod balance;
pub(super) mod brokers;
mod builder;
mod create_topics;
mod demotion;
mod drain;
mod elections;
mod features;
mod in_sync;
mod leaders;
mod log_comparison;
mod mirrors;
mod new_partitions;
mod pause;
mod reassignments;
mod released;
mod remote;
mod replacements;
mod restore;
mod security;
mod slots;
mod store_lease;
mod summary;
pub(super) mod tiering;
mod topic_configs;
pub(super) mod unregister;

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use corelog_balance::PlacerInputs;
use corelog_config::{BrokerConfig, GroupConfig, ShareGroupRules};
use corelog_metadata::command::{
    Command, DeletedTopic, Drain, Outcome, ProducerIdBlock, TopicError, TopicSelector,
};
use corelog_metadata::{
    FeatureLevels, MIRROR_LEVEL, MetadataImage, MetadataRecord, OFFSETS_TOPIC, REVERSAL_LEVEL,
    SLOTS_LEVEL, TIERING_LEVEL, TRANSACTIONS_TOPIC, TopicImage, is_internal,
};
use corelog_protocol::{BrokerId, ErrorCode, ProducerId, TopicId};

pub(super) use self::balance::{has_same_premises, start_planned_moves};
pub(super) use self::demotion::{DemotionStep, demote, expels_a_successor, reconcile_demotion};
pub(super) use self::elections::{end_single_replica_recoveries, is_recovering_alone};
pub(super) use self::in_sync::change_in_sync;
pub(super) use self::leaders::rebalance;
pub(super) use self::log_comparison::{elect_by_majority, has_reports_of_majority};
pub(super) use self::pause::cancellations_for_pause;
pub(super) use self::reassignments::grow_internal_topics;
pub(super) use self::slots::change_planned_slots;
use self::summary::{PartitionList, format_brokers};

/// Defaults and limits from the broker's configuration.
#[derive(Clone, Debug)]
pub(crate) struct ControllerConfig {
    /// `num.partitions`
    pub num_partitions: u32,
    /// The default replication factors of user topics and of the two internal topics.
    pub default_factor: u16,
    pub offsets_factor: u16,
    pub transactions_factor: u16,
    /// `default.replication.factor` is set explicitly, so too few brokers fail a topic creation
    /// instead of lowering the factor.
    pub is_factor_explicit: bool,
    /// `delete.topic.enable`
    pub deletes_topics: bool,
    pub topic_partitions_max: u32,
    pub partitions_max: u32,
    /// The default group configs, and the limits on overrides.
    pub groups: GroupConfig,
    pub sessions: RangeInclusive<Duration>,
    pub heartbeats: RangeInclusive<Duration>,
    pub share_groups: ShareGroupRules,
    /// `remote.log.storage.url` is set.
    pub names_store: bool,
    pub lists_other_nodes: bool,
    /// The clock that dates dropped remote logs.
    pub unix_millis: fn() -> i64,
}

impl From<&BrokerConfig> for ControllerConfig {
    fn from(config: &BrokerConfig) -> Self {
        Self {
            num_partitions: config.num_partitions,
            default_factor: config.default_replication_factor,
            offsets_factor: config.offsets_topic_replication_factor,
            transactions_factor: config.transaction_state_log_replication_factor,
            is_factor_explicit: config.is_chosen("default.replication.factor"),
            deletes_topics: config.delete_topic_enable,
            topic_partitions_max: config.topic_partitions_max,
            partitions_max: config.partitions_max,
            groups: GroupConfig::of_broker(config),
            sessions: config.group_consumer_min_session_timeout
                ..=config.group_consumer_max_session_timeout,
            heartbeats: config.group_consumer_min_heartbeat_interval
                ..=config.group_consumer_max_heartbeat_interval,
            share_groups: ShareGroupRules::of_broker(config),
            names_store: config.remote_log_storage_url.is_some(),
            lists_other_nodes: config.lists_other_nodes(),
            unix_millis: corelog_runtime::unix_millis,
        }
    }
}

impl ControllerConfig {
    /// The topic's default replication factor, given enough brokers.
    pub(crate) fn replication_factor(&self, topic: &str) -> usize {
        usize::from(match topic {
            OFFSETS_TOPIC => self.offsets_factor,
            TRANSACTIONS_TOPIC => self.transactions_factor,
            _ => self.default_factor,
        })
    }

    /// The default replication factor in this cluster. Fenced brokers count, so a topic created
    /// during a restart is as safe as any other.
    fn replication_factor_in(&self, image: &MetadataImage, topic: &str) -> usize {
        let wanted = self.replication_factor(topic);
        match image.supports_replication() {
            _ if self.is_factor_explicit && !is_internal(topic) => wanted,
            true => wanted.min(image.brokers.len().max(1)),
            false => 1,
        }
    }
}

/// The records to commit, and the outcome to return once they are committed.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Decision {
    pub records: Vec<MetadataRecord>,
    pub outcome: Outcome,
}

impl Decision {
    fn discard_records_if(mut self, validate_only: bool) -> Self {
        if validate_only {
            self.records.clear();
        }
        self
    }

    /// Appends the changes to replicated partitions that `follows` derives from the resulting
    /// image.
    fn and_then(
        mut self,
        image: &MetadataImage,
        follows: impl FnOnce(&MetadataImage) -> Vec<MetadataRecord>,
    ) -> Self {
        // If the records do not apply, the whole proposal is rejected later.
        if !self.records.is_empty()
            && image.brokers.len() > 1
            && let Ok(next) = image.apply(&self.records)
        {
            self.records.extend(follows(&next));
        }
        self
    }

    /// Completes a decision that creates partitions. Only a fenced broker leaves their ISRs short.
    fn with_initial_elrs(self, image: &MetadataImage) -> Self {
        match image.brokers.values().any(|it| it.fenced) {
            true => self.and_then(image, |next| in_sync::initial_elrs(image, next)),
            false => self,
        }
    }
}

/// The outcome of a command that needs a higher feature level than the cluster has. Computed on the
/// receiving broker, because the controller may run a build that cannot decode the command.
pub(super) fn outcome_below_feature_level(
    config: &BrokerConfig,
    image: &MetadataImage,
    command: &Command,
) -> Option<Outcome> {
    let is_supported = match command {
        Command::ElectLeaders { .. }
        | Command::Reassign { .. }
        | Command::Drain { .. }
        | Command::Finalize { .. } => image.supports_replication(),
        Command::Security(_) => image.supports_security(),
        Command::RestoreTopic { .. } => image.feature_level >= TIERING_LEVEL,
        Command::CreateMirrors { .. } | Command::PromoteMirrors { .. } => {
            image.feature_level >= MIRROR_LEVEL
        }
        Command::ReverseMirrors { .. } => image.feature_level >= REVERSAL_LEVEL,
        Command::MoveToShards { .. } => image.feature_level >= SLOTS_LEVEL,
        _ => true,
    };
    if is_supported {
        return None;
    }
    match decide(
        &ControllerConfig::from(config),
        image,
        &PlacerInputs::default(),
        &[],
        command,
        &mut || TopicId::ZERO,
    )
    .outcome
    {
        Outcome::Finalize(Ok(level)) if level > image.feature_level => None,
        outcome => Some(outcome),
    }
}

/// Evaluates `command` against `image`. `members` lists the quorum's members with the feature
/// levels in their last heartbeats. `new_id` generates random ids.
pub(crate) fn decide(
    rules: &ControllerConfig,
    image: &MetadataImage,
    loads: &PlacerInputs,
    members: &[(BrokerId, Option<FeatureLevels>)],
    command: &Command,
    new_id: &mut dyn FnMut() -> TopicId,
) -> Decision {
    match command {
        Command::CreateTopics {
            topics,
            validate_only,
        } => create_topics::create_topics(rules, image, loads, topics, *validate_only, new_id)
            .with_initial_elrs(image),
        Command::DeleteTopics { topics } if !rules.deletes_topics => Decision {
            records: Vec::new(),
            outcome: deletion_disabled(image, topics),
        },
        Command::DeleteTopics { topics } => {
            delete_topics(image, topics).with_dropped_logs(rules, image)
        }
        Command::AlterTopicConfigs {
            topics,
            validate_only,
        } => topic_configs::alter_topic_configs(rules, image, topics, *validate_only)
            .with_dropped_logs(rules, image)
            .and_then(image, |next| elections::reconcile_changed(image, next)),
        Command::CreatePartitions {
            topics,
            validate_only,
        } => add_partitions::add_partitions(
            rules,
            image,
            loads,
            topics,
            add_partitions::Requester::Client,
            *validate_only,
        )
        .with_initial_elrs(image),
        Command::ForgetDeletedTopics { through_offset } => Decision {
            records: match image.earliest_deletion() {
                Some(offset) if offset <= *through_offset => {
                    vec![MetadataRecord::DeletedTopicsForgotten {
                        through_offset: *through_offset,
                    }]
                }
                _ => Vec::new(),
            },
            outcome: Outcome::DeletedTopicsForgotten,
        },
        Command::Security(command) => security::decide(image, command, new_id),
        Command::ChangeRemoteRanges { broker, proposals } => {
            remote::change_ranges(image, *broker, proposals)
        }
        Command::RecordRemoteLogs { steps } => remote::record_steps(rules, image, steps),
        Command::RecordStoreLease(lease) => store_lease::record(image, lease),
        Command::RestoreTopic {
            topic,
            validate_only,
        } => restore::restore_topic(rules, image, loads, topic, *validate_only, new_id)
            .with_initial_elrs(image),
        Command::CreateMirrors {
            mirrors,
            validate_only,
        } => mirrors::create(rules, image, loads, mirrors, *validate_only, new_id)
            .with_initial_elrs(image),
        Command::PromoteMirrors {
            topics,
            validate_only,
        } => mirrors::promote(image, topics).discard_records_if(*validate_only),
        Command::ReverseMirrors {
            topics,
            validate_only,
        } => mirrors::reverse(image, topics, new_id).discard_records_if(*validate_only),
        Command::AllocateProducerIds => allocate_producer_ids(rules, image, new_id),
        Command::RaiseLeaderEpochs { topics } => Decision {
            // A topic may have been deleted meanwhile.
            records: topics
                .iter()
                .filter(|(id, _)| image.topic_by_id(**id).is_some())
                .map(|(id, epochs)| MetadataRecord::LeaderEpochsRaised {
                    id: *id,
                    epochs: epochs.clone(),
                })
                .collect(),
            outcome: Outcome::LeaderEpochsRaised,
        },
        Command::AlterSettings {
            owners,
            validate_only,
        } => alter_settings::alter_settings(rules, image, owners, *validate_only)
            .and_then(image, |next| elections::reconcile_changed(image, next))
            .with_cancellations_for_pause(rules, image),
        Command::UnregisterBroker {
            id,
            abandon_partitions,
        } => unregister::unregister(image, loads, *id, *abandon_partitions),
        Command::ChangeInSync { proposals } => change_in_sync(image, proposals, |_| false),
        Command::HandedOver { partitions } => leaders::complete_leader_transfers(image, partitions),
        Command::ReplicaDamaged {
            broker,
            incarnation,
            partitions,
        } => in_sync::replica_damaged(image, *broker, *incarnation, partitions),
        Command::ReportLogs {
            broker,
            incarnation,
            logs,
        } => log_comparison::report_logs(image, *broker, *incarnation, logs),
        Command::ElectLeaders {
            elections,
            unclean,
            validate_only,
        } => leaders::elect_leaders(image, elections.as_deref(), *unclean)
            .discard_records_if(*validate_only),
        Command::Reassign {
            partitions,
            may_change_factor,
            pins,
            validate_only,
        } => reassignments::reassign(image, loads, partitions, *may_change_factor, *pins)
            .discard_records_if(*validate_only),
        Command::MoveToShards {
            partitions,
            validate_only,
        } => slots::move_to_shards(image, partitions).discard_records_if(*validate_only),
        Command::Drain {
            broker,
            drain,
            validate_only,
        } => {
            let decision =
                drain::drain(image, loads, *broker, *drain).discard_records_if(*validate_only);
            match drain {
                Drain::Undo => {
                    decision.and_then(image, |next| grow_internal_topics(rules, next, loads))
                }
                _ => decision,
            }
        }
        Command::Finalize {
            level,
            validate_only,
        } => features::finalize(image, *level, members)
            .discard_records_if(*validate_only)
            .and_then(image, |next| grow_internal_topics(rules, next, loads)),
    }
}

fn allocate_producer_ids(
    rules: &ControllerConfig,
    image: &MetadataImage,
    new_id: &mut dyn FnMut() -> TopicId,
) -> Decision {
    let has_store = rules.names_store || image.remote.logs().len() > 0;
    let drawn = has_store.then(|| random_producer_id_start(image, new_id));
    let first = drawn.flatten().unwrap_or(image.next_producer_id);
    let next = first.get().checked_add(i64::from(ProducerIdBlock::IDS));
    let next = next.map(ProducerId::new);
    let allocated = next.map(|next| MetadataRecord::ProducerIdsAllocated { next });
    Decision {
        records: allocated.into_iter().collect(),
        outcome: Outcome::AllocateProducerIds(next.map(|_| ProducerIdBlock {
            first,
            left: ProducerIdBlock::IDS,
        })),
    }
}

/// One of [`ProducerIdBlock::RANDOM_STARTS`], unless the cluster has drawn one already.
fn random_producer_id_start(
    image: &MetadataImage,
    new_id: &mut dyn FnMut() -> TopicId,
) -> Option<ProducerId> {
    let starts = ProducerIdBlock::RANDOM_STARTS;
    (image.next_producer_id.get() < starts.start).then(|| {
        let random = i128::from_be_bytes(*new_id().as_bytes());
        let drawn = random.rem_euclid((starts.end - starts.start).into()) as i64;
        ProducerId::new(starts.start + drawn)
    })
}

/// Enforces the per-topic partition limit.
fn check_topic_bound(rules: &ControllerConfig, topic: &str, wanted: i64) -> Result<(), TopicError> {
    let most = rules.topic_partitions_max;
    if (1..=i64::from(most)).contains(&wanted) {
        return Ok(());
    }
    Err(TopicError::named(
        topic,
        ErrorCode::InvalidPartitions,
        format!("a topic has 1 to {most} partitions, not {wanted}"),
    ))
}

/// Enforces `partitions.max` in a cluster that has `held` partitions.
fn check_cluster_bound(
    rules: &ControllerConfig,
    topic: &str,
    held: usize,
    added: i64,
) -> Result<(), TopicError> {
    let most = rules.partitions_max;
    if held as i64 + added <= i64::from(most) {
        return Ok(());
    }
    Err(TopicError::named(
        topic,
        ErrorCode::PolicyViolation,
        format!(
            "{added} partitions more would exceed `partitions.max` ({most}): the cluster holds \
             {held}"
        ),
    ))
}

/// The outcome with `delete.topic.enable=false`, on the receiving broker or on the controller.
pub(super) fn deletion_disabled(image: &MetadataImage, selectors: &[TopicSelector]) -> Outcome {
    let outcomes = selectors.iter().map(|selector| {
        let name = &find(image, selector)?.name;
        let message =
            format!("topic `{name}` cannot be deleted while `delete.topic.enable` is false");
        Err(TopicError::named(
            name,
            ErrorCode::TopicDeletionDisabled,
            message,
        ))
    });
    Outcome::DeleteTopics(outcomes.collect())
}

fn delete_topics(image: &MetadataImage, selectors: &[TopicSelector]) -> Decision {
    let mut records = Vec::new();
    let mut chosen = HashSet::new();
    let outcomes = selectors
        .iter()
        .map(|selector| {
            let topic = find(image, selector)?;
            if topic.internal {
                let instead = match &*topic.name {
                    OFFSETS_TOPIC => "delete groups or their offsets instead",
                    _ => "what it holds expires by transactional.id.expiration.ms",
                };
                return Err(TopicError::named(
                    &topic.name,
                    ErrorCode::InvalidTopicException,
                    format!(
                        "topic `{}` is internal and cannot be deleted: {instead}",
                        topic.name
                    ),
                ));
            }
            if !chosen.insert(topic.id) {
                return Err(named_twice(&topic.name));
            }
            records.push(MetadataRecord::TopicDeleted { id: topic.id });
            Ok(DeletedTopic {
                name: topic.name.to_string(),
                id: topic.id,
            })
        })
        .collect();
    Decision {
        records,
        outcome: Outcome::DeleteTopics(outcomes),
    }
}

fn find<'a>(
    image: &'a MetadataImage,
    selector: &TopicSelector,
) -> Result<&'a TopicImage, TopicError> {
    let found = match selector {
        TopicSelector::Name(name) => image.topic(name),
        TopicSelector::Id(id) => image.topic_by_id(*id),
    };
    let missing = || match selector {
        TopicSelector::Name(name) => TopicError::named(
            name,
            ErrorCode::UnknownTopicOrPartition,
            format!("there is no topic `{name}`"),
        ),
        TopicSelector::Id(id) => TopicError {
            name: None,
            id: Some(*id),
            code: ErrorCode::UnknownTopicId,
            message: format!("there is no topic with the id {id}"),
        },
    };
    found.map(|topic| &**topic).ok_or_else(missing)
}

fn named_twice(topic: &str) -> TopicError {
    TopicError::named(
        topic,
        ErrorCode::InvalidRequest,
        format!("the request names topic `{topic}` twice"),
    )
}

/// The names that occur more than once.
fn repeated<'a>(names: impl Iterator<Item = &'a str>) -> HashSet<&'a str> {
    let mut seen = HashSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}

#[cfg(test)]
mod tests;
