//! The group member's state machine (KIP-848). It does no I/O and takes the time as an argument.
//! The heartbeat task sends its requests, and `poll` performs the steps visible to the caller.
//!
//! A heartbeat reports both owned and incoming partitions (see `MemberAssignment`). That set
//! shrinks only when `poll` completes a revocation, or the coordinator withdraws an incoming
//! partition. A fenced member loses its partitions, and rejoins after `poll` has notified the
//! listener.

use std::collections::BTreeSet;
use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, MemberEpoch,
};
use corelog_protocol::rack_id;
use tokio::time::Instant;

use super::member_assignment::{MemberAssignment, TopicIdPartition, by_topic};
use crate::error::{GroupError, message_or_default};
use crate::record::TopicPartition;

/// The member's immutable ids and settings.
#[derive(Clone, Debug)]
pub(super) struct MemberConfig {
    pub(super) group: String,
    pub(super) member_id: String,
    pub(super) instance_id: Option<String>,
    pub(super) rack: Option<String>,
    pub(super) assignor: Option<String>,
    /// `max.poll.interval.ms`, which is also the rebalance timeout.
    pub(super) max_poll_interval: Duration,
    /// Caps a heartbeat's long poll, to keep it below the request timeout.
    pub(super) max_wait: Duration,
    /// The pause between reporting an error and joining again.
    pub(super) error_backoff: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    pub(super) topics: BTreeSet<String>,
    pub(super) pattern: String,
}

#[derive(Clone, Debug)]
enum MembershipState {
    /// Not subscribed.
    Outside,
    /// Left the group after a poll timeout. The next poll rejoins.
    Idle,
    /// Trying to join.
    Joining {
        since: Instant,
    },
    Member {
        epoch: i32,
    },
    /// Sending the leave heartbeat, before becoming `Outside` or `Idle`.
    Leaving {
        idle: bool,
    },
    /// Stopped by an error that `poll` has to report.
    Failed(GroupError),
    /// The error has been reported. The next poll rejoins, at this time or later.
    BackingOff(Instant),
}

/// The heartbeat fields that are sent only when they change.
#[derive(Clone, Debug, PartialEq, Eq)]
struct HeartbeatFields {
    subscription: Subscription,
    claimed: BTreeSet<TopicIdPartition>,
    rack_id: Option<String>,
}

#[derive(Clone, Debug)]
struct InFlightHeartbeat {
    epoch: i32,
    known_fields: HeartbeatFields,
    at: Instant,
    /// It carries no changes, and long-polls at the coordinator.
    waits: bool,
}

/// The heartbeat task's next action.
#[derive(Debug, PartialEq)]
pub(super) enum Step {
    Send(ConsumerGroupHeartbeatRequest),
    WaitUntil(Instant),
    /// Until something changes.
    Wait,
}

pub(super) struct Membership {
    identity: MemberConfig,
    subscription: Subscription,
    /// The rack, and the standbys if there are any to report.
    rack_id: Option<String>,
    phase: MembershipState,
    pub(super) member_assignment: MemberAssignment,
    sent: Option<InFlightHeartbeat>,
    /// The fields that the coordinator has acknowledged. `None` forces a full heartbeat.
    known_fields: Option<HeartbeatFields>,
    interval: Duration,
    /// When the next heartbeat is due if nothing changes.
    due: Instant,
    /// The end of the backoff after an error. It delays changes too.
    not_before: Instant,
    /// When a poll last ran.
    last_poll: Instant,
    is_polling: bool,
    /// The last heartbeat error, reported if joining times out.
    last_error: Option<String>,
}

impl Membership {
    pub(super) fn new(identity: MemberConfig, now: Instant) -> Self {
        Self {
            rack_id: identity.rack.clone(),
            identity,
            subscription: Subscription::default(),
            phase: MembershipState::Outside,
            member_assignment: MemberAssignment::default(),
            sent: None,
            known_fields: None,
            interval: Duration::from_secs(5),
            due: now,
            not_before: now,
            last_poll: now,
            is_polling: false,
            last_error: None,
        }
    }

    pub(super) fn group(&self) -> &str {
        &self.identity.group
    }

    /// Sets the subscription, and joins if necessary.
    pub(super) fn subscribe(&mut self, subscription: Subscription, now: Instant) {
        self.subscription = subscription;
        if !matches!(
            self.phase,
            MembershipState::Member { .. } | MembershipState::Joining { .. }
        ) {
            self.last_poll = now;
            self.join(now);
        }
    }

    pub(super) fn set_standbys(&mut self, standbys: &BTreeSet<TopicPartition>) {
        let rack = self.identity.rack.as_deref();
        let standbys = standbys.iter().map(|it| (&*it.topic, it.partition));
        self.rack_id = Some(rack_id::with_standbys(rack, standbys));
    }

