//! The commands for a share group. Each of its share-partitions is stored as a committed offset.

use corelog_collections::DynSort;
use corelog_config::ShareGroupConfig;
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use corelog_types::TopicPartition;

use super::group::{Group, GroupContext, Members, max_tombstones_per_batch};
use super::offsets::Offsets;
use super::share_budget::FreeMemory;
use super::share_starts::{initial_partitions, is_latest, offline_epoch, start, unstarted};
use super::{Command, Commit, Coordinator, OffsetAndMetadata, Response};
use crate::group::consumer::Topics;
use crate::group::share::{
    AllShareOffsets, LoadState, LoadedState, MemberLimits, ShareCommand, ShareError, ShareGroup,
    ShareGroupRecord, ShareOffset, ShareResponse, StateMetadata, WriteState,
};
use crate::share::{EpochHistory, StoredState, UnreadableState};

impl Coordinator {
    /// Like [`Coordinator::apply`], for the record that marks a share group.
    pub fn apply_share_group(&mut self, record: &ShareGroupRecord) {
        let group = self.groups.entry(record.group_id.clone());
        let group = group.or_insert_with(Group::new);
        if !record.is_tombstone {
            group.members = Members::Share(Box::default());
        } else if group.is_share_group() {
            group.members = Members::None;
        }
    }

    /// Collects the offsets of share groups, up to `most` in total.
    pub fn all_share_offsets(&self, topics: &Topics, most: usize) -> AllShareOffsets {
        let mut all = AllShareOffsets::default();
        let mut remaining = most;
        for (group_id, group) in self.groups.iter().filter(|(_, it)| it.is_share_group()) {
            let offsets = describe_offsets(&group.offsets, topics);
            let count = offsets.len();
            if count > remaining || all.left_out > 0 {
                all.left_out += count;
            } else if count > 0 {
                remaining -= count;
                all.groups.push((group_id.clone(), offsets));
            }
        }
        all
    }
}

impl Group {
    pub(super) fn is_share_group(&self) -> bool {
        matches!(self.members, Members::Share(_))
    }

    /// What a backup keeps of a share group.
    pub(super) fn start_offsets(
        &self,
        topics: &Topics,
    ) -> Vec<(TopicId, PartitionIndex, OffsetAndMetadata)> {
        let described = describe_offsets(&self.offsets, topics).into_iter();
        Vec::from_iter(described.map(|it| {
            let start = OffsetAndMetadata {
                offset: it.start_offset.get(),
                leader_epoch: it.leader_epoch,
                metadata: String::new(),
                committed_at: Timestamp::new(0),
                expires_at: None,
            };
            (it.partition.topic_id, it.partition.partition, start)
        }))
    }

    /// Handles a share command. A new group becomes a share group only if the command succeeds.
    pub(super) fn handle_share(
        &mut self,
        command: ShareCommand,
        free: FreeMemory,
        scope: &mut GroupContext<'_>,
    ) -> Result<ShareResponse, ShareError> {
        match &mut self.members {
            Members::Share(group) => execute(group, &mut self.offsets, command, free, scope),
            Members::None if self.offsets.is_empty() => {
                let mut group = Box::<ShareGroup>::default();
                let response = execute(&mut group, &mut self.offsets, command, free, scope)?;
                self.members = Members::Share(group);
                Ok(response)
            }
            _ => Err(ShareError::NotShareGroup(scope.group_id.clone())),
        }
    }

    /// Handles a command that other kinds of groups take too. Most are refused.
    pub(super) fn handle_as_share_group(
        &mut self,
        command: Command,
        scope: &mut GroupContext<'_>,
    ) -> Result<Response, ShareError> {
        let code = match (command, &self.members) {
            (Command::Delete, Members::Share(group)) => {
                check_empty(group, scope)?;
                delete_offsets(&mut self.offsets, None, scope);
                // Remaining offsets must not become those of a consumer group.
                let is_complete = self.offsets.is_empty();
                if is_complete {
                    self.members = Members::None;
                }
                return Ok(Response::Deleted { is_complete });
            }
            // No error, as in Kafka: monitoring tools fetch the offsets of every listed group.
            (Command::FetchOffsets { topics, .. }, _) => {
                let none = Offsets::default().fetch(topics, false, scope.context.topics);
                return Ok(Response::Offsets(none));
            }
            (Command::Join(..), _) => ErrorCode::InconsistentGroupProtocol,
            (Command::Sync(_) | Command::ClassicHeartbeat(_) | Command::Leave(_), _) => {
                ErrorCode::UnknownMemberId
            }
            _ => ErrorCode::GroupIdNotFound,
        };
        let group_id = scope.group_id.clone();
        Err(ShareError::IsShareGroup { group_id, code })
    }
}

