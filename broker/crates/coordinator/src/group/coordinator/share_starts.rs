//! Where a share group with `share.auto.offset.reset=latest` starts.
//!
//! **Invariant:** a subscription is confirmed only when the group's offsets determine the start of
//! every partition that its topics have or will have. So no start depends on a member, or on the
//! coordinator's memory. `protocol/docs/consumer_offsets.md` shows these offsets.
//!
//! **Invariant:** the name of a missing topic has no expiration time while a confirmed member
//! subscribes to it. So it outlasts its last subscriber by `offsets.retention.minutes`, although
//! members are not stored.

use corelog_config::{ShareGroupConfig, ShareOffsetReset};
use corelog_metadata::topic_name::check_name;
use corelog_protocol::kafka::GroupRecord;
use corelog_protocol::{LeaderEpoch, Offset, PartitionIndex, TopicId};
use corelog_types::{GroupId, TopicPartition};

use super::group::{Group, GroupContext, max_tombstones_per_batch};
use super::offsets::Offsets;
use super::share::{config_of, store, store_start, topic_name};
use super::{Commit, CoordinatorConfig, OffsetAndMetadata, RequestContext};
use crate::group::consumer::Topics;
use crate::group::share::{ShareError, ShareGroup, StateMetadata, Unstarted, UnstartedPartition};

impl Group {
    /// Deletes up to `most` offsets of deleted or recreated topics. A share group with `latest`
    /// keeps their names. Returns false if more may remain.
    pub(super) fn delete_stale_offsets(
        &mut self,
        group_id: &GroupId,
        context: &RequestContext<'_>,
        config: &CoordinatorConfig,
        most: usize,
        records: &mut Vec<GroupRecord>,
    ) -> bool {
        let mut stale = self.offsets.stale_topics(context.topics);
        if stale.is_empty() {
            return true;
        }
        let keeps_names =
            self.is_share_group() && is_latest(&config.of_share_group(group_id, context.topics));
        let offsets = &mut self.offsets;
        if keeps_names {
            stale.retain(|name| offsets.count_of_topic(name, TopicId::ZERO) == 0);
        }
        let is_complete = offsets.delete_topics(group_id, |it| stale.contains(it), most, records);
        if keeps_names {
            stale.retain(|name| !offsets.has_topic(name));
            for name in stale {
                store_name(offsets, group_id, name, None, context, records);
            }
        }
        is_complete
    }
}

/// Gives an expiration time to the names that have neither a topic nor a subscriber, and deletes
/// them at that time. Writes up to `most` records, and returns false if more may remain.
pub(super) fn expire_names(
    group: &ShareGroup,
    offsets: &mut Offsets,
    group_id: &GroupId,
    context: &RequestContext<'_>,
    retention_ms: i64,
    most: usize,
    records: &mut Vec<GroupRecord>,
) -> bool {
    let is_unused = |name: &str| context.topics.get(name).is_none() && !group.has_subscriber(name);
    let unused = offsets.topic_names().filter(|name| {
        stored_name(offsets, name).is_some_and(|it| it.expires_at.is_none()) && is_unused(name)
    });
    let unused = Vec::from_iter(unused.take(most).map(str::to_owned));
    let remaining = most - unused.len();
    for name in unused {
        store_name(
            offsets,
            group_id,
            name,
            Some(retention_ms),
            context,
            records,
        );
    }
    let has_expired = |name: &str, stored: &OffsetAndMetadata| {
        let expires_at = stored.expires_at;
        expires_at.is_some_and(|at| at.get() <= context.expiry_millis) && is_unused(name)
    };
    offsets.delete_expired(group_id, has_expired, remaining, records)
}

pub(super) fn is_latest(config: &ShareGroupConfig) -> bool {
    config.auto_offset_reset == ShareOffsetReset::Latest
}

/// The partition count that all of the group's offsets of the topic record, or else today's. The
/// other partitions are newer than the subscription.
pub(super) fn initial_partitions(offsets: &Offsets, name: &str, topics: &Topics) -> i32 {
    topics.get(name).map_or(0, |topic| {
        // The group has the name from before this topic was created.
        if offsets.has_topic(name) && offsets.count_of_topic(name, topic.id) == 0 {
            return 0;
        }
        let mut stored = offsets.of_topic(name, topic.id);
        let count = stored.find_map(|it| StateMetadata::initial_partitions(&it.metadata));
        count.unwrap_or(topic.partitions)
    })
}

