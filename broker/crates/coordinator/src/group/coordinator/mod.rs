//! The group coordinator for one partition of `__consumer_offsets`.
//!
//! A [`Coordinator`] turns a command into a [`Decision`]: records to append, and a result to send
//! once those and all earlier records are durable. Reads wait too, because they may reflect state
//! that is not durable yet. The coordinator keeps the offsets itself, and delegates membership to
//! each group's classic, consumer or share state machine.
//!
//! After a failed append the coordinator is discarded and rebuilt from its log:
//! [`Coordinator::apply`] for plain records, [`Coordinator::apply_in_transaction`] and
//! [`Coordinator::apply_marker`] for transactions, then [`Coordinator::loaded`].
//!
//! | file | holds |
//! |---|---|
//! | `command` | commands and responses |
//! | `all_committed` | the offsets of all groups, for metrics |
//! | `group` | one group, and dispatch by protocol |
//! | `budget` | the memory that large groups share |
//! | `migration` | classic requests in a consumer group, and downgrade |
//! | `commits` | offset commit and fetch validation |
//! | `offsets` | one group's committed offsets |
//! | `share` | the commands for a share group |
//! | `share_budget` | the memory of share groups |
//! | `share_starts` | where a share group starts |
//! | `expiry` | offset expiration |
//! | `pending` | offsets of open transactions |
//! | `records` | conversion to and from Kafka's records |

mod all_committed;
mod budget;
pub mod canary;
mod command;
mod commits;
mod config;
mod error;
mod expiry;
mod group;
mod migration;
mod offsets;
mod pending;
mod records;
mod share;
mod share_budget;
mod share_starts;
#[cfg(test)]
mod tests;

pub use all_committed::{AllCommitted, CommittedGroup, CommittedPage};
pub use budget::GroupBudget;
pub use command::{
    Command, Commit, CommittedTopic, Description, GroupKind, GroupState, ListedGroup,
    MemberIdentity, OffsetCopy, RequestContext, Response,
};
pub use config::CoordinatorConfig;
pub use error::CoordinatorError;
pub use offsets::OffsetAndMetadata;
pub use records::group_of;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

use corelog_protocol::kafka::GroupRecord;
use corelog_runtime::Instant;
use corelog_types::{GroupId, MemberId};

use crate::group::classic::Token;
use crate::group::share::ShareGroupRecord;
use group::{Group, GroupContext};
use pending::OpenTransactions;

/// The records to append, already applied in memory, and the result to send once they are durable.
#[derive(Debug)]
pub struct Decision {
    /// Appended before `records`, in the same batch.
    pub share_group: Option<ShareGroupRecord>,
    pub records: Vec<GroupRecord>,
    /// Appended after `records`, in the transaction of the command's producer.
    pub in_transaction: Vec<GroupRecord>,
    pub result: Result<Response, CoordinatorError>,
}

/// The response to a parked request.
pub type Released = (Token, Result<Response, CoordinatorError>);

/// The groups of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Coordinator {
    config: CoordinatorConfig,
    budget: Rc<GroupBudget>,
    next_token: Token,
    /// Responses to parked requests, completed since the last [`Coordinator::take_released`].
    released: Vec<Released>,
    /// Ordered, so that simulations are deterministic.
    groups: BTreeMap<GroupId, Group>,
    open: OpenTransactions,
    /// When to tick each group; never later than its next deadline.
    timers: BTreeSet<(Instant, GroupId)>,
    /// When to scan for expired offsets next.
    next_expiry: Option<Instant>,
    /// Set when offsets of deleted topics may remain, until a scan starts.
    gone_since: Option<Instant>,
    pass: Option<OffsetScan>,
}

/// An incremental scan of all groups' offsets.
#[derive(Debug)]
struct OffsetScan {
    begun: Instant,
    /// The last group scanned.
    after: Option<GroupId>,
    /// Whether to delete expired offsets as well as those of deleted topics.
    expires: bool,
}

/// A soft limit. Remaining work is due immediately.
const RECORDS_PER_TICK: usize = 4096;

impl Coordinator {
    /// Creates an empty coordinator. [`Coordinator::apply`] loads it.
    pub fn new(config: CoordinatorConfig) -> Self {
        Self::with_budget(config, Rc::default())
    }

    /// Like [`Coordinator::new`], with a budget that other coordinators share.
    pub fn with_budget(config: CoordinatorConfig, budget: Rc<GroupBudget>) -> Self {
        Self {
            config,
            budget,
            next_token: Token(0),
            released: Vec::new(),
            groups: BTreeMap::new(),
            open: OpenTransactions::default(),
            timers: BTreeSet::new(),
            next_expiry: None,
            gone_since: None,
            pass: None,
        }
    }

