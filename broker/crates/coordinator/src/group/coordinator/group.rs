//! One group: its offsets, and the state machine of its members.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use corelog_metadata::TOPIC_NAME_BYTES_MAX;
use corelog_protocol::PartitionIndex;
use corelog_protocol::kafka::{ConsumerSubscription, GroupRecord};
use corelog_runtime::Instant;
use corelog_types::{GroupId, MemberId};

use super::budget::{Charge, GroupBudget};
use super::command::{
    Command, Description, GroupKind, GroupState, MemberIdentity, RequestContext, Response,
};
use super::migration::in_consumer_group;
use super::offsets::Offsets;
use super::records::{self, Loaded};
use super::{CoordinatorConfig, CoordinatorError, Released};
use crate::group::classic::{
    self, CONSUMER, ClassicError, ClassicGroup, LeavingMember, Left, Reply, Token,
};
use crate::group::consumer::{self, ConsumerGroup, GroupError, Heartbeat, HeartbeatEpoch, Topics};
use crate::group::share::{self, ShareGroup};

/// The inputs and output buffers for handling one event in a group.
pub(super) struct GroupContext<'a> {
    pub(super) group_id: &'a GroupId,
    pub(super) context: &'a RequestContext<'a>,
    pub(super) config: &'a CoordinatorConfig,
    pub(super) budget: &'a Rc<GroupBudget>,
    /// Identifies the current command.
    pub(super) token: Token,
    pub(super) records: &'a mut Vec<GroupRecord>,
    /// Records that belong to the command's transaction.
    pub(super) in_transaction: &'a mut Vec<GroupRecord>,
    pub(super) released: &'a mut Vec<Released>,
}

impl GroupContext<'_> {
    pub(super) fn take_consumer(&mut self, records: &[consumer::Record]) {
        self.records
            .extend(records.iter().map(records::of_consumer));
    }

    /// Collects the outcome's records, and its responses to parked requests.
    pub(super) fn take_classic(&mut self, outcome: classic::Outcome) {
        let records = outcome.records.iter();
        self.records.extend(records.map(records::of_classic));
        let replies = outcome.replies.into_iter();
        let released = replies.map(|(token, reply)| (token, response_of(reply)));
        self.released.extend(released);
    }
}

#[derive(Debug)]
pub(super) struct Group {
    pub(super) members: Members,
    pub(super) offsets: Offsets,
    /// Only large groups and share groups have one.
    pub(super) charge: Option<Charge>,
    /// The group's entry in the coordinator's timers.
    timer: Option<Instant>,
}

/// The group's membership state machine.
#[derive(Debug)]
pub(super) enum Members {
    /// An offsets-only group.
    None,
    Consumer(Box<ConsumerGroup>),
    Classic(Box<ClassicGroup>),
    Share(Box<ShareGroup>),
}

impl Group {
    pub(super) fn new() -> Self {
        Self {
            members: Members::None,
            offsets: Offsets::default(),
            charge: None,
            timer: None,
        }
    }

    /// Replays one of the group's records.
    pub(super) fn load(
        mut self,
        group_id: &GroupId,
        record: &GroupRecord,
        config: &CoordinatorConfig,
    ) -> Self {
        let Some(loaded) = records::loaded(group_id, record) else {
            return self;
        };
        match loaded {
            Loaded::Offset {
                topic,
                partition,
                value,
            } => {
                self.offsets.apply(topic, partition, value);
                if let (Members::Share(_), Some(value)) = (&self.members, value) {
                    self.offsets.set_topic_id(topic, value.topic_id);
                }
            }
            Loaded::Classic(record) => match (&mut self.members, &record.metadata) {
                (Members::Classic(_), None) => self.members = Members::None,
                (Members::Classic(group), Some(_)) => group.apply(&record),
                // The tombstone of a classic group that has since been upgraded.
                (_, None) => {}
                (_, Some(_)) => {
                    let mut group = ClassicGroup::new(group_id.clone(), config.classic.clone());
                    group.apply(&record);
                    self.members = Members::Classic(Box::new(group));
                }
            },
            Loaded::Consumer(record) => {
                if let Members::Consumer(group) = &mut self.members {
                    group.apply(&record);
                    if group.is_gone() {
                        self.members = Members::None;
                    }
                } else if !record.change.is_tombstone() {
                    let mut group =
                        ConsumerGroup::new(group_id.clone(), Arc::clone(&config.consumer));
                    group.apply(&record);
                    self.members = Members::Consumer(Box::new(group));
                }
            }
        }
        self
    }

