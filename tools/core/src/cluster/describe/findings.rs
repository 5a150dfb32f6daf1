//! Diagnoses cluster problems and suggests remedies.

use std::collections::BTreeMap;
use std::io;

use corelog_client::{BrokerId, Replicas};
use corelog_collections::{DynSort, InsertAll};
use corelog_telemetry::TroubleKind;
use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use super::replication::add_effects;
use super::{Broker, Member, Overview, State};
use crate::cluster::listed;
use crate::output::TextWriter;
use crate::replicas::is_internal;

/// Maximum number of topics listed in a finding. The JSON lists all partitions.
const NAMED: usize = 8;
/// A dedicated controller that is silent for this long counts as down.
const SILENT_MS: u64 = 3_000;

pub struct Finding {
    pub kind: TroubleKind,
    pub what: String,
    pub remedy: String,
}

impl Finding {
    pub(super) fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        writeln!(out)?;
        writeln!(out, "{}", self.what)?;
        writeln!(out, "  {}", self.remedy)?;
        writeln!(out, "  manual: {}", self.kind.manual_entry())
    }
}

impl Serialize for Finding {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Finding", 4)?;
        fields.serialize_field("kind", self.kind.name())?;
        fields.serialize_field("what", &self.what)?;
        fields.serialize_field("remedy", &self.remedy)?;
        fields.serialize_field("manual", self.kind.manual_entry())?;
        fields.end()
    }
}

/// Returns the findings, most severe first. A broker that is away has one, with all its effects.
pub(super) fn of(overview: &Overview, replicas: Option<&Replicas>) -> Vec<Finding> {
    let members = &overview.quorum.members;
    let away_voters = members
        .iter()
        .filter(|it| it.voter && is_away(overview, it));
    let away_voters = Vec::from_iter(away_voters.map(|it| it.id));
    let mut quorum = quorum(overview, &away_voters);
    let faults = members
        .iter()
        .filter_map(|it| Some((it.id, member_fault(it)?)));
    let mut faults: BTreeMap<_, _> = faults.insert_all();
    let mut brokers = Vec::new();
    for broker in overview.brokers.iter().filter(|it| it.state != State::Live) {
        let mut finding = away_broker(overview, broker);
        if let Some(replicas) = replicas {
            add_effects(&mut finding, replicas, BrokerId::new(broker.id));
        }
        if overview.controller.is_some()
            && away_voters == [broker.id]
            && let Some(quorum) = quorum.take()
        {
            finding.what += &format!("; {}", quorum.what);
            finding.remedy += ". To replace it as a voter: `corelog cluster voters add ID`, then `corelog cluster voters remove ID`";
        }
        if let Some(fault) = faults.remove(&broker.id) {
            finding.what += &format!("; {}", fault.what);
            finding.remedy = format!("{}. If it has stopped, {}", fault.remedy, finding.remedy);
        }
        brokers.push(finding);
    }
    quorum
        .into_iter()
        .chain(brokers)
        .chain(faults.into_values())
        .collect()
}

fn quorum(overview: &Overview, away: &[i32]) -> Option<Finding> {
    let all = overview.quorum.members.iter().filter(|it| it.voter).count();
    let needed = all / 2 + 1;
    let missed = match away {
        [id] => format!("voter {id} is away"),
        _ => format!("ids of the voters that are away: {}", listed(away)),
    };
    let (kind, what, remedy) = match overview.controller {
        None if all - away.len() < needed => (
            TroubleKind::NoController,
            format!(
                "there is no controller, which takes {needed} of the {all} voters; {missed}. Live brokers \
                 serve their partitions, but topics and settings cannot change, and no broker can begin to serve"
            ),
            "start them again; if they are gone for good, stop the others and see `corelog cluster recover --help`",
        ),
        None => (
            TroubleKind::NoController,
            format!(
                "there is no controller, although {} of the {all} voters run",
                all - away.len()
            ),
            "an election takes a second or two; if it lasts, they cannot reach each other, and their logs say why",
        ),
        Some(_) if !away.is_empty() && all - away.len() <= needed => (
            TroubleKind::VoterAway,
            format!("{missed}; with one more, the cluster has no controller"),
            "start them again, or replace them: `corelog cluster voters add ID`, then `corelog cluster voters remove ID`",
        ),
        Some(_) if all == 2 => (
            TroubleKind::SinglePointOfFailure,
            "two voters need each other: with one of them away, the cluster has no controller"
                .to_owned(),
            "add a third: `corelog cluster voters add ID`",
        ),
        Some(_) => return None,
    };
    Some(Finding {
        kind,
        what,
        remedy: remedy.to_owned(),
    })
}

/// A fenced broker may still vote, so recent contact with the controller takes precedence.
pub(super) fn is_away(overview: &Overview, member: &Member) -> bool {
    let is_heard = member.silent_ms.is_some_and(|ms| ms < SILENT_MS);
    match overview.brokers.iter().find(|it| it.id == member.id) {
        _ if member.id == overview.quorum.seen_by => false,
        Some(broker) if broker.state == State::Live => false,
        Some(broker) if broker.state == State::Unreachable && overview.controller.is_none() => true,
        _ => !is_heard,
    }
}

