//! Limits the memory of the share groups that a shard coordinates.
//!
//! A share-partition is charged for the largest text that its records can need, and at least for
//! [`RUNS_BYTES_GUARANTEED`]. So only the acquisition of new records raises its charge. When memory
//! is low, leaders are told to acquire new records only within that guarantee.
//!
//! **Invariant:** a load or write that raises no charge is never refused. So a leader that has
//! loaded its state while memory is low can always write it, even if replayed groups exceed the
//! limit.

use std::time::Duration;

use corelog_metadata::topic_name::check_name;
use corelog_protocol::ErrorCode;
use corelog_types::TopicPartition;

use super::OffsetAndMetadata;
use super::group::{Group, GroupContext, Members};
use super::share::config_of;
use super::share_starts::is_latest;
use crate::group::share::{ShareCommand, ShareError, ShareHeartbeat, ShareResponse, StateMetadata};
use crate::share::{RUNS_BYTES_GUARANTEED, RUNS_BYTES_MAX, reserved_bytes_of_text};

/// About the memory of a group and of each of its topics, with the longest names.
const GROUP_BYTES: usize = 3 << 10;
const TOPIC_BYTES: usize = 1280;
/// The same for a share-partition, including its guaranteed runs.
const PARTITION_BYTES: usize = 512;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// What the budget leaves for a command.
#[derive(Clone, Copy)]
pub(super) struct FreeMemory {
    pub(super) member_bytes: usize,
    pub(super) is_low_for_state: bool,
}

impl Group {
    #[inline(never)]
    pub(super) fn handle_share_within_budget(
        &mut self,
        command: ShareCommand,
        scope: &mut GroupContext<'_>,
    ) -> Result<ShareResponse, ShareError> {
        let growth = self.share_state_growth(&command, scope);
        let free = check_memory(&command, growth, scope)?;
        let is_heartbeat = matches!(command, ShareCommand::Heartbeat(_));
        let result = self.handle_share(command, free, scope);
        // The frequent commands do not visit the group's other partitions.
        match (
            self.charge.as_ref().map(|it| it.usage),
            &self.members,
            &result,
        ) {
            (Some(mut usage), Members::Share(group), _) if is_heartbeat => {
                usage.share_members = group.charged_bytes();
                self.set_charge(usage, scope.budget);
            }
            // Further records delete what the group had under the topic's name.
            (Some(mut usage), _, Ok(ShareResponse::Loaded(_) | ShareResponse::Written { .. }))
                if scope.records.len() == 1 =>
            {
                usage.share_state = usage.share_state.saturating_add_signed(growth);
                self.set_charge(usage, scope.budget);
            }
            (_, _, Ok(ShareResponse::NeedsInitialOffset) | Err(_)) => {}
            _ => self.update_charge(scope.budget),
        }
        result
    }

    pub(super) fn share_state_bytes(&self) -> usize {
        let partitions: usize = self.offsets.all().map(stored_bytes).sum();
        GROUP_BYTES + self.offsets.topic_count() * TOPIC_BYTES + partitions
    }

    /// The most by which the command raises [`Group::share_state_bytes`]. A subscription counts with
    /// the start offsets that follow it, so that it is refused before the member joins.
    fn share_state_growth(&self, command: &ShareCommand, scope: &GroupContext<'_>) -> isize {
        let topics = scope.context.topics;
        let mut bytes = match &self.members {
            Members::Share(_) => 0,
            Members::None if self.offsets.is_empty() => GROUP_BYTES,
            _ => return 0,
        };
        let stored = |id: TopicPartition| self.offsets.get(topics.name(id.topic_id)?, id);
        let mut last_topic = None;
        let mut add = |id: TopicPartition| {
            if let (Some(name), None) = (topics.name(id.topic_id), stored(id)) {
                bytes += PARTITION_BYTES;
                if last_topic.replace(id.topic_id) != Some(id.topic_id)
                    && !self.offsets.has_topic(name)
                {
                    bytes += TOPIC_BYTES;
                }
            }
        };
        match command {
            ShareCommand::Heartbeat(it) if it.member_epoch != ShareHeartbeat::LEAVE => {
                let names = it.subscribed_topic_names.iter().flatten();
                let new = names.filter(|name| !self.offsets.has_topic(name));
                for name in new {
                    let partitions = match topics.get(name) {
                        Some(topic) => topic.partitions as usize,
                        None if check_name(name).is_ok() && is_latest(&config_of(scope)) => 1,
                        None => continue,
                    };
                    bytes += TOPIC_BYTES + partitions * PARTITION_BYTES;
                }
            }
            ShareCommand::Load(load) => add(load.partition),
            ShareCommand::AlterOffsets(starts) => starts.iter().for_each(|it| add(it.partition)),
            ShareCommand::Start(_, found) => {
                found.partitions.iter().for_each(|it| add(it.partition));
                let names = found.missing_topics.iter();
                let new = names.filter(|name| !self.offsets.has_topic(name));
                bytes += new.count() * (TOPIC_BYTES + PARTITION_BYTES);
            }
            ShareCommand::Write(write) => {
                let after = partition_bytes(&write.state.runs);
                let before = stored(write.partition).map_or(after, stored_bytes);
                return after.cast_signed() - before.cast_signed();
            }
            _ => {}
        }
        bytes.cast_signed()
    }
}

/// A quarter of each limit is kept for growth that has no other remedy than an error: of states
/// whose records are already delivered, and of the assignments of present members.
fn check_memory(
    command: &ShareCommand,
    state_growth: isize,
    scope: &GroupContext<'_>,
) -> Result<FreeMemory, ShareError> {
    let (limit, used) = (scope.config.share_memory_bytes, scope.budget.used.get());
    let state_bytes = used.share_state.saturating_add_signed(state_growth);
    let is_low = |bytes: usize| bytes + RUNS_BYTES_MAX.max(limit / 4) > limit;
    let (now, next_warning) = (scope.context.now, &scope.budget.next_share_warning);
    if is_low(used.share_state) && next_warning.get() <= Some(now) {
        next_warning.set(Some(now + WARNING_INTERVAL));
        tracing::warn!(
            "share groups get fewer records at a time, because their state takes {} of {limit} \
             bytes on this shard: delete unused share groups, or raise `shard.memory.bytes`",
            used.share_state
        );
    }
    if state_growth > 0 && state_bytes > limit {
        let code = match command {
            // Retriable, because the other states are shrinking.
            ShareCommand::Write(_) => ErrorCode::KafkaStorageError,
            _ => ErrorCode::GroupMaxSizeReached,
        };
        return Err(ShareError::StateMemoryFull { code });
    }
    let member_limit = match command {
        ShareCommand::Heartbeat(it) if it.member_epoch == ShareHeartbeat::JOIN => limit / 4 * 3,
        _ => limit,
    };
    Ok(FreeMemory {
        member_bytes: member_limit.saturating_sub(used.share_members),
        is_low_for_state: is_low(state_bytes),
    })
}

fn stored_bytes(stored: &OffsetAndMetadata) -> usize {
    match StateMetadata::parse(&stored.metadata) {
        Ok(metadata) => partition_bytes(metadata.map_or("", |it| it.runs)),
        Err(_) => PARTITION_BYTES + stored.metadata.len(),
    }
}

fn partition_bytes(runs: &str) -> usize {
    PARTITION_BYTES + reserved_bytes_of_text(runs).saturating_sub(RUNS_BYTES_GUARANTEED)
}