    /// Starts the members' timeouts once replay is complete.
    pub(super) fn loaded(&mut self, now: Instant) {
        match &mut self.members {
            Members::None => {}
            Members::Consumer(group) => group.loaded(now),
            Members::Classic(group) => group.start(now),
            Members::Share(group) => group.loaded(now),
        }
    }

    /// Nothing of the group is left.
    pub(super) fn is_gone(&self) -> bool {
        let nobody = match &self.members {
            Members::None => true,
            Members::Consumer(group) => group.is_gone(),
            Members::Classic(group) => group.is_forgettable(),
            Members::Share(_) => false,
        };
        nobody && self.offsets.is_empty()
    }

    pub(super) fn has_update(&self, member_id: &MemberId) -> bool {
        match &self.members {
            Members::Consumer(group) => group.has_update(member_id),
            Members::None | Members::Classic(_) | Members::Share(_) => true,
        }
    }

    pub(super) fn timer(&self) -> Option<Instant> {
        self.timer
    }

    pub(super) fn take_timer(&mut self) -> Option<Instant> {
        self.timer.take()
    }

    /// Moves the timer to the group's next deadline and returns it, unless the timer fires by then
    /// anyway.
    pub(super) fn next_timer(&mut self) -> Option<Instant> {
        let next = match &self.members {
            Members::None => None,
            Members::Consumer(group) => group.next_deadline(),
            Members::Classic(group) => group.next_deadline(),
            Members::Share(group) => group.next_deadline(),
        };
        let next = next?;
        if self.timer.is_some_and(|timer| timer <= next) {
            return None;
        }
        self.timer = Some(next);
        Some(next)
    }

    pub(super) fn tick(&mut self, scope: &mut GroupContext<'_>) {
        match &mut self.members {
            Members::None => {}
            Members::Consumer(group) => {
                let fenced = group.tick(scope.context.now);
                scope.take_consumer(&fenced);
                self.maybe_downgrade(scope);
            }
            Members::Classic(group) => scope.take_classic(group.tick(scope.context.into())),
            Members::Share(group) => group.tick(scope.group_id, scope.context.now),
        }
    }

    pub(super) fn handle(
        &mut self,
        command: Command,
        scope: &mut GroupContext<'_>,
    ) -> Result<Response, CoordinatorError> {
        let (group_id, context) = (scope.group_id, scope.context);
        match command {
            Command::Share(command) => Ok(Response::Share(
                self.handle_share_within_budget(command, scope)?,
            )),
            _ if self.is_share_group() => Ok(self.handle_as_share_group(command, scope)?),
            Command::Heartbeat(heartbeat) => self.heartbeat(&heartbeat, scope),
            Command::Join(..)
            | Command::Sync(_)
            | Command::ClassicHeartbeat(_)
            | Command::Leave(_) => self.classic(command, scope),
            Command::CommitOffsets { by, commits } => self.commit(&by, commits, scope),
            Command::CommitInTransaction { by, commits, .. } => {
                self.commit_in_transaction(&by, commits, scope)
            }
            Command::FetchOffsets {
                by,
                require_stable,
                topics,
            } => {
                self.check_fetch(&by)?;
                let found = self.offsets.fetch(topics, require_stable, context.topics);
                Ok(Response::Offsets(found))
            }
            Command::DeleteOffsets { topics } => Ok(Response::OffsetsDeleted(self.delete_offsets(
                group_id,
                topics,
                scope.records,
            ))),
            Command::Describe => Ok(Response::Described(self.describe())),
            Command::Delete => {
                self.delete(group_id, scope.records)?;
                Ok(Response::Deleted {
                    is_complete: self.offsets.is_empty(),
                })
            }
        }
    }

