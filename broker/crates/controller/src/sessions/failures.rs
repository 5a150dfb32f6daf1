//! Decides which brokers have failed together, so that one metadata change fences them. No I/O.
//!
//! A replica that leaves an ISR which still meets min ISR does not join the ELR. If the remaining
//! members are dead too, they commit nothing, and a complete replica would be lost to elections. So
//! such a change waits until enough of them have shown that they outlived the failure, or have
//! failed as well. A probe normally tells within a round trip, and the session timeout at the
//! latest. A wrong conclusion costs only availability: fencing any set of brokers is safe.

use std::collections::{BTreeMap, BTreeSet};

use corelog_collections::InsertAll;
use corelog_metadata::{BrokerRegistration, Incarnation, MetadataImage};
use corelog_protocol::BrokerId;
use corelog_runtime::Instant;

use super::{SessionAction, Sessions};

/// A heartbeat that arrives within a session timeout divided by this may predate the failure.
const IN_TRANSIT_DIVISOR: u32 = 16;

/// What is known of the unfenced brokers since one of them was found dead.
pub(super) struct FailureCheck {
    since: Instant,
    findings: BTreeMap<BrokerId, (Incarnation, Finding)>,
    /// The brokers for which fencing waits.
    awaited: BTreeSet<BrokerId>,
}

/// The result of probing a registered incarnation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Finding {
    Running,
    Ended,
}

impl Sessions {
    /// [`Sessions::actions`], in which dead brokers are fenced all at once or not yet.
    pub(crate) fn due_actions(
        &mut self,
        image: &MetadataImage,
        now: Instant,
    ) -> Vec<SessionAction> {
        let dead = self.dead_brokers(image, now);
        let mut actions = self.actions(image, now);
        actions.retain(|it| it.fenced_broker().is_none_or(|it| !dead.contains_key(&it)));
        if self.awaited().is_none() {
            let fence = |(broker, reason)| SessionAction::Fence { broker, reason };
            actions.extend(dead.into_iter().map(fence));
        }
        actions
    }

    /// Records that a new incarnation asks to replace an unfenced one.
    pub(crate) fn record_replaced(&mut self, broker: &BrokerRegistration, now: Instant) {
        let since = self.failure_check(now).since;
        self.record_finding(since, broker, Finding::Ended);
    }

    /// When the check began, and the brokers for which it waits, if any.
    pub(crate) fn awaited(&self) -> Option<(Instant, &BTreeSet<BrokerId>)> {
        let check = self.failure_check.as_ref()?;
        (!check.awaited.is_empty()).then_some((check.since, &check.awaited))
    }

    /// Records a probe for the check that began at `since`.
    pub(crate) fn record_finding(
        &mut self,
        since: Instant,
        broker: &BrokerRegistration,
        finding: Finding,
    ) {
        if let Some(check) = self.failure_check.as_mut().filter(|it| it.since == since) {
            check
                .findings
                .insert(broker.id, (broker.incarnation, finding));
        }
    }

    /// The unfenced brokers that are dead, with the reasons. Updates the check. A broker that
    /// reports a fault is alive, and is fenced without one.
    fn dead_brokers(&mut self, image: &MetadataImage, now: Instant) -> BTreeMap<BrokerId, String> {
        let reason = |it: &BrokerRegistration| match self.finding(it) {
            Some(Finding::Ended) => Some("its process has ended".to_owned()),
            _ if self.session_of(it).is_some_and(|it| self.is_fresh(it, now)) => None,
            _ => self.fence_reason(it, now),
        };
        let dead = image
            .live_brokers()
            .filter_map(|it| Some((it.id, reason(it)?)));
        let dead: BTreeMap<_, _> = dead.insert_all();
        if dead.is_empty() {
            self.failure_check = None;
            return dead;
        }
        let sent_later = self.failure_check(now).since + self.timeout / IN_TRANSIT_DIVISOR;
        let is_unknown = |it: &&BrokerRegistration| {
            !dead.contains_key(&it.id)
                && self.finding(it).is_none()
                && self
                    .session_of(it)
                    .is_none_or(|it| it.received_at < sent_later)
        };
        let unknown = image.live_brokers().filter(is_unknown).map(|it| it.id);
        let awaited = needed_for_min_isr(image, &dead, &unknown.insert_all());
        self.failure_check(now).awaited = awaited;
        dead
    }

    fn finding(&self, broker: &BrokerRegistration) -> Option<Finding> {
        let (incarnation, finding) = self.failure_check.as_ref()?.findings.get(&broker.id)?;
        (*incarnation == broker.incarnation).then_some(*finding)
    }

    fn failure_check(&mut self, now: Instant) -> &mut FailureCheck {
        self.failure_check.get_or_insert_with(|| FailureCheck {
            since: now,
            findings: BTreeMap::new(),
            awaited: BTreeSet::new(),
        })
    }
}

impl SessionAction {
    pub(crate) fn fenced_broker(&self) -> Option<BrokerId> {
        match self {
            Self::Fence { broker, .. } => Some(*broker),
            _ => None,
        }
    }
}

/// The `unknown` brokers that decide whether an ISR meets its minimum without the `dead` ones.
fn needed_for_min_isr(
    image: &MetadataImage,
    dead: &BTreeMap<BrokerId, String>,
    unknown: &BTreeSet<BrokerId>,
) -> BTreeSet<BrokerId> {
    let mut needed = BTreeSet::new();
    for topic in image.topics_by_id() {
        for partition in &topic.partitions {
            if needed.len() == unknown.len() {
                return needed;
            }
            let isr = &partition.in_sync_replicas;
            let remaining = isr.iter().filter(|it| !dead.contains_key(*it)).count();
            let members = isr.iter().copied().filter(|it| unknown.contains(it));
            let minimum = topic.min_in_sync(partition);
            if (minimum..isr.len()).contains(&remaining)
                && remaining - members.clone().count() < minimum
            {
                needed.extend(members);
            }
        }
    }
    needed
}