    fn join(&mut self, now: Instant) {
        self.phase = MembershipState::Joining { since: now };
        self.known_fields = None;
        self.due = now;
        self.not_before = now;
        self.last_error = None;
    }

    /// Leaves the group; a static member leaves temporarily. The partitions must already be
    /// revoked.
    pub(super) fn leave(&mut self, now: Instant) {
        self.member_assignment
            .forget("this consumer has left the group");
        self.depart(false, now);
    }

    fn depart(&mut self, idle: bool, now: Instant) {
        let may_be_known = match self.phase {
            MembershipState::Member { .. }
            | MembershipState::Leaving { .. }
            | MembershipState::BackingOff(_) => true,
            MembershipState::Joining { .. } => self.sent.is_some() || self.last_error.is_some(),
            MembershipState::Outside | MembershipState::Idle | MembershipState::Failed(_) => false,
        };
        self.phase = match (may_be_known, idle) {
            (true, idle) => MembershipState::Leaving { idle },
            (false, true) => MembershipState::Idle,
            (false, false) => MembershipState::Outside,
        };
        self.due = now;
        self.not_before = now;
    }

    pub(super) fn is_leaving(&self) -> bool {
        matches!(self.phase, MembershipState::Leaving { .. })
    }

    /// Suspends the poll timeout, as long as this or [`poll_goes_on`](Self::poll_goes_on) is called
    /// every `max.poll.interval.ms`. Returns true if the member rejoins, so the heartbeat task must
    /// be woken.
    pub(super) fn poll_began(&mut self, now: Instant) -> bool {
        (self.last_poll, self.is_polling) = (now, true);
        match self.phase {
            MembershipState::Idle | MembershipState::Leaving { idle: true } => self.join(now),
            MembershipState::BackingOff(end) => {
                self.join(now);
                self.retry_at(end);
            }
            _ => return false,
        }
        true
    }

    pub(super) fn poll_goes_on(&mut self, now: Instant) {
        if self.is_polling {
            self.last_poll = now;
        }
    }

    pub(super) fn poll_ended(&mut self, now: Instant) {
        (self.last_poll, self.is_polling) = (now, false);
    }

    /// Returns the heartbeat task's next action.
    pub(super) fn next(&mut self, now: Instant) -> Step {
        self.check_poll_deadline(now);
        let poll_deadline = self.poll_deadline(now);
        let epoch = match self.phase {
            // The listener must see the lost partitions before any new assignment.
            MembershipState::Joining { .. } if self.member_assignment.has_unreported_loss() => {
                return Step::WaitUntil(poll_deadline);
            }
            MembershipState::Outside
            | MembershipState::Idle
            | MembershipState::Failed(_)
            | MembershipState::BackingOff(_) => {
                return Step::Wait;
            }
            MembershipState::Joining { .. } => ConsumerGroupHeartbeatRequest::JOIN_EPOCH,
            MembershipState::Member { epoch } => epoch,
            MembershipState::Leaving { .. } => match self.identity.instance_id {
                Some(_) => ConsumerGroupHeartbeatRequest::LEAVE_FOR_NOW_EPOCH,
                None => ConsumerGroupHeartbeatRequest::LEAVE_EPOCH,
            },
        };
        let due = if self.has_changes() {
            self.not_before
        } else {
            self.due
        };
        if now < due {
            let until = match self.phase {
                MembershipState::Leaving { .. } => due,
                _ => due.min(poll_deadline),
            };
            return Step::WaitUntil(until);
        }
        Step::Send(self.heartbeat(epoch, now))
    }

    /// When `max.poll.interval.ms` expires. During a poll, assumes that the poll ends now. A poll
    /// that has not run for that time is blocked, and counts as ended then.
    pub(super) fn poll_deadline(&self, now: Instant) -> Instant {
        let interval = self.identity.max_poll_interval;
        match self.is_polling {
            true => now.min(self.last_poll + interval) + interval,
            false => self.last_poll + interval,
        }
    }

    /// Abandons the in-flight heartbeat if it is a long poll and there are changes to send. Returns
    /// whether it did. The next heartbeat is a full one, which recovers the discarded response.
    pub(super) fn cancel_long_poll(&mut self, now: Instant) -> bool {
        self.check_poll_deadline(now);
        let must_send = self.has_changes() || !matches!(self.phase, MembershipState::Member { .. });
        if !must_send || !self.sent.as_ref().is_some_and(|sent| sent.waits) {
            return false;
        }
        self.sent = None;
        self.known_fields = None;
        self.due = self.due.min(now);
        true
    }