    /// Handles JoinGroup, SyncGroup, Heartbeat or LeaveGroup.
    fn classic(
        &mut self,
        command: Command,
        scope: &mut GroupContext<'_>,
    ) -> Result<Response, CoordinatorError> {
        if let Members::Consumer(group) = &mut self.members
            && (!group.is_empty() || matches!(command, Command::Leave(_)))
        {
            let response = in_consumer_group(group, command, scope)?;
            self.maybe_downgrade(scope);
            return Ok(response);
        }
        let at = scope.context.into();
        let token = scope.token;
        let group = self.classic_group(&command, scope)?;
        let outcome = match command {
            Command::Join(request, uuid) => group.join(at, token, request, &mut || uuid),
            Command::Sync(request) => group.sync(at, token, request),
            Command::ClassicHeartbeat(request) => group.heartbeat(at, token, &request),
            Command::Leave(request) => group.leave(at, token, request),
            other => unreachable!("not a classic protocol command: {other:?}"),
        };
        let records = outcome.records.iter().map(records::of_classic);
        scope.records.extend(records);
        let mut response = Ok(Response::Deferred(token));
        for (of, reply) in outcome.replies {
            match of == token {
                true => response = response_of(reply),
                false => scope.released.push((of, response_of(reply))),
            }
        }
        response
    }

    /// Returns the classic group. A first JoinGroup converts a group that has no members.
    fn classic_group(
        &mut self,
        command: &Command,
        scope: &mut GroupContext<'_>,
    ) -> Result<&mut ClassicGroup, CoordinatorError> {
        if !matches!(self.members, Members::Classic(_)) {
            let begins = command.creates_group();
            match &mut self.members {
                Members::Consumer(group) if begins && group.is_empty() => {
                    let ended = group.delete()?;
                    scope.records.extend(ended.iter().map(records::of_consumer));
                }
                Members::None if begins => {}
                _ => return Err(unknown_classic_member(command)),
            }
            let config = scope.config.classic.clone();
            let group = ClassicGroup::new(scope.group_id.clone(), config);
            self.members = Members::Classic(Box::new(group));
        }
        match &mut self.members {
            Members::Classic(group) => Ok(group),
            _ => unreachable!("it was made one above"),
        }
    }

    /// Responds to a command for a group that does not exist and that the command does not create.
    pub(super) fn respond_for_unknown_group(
        group_id: &GroupId,
        command: Command,
        topics: &Topics,
    ) -> Result<Response, CoordinatorError> {
        match command {
            // An OffsetFetch from a non-member returns no offsets, not an error.
            Command::FetchOffsets {
                by, topics: asked, ..
            } if by.epoch.is_none() || by.member_id.is_none() => Ok(Response::Offsets(
                Offsets::default().fetch(asked, false, topics),
            )),
            Command::Heartbeat(Heartbeat { member_id, .. })
            | Command::CommitOffsets {
                by:
                    MemberIdentity {
                        member_id: Some(member_id),
                        ..
                    },
                ..
            }
            | Command::FetchOffsets {
                by:
                    MemberIdentity {
                        member_id: Some(member_id),
                        ..
                    },
                ..
            } => Err(unknown_member(group_id, &member_id)),
            // LeaveGroup reports errors per member.
            Command::Leave(request) => Ok(Response::Left(
                request.members.into_iter().map(unknown_leaver).collect(),
            )),
            command @ (Command::Join(..) | Command::Sync(_) | Command::ClassicHeartbeat(_)) => {
                Err(unknown_classic_member(&command))
            }
            _ => Err(CoordinatorError::NotFound(group_id.clone())),
        }
    }