    /// Replays a record from the coordinator's log.
    pub fn apply(&mut self, record: &GroupRecord) {
        let Some(group_id) = group_of(record) else {
            return;
        };
        let group = match self.groups.remove(&group_id) {
            Some(group) => group,
            None => Group::new(),
        };
        let group = group.load(&group_id, record, &self.config);
        self.groups.insert(group_id, group);
    }

    /// Starts the groups' timers once replay is complete.
    pub fn loaded(&mut self, now: Instant) {
        self.groups.retain(|_, group| !group.is_gone());
        let mut timers = Vec::new();
        for (group_id, group) in &mut self.groups {
            group.loaded(now);
            group.update_charge(&self.budget);
            timers.extend(group.next_timer().map(|at| (at, group_id.clone())));
        }
        self.timers.extend(timers);
        self.next_expiry = Some(now + self.config.offsets_retention_check_interval);
        if !self.groups.is_empty() {
            self.topics_deleted(now);
        }
    }

    pub fn groups(&self) -> usize {
        self.groups.len()
    }

    /// Handles one command.
    pub fn handle(
        &mut self,
        group_id: &GroupId,
        command: Command,
        context: &RequestContext<'_>,
    ) -> Decision {
        let (mut records, mut in_transaction) = (Vec::new(), Vec::new());
        let producer = command.producer();
        let may_change_kind = matches!(command, Command::Share(_) | Command::Delete);
        let was_share_group = may_change_kind && self.is_share_group(group_id);
        let result = self.decide(
            group_id,
            command,
            context,
            &mut records,
            &mut in_transaction,
        );
        assert!(
            producer.is_some() || in_transaction.is_empty(),
            "transactional records have a producer"
        );
        if let Some(producer) = producer {
            for record in &in_transaction {
                self.apply_in_transaction(producer, record);
            }
        }
        if let Err(error) = &result {
            self.budget.warn(group_id, error, context.now);
        }
        self.remove_or_reschedule(group_id);
        let has_changed_kind = may_change_kind && self.is_share_group(group_id) != was_share_group;
        Decision {
            share_group: has_changed_kind.then(|| ShareGroupRecord {
                group_id: group_id.clone(),
                is_tombstone: was_share_group,
            }),
            records,
            in_transaction,
            result,
        }
    }

    fn is_share_group(&self, group_id: &GroupId) -> bool {
        self.groups.get(group_id).is_some_and(Group::is_share_group)
    }

    fn decide(
        &mut self,
        group_id: &GroupId,
        command: Command,
        context: &RequestContext<'_>,
        records: &mut Vec<GroupRecord>,
        in_transaction: &mut Vec<GroupRecord>,
    ) -> Result<Response, CoordinatorError> {
        let max = self.config.pending_offsets_max;
        if let Command::CommitInTransaction { commits, .. } = &command
            && self.open.offsets() + commits.len() > max
        {
            return Err(CoordinatorError::TooManyPending { max });
        }
        let is_known = self.groups.contains_key(group_id);
        if !is_known && command.creates_group() && self.groups.len() >= self.config.groups_max {
            return Err(CoordinatorError::TooManyGroups {
                max: self.config.groups_max,
            });
        }
        if !is_known && !command.creates_group() {
            return Group::respond_for_unknown_group(group_id, command, context.topics);
        }
        let group = self
            .groups
            .entry(group_id.clone())
            .or_insert_with(Group::new);
        let growth = group.growth(&command);
        self.budget.check(growth, &self.config)?;
        let resizes = matches!(
            command,
            Command::Join(..) | Command::Leave(_) | Command::Delete
        );
        let resizes_by_records = matches!(command, Command::Heartbeat(_) | Command::Sync(_));
        let token = self.next_token;
        self.next_token = Token(token.0 + 1);
        let mut scope = GroupContext {
            group_id,
            context,
            config: &self.config,
            budget: &self.budget,
            token,
            records,
            in_transaction,
            released: &mut self.released,
        };
        let result = group.handle(command, &mut scope);
        let is_resized = resizes || (resizes_by_records && !scope.records.is_empty());
        if is_resized && (growth > 0 || group.charge.is_some()) {
            group.update_charge(&self.budget);
        }
        result
    }

    /// Takes the responses to parked requests. They may be sent once the records produced with them
    /// are durable.
    pub fn take_released(&mut self) -> Vec<Released> {
        std::mem::take(&mut self.released)
    }