    /// Leaves the group if the poll deadline has passed, so that the partitions are reassigned.
    fn check_poll_deadline(&mut self, now: Instant) {
        let is_in = matches!(
            self.phase,
            MembershipState::Joining { .. } | MembershipState::Member { .. }
        );
        if is_in && now >= self.poll_deadline(now) {
            self.on_poll_timeout(now);
        }
    }

    fn on_poll_timeout(&mut self, now: Instant) {
        self.member_assignment.lose(format!(
            "it was given up because poll was not called for max.poll.interval.ms = {}",
            self.identity.max_poll_interval.as_millis()
        ));
        tracing::warn!(
            group = self.identity.group,
            member = self.identity.member_id,
            "the member leaves its group: poll was not called for max.poll.interval.ms = {}. Poll more often, or raise \
             it, or lower max.poll.records",
            self.identity.max_poll_interval.as_millis()
        );
        self.depart(true, now);
    }

    /// Whether there are changes to send immediately. False after an error, when a full heartbeat
    /// follows the backoff.
    fn has_changes(&self) -> bool {
        match (&self.phase, &self.known_fields) {
            (MembershipState::Member { .. }, Some(known_fields)) => {
                known_fields.subscription != self.subscription
                    || known_fields.rack_id != self.rack_id
                    || self.member_assignment.claimed() != known_fields.claimed
            }
            _ => false,
        }
    }