    fn heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
        scope: &mut GroupContext<'_>,
    ) -> Result<Response, CoordinatorError> {
        let (context, group_id) = (scope.context, scope.group_id);
        let (now, unix_millis, topics) = (context.now, context.unix_millis, context.topics);
        let settings = topics.settings_of(group_id);
        if let Members::Consumer(group) = &mut self.members {
            group.configure(&scope.config.consumer, settings);
            let outcome = group.heartbeat(heartbeat, now, unix_millis, topics);
            if group.is_gone() {
                self.members = Members::None;
            }
            let outcome = outcome?;
            scope.take_consumer(&outcome.records);
            self.maybe_downgrade(scope);
            return Ok(Response::Heartbeat(outcome.reply));
        }
        // Convert to a consumer group only if the heartbeat succeeds.
        let config = Arc::clone(&scope.config.consumer);
        let (mut group, migrated) = match &self.members {
            Members::Classic(_) if heartbeat.epoch != HeartbeatEpoch::Join => {
                return Err(unknown_member(group_id, &heartbeat.member_id));
            }
            Members::Classic(classic) if classic.state() != classic::GroupState::Empty => {
                let migrated =
                    ConsumerGroup::migrated(classic, &scope.config.classic, config, now, topics);
                migrated.ok_or_else(|| CoordinatorError::IsClassic(group_id.clone()))?
            }
            _ => (ConsumerGroup::new(group_id.clone(), config), Vec::new()),
        };
        group.configure(&scope.config.consumer, settings);
        let outcome = group.heartbeat(heartbeat, now, unix_millis, topics)?;
        if let Members::Classic(classic) = &mut self.members {
            scope.take_classic(classic.end_after_migration());
        }
        self.members = Members::Consumer(Box::new(group));
        scope.take_consumer(&migrated);
        scope.take_consumer(&outcome.records);
        Ok(Response::Heartbeat(outcome.reply))
    }

    fn delete_offsets(
        &mut self,
        group_id: &GroupId,
        topics: Vec<(String, Vec<PartitionIndex>)>,
        records: &mut Vec<GroupRecord>,
    ) -> Vec<Result<(), CoordinatorError>> {
        let subscribed = self.subscribed_topics();
        let deleted = topics.into_iter().map(|(topic, partitions)| {
            if subscribed.as_ref().is_none_or(|it| it.contains(&topic)) {
                return Err(CoordinatorError::Subscribed { topic });
            }
            for partition in partitions {
                self.offsets.delete(group_id, &topic, partition, records);
            }
            Ok(())
        });
        deleted.collect()
    }

    /// The topics that members subscribe to. `None` if classic members' subscriptions are unknown.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        match &self.members {
            Members::None | Members::Share(_) => Some(BTreeSet::new()),
            Members::Consumer(group) => Some(group.subscribed_topics()),
            Members::Classic(group) => match group.state() {
                classic::GroupState::Empty | classic::GroupState::Dead => Some(BTreeSet::new()),
                _ => group.subscribed_topics(subscription),
            },
        }
    }

    fn describe(&self) -> Description {
        match &self.members {
            Members::None | Members::Share(_) => Description::OffsetsOnly,
            Members::Consumer(group) => Description::Consumer(group.describe()),
            Members::Classic(group) => Description::Classic(group.describe()),
        }
    }

    pub(super) fn kind_and_state(&self) -> (GroupKind, GroupState) {
        match &self.members {
            Members::None => (
                GroupKind::Classic,
                GroupState::Classic(classic::GroupState::Empty),
            ),
            Members::Consumer(group) => (
                GroupKind::Consumer,
                GroupState::Consumer(group.group_state()),
            ),
            Members::Classic(group) => (GroupKind::Classic, GroupState::Classic(group.state())),
            Members::Share(group) => (GroupKind::Share, GroupState::Share(group.state())),
        }
    }

    pub(super) fn protocol_type(&self) -> &str {
        match &self.members {
            Members::None => "",
            Members::Consumer(_) => CONSUMER,
            Members::Classic(group) => group.protocol_type().unwrap_or_default(),
            Members::Share(_) => share::PROTOCOL_TYPE,
        }
    }

    /// Deletes an empty group, and as many of its offsets as fit in one batch.
    pub(super) fn delete(
        &mut self,
        group_id: &GroupId,
        records: &mut Vec<GroupRecord>,
    ) -> Result<(), CoordinatorError> {
        match &mut self.members {
            Members::None => {}
            Members::Consumer(group) => {
                let ended = group.delete()?;
                records.extend(ended.iter().map(records::of_consumer));
            }
            Members::Share(_) => unreachable!("`handle_as_share_group` deletes share groups"),
            Members::Classic(group) => {
                let ended = group.remove()?;
                records.extend(ended.records.iter().map(records::of_classic));
            }
        }
        self.members = Members::None;
        self.offsets.delete_topics(
            group_id,
            |_| true,
            max_tombstones_per_batch(group_id),
            records,
        );
        Ok(())
    }
}

