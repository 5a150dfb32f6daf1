//! Cluster bootstrap: decides from the responses of the nodes in `cluster.nodes` whether an empty
//! node creates a cluster, joins one or waits. No I/O.
//!
//! A cluster is created only if every listed node responds, is empty and has the same list. A
//! majority is not enough: two wiped nodes would create a second cluster beside the one that the
//! third still holds.

use corelog_balance::{QuorumNode, first_voters};
use corelog_config::host::is_wildcard;
use corelog_config::{BrokerConfig, ClusterNodes, ListenAddress};
use corelog_metadata::VOTER_RACKS_LEVEL;
use corelog_protocol::BrokerId;

use super::calls::NodeInfo;
use super::canary::{Canary, is_planted};

/// The initial number of voters.
pub(super) const VOTERS: usize = 3;

/// Another listed node, with its response to `Identify` or the error.
pub(super) struct ProbedNode {
    pub broker: BrokerId,
    pub address: ListenAddress,
    pub response: Result<NodeInfo, String>,
}

#[derive(PartialEq, Debug)]
pub(super) enum BootstrapStep {
    Bootstrap,
    Join {
        cluster_id: String,
        controller: (BrokerId, ListenAddress),
    },
    /// Retry. The message says what the node waits for, and how to end the wait.
    Wait(String),
    /// A configuration error that retrying cannot fix.
    Fail(String),
}

/// The next step for the empty node `me`. `wanted` is the required cluster id, if any.
pub(super) fn next_step(
    me: &NodeInfo,
    wanted: Option<&str>,
    probed: &[ProbedNode],
) -> BootstrapStep {
    if let Some(step) = join(wanted, probed) {
        return step;
    }
    let blockers = probed.iter().filter_map(|it| blocker(&me.nodes, it));
    let blockers: Vec<String> = blockers.collect();
    if !blockers.is_empty() {
        return BootstrapStep::Wait(blockers.join(". "));
    }
    let bootstrapper = probed.iter().find(|it| it.may_vote());
    match bootstrapper.filter(|it| it.broker < me.broker || !me.may_vote) {
        Some(ProbedNode {
            broker, address, ..
        }) => BootstrapStep::Wait(format!(
            "waiting for node {broker} at {address} to form the cluster: its log names the nodes that it waits for"
        )),
        None if me.may_vote => BootstrapStep::Bootstrap,
        None => BootstrapStep::Fail(
            "every node in `cluster.nodes` has `process.roles=broker`, so that none may keep the metadata: leave \
             that setting out on three of them"
                .to_owned(),
        ),
    }
}

/// The next step for a former member whose metadata is unusable. Never creates a cluster.
pub(super) fn next_step_to_rejoin(wanted: Option<&str>, probed: &[ProbedNode]) -> BootstrapStep {
    let message = match join(wanted, probed) {
        Some(BootstrapStep::Wait(message)) => message,
        Some(step) => return step,
        None => "waiting for a node in `cluster.nodes` that has a copy: start the others. If none has it any \
                 more, restore `metadata` from a backup and run `corelog cluster recover`"
            .to_owned(),
    };
    BootstrapStep::Wait(format!("this node cannot use its metadata; {message}"))
}

/// How many nodes become voters by themselves. Controllers listed in Kafka's way all do.
pub(super) fn voter_count(config: &BrokerConfig) -> usize {
    VOTERS.max(config.listed_controllers())
}

