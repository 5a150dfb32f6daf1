//! Membership changes, as pure functions from one `Members` to the next.
//!
//! Invariants: a node number is never reused; voters change only through joint consensus; a node
//! becomes a voter only after it has caught up. `Members` holds the whole state of a change, so the
//! next leader can finish it.

use std::collections::{BTreeMap, BTreeSet};

use corelog_collections::InsertAll;
use corelog_protocol::BrokerId;

use super::MembersError;
use crate::canary::{Canary, is_planted};
use crate::store::{Member, Members, RaftNodeId};

/// Each member costs the leader a link and five heartbeats a second.
const MEMBERS_MAX: usize = 1000;

pub(super) type Nodes = BTreeSet<RaftNodeId>;

/// The leader's view of the members' replication progress.
#[derive(Debug)]
pub(super) struct MemberProgress {
    pub(super) leader: RaftNodeId,
    /// Members that respond and lag by a few entries at most, including the leader.
    pub(super) caught_up: Nodes,
    /// Members that have acknowledged any entry to this leader.
    pub(super) begun: Nodes,
}

/// The voters that must have caught up for a vote to move.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum RequiredVoters {
    Majority,
    /// For a move that can wait. Joint consensus needs a majority of the old and of the new voters,
    /// so with one absent, more failures would stop it than stop either set.
    All,
}

/// How many brokers vote, or will once they have caught up.
pub(super) fn votes_wanted(members: &Members) -> usize {
    let wanting = members.nodes.values().filter(|it| it.wants_vote);
    wanting
        .map(|it| it.broker)
        .insert_all::<BTreeSet<_>>()
        .len()
}

pub(super) fn is_voter(members: &Members, node: RaftNodeId) -> bool {
    members.voters.iter().any(|voters| voters.contains(&node))
}

/// Validates a membership received from another node.
pub(super) fn are_valid(members: &Members) -> bool {
    let is_member = |node| members.nodes.contains_key(node);
    matches!(members.voters.len(), 1 | 2)
        && members.voters.iter().all(|voters| !voters.is_empty())
        && members.voters.iter().flatten().all(is_member)
        && members.nodes.keys().all(|node| *node < members.next_number)
}

/// Whether `node` is a former member. Its number is never reused.
pub(super) fn is_removed(members: &Members, node: RaftNodeId) -> bool {
    node < members.next_number && !members.nodes.contains_key(&node)
}

/// Assigns a number to a node with an empty log. Also returns the new membership, unless the node
/// is already in it.
pub(super) fn admit(
    members: &Members,
    progress: &MemberProgress,
    mut member: Member,
) -> Result<(RaftNodeId, Option<Members>), MembersError> {
    let broker = member.broker;
    let earlier = nodes_of(members, broker);
    if let Some(&node) = earlier
        .last()
        .filter(|_| is_planted(Canary::NodeNumberReused))
    {
        return Ok((node, None));
    }
    let has_directory = |node: &&RaftNodeId| members.nodes[node].directory == member.directory;
    if let Some(&node) = earlier.iter().find(has_directory) {
        // It has forgotten its votes and acknowledgements, so it must not reuse its number.
        if is_voter(members, node) || progress.begun.contains(&node) {
            return reject(format!(
                "broker {broker} has been a member with this data directory, whose metadata is now gone: \
                 it must join as a new node"
            ));
        }
        return Ok((node, None));
    }
    if earlier.contains(&progress.leader) {
        return reject(format!(
            "broker id {broker} is in use by the active controller: give this broker another `broker.id`"
        ));
    }
    let mut next = members.clone();
    if let Some(newest) = earlier.last() {
        // A replacement disk inherits the operator's choice of voter or learner.
        member.wants_vote = members.nodes[newest].wants_vote;
    }
    for node in earlier {
        if !is_voter(members, node) && !progress.caught_up.contains(&node) {
            next.nodes.remove(&node);
        }
    }
    if next.nodes.len() >= MEMBERS_MAX {
        return reject(format!(
            "the quorum has {MEMBERS_MAX} members: remove the brokers that are gone"
        ));
    }
    let number = next.next_number;
    next.next_number = number.next();
    next.nodes.insert(number, member);
    Ok((number, Some(next)))
}