    fn heartbeat(&mut self, epoch: i32, now: Instant) -> ConsumerGroupHeartbeatRequest {
        let current_fields = HeartbeatFields {
            subscription: self.subscription.clone(),
            claimed: self.member_assignment.claimed(),
            rack_id: self.rack_id.clone(),
        };
        let mut request = ConsumerGroupHeartbeatRequest {
            group: self.identity.group.clone(),
            member_id: self.identity.member_id.clone(),
            member_epoch: epoch,
            instance_id: self.identity.instance_id.clone(),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let waits = self.known_fields.as_ref() == Some(&current_fields);
        if waits {
            let wait = self.interval.min(self.identity.max_wait).as_millis();
            request.wait_ms = u32::try_from(wait).unwrap_or(u32::MAX);
        }
        let is_departure = epoch < ConsumerGroupHeartbeatRequest::JOIN_EPOCH;
        if !is_departure {
            let known_fields = self.known_fields.as_ref();
            let is_full = known_fields.is_none();
            if known_fields.is_none_or(|known_fields| known_fields.rack_id != self.rack_id) {
                request.rack_id.clone_from(&self.rack_id);
            }
            if is_full {
                request.assignor.clone_from(&self.identity.assignor);
                let timeout = self.identity.max_poll_interval.as_millis();
                request.rebalance_timeout_ms = Some(u32::try_from(timeout).unwrap_or(u32::MAX));
            }
            if known_fields
                .is_none_or(|known_fields| known_fields.subscription != self.subscription)
            {
                let topics = self.subscription.topics.iter().cloned().collect();
                request.topic_names = Some(topics);
                request.topic_pattern = Some(self.subscription.pattern.clone());
            }
            if known_fields
                .is_none_or(|known_fields| known_fields.claimed != current_fields.claimed)
            {
                request.owned = Some(by_topic(&current_fields.claimed));
            }
        }
        self.sent = Some(InFlightHeartbeat {
            epoch,
            known_fields: current_fields,
            at: now,
            waits,
        });
        request
    }

    /// Handles the response to the in-flight heartbeat. Returns false if the caller must back off
    /// with [`retry_at`](Self::retry_at).
    pub(super) fn handle_response(
        &mut self,
        response: &ConsumerGroupHeartbeatResponse,
        now: Instant,
    ) -> bool {
        let Some(sent) = self.sent.take() else {
            return true;
        };
        if !self.matches_phase(&sent) {
            // The phase changed while the request was in flight. Ignore the response and send a
            // full heartbeat.
            self.known_fields = None;
            return true;
        }
        let code = response.error;
        let message = message_or_default(code, response.error_message.as_ref());
        match code {
            ErrorCode::None => self.accepted(sent, response, now),
            // The member is out of the group either way.
            _ if self.is_leaving() && !code.is_retriable() => self.departed(),
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => {
                self.member_assignment.lose(format!(
                    "the coordinator fenced the member: {code}: {message}"
                ));
                self.join(now);
            }
            // With `UNRELEASED_INSTANCE_ID`, the previous static member has yet to leave or time
            // out.
            _ if code.is_retriable() || code == ErrorCode::UnreleasedInstanceId => {
                self.last_error = Some(format!("{code}: {message}"));
                return false;
            }
            _ => {
                let group = self.identity.group.clone();
                self.fail(GroupError::Refused {
                    group,
                    action: "staying in the group",
                    code,
                    message,
                });
            }
        }
        true
    }

    fn matches_phase(&self, sent: &InFlightHeartbeat) -> bool {
        match self.phase {
            MembershipState::Joining { .. } => {
                sent.epoch == ConsumerGroupHeartbeatRequest::JOIN_EPOCH
            }
            MembershipState::Member { epoch } => sent.epoch == epoch,
            MembershipState::Leaving { .. } => {
                sent.epoch < ConsumerGroupHeartbeatRequest::JOIN_EPOCH
            }
            MembershipState::Outside
            | MembershipState::Idle
            | MembershipState::Failed(_)
            | MembershipState::BackingOff(_) => false,
        }
    }

    fn accepted(
        &mut self,
        sent: InFlightHeartbeat,
        response: &ConsumerGroupHeartbeatResponse,
        now: Instant,
    ) {
        if self.is_leaving() {
            self.departed();
            return;
        }
        self.phase = MembershipState::Member {
            epoch: response.member_epoch,
        };
        self.known_fields = Some(sent.known_fields);
        self.last_error = None;
        // An interval of 0 must not cause a busy loop.
        let interval_ms = response.heartbeat_interval_ms.max(1);
        self.interval = Duration::from_millis(u64::from(interval_ms));
        // Send the next heartbeat immediately, as a long poll. If this one was a long poll and
        // returned early without an update, the coordinator does not hold heartbeats, so use its
        // interval.
        let has_update = response.assignment.is_some() || response.member_epoch != sent.epoch;
        self.due = match sent.waits && !has_update {
            true => now.max(sent.at + self.interval),
            false => now,
        };
        self.not_before = now;
        if let Some(assignment) = &response.assignment {
            self.member_assignment.set_target(assignment);
        }
    }

    fn departed(&mut self) {
        let idle = matches!(self.phase, MembershipState::Leaving { idle: true });
        self.phase = if idle {
            MembershipState::Idle
        } else {
            MembershipState::Outside
        };
    }

    /// Handles a heartbeat without a response. The coordinator may or may not have processed it.
    pub(super) fn on_request_failure(&mut self, reason: String) {
        self.sent = None;
        self.last_error = Some(reason);
        self.member_assignment.forget_starts();
    }

    /// Schedules a full heartbeat for `at`.
    pub(super) fn retry_at(&mut self, at: Instant) {
        self.known_fields = None;
        self.due = at;
        self.not_before = at;
    }

    /// Ends the membership until `poll` has reported the error.
    pub(super) fn fail(&mut self, error: GroupError) {
        self.sent = None;
        match self.phase {
            MembershipState::Joining { .. } | MembershipState::Member { .. } => {
                self.member_assignment.lose(error.to_string());
                self.phase = MembershipState::Failed(error);
            }
            MembershipState::Leaving { .. } => self.departed(),
            _ => {}
        }
    }

    /// Makes the next heartbeat due now, subject to backoff. Called when another request reveals a
    /// stale member epoch.
    pub(super) fn request_heartbeat(&mut self, now: Instant) {
        self.due = self.due.min(now).max(self.not_before);
    }

    /// The member id and epoch; `None` while not in the group.
    pub(super) fn member(&self) -> Option<MemberEpoch> {
        match self.phase {
            MembershipState::Member { epoch } => Some(MemberEpoch {
                member_id: self.identity.member_id.clone(),
                epoch,
            }),
            _ => None,
        }
    }

    pub(super) fn member_id(&self) -> &str {
        &self.identity.member_id
    }

    /// Returns the error for `poll`, if any: a refusal, no subscription, or a join that has
    /// taken longer than `within`.
    pub(super) fn error(&mut self, now: Instant, within: Duration) -> Option<GroupError> {
        match &mut self.phase {
            // Another instance has taken this one's place, and keeps it until the caller subscribes
            // again.
            MembershipState::Failed(
                error @ GroupError::Refused {
                    code: ErrorCode::FencedInstanceId,
                    ..
                },
            ) => Some(error.clone()),
            MembershipState::Failed(error) => {
                let error = error.clone();
                self.phase = MembershipState::BackingOff(now + self.identity.error_backoff);
                Some(error)
            }
            MembershipState::Outside => Some(GroupError::NotSubscribed {
                group: self.identity.group.clone(),
            }),
            MembershipState::Joining { since } if now.duration_since(*since) >= within => {
                let waited = now.duration_since(*since);
                // Report at most once per `within`.
                *since = now;
                Some(GroupError::Timeout {
                    group: self.identity.group.clone(),
                    action: "joining",
                    waited,
                    reason: self
                        .last_error
                        .clone()
                        .unwrap_or_else(|| "the coordinator has not responded".to_owned()),
                })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
#[path = "membership_tests.rs"]
mod tests;