/// Whether `me` is to be one of that many `voters`.
///
/// Each node decides for itself, and too few must not ask. So racks count only if all nodes know of
/// them, and then a silent node, whose rack is unknown, takes no vote away. The controller refuses
/// the votes that are too many.
pub(super) fn wants_vote(me: &NodeInfo, probed: &[ProbedNode], voters: usize) -> bool {
    let known = probed.iter().filter_map(|it| it.response.as_ref().ok());
    let known = Vec::from_iter(known.chain([me]).filter(|it| it.may_vote));
    let goes_by_rack = known.iter().any(|it| it.rack.is_some())
        && known
            .iter()
            .all(|it| it.features.highest >= VOTER_RACKS_LEVEL)
        && !is_planted(Canary::VotersIgnoreRacks);
    if goes_by_rack {
        let nodes = known.iter().map(|it| QuorumNode {
            id: it.broker,
            rack: it.rack.clone(),
        });
        return first_voters(nodes.collect(), voters).contains(&me.broker);
    }
    let before = probed.iter().filter(|it| it.broker < me.broker);
    me.may_vote && before.filter(|it| it.may_vote()).count() < voters
}

impl ProbedNode {
    /// Assumed true for a node that did not respond.
    fn may_vote(&self) -> bool {
        !self.response.as_ref().is_ok_and(|it| !it.may_vote)
    }
}

/// `None` where no listed node belongs to a cluster.
fn join(wanted: Option<&str>, probed: &[ProbedNode]) -> Option<BootstrapStep> {
    let members = probed.iter().filter_map(|probed| {
        let cluster = probed.response.as_ref().ok()?.cluster.as_ref()?;
        Some((probed.broker, cluster))
    });
    let (any, its) = members.clone().next()?;
    let mut members = members.filter(|(_, it)| wanted.is_none_or(|wanted| it.id == wanted));
    let Some((first, cluster)) = members.clone().next() else {
        return Some(BootstrapStep::Fail(format!(
            "node {any} belongs to cluster `{}`, and this one is to join cluster `{}`: list the nodes of that one \
             in `cluster.nodes`, or leave `cluster.id` out",
            its.id,
            wanted.unwrap_or_default()
        )));
    };
    if let Some((second, other)) = members.clone().find(|(_, it)| it.id != cluster.id) {
        return Some(BootstrapStep::Wait(format!(
            "node {first} belongs to cluster `{}`, node {second} to cluster `{}`: two clusters cannot become \
             one. Name the one to join in `cluster.id`, or start one of them with an empty data directory, and \
             keep the old directory, which has its records",
            cluster.id, other.id
        )));
    }
    Some(match members.find_map(|(_, it)| it.controller.clone()) {
        Some((controller, address)) => {
            // A broker that was started alone may advertise a wildcard.
            let reached = probed
                .iter()
                .find(|it| it.broker == controller && is_wildcard(address.host()));
            BootstrapStep::Join {
                cluster_id: cluster.id.clone(),
                controller: (controller, reached.map_or(address, |it| it.address.clone())),
            }
        }
        None => BootstrapStep::Wait(format!(
            "waiting for a controller in cluster `{}`, to which node {first} belongs: most of its voters must \
             run. If their directories are lost for good, see `corelog cluster recover --help`",
            cluster.id
        )),
    })
}

/// Why this node blocks the bootstrap, if it does.
fn blocker(nodes: &ClusterNodes, probed: &ProbedNode) -> Option<String> {
    let ProbedNode {
        broker, address, ..
    } = probed;
    match &probed.response {
        Err(why) => Some(format!(
            "waiting for node {broker} at {address} ({why}): a new cluster forms when all listed nodes are \
             there; shorten the list to begin without it"
        )),
        Ok(there) if there.nodes != *nodes => Some(format!(
            "node {broker} lists {}, this one {}: use the same `cluster.nodes` everywhere",
            only_in(&there.nodes, nodes),
            only_in(nodes, &there.nodes)
        )),
        Ok(_) => None,
    }
}