fn execute(
    group: &mut ShareGroup,
    offsets: &mut Offsets,
    command: ShareCommand,
    free: FreeMemory,
    scope: &mut GroupContext<'_>,
) -> Result<ShareResponse, ShareError> {
    let (now, topics) = (scope.context.now, scope.context.topics);
    let is_memory_low = free.is_low_for_state;
    Ok(match command {
        ShareCommand::Heartbeat(heartbeat) => {
            let config = config_of(scope);
            let limits = MemberLimits {
                session_timeout: config.session_timeout,
                heartbeat_interval: config.heartbeat_interval,
                max_size: scope.config.share_max_size,
                metadata_bytes_max: scope.config.consumer.member_metadata_bytes_max,
                free_bytes: free.member_bytes,
            };
            let member_id = heartbeat.member_id.clone();
            let mut reply = group.heartbeat(heartbeat, &limits, now, topics)?;
            if let Some(names) = group.subscription_of(&member_id) {
                reply.unstarted = unstarted(offsets, names, scope);
            }
            ShareResponse::Heartbeat(reply)
        }
        ShareCommand::Start(member_id, found) => {
            // The member has left meanwhile, and the offsets may have been deleted on purpose. Or
            // the coordinator has loaded its state again, and the member must join again.
            let names = group
                .subscription_of(&member_id)
                .ok_or(ShareError::AwaitsStart)?;
            start(offsets, found, scope)?;
            // The topics may have changed since the heartbeat, or not all have fit in one batch.
            let is_complete = !unstarted(offsets, names, scope).has_unstored();
            ShareResponse::Started { is_complete }
        }
        ShareCommand::Describe => ShareResponse::Described(group.describe()),
        ShareCommand::Load(request) => load(offsets, &request, is_memory_low, scope)?,
        ShareCommand::Write(request) => {
            write(offsets, &request, scope)?;
            ShareResponse::Written { is_memory_low }
        }
        ShareCommand::DescribeOffsets => ShareResponse::Offsets(describe_offsets(offsets, topics)),
        ShareCommand::AlterOffsets(starts) => {
            check_empty(group, scope)?;
            for start in &starts {
                topic_name(start.partition, topics)?;
            }
            for start in starts {
                store_start(
                    offsets,
                    start.partition,
                    start.offset,
                    start.leader_epoch,
                    scope,
                )?;
            }
            ShareResponse::OffsetsAltered
        }
        ShareCommand::DeleteOffsets { topic } => {
            check_empty(group, scope)?;
            if !offsets.has_topic(&topic) {
                return Err(ShareError::NoOffsets(topic));
            }
            delete_offsets(offsets, Some(&topic), scope);
            let is_complete = !offsets.has_topic(&topic);
            ShareResponse::OffsetsDeleted { is_complete }
        }
    })
}

pub(super) fn config_of(scope: &GroupContext<'_>) -> ShareGroupConfig {
    scope
        .config
        .of_share_group(scope.group_id, scope.context.topics)
}

fn check_empty(group: &ShareGroup, scope: &GroupContext<'_>) -> Result<(), ShareError> {
    group.check_empty(config_of(scope).heartbeat_interval, scope.context.now)
}

/// Keeps the epoch of the last write, because the new leader has yet to compare the state with its
/// log.
fn load(
    offsets: &mut Offsets,
    request: &LoadState,
    is_memory_low: bool,
    scope: &mut GroupContext<'_>,
) -> Result<ShareResponse, ShareError> {
    let partition = request.partition;
    let topic = topic_name(partition, scope.context.topics)?;
    let count = initial_partitions(offsets, topic, scope.context.topics);
    // With `latest`, an added partition would lose all records before the group's first fetch.
    let is_added = partition.partition.get() >= count;
    let (start_offset, written_in, stored) = match offsets.get(topic, partition) {
        Some(committed) => (
            Offset::from_sentinel(committed.offset).ok_or(UnreadableState)?,
            committed.leader_epoch,
            StateMetadata::parse(&committed.metadata)?,
        ),
        None => match request.initial_offset {
            _ if is_added => (Offset::ZERO, Some(request.leader_epoch), None),
            Some(offset) => (offset, Some(request.leader_epoch), None),
            None => return Ok(ShareResponse::NeedsInitialOffset),
        },
    };
    // The next heartbeat finds where the partition went offline.
    if stored.and_then(StateMetadata::offline_in).is_some() && is_latest(&config_of(scope)) {
        return Err(ShareError::AwaitsStart);
    }
    let metadata = StateMetadata::after_load(stored, request)?;
    let text = StateMetadata::encode(Some(metadata), count);
    let runs = metadata.runs.to_owned();
    let epochs = EpochHistory(metadata.epochs.to_owned());
    let state = StoredState { start_offset, runs };
    // Otherwise every attempt to load unreadable runs would append a record.
    state.done()?;
    store(offsets, partition, start_offset, written_in, text, scope)?;
    Ok(ShareResponse::Loaded(LoadedState {
        state,
        written_in,
        epochs,
        is_memory_low,
    }))
}

