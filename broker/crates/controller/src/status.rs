//! This node's view of the cluster's status, for `corelog cluster describe`, `/health`, `/ready`
//! and `/metrics`.

mod replicas;

use std::time::Duration;

use corelog_collections::DynSort;
use corelog_metadata::MetadataImage;
use corelog_metadata::cluster::{ClusterView, MemberView};
use corelog_peer::LinkError;
use corelog_protocol::BrokerId;
use corelog_runtime::{now, unix_millis};
use corelog_telemetry::metrics::ClusterSnapshot;
use corelog_telemetry::{Trouble, TroubleKind};
use futures_util::FutureExt;

use self::replicas::ReplicationStats;
use super::automation::describe_length;
use super::handle::Controller;
use super::quorum::{MemberState, Role};

impl Controller {
    pub(super) fn local_view(&self) -> ClusterView {
        let (quorum, sessions) = (self.quorum.describe(), self.sessions.borrow());
        let member = |state: &MemberState| {
            let broker = state.member.broker;
            let session = sessions
                .last(broker)
                .filter(|it| it.heartbeat.node == state.number);
            let heard = state.last_heard.max(session.map(|it| it.received_at));
            let is_this = state.number == self.quorum.node();
            MemberView {
                broker,
                directory: state.member.directory,
                is_voter: state.is_voter,
                address: self.address_of(broker),
                holds: state.reached,
                silent_for: match is_this {
                    true => Some(Duration::ZERO),
                    false => heard.map(|at| at.elapsed()),
                },
                version: session.map(|it| it.heartbeat.version.clone()),
                trouble: session
                    .filter(|_| sessions.is_trouble_current(broker, now()))
                    .and_then(|it| {
                        let problem =
                            join_reasons(it.heartbeat.problem(), self.why_demoted(broker));
                        problem.or_else(|| it.heartbeat.clock_trouble.clone())
                    }),
            }
        };
        let mut members: Vec<MemberView> = quorum.members.iter().map(member).collect();
        members.dyn_sort_by_key(|it| it.broker);
        ClusterView {
            seen_by: self.local_node.config.broker_id,
            term: quorum.term,
            controller: self.active_controller(),
            committed: quorum.committed.map_or(0, |it| it.index),
            members,
            balance: Some(self.balance_view()),
        }
    }

    pub fn snapshot(&self) -> ClusterSnapshot {
        let (image, me) = (self.image(), self.local_node.config.broker_id);
        let last_response = self.last_response.get();
        let mut troubles = self.membership_troubles(&image);
        let health = self.self_check.health.borrow().clone();
        let cannot_lead = join_reasons(health.into_problem(), self.why_demoted(me));
        let cannot_lead = cannot_lead.filter(|_| image.brokers.len() > 1);
        let cannot_lead =
            cannot_lead.map(|why| format!("this broker gives up its leaderships: {why}"));
        troubles.extend(
            cannot_lead
                .iter()
                .map(|it| TroubleKind::CannotLead.because(it)),
        );
        for (id, demotion) in image.demotions.iter().filter(|(id, _)| **id != me) {
            let message = format!("broker {id} is demoted because {}", demotion.reason);
            troubles.push(TroubleKind::CannotLead.because(message));
        }
        let summary = ReplicationStats::of(&image, me);
        let unconfirmed = (summary.has_replicas && self.is_unconfirmed()).then(|| {
            "most voters do not confirm this broker's metadata, so it may be fenced and out of sync".to_owned()
        });
        troubles.extend(
            unconfirmed
                .iter()
                .map(|it| TroubleKind::VoterAway.because(it)),
        );
        troubles.extend(summary.troubles());
        if self.active_controller() == Some(me) {
            troubles.extend(self.troubles_of_the_cluster(&image));
        }
        let newest = last_response.map_or(image.offset, |it| it.offset.max(image.offset));
        let live = image.live_brokers().count() as u64;
        ClusterSnapshot {
            troubles,
            remote_failing_seconds: 0,
            awaited: self
                .why_not_ready(&image)
                .into_iter()
                .chain(cannot_lead)
                .chain(unconfirmed)
                .chain(summary.lag())
                .collect(),
            is_controller: matches!(self.quorum.role(), Role::Leader { .. }),
            lag_records: u64::try_from(newest.saturating_sub(self.applied.lowest())).unwrap_or(0),
            live_brokers: live,
            fenced_brokers: image.brokers.len() as u64 - live,
            draining_brokers: image.brokers.values().filter(|it| it.draining).count() as u64,
            demotions: (image.brokers.keys())
                .map(|id| (id.get(), image.demotions.get(id).map(|it| it.cause.name())))
                .collect(),
            clock_offset_ms: self.clock.borrow().offset_ms,
            feature_level: image.feature_level,
            partitions: summary.all,
            decided: self.decided.get(),
            balance: self.balance_stats(),
        }
    }