/// The next automatic membership change, if any.
pub(super) fn next_step(members: &Members, progress: &MemberProgress) -> Option<Members> {
    let voters = members.voters.last()?;
    let mut next = members.clone();
    next.voters = vec![voters.clone()];
    // Each broker is represented by its newest node that is a voter or has caught up.
    let present: BTreeMap<BrokerId, RaftNodeId> = (members.nodes.iter())
        .filter(|(node, _)| progress.caught_up.contains(node) || voters.contains(node))
        .map(|(node, member)| (member.broker, *node))
        .insert_all();
    let is_replaced = |node: &RaftNodeId| {
        let newest = present.get(&members.nodes[node].broker);
        newest.is_some_and(|newest| newest > node) && *node != progress.leader
    };
    next.nodes
        .retain(|node, _| voters.contains(node) || !is_replaced(node));
    if next != *members {
        return Some(next);
    }

    let wants_vote = |node: &&RaftNodeId| members.nodes[node].wants_vote && !is_replaced(node);
    let wanted: Nodes = (voters.iter().chain(present.values()))
        .filter(wants_vote)
        .copied()
        .insert_all();
    // Two voters lose their majority when either is down, so they are less available than one.
    let is_worse = voters.len() == 1 && wanted.len() == 2;
    if wanted == *voters || is_worse || !has_majority(&wanted, progress) {
        return None;
    }
    next.voters.push(wanted);
    Some(next)
}

/// The first step of an operator's voter change; `None` if nothing changes. `members` must not be
/// in joint consensus.
pub(super) fn set_wants_vote(
    members: &Members,
    progress: &MemberProgress,
    broker: BrokerId,
    wants_vote: bool,
) -> Result<Option<Members>, MembersError> {
    assert!(members.voters.len() <= 1, "joint consensus is complete");
    let nodes = nodes_of(members, broker);
    let voters = match members.voters.last() {
        Some(voters) if !nodes.is_empty() => voters,
        _ => return Err(MembersError::NoMember(broker)),
    };
    let mut wanted = voters.clone();
    if !wants_vote {
        wanted.retain(|node| !nodes.contains(node));
    } else if voters.is_disjoint(&nodes) {
        let Some(node) = nodes.intersection(&progress.caught_up).last() else {
            return reject(format!(
                "broker {broker} does not respond, or has not caught up with the metadata: start it, \
                 and try again when `corelog cluster describe` shows that it has"
            ));
        };
        wanted.insert(*node);
    }
    if wanted.is_empty() {
        return reject(format!(
            "broker {broker} is the only voter: add another one first"
        ));
    }
    let mut next = members.clone();
    for member in next.nodes.values_mut().filter(|it| it.broker == broker) {
        member.wants_vote = wants_vote;
    }
    if wanted != *voters {
        if !has_majority(&wanted, progress) {
            let away = wanted.difference(&progress.caught_up);
            let away: Vec<_> = away
                .map(|it| members.nodes[it].broker.to_string())
                .collect();
            return reject(format!(
                "the voters would have no majority after this change: first start or remove those \
                 that do not answer (broker {})",
                away.join(", ")
            ));
        }
        next.voters.push(wanted);
    }
    Ok((next != *members).then_some(next))
}

/// Gives the vote of `from` to `to` in one change, so that no crash leaves an extra voter. `None` if
/// `from` is no voter, `to` is one, or a `required` voter is absent.
pub(super) fn replace_voter(
    members: &Members,
    progress: &MemberProgress,
    from: BrokerId,
    to: BrokerId,
    required: RequiredVoters,
) -> Result<Option<Members>, MembersError> {
    let leaving = nodes_of(members, from);
    let added = set_wants_vote(members, progress, to, true)?;
    let Some(mut next) =
        added.filter(|it| it.voters.len() == 2 && !it.voters[0].is_disjoint(&leaving))
    else {
        return Ok(None);
    };
    if required == RequiredVoters::All && !next.voters[0].is_subset(&progress.caught_up) {
        return Ok(None);
    }
    next.voters[1].retain(|node| !leaving.contains(node));
    for member in next.nodes.values_mut().filter(|it| it.broker == from) {
        member.wants_vote = false;
    }
    Ok(has_majority(&next.voters[1], progress).then_some(next))
}

/// Removes all nodes of `member`'s broker, provided that `member` is its newest disk.
pub(super) fn remove_member(
    members: &Members,
    progress: &MemberProgress,
    member: Member,
) -> Result<Option<Members>, MembersError> {
    let broker = member.broker;
    let nodes = nodes_of(members, broker);
    if nodes.last().map(|it| members.nodes[it].directory) != Some(member.directory) {
        return Ok(None);
    }
    if nodes.contains(&progress.leader) || nodes.iter().any(|node| is_voter(members, *node)) {
        return reject(format!(
            "broker {broker} is a voter: first run `corelog cluster voters remove {broker}`"
        ));
    }
    let mut next = members.clone();
    next.nodes.retain(|node, _| !nodes.contains(node));
    Ok(Some(next))
}

/// A broker has more than one node while its disk is being replaced.
fn nodes_of(members: &Members, broker: BrokerId) -> Nodes {
    let nodes = members.nodes.iter().filter(|(_, it)| it.broker == broker);
    nodes.map(|(node, _)| *node).insert_all()
}

fn has_majority(voters: &Nodes, progress: &MemberProgress) -> bool {
    voters.intersection(&progress.caught_up).count() * 2 > voters.len()
}

fn reject<T>(message: String) -> Result<T, MembersError> {
    Err(MembersError::Refused(message))
}

#[cfg(test)]
mod tests;