/// Formats the entries of `one` that `other` lacks, or all of `one` if there are none.
fn only_in(one: &ClusterNodes, other: &ClusterNodes) -> String {
    let differing = one.iter().filter(|(id, it)| other.address(*id) != Some(it));
    let differing: Vec<_> = differing.map(|(id, it)| format!("{id}@{it}")).collect();
    match differing.is_empty() {
        true => format!("only `{one}`"),
        false => format!("`{}`", differing.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_metadata::{DirectoryId, Incarnation};

    use super::super::calls::ClusterInfo;
    use super::*;

    const LIST: &str = "1@a:9190, 2@b:9190, 3@c:9190";

    fn list(text: &str) -> ClusterNodes {
        ClusterNodes::try_from(text.to_owned()).unwrap()
    }

    fn empty(id: i32) -> ProbedNode {
        let broker = BrokerId::new(id);
        ProbedNode {
            broker,
            address: list(LIST).address(broker).unwrap().clone(),
            response: Ok(NodeInfo {
                broker,
                directory: DirectoryId::UNKNOWN,
                incarnation: Incarnation::UNKNOWN,
                may_vote: true,
                rack: None,
                nodes: list(LIST),
                cluster: None,
                features: corelog_metadata::FeatureLevels::OWN,
                clock: None,
            }),
        }
    }

    fn changed(id: i32, change: impl FnOnce(&mut NodeInfo)) -> ProbedNode {
        let mut probed = empty(id);
        change(probed.response.as_mut().unwrap());
        probed
    }

    fn member(id: i32, cluster: &str, controller: Option<&str>) -> ProbedNode {
        changed(id, |it| {
            it.cluster = Some(ClusterInfo {
                id: cluster.to_owned(),
                members: 3,
                recoveries: 0,
                committed: 0,
                committed_term: 0,
                controller: controller
                    .map(|host| (BrokerId::new(4), ListenAddress::new(host, 9190))),
            });
        })
    }

    fn silent(id: i32) -> ProbedNode {
        let response = Err("connection refused".to_owned());
        ProbedNode {
            response,
            ..empty(id)
        }
    }

    fn step(me: i32, wanted: Option<&str>, probed: &[ProbedNode]) -> BootstrapStep {
        next_step(&empty(me).response.unwrap(), wanted, probed)
    }

    fn waits(me: i32, probed: &[ProbedNode]) -> String {
        match step(me, None, probed) {
            BootstrapStep::Wait(message) => message,
            step => panic!("it does not wait: {step:?}"),
        }
    }

    #[test]
    fn the_lowest_id_bootstraps_when_all_are_there_and_empty() {
        assert_eq!(
            step(1, None, &[empty(2), empty(3)]),
            BootstrapStep::Bootstrap
        );
        assert!(waits(2, &[empty(1), empty(3)]).starts_with("waiting for node 1 at a:9190"));
    }

    #[test]
    fn a_node_that_is_only_a_broker_neither_bootstraps_nor_takes_a_vote_away() {
        let only_broker = |id| changed(id, |it| it.may_vote = false);
        assert_eq!(
            step(2, None, &[only_broker(1), empty(3)]),
            BootstrapStep::Bootstrap
        );
        let me = only_broker(1).response.unwrap();
        assert!(matches!(
            next_step(&me, None, &[empty(2), empty(3)]),
            BootstrapStep::Wait(_)
        ));
        let none = [only_broker(2), only_broker(3)];
        assert!(matches!(
            next_step(&me, None, &none),
            BootstrapStep::Fail(_)
        ));

        let fourth = changed(3, |it| it.broker = BrokerId::new(4))
            .response
            .unwrap();
        assert!(!wants_vote(
            &fourth,
            &[empty(1), silent(2), empty(3)],
            VOTERS
        ));
        assert!(wants_vote(
            &fourth,
            &[only_broker(1), silent(2), empty(3)],
            VOTERS
        ));
    }

    /// The nodes that ask for a vote, if the others see node 2 after this `change`.
    fn asking(racks: &str, change: fn(&mut ProbedNode)) -> Vec<i32> {
        let node = |(id, rack): (i32, char)| {
            let (broker, rack) = (BrokerId::new(id), Some(rack.to_string()));
            let probed = changed(1, |it| (it.broker, it.rack) = (broker, rack));
            ProbedNode { broker, ..probed }
        };
        let nodes = (1..).zip(racks.chars());
        let asking = nodes.clone().filter(|me| {
            let mut others = Vec::from_iter(nodes.clone().map(node));
            change(&mut others[1]);
            others.retain(|it| it.broker.get() != me.0);
            wants_vote(&node(*me).response.unwrap(), &others, VOTERS)
        });
        asking.map(|(id, _)| id).collect()
    }

    #[test]
    fn the_first_voters_are_in_different_racks_and_never_too_few() {
        assert_eq!(asking("aabbcc", |_| {}), [1, 3, 5]);
        assert_eq!(asking("aaab", |_| {}), [1, 2, 4]);
        assert_eq!(asking("aaaa", |_| {}), [1, 2, 3]);
        assert_eq!(asking("aabbcc", |it| *it = silent(2)), [1, 3, 5]);
        let older = |it: &mut ProbedNode| it.response.as_mut().unwrap().features.highest = 6;
        assert_eq!(asking("abbc", older), [1, 2, 3]);
    }

    #[test]
    fn two_empty_nodes_of_three_bootstrap_nothing() {
        let message = waits(1, &[empty(2), silent(3)]);
        assert!(message.starts_with("waiting for node 3 at c:9190 (connection refused)"));
        assert!(message.contains("shorten the list"));
    }

    #[test]
    fn a_controller_that_advertises_a_wildcard_is_joined_where_it_responded() {
        let alone = ProbedNode {
            broker: BrokerId::new(4),
            ..member(3, "x", Some("0.0.0.0"))
        };
        let expected = BootstrapStep::Join {
            cluster_id: "x".to_owned(),
            controller: (alone.broker, alone.address.clone()),
        };
        assert_eq!(step(1, None, &[alone]), expected);
    }

    #[test]
    fn one_member_among_the_listed_is_enough_to_join() {
        let joined = step(1, None, &[silent(2), member(3, "x", Some("d"))]);
        let expected = BootstrapStep::Join {
            cluster_id: "x".to_owned(),
            controller: (BrokerId::new(4), ListenAddress::new("d", 9190)),
        };
        assert_eq!(joined, expected);
    }

    #[test]
    fn wiped_nodes_wait_beside_a_cluster_that_has_lost_its_quorum() {
        let message = waits(1, &[empty(2), member(3, "x", None)]);
        assert!(message.contains("corelog cluster recover"), "{message}");
    }

    #[test]
    fn a_node_that_has_lost_its_metadata_joins_or_waits_and_never_bootstraps() {
        for others in [[empty(2), empty(3)], [silent(2), member(3, "x", None)]] {
            let step = next_step_to_rejoin(Some("x"), &others);
            let names_remedy = |message: &str| message.contains("corelog cluster recover");
            assert!(
                matches!(&step, BootstrapStep::Wait(message) if names_remedy(message)),
                "{step:?}"
            );
        }
        let led = [silent(2), member(3, "x", Some("c"))];
        assert!(matches!(
            next_step_to_rejoin(Some("x"), &led),
            BootstrapStep::Join { .. }
        ));
    }

    #[test]
    fn lists_that_differ_are_reported_by_what_differs() {
        let other = changed(3, |it| it.nodes = list("1@a:9190, 2@b:9191, 3@c:9190"));
        assert_eq!(
            waits(1, &[empty(2), other]),
            "node 3 lists `2@b:9191`, this one `2@b:9190`: use the same `cluster.nodes` everywhere"
        );
    }

    #[test]
    fn between_two_clusters_only_the_configured_id_decides() {
        let two = [member(2, "x", Some("b")), member(3, "y", Some("c"))];
        assert!(waits(1, &two).contains("two clusters cannot become one"));
        let chosen = step(1, Some("y"), &two);
        assert!(matches!(chosen, BootstrapStep::Join { cluster_id, .. } if cluster_id == "y"));
        assert!(matches!(step(1, Some("z"), &two), BootstrapStep::Fail(_)));
    }
}