/// How many offset tombstones fill half a batch, assuming topic names of maximum length.
pub(super) fn max_tombstones_per_batch(group_id: &GroupId) -> usize {
    const BYTES: usize = 8 << 20;
    const RECORD_OVERHEAD_BYTES: usize = 64;
    BYTES / (group_id.as_str().len() + TOPIC_NAME_BYTES_MAX + RECORD_OVERHEAD_BYTES)
}

pub(super) fn unknown_member(group_id: &GroupId, member_id: &MemberId) -> CoordinatorError {
    CoordinatorError::Consumer(GroupError::UnknownMember {
        group_id: group_id.clone(),
        member_id: member_id.clone(),
    })
}

impl From<&RequestContext<'_>> for classic::RequestContext {
    fn from(context: &RequestContext<'_>) -> Self {
        Self {
            now: context.now,
            unix_millis: context.unix_millis,
        }
    }
}

fn response_of(reply: Reply) -> Result<Response, CoordinatorError> {
    Ok(match reply {
        // This error carries the member id, so it needs a response of its own.
        Reply::Join(Err(ClassicError::MemberIdRequired { member_id })) => {
            Response::MemberIdRequired(member_id)
        }
        Reply::Join(joined) => Response::Joined(joined?),
        Reply::Sync(synced) => Response::Synced(synced?),
        Reply::Heartbeat(taken) => {
            taken?;
            Response::ClassicHeartbeatAccepted
        }
        Reply::Leave(left) => Response::Left(left?),
    })
}

pub(super) fn unknown_leaver(leaving: LeavingMember) -> Left {
    let member_id = leaving.member_id.as_ref().map(ToString::to_string);
    let name = member_id.or_else(|| leaving.instance_id.clone());
    Left {
        member_id: leaving.member_id,
        instance_id: leaving.instance_id,
        result: Err(ClassicError::UnknownMember(name.unwrap_or_default())),
    }
}

/// The error for a classic request to a group without classic members.
fn unknown_classic_member(command: &Command) -> CoordinatorError {
    let member_id = match command {
        Command::Join(request, _) => request.member_id.as_ref(),
        Command::Sync(request) => Some(&request.member_id),
        Command::ClassicHeartbeat(request) => Some(&request.member_id),
        _ => None,
    };
    let name = member_id.map(ToString::to_string).unwrap_or_default();
    ClassicError::UnknownMember(name).into()
}

/// Decodes the topics in a classic consumer's subscription.
pub(super) fn subscription(metadata: &[u8]) -> Option<Vec<String>> {
    let subscription = ConsumerSubscription::decode(metadata).ok()?;
    Some(subscription.topics)
}
