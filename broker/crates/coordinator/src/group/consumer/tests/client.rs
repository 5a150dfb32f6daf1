//! A simulated consumer that can stall, lose responses and crash.

use std::collections::BTreeSet;

use corelog_runtime::Instant;
use corelog_types::MemberId;

use super::fixture::heartbeat_with;
use crate::group::consumer::{Heartbeat, HeartbeatEpoch, HeartbeatReply, Partitions};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Subscription {
    pub(super) names: BTreeSet<String>,
    pub(super) pattern: String,
    pub(super) assignor: &'static str,
}

#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) member_id: MemberId,
    pub(super) instance_id: Option<String>,
    pub(super) subscription: Subscription,
    /// 0 until it has joined.
    pub(super) epoch: i32,
    pub(super) past_epochs: Vec<i32>,
    /// The partitions that it consumes.
    pub(super) owned: Partitions,
    /// Partitions that it must revoke but still consumes.
    pub(super) revoking: Partitions,
    /// Partitions assigned and not reported as revoked. Must be disjoint across members.
    pub(super) granted: Partitions,
    /// Keeps sending heartbeats, but never revokes a partition.
    pub(super) never_revokes: bool,
    /// It sends nothing; the coordinator has yet to find out.
    pub(super) is_silent: bool,
    /// The coordinator has let it in and not thrown it out.
    pub(super) is_member: bool,
    /// The next heartbeat must be a full one.
    pub(super) says_all: bool,
    /// The owned partitions that it last reported.
    reported: Partitions,
    /// When the coordinator last received its heartbeat.
    pub(super) last_heartbeat: Instant,
}

impl Client {
    pub(super) fn new(
        member_id: MemberId,
        instance_id: Option<String>,
        subscription: Subscription,
        now: Instant,
    ) -> Self {
        Self {
            member_id,
            instance_id,
            subscription,
            epoch: 0,
            past_epochs: Vec::new(),
            owned: Partitions::new(),
            revoking: Partitions::new(),
            granted: Partitions::new(),
            never_revokes: false,
            is_silent: false,
            is_member: false,
            says_all: true,
            reported: Partitions::new(),
            last_heartbeat: now,
        }
    }

    pub(super) fn heartbeat(&self, rebalance_timeout_ms: i32) -> Heartbeat {
        let epoch = match self.epoch {
            0 => HeartbeatEpoch::Join,
            epoch => HeartbeatEpoch::At(epoch),
        };
        let mut heartbeat = self.heartbeat_with(epoch);
        if self.says_all {
            heartbeat.rebalance_timeout_ms = Some(rebalance_timeout_ms);
            heartbeat.subscribed_topic_names = Some(self.subscription.names.clone());
            heartbeat.subscribed_topic_regex = Some(self.subscription.pattern.clone());
            heartbeat.server_assignor = Some(self.subscription.assignor.to_owned());
        }
        if self.says_all || self.reported != self.owned {
            heartbeat.owned = Some(self.owned.clone());
        }
        heartbeat
    }

    pub(super) fn heartbeat_with(&self, epoch: HeartbeatEpoch) -> Heartbeat {
        Heartbeat {
            instance_id: self.instance_id.clone(),
            ..heartbeat_with(self.member_id.as_str(), epoch)
        }
    }

    /// Notes that the coordinator handled the heartbeat. The response may still be lost.
    pub(super) fn record_heartbeat(&mut self, heartbeat: &Heartbeat, now: Instant) {
        self.is_member = true;
        self.last_heartbeat = now;
        if let Some(owned) = &heartbeat.owned {
            self.granted.clone_from(owned);
        }
    }

    pub(super) fn take(&mut self, heartbeat: &Heartbeat, reply: &HeartbeatReply) {
        if let Some(owned) = &heartbeat.owned {
            self.reported.clone_from(owned);
        }
        self.says_all = false;
        if self.epoch != reply.member_epoch {
            self.past_epochs.push(self.epoch);
            self.epoch = reply.member_epoch;
        }
        if let Some(assignment) = &reply.assignment {
            self.revoking = &self.owned - assignment;
            self.owned.extend(assignment);
            self.granted.extend(assignment);
        }
    }

    pub(super) fn revoke(&mut self) {
        if !self.never_revokes {
            self.owned = &self.owned - &self.revoking;
            self.revoking.clear();
        }
    }

    /// It learned that it is no member any more: it stops reading and starts again.
    pub(super) fn lose_all(&mut self) {
        self.is_member = false;
        self.never_revokes = false;
        self.epoch = 0;
        self.past_epochs.clear();
        self.owned.clear();
        self.revoking.clear();
        self.granted.clear();
        self.reported.clear();
        self.says_all = true;
    }
}