    /// After an event, drops the group if nothing is left of it, or else updates its timer.
    fn remove_or_reschedule(&mut self, group_id: &GroupId) {
        let Some(group) = self.groups.get_mut(group_id) else {
            return;
        };
        if group.is_gone() {
            if let Some(timer) = group.take_timer() {
                self.timers.remove(&(timer, group_id.clone()));
            }
            self.groups.remove(group_id);
            return;
        }
        let before = group.timer();
        let Some(at) = group.next_timer() else {
            return;
        };
        if let Some(before) = before {
            self.timers.remove(&(before, group_id.clone()));
        }
        self.timers.insert((at, group_id.clone()));
    }

    /// Whether a consumer group member's next heartbeat response may differ from the last.
    pub fn has_update(&self, group_id: &GroupId, member_id: &MemberId) -> bool {
        let group = self.groups.get(group_id);
        group.is_none_or(|group| group.has_update(member_id))
    }

    /// When [`Coordinator::tick`] has something to do, unless a command comes before.
    pub fn next_deadline(&self) -> Option<Instant> {
        let timer = self.timers.first().map(|(at, _)| *at);
        let pass = self.pass.as_ref().map(|pass| pass.begun);
        let times = [timer, self.next_expiry, self.gone_since, pass];
        times.into_iter().flatten().min()
    }

    /// Fences timed-out members, and deletes offsets that expired or whose topic was deleted. No
    /// response waits for the records. Their number is bounded; remaining work is due immediately.
    pub fn tick(&mut self, context: &RequestContext<'_>) -> Vec<GroupRecord> {
        let mut records = Vec::new();
        self.fire_timers(context, &mut records);
        self.scan_offsets(context, &mut records);
        records
    }

    fn fire_timers(&mut self, context: &RequestContext<'_>, records: &mut Vec<GroupRecord>) {
        let due = self.timers.iter().take_while(|(at, _)| *at <= context.now);
        let due: Vec<(Instant, GroupId)> = due.cloned().collect();
        for timer in due {
            if records.len() >= RECORDS_PER_TICK {
                return;
            }
            self.timers.remove(&timer);
            let (_, group_id) = timer;
            if let Some(group) = self.groups.get_mut(&group_id) {
                group.take_timer();
                group.tick(&mut GroupContext {
                    group_id: &group_id,
                    context,
                    config: &self.config,
                    budget: &self.budget,
                    token: self.next_token,
                    records,
                    in_transaction: &mut Vec::new(),
                    released: &mut self.released,
                });
                if group.charge.is_some() {
                    group.update_charge(&self.budget);
                }
            }
            self.remove_or_reschedule(&group_id);
        }
    }

    fn scan_offsets(&mut self, context: &RequestContext<'_>, records: &mut Vec<GroupRecord>) {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= context.now);
        let expires = is_due(self.next_expiry);
        if self.pass.is_none() && (expires || is_due(self.gone_since)) {
            self.gone_since = None;
            if expires {
                self.next_expiry = Some(context.now + self.config.offsets_retention_check_interval);
            }
            self.pass = Some(OffsetScan {
                begun: context.now,
                after: None,
                expires,
            });
        }
        while let Some(pass) = &mut self.pass {
            let remaining = RECORDS_PER_TICK.saturating_sub(records.len());
            if remaining == 0 {
                return;
            }
            let from = pass
                .after
                .as_ref()
                .map_or(Bound::Unbounded, Bound::Excluded);
            let next = self.groups.range_mut((from, Bound::Unbounded)).next();
            let Some((group_id, group)) = next else {
                self.pass = None;
                return;
            };
            let group_id = group_id.clone();
            let mut is_complete =
                group.delete_stale_offsets(&group_id, context, &self.config, remaining, records);
            if pass.expires {
                let remaining = RECORDS_PER_TICK.saturating_sub(records.len());
                is_complete &= group.expire(&group_id, context, &self.config, remaining, records);
            }
            if group.charge.is_some() {
                group.update_charge(&self.budget);
            }
            if is_complete {
                pass.after = Some(group_id.clone());
            }
            self.remove_or_reschedule(&group_id);
        }
    }

    /// Schedules the removal of deleted topics' offsets. They are already hidden, even if the topic
    /// was recreated.
    pub fn topics_deleted(&mut self, now: Instant) {
        self.gone_since = Some(now);
    }

    /// Lists all groups, sorted by id.
    pub fn list(&self) -> Vec<ListedGroup> {
        let listed = self.groups.iter().map(|(group_id, group)| {
            let (kind, state) = group.kind_and_state();
            ListedGroup {
                group_id: group_id.clone(),
                kind,
                state,
                protocol_type: group.protocol_type().to_owned(),
            }
        });
        listed.collect()
    }
}