    /// Only the controller reports these, so that they are reported once.
    fn troubles_of_the_cluster(&self, image: &MetadataImage) -> Vec<Trouble> {
        let single_points = self.single_points_of_failure().into_iter().map(|it| {
            let kind = match it.is_avoidable {
                true => TroubleKind::SinglePointOfFailure,
                false => TroubleKind::LimitedRedundancy,
            };
            kind.because(it.what).with_remedy(it.remedy)
        });
        let now_ms = unix_millis();
        let pause = image.paused_until(now_ms).map(|until| {
            let left = describe_length(until.abs_diff(now_ms));
            TroubleKind::Paused
                .because(format!("automatic actions are paused for {left} from now"))
                .with_remedy("`corelog cluster automation resume` ends that")
        });
        single_points.chain(pause).collect()
    }

    fn membership_troubles(&self, image: &MetadataImage) -> Vec<Trouble> {
        let removed = self
            .is_removed_from_quorum()
            .then(|| self.why_not_a_member());
        let found = [
            (TroubleKind::MetadataFailed, self.metadata_failure()),
            (TroubleKind::NotAMember, removed),
            (
                TroubleKind::OtherCluster,
                self.other_cluster.borrow().clone(),
            ),
            (TroubleKind::RecordsLost, self.lost_records.borrow().clone()),
            (TroubleKind::Clock, self.clock_warning()),
            match self.active_controller() {
                None => (TroubleKind::NoController, Some(self.why_no_controller())),
                Some(_) => (TroubleKind::VoterAway, self.describe_unreachable_voters()),
            },
        ];
        let found = found
            .into_iter()
            .filter_map(|(kind, message)| Some(kind.because(message?)));
        found.chain(self.registration_trouble(image)).collect()
    }

    fn registration_trouble(&self, image: &MetadataImage) -> Option<Trouble> {
        let me = self.local_node.config.broker_id;
        Some(match image.brokers.get(&me) {
            Some(own) if own.incarnation != self.local_node.incarnation => TroubleKind::NotAMember
                .because(format!(
                    "another process, at {}, has registered as broker {me}: stop one of the two",
                    own.peer_address()
                )),
            Some(own) if own.fenced => TroubleKind::BrokerAway
                .because("this broker is fenced and leads nothing; the controller's log says why"),
            None if self.local_node.config.is_broker() => TroubleKind::NotAMember
                .because("this broker was removed from the cluster while it ran: start it again"),
            _ => return None,
        })
    }

    fn why_demoted(&self, broker: BrokerId) -> Option<String> {
        let image = self.image();
        let demotion = image.demotions.get(&broker)?;
        Some(format!(
            "it is demoted because {}. It returns after {} s without that",
            demotion.reason,
            demotion.probation_ms.div_ceil(1_000)
        ))
    }

    /// An unfenced broker is ready even without an active controller. A dedicated controller node
    /// is not.
    fn why_not_ready(&self, image: &MetadataImage) -> Option<String> {
        match image.brokers.get(&self.local_node.config.broker_id) {
            Some(own) if own.stopping => Some("this broker is stopping".to_owned()),
            Some(own) if own.fenced => Some("this broker is fenced".to_owned()),
            Some(_) => None,
            None => self
                .active_controller()
                .is_none()
                .then(|| self.why_no_controller()),
        }
    }

    pub(super) fn metadata_failure(&self) -> Option<String> {
        let error = self.quorum.failed().now_or_never()?;
        Some(format!("the metadata is not written any more: {error}"))
    }