/// As much as fits in one batch. What is not stored at all comes first.
pub(super) fn unstarted(
    offsets: &Offsets,
    names: &[String],
    scope: &GroupContext<'_>,
) -> Unstarted {
    let (topics, mut found, mut offline) = (scope.context.topics, Unstarted::default(), Vec::new());
    if !is_latest(&config_of(scope)) {
        return found;
    }
    for name in names {
        let topic = topics.get(name);
        let is_new = topic.is_none() && !offsets.has_topic(name) && check_name(name).is_ok();
        if is_new || is_expiring(offsets, name) {
            found.missing_topics.push(name.clone());
        }
        let Some(topic) = topic else {
            continue;
        };
        // Spares the usual heartbeat a look-up for each partition.
        let mut stored = offsets.of_topic(name, topic.id);
        if offsets.count_of_topic(name, topic.id) >= topic.partitions as usize
            && stored.all(|it| offline_epoch(it).is_none())
        {
            continue;
        }
        for index in 0..initial_partitions(offsets, name, topics).min(topic.partitions) {
            let partition = TopicPartition {
                topic_id: topic.id,
                partition: PartitionIndex::new(index),
            };
            let stored = offsets.get(name, partition);
            let unstarted = UnstartedPartition {
                partition,
                offline_in: stored.and_then(offline_epoch),
                start: None,
            };
            if stored.is_none() {
                found.partitions.push(unstarted);
            } else if unstarted.offline_in.is_some() {
                offline.push(unstarted);
            }
        }
    }
    let most = max_tombstones_per_batch(scope.group_id);
    found.missing_topics.truncate(most);
    found.partitions.append(&mut offline);
    found.partitions.truncate(most - found.missing_topics.len());
    found
}

/// Stores what a heartbeat has found out.
pub(super) fn start(
    offsets: &mut Offsets,
    found: Unstarted,
    scope: &mut GroupContext<'_>,
) -> Result<(), ShareError> {
    let topics = scope.context.topics;
    for name in found.missing_topics {
        if !offsets.has_topic(&name) || is_expiring(offsets, &name) {
            store_name(
                offsets,
                scope.group_id,
                name,
                None,
                scope.context,
                scope.records,
            );
        }
    }
    for found in found.partitions {
        let partition = found.partition;
        let Ok(name) = topic_name(partition, topics) else {
            continue;
        };
        let count = initial_partitions(offsets, name, topics);
        let stored = offsets.get(name, partition);
        // Another heartbeat may have stored an earlier start meanwhile.
        let is_open = match stored {
            Some(it) => found.offline_in.is_some() && found.offline_in == offline_epoch(it),
            None => partition.partition.get() < count,
        };
        match (found.start, found.offline_in) {
            _ if !is_open => {}
            (Some((offset, epoch)), _) => store_start(offsets, partition, offset, epoch, scope)?,
            (None, Some(epoch)) if stored.is_none() => {
                let text = StateMetadata::encode(Some(StateMetadata::offline(epoch)), count);
                store(offsets, partition, Offset::ZERO, None, text, scope)?;
            }
            (None, _) => {}
        }
    }
    Ok(())
}

pub(super) fn offline_epoch(stored: &OffsetAndMetadata) -> Option<LeaderEpoch> {
    // Spares each heartbeat the parsing of the states that a leader has told or written.
    if stored.leader_epoch.is_some() {
        return None;
    }
    StateMetadata::parse(&stored.metadata).ok()??.offline_in()
}

fn stored_name<'a>(offsets: &'a Offsets, name: &str) -> Option<&'a OffsetAndMetadata> {
    let partition = TopicPartition {
        topic_id: TopicId::ZERO,
        partition: PartitionIndex::new(0),
    };
    offsets.get(name, partition)
}

fn is_expiring(offsets: &Offsets, name: &str) -> bool {
    stored_name(offsets, name).is_some_and(|it| it.expires_at.is_some())
}

/// Stores an offset without a topic id. The first offset of a topic with that name replaces it.
fn store_name(
    offsets: &mut Offsets,
    group_id: &GroupId,
    name: String,
    retention_ms: Option<i64>,
    context: &RequestContext<'_>,
    records: &mut Vec<GroupRecord>,
) {
    let commit = Commit {
        topic: name,
        topic_id: TopicId::ZERO,
        partition: PartitionIndex::new(0),
        offset: 0,
        leader_epoch: None,
        metadata: StateMetadata::encode(None, 0),
        retention_ms,
        copy: None,
    };
    offsets.commit(group_id, commit, context.unix_millis, records);
}