fn away_broker(overview: &Overview, broker: &Broker) -> Finding {
    let (id, address) = (broker.id, broker.address());
    let mut offline: BTreeMap<&str, usize> = BTreeMap::new();
    for partition in overview
        .offline
        .iter()
        .filter(|it| it.replicas.contains(&id))
    {
        *offline.entry(&partition.topic).or_default() += 1;
    }
    let mut offline = Vec::from_iter(offline);
    offline.dyn_sort_by_key(|(topic, _)| is_internal(topic));
    let named = offline.iter().take(NAMED);
    let named = listed(named.map(|(topic, count)| format!("{count} of {topic}")));
    let partitions = match offline.len() {
        0 => "no partition waits for it".to_owned(),
        1..=NAMED => format!("partitions that wait for it: {named}"),
        topics => format!(
            "partitions that wait for it: {named}, and of {} more topics",
            topics - NAMED
        ),
    };
    if broker.state == State::Unreachable {
        return Finding {
        kind: TroubleKind::BrokerAway,
            what: format!("broker {id} does not respond at {address}; {partitions}"),
            remedy: "start it again on its data directory; if it runs, this machine cannot reach that address"
                .to_owned(),
        };
    }
    if let Some(controller) = overview.controller
        && overview.disconnected.contains(&id)
    {
        return Finding {
            kind: TroubleKind::BrokerAway,
            what: format!(
                "broker {id} at {address} runs, but does not reach the controller, and is fenced; {partitions}"
            ),
            remedy: format!(
                "check the network between it and node {controller}, the controller, in both directions; its log and its `/health` say more"
            ),
        };
    }
    let remove = match offline.is_empty() {
        true => format!(
            "on an empty one; if it is gone for good, `corelog broker remove {id}` forgets it"
        ),
        false => {
            format!("`corelog broker remove {id} --abandon-partitions` gives up what only it holds")
        }
    };
    Finding {
        kind: TroubleKind::BrokerAway,
        what: format!("broker {id} at {address} is fenced; {partitions}"),
        remedy: format!(
            "start it again on its data directory; if that is lost, {remove}. If it runs and stays fenced, it cannot rejoin: \
             its log and its `/ready` say what helps"
        ),
    }
}

/// A node reports its clock only if it has no other trouble, and keeps leading and replicating.
pub(super) fn has_wrong_clock(member: &Member) -> bool {
    member
        .trouble
        .as_ref()
        .is_some_and(|it| it.starts_with("its clock "))
}

fn member_fault(member: &Member) -> Option<Finding> {
    let trouble = member.trouble.as_ref()?;
    if has_wrong_clock(member) {
        return Some(Finding {
        kind: TroubleKind::Clock,
            what: format!("broker {}: {trouble}", member.id),
            remedy: "check the time synchronization (NTP) of its machine; no restart is needed. Until then it serves, and expires nothing early"
                .to_owned(),
        });
    }
    Some(Finding {
        kind: TroubleKind::CannotLead,
        what: format!("broker {} runs, but should not lead: {trouble}", member.id),
        remedy: "its log and its `/health` say more. Until that is over, other replicas lead its partitions where they can"
            .to_owned(),
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::{Offline, ReplicaStats};
    use super::*;

    /// Voters 1 to 3 as node 1 sees them, each a broker in its state with one partition.
    pub(in super::super) fn overview(controller: Option<i32>, states: [State; 3]) -> Overview {
        let mut overview = Overview {
            controller,
            ..Overview::default()
        };
        overview.quorum.seen_by = 1;
        for (id, state) in (1..).zip(states) {
            overview.brokers.push(Broker {
                id,
                host: format!("host-{id}"),
                port: 9190,
                state,
                rack: None,
                version: None,
                leaders: 0,
                size_bytes: 0,
                shards: Vec::new(),
                copies: ReplicaStats::default(),
                disk_forecast: None,
            });
            overview.quorum.members.push(Member {
                id,
                voter: true,
                address: None,
                holds: None,
                silent_ms: (state == State::Live).then_some(0),
                version: None,
                trouble: None,
            });
            overview
                .offline
                .extend((state != State::Live).then(|| Offline {
                    topic: "orders".to_owned(),
                    partition: id,
                    replicas: vec![id],
                }));
        }
        overview
    }

    fn finding_texts(overview: &Overview) -> Vec<String> {
        let findings = of(overview, None).into_iter();
        findings
            .map(|it| format!("{}: {}", it.what, it.remedy))
            .collect()
    }

    #[test]
    fn a_whole_cluster_has_no_findings() {
        assert!(finding_texts(&overview(Some(1), [State::Live; 3])).is_empty());
    }

    #[test]
    fn a_fenced_broker_is_reported_with_its_partitions_and_what_it_means_for_the_quorum() {
        let told = finding_texts(&overview(
            Some(1),
            [State::Live, State::Fenced, State::Live],
        ));
        assert_eq!(told.len(), 1, "{told:?}");
        assert!(
            told[0].contains("voter 2 is away; with one more"),
            "{told:?}"
        );
        assert!(
            told[0].contains("wait for it: 1 of orders;") && told[0].contains(": start it again"),
            "{told:?}"
        );
        assert!(
            told[0].contains("remove 2 --abandon-partitions"),
            "{told:?}"
        );
    }

    #[test]
    fn recovery_is_advised_only_where_most_voters_are_away() {
        let lost = finding_texts(&overview(
            None,
            [State::Live, State::Fenced, State::Unreachable],
        ));
        assert!(lost[0].contains("voters that are away: 2, 3"), "{lost:?}");
        assert!(lost[0].contains("corelog cluster recover"), "{lost:?}");
        let electing = finding_texts(&overview(
            None,
            [State::Live, State::Live, State::Unreachable],
        ));
        assert!(
            electing[0].contains("although 2 of the 3 voters run"),
            "{electing:?}"
        );
        assert!(!electing.concat().contains("recover"), "{electing:?}");
    }
}