fn write(
    offsets: &mut Offsets,
    request: &WriteState,
    scope: &mut GroupContext<'_>,
) -> Result<(), ShareError> {
    let (partition, start) = (request.partition, request.state.start_offset);
    let topic = topic_name(partition, scope.context.topics)?;
    let committed = (offsets.get(topic, partition)).ok_or(ShareError::FencedWrite)?;
    let stored = StateMetadata::parse(&committed.metadata)?.ok_or(ShareError::FencedWrite)?;
    let metadata = stored.after_write(request, committed.offset == start.get())?;
    let count = initial_partitions(offsets, topic, scope.context.topics);
    let text = StateMetadata::encode(Some(metadata), count);
    let written_in = Some(metadata.loaded_in);
    store(offsets, partition, start, written_in, text, scope)
}

/// Stores a start offset without any other state.
pub(super) fn store_start(
    offsets: &mut Offsets,
    partition: TopicPartition,
    offset: Offset,
    leader_epoch: Option<LeaderEpoch>,
    scope: &mut GroupContext<'_>,
) -> Result<(), ShareError> {
    let topics = scope.context.topics;
    let count = initial_partitions(offsets, topic_name(partition, topics)?, topics);
    let text = StateMetadata::encode(None, count);
    store(offsets, partition, offset, leader_epoch, text, scope)
}

pub(super) fn store(
    offsets: &mut Offsets,
    partition: TopicPartition,
    start_offset: Offset,
    leader_epoch: Option<LeaderEpoch>,
    metadata: String,
    scope: &mut GroupContext<'_>,
) -> Result<(), ShareError> {
    let commit = Commit {
        topic: topic_name(partition, scope.context.topics)?.to_owned(),
        topic_id: partition.topic_id,
        partition: partition.partition,
        offset: start_offset.get(),
        leader_epoch,
        metadata,
        retention_ms: None,
        copy: None,
    };
    let unix_millis = scope.context.unix_millis;
    offsets.commit_with_topic_id(scope.group_id, commit, unix_millis, scope.records);
    Ok(())
}

/// Fails if the sender has found the partition in a different metadata image.
pub(super) fn topic_name(partition: TopicPartition, topics: &Topics) -> Result<&str, ShareError> {
    let name = topics.name(partition.topic_id).map(|name| &**name);
    let index = partition.partition.get();
    name.filter(|name| topics.get(name).is_some_and(|it| index < it.partitions))
        .ok_or(ShareError::PartitionChanged)
}

/// Deletes as many offsets as fit in one batch, of one topic or of all.
fn delete_offsets(offsets: &mut Offsets, only: Option<&str>, scope: &mut GroupContext<'_>) {
    let is_selected = |topic: &str| only.is_none_or(|only| only == topic);
    let most = max_tombstones_per_batch(scope.group_id);
    offsets.delete_topics(scope.group_id, is_selected, most, scope.records);
}

/// Includes the partitions that are newer than the subscription and that no leader has loaded yet,
/// since their start is known.
fn describe_offsets(offsets: &Offsets, topics: &Topics) -> Vec<ShareOffset> {
    let current = offsets.current(topics);
    let mut described = Vec::from_iter(current.filter_map(|(topic, partition, committed)| {
        let start_offset = Offset::from_sentinel(committed.offset)?;
        Some(ShareOffset {
            topic: topic.to_owned(),
            partition: TopicPartition {
                topic_id: topics.get(topic)?.id,
                partition,
            },
            start_offset,
            leader_epoch: committed.leader_epoch,
            done: (done_offsets(start_offset, committed).ok())
                .filter(|_| offline_epoch(committed).is_none()),
        })
    }));
    for (name, topic) in offsets
        .topic_names()
        .filter_map(|it| Some((it, topics.get(it)?)))
    {
        for index in initial_partitions(offsets, name, topics).max(0)..topic.partitions {
            let partition = TopicPartition {
                topic_id: topic.id,
                partition: PartitionIndex::new(index),
            };
            if offsets.get(name, partition).is_none() {
                described.push(ShareOffset {
                    topic: name.to_owned(),
                    partition,
                    start_offset: Offset::ZERO,
                    leader_epoch: None,
                    done: Some(0),
                });
            }
        }
    }
    described.dyn_sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    described
}

fn done_offsets(
    start_offset: Offset,
    committed: &OffsetAndMetadata,
) -> Result<i64, UnreadableState> {
    let metadata = StateMetadata::parse(&committed.metadata)?;
    let runs = metadata.map_or("", |it| it.runs).to_owned();
    StoredState { start_offset, runs }.done()
}
