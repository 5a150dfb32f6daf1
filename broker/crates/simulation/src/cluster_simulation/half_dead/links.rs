//! Faults between nodes, and the majorities that they leave connected. Clients reach every node.

use std::ops::Range;
use std::time::Duration;

use super::super::cluster::Cluster;
use super::super::plan::{Node, node_of};
use super::super::progress::LastingFault;
use super::super::random::{any, draw, once_in, pick, shuffled};
use super::expectation::{Expectation, REACTION_TIME};

/// From one node to another.
type Route = (Node, Node);

pub(super) fn delay(cluster: &Cluster, node: Node) -> Expectation {
    let (routes, delay) = (routes_of(cluster, node), pick(&[60, 150, 400, 900]));
    for &(from, to) in &routes {
        cluster.slow_link(from, to, Duration::from_millis(delay));
    }
    expect(cluster, &routes)
}

pub(super) fn drop_large_packets(cluster: &Cluster, node: Node) -> Expectation {
    let (routes, bytes) = (routes_of(cluster, node), pick(&[576, 1_400, 1_400]));
    for &(from, to) in &routes {
        cluster.drop_packets_above(from, to, bytes);
    }
    expect(cluster, &routes)
}

/// Ends the random splitting of writes between nodes, which other simulations cover and which takes
/// many steps. A route with a size limit has none.
pub(super) fn keep_writes_whole(cluster: &Cluster) {
    let machines = || cluster.servers.iter().map(|it| &it.machine);
    for from in machines() {
        machines().for_each(|to| cluster.world.drop_packets_above(from, to, usize::MAX));
    }
}

/// The routes from the node, to it, or both; mostly those with all other nodes.
fn routes_of(cluster: &Cluster, node: Node) -> Vec<Route> {
    let mut others = shuffled(cluster.nodes().filter(|it| *it != node));
    if once_in(4) {
        others.truncate(1);
    }
    let directions: Range<usize> = pick(&[0..1, 0..1, 1..2, 0..2]);
    let routes = |other: Node| [(node, other), (other, node)][directions.clone()].to_vec();
    others.into_iter().flat_map(routes).collect()
}

/// Cuts any pairs of nodes, mostly few: each one way, both ways, or by a closed port.
pub(super) fn cut_any(cluster: &Cluster) -> Expectation {
    let nodes = shuffled(cluster.nodes());
    let pairs = (0..nodes.len()).flat_map(|one| (0..one).map(move |other| (one, other)));
    let mut routes = shuffled(pairs.map(|(one, other)| (nodes[one], nodes[other])));
    let most = if once_in(4) {
        routes.len()
    } else {
        nodes.len() - 1
    };
    routes.truncate(1 + draw(0..most as u64) as usize);
    for &(node, other) in &routes {
        match draw(0..6) {
            0 => LastingFault::CannotSendTo(other).begin(cluster, node),
            1 => LastingFault::CannotHear(other).begin(cluster, node),
            2 => LastingFault::CannotDial(other).begin(cluster, node),
            3 => LastingFault::CannotBeDialledBy(other).begin(cluster, node),
            _ => cut(cluster, (node, other)),
        }
    }
    Expectation {
        // A controller that is itself the culprit may first fence a node that it does not hear.
        unaffected: Vec::new(),
        ..expect(cluster, &routes)
    }
}

/// Two nodes reach only each other.
pub(super) fn cut_off_two(cluster: &Cluster, node: Node) -> Expectation {
    let two = [node, any(cluster.nodes().filter(|it| *it != node)).unwrap()];
    let others = cluster.nodes().filter(|it| !two.contains(it));
    let routes = Vec::from_iter(others.flat_map(|other| two.map(|it| (it, other))));
    routes.iter().for_each(|route| cut(cluster, *route));
    expect(cluster, &routes)
}

fn cut(cluster: &Cluster, (node, other): Route) {
    LastingFault::CannotSendTo(other).begin(cluster, node);
    LastingFault::CannotHear(other).begin(cluster, node);
}

/// A faulty route does not tell which end is at fault. A node is a culprit only if there is one
/// connected majority, and it has a sound link to no member.
fn expect(cluster: &Cluster, faulty: &[Route]) -> Expectation {
    let voters = Vec::from_iter(
        cluster
            .model()
            .metadata
            .voters()
            .iter()
            .copied()
            .map(node_of),
    );
    let majorities = connected_majorities(cluster.plan.nodes, &voters, faulty);
    let is_culprit = |node: &Node| match &majorities[..] {
        [only] => only.iter().all(|it| !are_connected(faulty, *it, *node)),
        _ => false,
    };
    let culprits = Vec::from_iter(cluster.nodes().filter(is_culprit));
    let usual = Expectation::blames(cluster, &culprits);
    Expectation {
        majorities,
        unaffected: match cluster.plan.nodes == 3 && !culprits.is_empty() {
            true => usual.unaffected.clone(),
            false => Vec::new(),
        },
        deadline: usual.deadline * if cluster.plan.nodes > 3 { 2 } else { 1 },
        length_min: REACTION_TIME,
        ..usual
    }
}

fn are_connected(faulty: &[Route], one: Node, other: Node) -> bool {
    !faulty.contains(&(one, other)) && !faulty.contains(&(other, one))
}

/// The sets whose members all reach each other, which no node can join, and which have most voters.
/// If there is one, a set with most nodes counts too: a voter need not lead in order to vote.
fn connected_majorities(nodes: usize, voters: &[Node], faulty: &[Route]) -> Vec<Vec<Node>> {
    let members = |bits: u32| Vec::from_iter((0..nodes).filter(|it| (bits >> *it) & 1 == 1));
    let is_connected = |set: &Vec<Node>| {
        let reaches_all = |node| set.iter().all(|it| are_connected(faulty, *it, node));
        (0..nodes).all(|node| set.contains(&node) == reaches_all(node))
    };
    let has_quorum =
        |set: &Vec<Node>| 2 * voters.iter().filter(|it| set.contains(it)).count() > voters.len();
    let mut sets = Vec::from_iter((0..1 << nodes).map(members).filter(is_connected));
    let can_elect = sets.iter().any(has_quorum);
    sets.retain(|it| has_quorum(it) || can_elect && 2 * it.len() > nodes);
    sets
}

#[test]
fn either_end_of_a_faulty_route_may_be_left_out() {
    let of_three = |faulty: &[Route]| connected_majorities(3, &[0, 1, 2], faulty);
    assert_eq!(of_three(&[]), [[0, 1, 2]]);
    assert_eq!(of_three(&[(0, 1)]), [[0, 2], [1, 2]]);
    assert_eq!(of_three(&[(0, 1), (2, 0)]), [[1, 2]]);
    assert!(of_three(&[(0, 1), (2, 0), (1, 2)]).is_empty());
}
