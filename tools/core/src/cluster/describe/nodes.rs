//! Adds to the findings what each node has in its `/health`.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_client::{
    Admin, AdminError, BrokerId, ErrorCode, NodeDescription, NodeTrouble, RequestError,
};
use corelog_collections::DynSort;
use corelog_telemetry::{Trouble, TroubleKind};
use futures_util::{StreamExt, stream};

use super::findings::{Finding, is_away};
use super::{Overview, State};
use crate::cluster::listed;

/// Longer than a broker waits for a silent node.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(8);
/// Half of what a broker passes on at a time.
pub const ASKED_AT_ONCE: usize = 8;

impl Overview {
    /// Call last: it leaves out what the other findings explain.
    pub(crate) async fn ask_nodes(&mut self, admin: &Admin) {
        let admin = &admin.with_timeouts(NODE_TIMEOUT, NODE_TIMEOUT);
        let present = Vec::from_iter(
            (self.quorum.members.iter())
                .filter(|it| !is_away(self, it))
                .map(|it| it.id),
        );
        let asking = Vec::from_iter(present.into_iter().map(|id| async move {
            (
                id,
                troubles_in(admin.describe_node(BrokerId::new(id)).await),
            )
        }));
        let reports = stream::iter(asking).buffered(ASKED_AT_ONCE).collect().await;
        self.add_troubles(reports);
    }

    /// Nodes that say the same share a finding.
    pub(super) fn add_troubles(&mut self, reports: Vec<(i32, Vec<Trouble>)>) {
        let found = Vec::from_iter(self.findings.iter().map(|it| it.kind));
        let is_state_explained = found
            .iter()
            .any(|it| it.is_cluster_state() && *it != TroubleKind::Clock);
        let mut nodes: BTreeMap<_, Vec<i32>> = BTreeMap::new();
        for (id, troubles) in reports {
            let is_down = self
                .brokers
                .iter()
                .any(|it| it.id == id && it.state != State::Live);
            for Trouble {
                kind,
                message,
                remedy,
            } in troubles
            {
                let is_explained = match kind {
                    TroubleKind::Unreported => is_down,
                    TroubleKind::Clock | TroubleKind::NoController => found.contains(&kind),
                    _ => is_state_explained && kind.is_cluster_state(),
                };
                if !is_explained {
                    nodes.entry((kind, message, remedy)).or_default().push(id);
                }
            }
        }
        for ((kind, message, remedy), ids) in nodes {
            let what = match (kind, &ids[..]) {
                (
                    TroubleKind::SinglePointOfFailure
                    | TroubleKind::LimitedRedundancy
                    | TroubleKind::Paused,
                    _,
                ) => message,
                (_, [id]) => format!("node {id}: {message}"),
                _ => format!("each of nodes {}: {message}", listed(&ids)),
            };
            let remedy = remedy.unwrap_or_else(|| usual_remedy(kind).to_owned());
            self.findings.push(Finding { kind, what, remedy });
        }
        self.findings.dyn_sort_by_key(|it| it.kind.impact());
    }
}

fn troubles_in(response: Result<NodeDescription, AdminError>) -> Vec<Trouble> {
    match response {
        Ok(node) => node.troubles.into_iter().map(trouble).collect(),
        Err(AdminError::Request(RequestError::Broker {
            code: ErrorCode::UnsupportedVersion,
            ..
        })) => {
            let message = "troubles and a pause are not shown, because the node or the broker that was asked runs an older version";
            vec![
                TroubleKind::Upgrade
                    .because(message)
                    .with_remedy("see `/health` on each node until all are upgraded"),
            ]
        }
        Err(error) => {
            vec![TroubleKind::Unreported.because(format!("its health is unknown: {error}"))]
        }
    }
}

fn trouble(reported: NodeTrouble) -> Trouble {
    let kind = TroubleKind::from_name(&reported.kind, &reported.impact);
    match reported.message {
        Some(message) => Trouble {
            kind,
            message,
            remedy: reported.remedy,
        },
        None => kind
            .because(format!("there is a trouble of the kind {}", reported.kind))
            .with_remedy("a user with describe-configs on the cluster sees its cause"),
    }
}

fn usual_remedy(kind: TroubleKind) -> &'static str {
    match kind {
        TroubleKind::LogWriteFailed => {
            "check its disk and who owns its files, then restart the broker"
        }
        TroubleKind::DiskFull => {
            "lower `retention.bytes` or `retention.ms` of the largest topics, enlarge the disk, or move \
             replicas away with `corelog topic reassign`"
        }
        TroubleKind::ObjectStore => {
            "mend that before the disks fill: they keep what the store lacks. The node tries again by itself"
        }
        TroubleKind::Certificate => "give it valid certificates before those in use expire",
        TroubleKind::Unreported => {
            "check that it runs and that the other nodes reach it; its `/health` says more"
        }
        _ => "its log says more",
    }
}

#[cfg(test)]
mod tests {
    use super::super::findings::of;
    use super::super::findings::tests::overview;
    use super::*;

    fn found(third: State, reports: &[(i32, TroubleKind)]) -> Vec<String> {
        let mut overview = overview(Some(1), [State::Live, State::Live, third]);
        overview.findings = of(&overview, None);
        let reports = reports
            .iter()
            .map(|(id, kind)| (*id, vec![kind.because(kind.name())]));
        overview.add_troubles(reports.collect());
        overview.findings.into_iter().map(|it| it.what).collect()
    }

    #[test]
    fn a_lost_broker_explains_its_effects_and_nothing_else() {
        let reports = [
            (1, TroubleKind::VoterAway),
            (1, TroubleKind::ObjectStore),
            (2, TroubleKind::ObjectStore),
            (3, TroubleKind::Unreported),
        ];
        assert_eq!(
            found(State::Fenced, &reports)[1..],
            ["each of nodes 1, 2: object_store"]
        );
        assert_eq!(found(State::Live, &reports).len(), 3);
    }

    #[test]
    fn a_kind_survives_the_wire_and_an_unknown_one_keeps_its_impact() {
        for &kind in TroubleKind::ALL {
            let mut sent = NodeTrouble::default();
            (sent.kind, sent.impact) = (kind.name().to_owned(), kind.impact().name().to_owned());
            assert_eq!(trouble(sent.clone()).kind, kind);
            sent.kind = "of_a_later_version".to_owned();
            assert_eq!(trouble(sent).kind.impact(), kind.impact());
        }
    }
}