    pub(super) fn why_no_controller(&self) -> String {
        if let Some(reason) = self.why_unreached() {
            return reason;
        }
        let remedy = match self.quorum.awaits_voters() {
            true => {
                ". This voter has just started, and waits for absent ones for `controller.quorum.restart.timeout.ms` \
                 once a majority runs"
            }
            false => "",
        };
        let missed = self.describe_unreachable_voters().map(|it| it + remedy);
        describe_missing_controller(missed, self.do_most_voters_respond())
    }

    /// There may be a controller, which this node does not follow because of its own address or
    /// credentials.
    fn why_unreached(&self) -> Option<String> {
        let Some(controller) = self.responding_controller.get() else {
            return self.describe_rejection();
        };
        let response = self.last_response.get().filter(|it| it.is_member)?;
        let address = &self.local_node.address;
        Some(match response.is_unresolved {
            true => format!(
                "the controller, node {controller}, cannot look up `{}`: publish this node's name before it is \
                 ready (on Kubernetes, set `publishNotReadyAddresses: true` in the headless service)",
                address.host()
            ),
            false => format!(
                "waiting for the controller, node {controller}, to connect to this node at {address}"
            ),
        })
    }

    /// `None` unless all other voters reject this node.
    fn describe_rejection(&self) -> Option<String> {
        let (errors, view) = (self.unreachable_voters.borrow(), self.local_view());
        let others = view
            .members
            .iter()
            .filter(|it| it.is_voter && it.broker != view.seen_by);
        let reasons = others.map(|it| match errors.get(&it.broker) {
            Some(LinkError::Rejected(reason)) => Some(reason),
            _ => None,
        });
        let reasons: Vec<_> = reasons.collect::<Option<_>>()?;
        Some(format!(
            "no voter accepts this node's heartbeats (one responds: {}). If most have lost their data \
             directories, see `corelog cluster recover --help`",
            reasons.first()?
        ))
    }

    fn describe_unreachable_voters(&self) -> Option<String> {
        let unreachable_voters = self.unreachable_voters.borrow();
        let members = self.local_view().members.into_iter();
        let missed =
            members.filter(|it| it.is_voter && unreachable_voters.contains_key(&it.broker));
        let named = missed.map(|it| match it.address {
            Some(address) if self.peers.is_unresolved(it.broker) => format!(
                "cannot look up `{}`, the name of voter {}",
                address.host(),
                it.broker
            ),
            Some(address) => format!("voter {} at {address} does not respond", it.broker),
            None => format!("voter {} is not in `cluster.nodes`", it.broker),
        });
        let named: Vec<String> = named.collect();
        (!named.is_empty()).then(|| named.join(", "))
    }
}

fn join_reasons(problem: Option<String>, demotion: Option<String>) -> Option<String> {
    match (problem, demotion) {
        (Some(problem), Some(demotion)) => Some(format!("{problem}; {demotion}")),
        (problem, demotion) => problem.or(demotion),
    }
}

/// `missed` describes the voters that do not respond. If they are few, one may be the controller.
fn describe_missing_controller(missed: Option<String>, do_most_respond: bool) -> String {
    let none =
        "the cluster has no controller, for which most of its voters must run and reach each other";
    match missed {
        None => none.to_owned(),
        Some(missed) if do_most_respond => format!(
            "this node does not reach the controller, or none is elected yet, although most voters \
             respond; {missed}"
        ),
        Some(missed) => format!(
            "{none}; {missed}. If most are gone for good, see `corelog cluster recover --help`"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_degradation_does_not_hide_a_demotion() {
        let both = join_reasons(Some("degraded".to_owned()), Some("demoted".to_owned()));
        assert_eq!(both.as_deref(), Some("degraded; demoted"));
    }

    #[test]
    fn recovery_is_not_advised_while_most_voters_respond() {
        for do_most_respond in [true, false] {
            let text = describe_missing_controller(Some("voter 1".to_owned()), do_most_respond);
            assert_eq!(text.contains("does not reach"), do_most_respond);
            assert_eq!(text.contains("cluster recover"), !do_most_respond);
        }
    }
}
