//! How the members change: pure steps from one `Members` to the next.
//!
//! Invariants: a number is given out once; voters change only through a joint step, in which the old and
//! the new voters must each have a majority; nobody becomes a voter before it has caught up. All that a
//! change needs is in the members themselves, so whoever leads next finishes it.

use std::collections::{BTreeMap, BTreeSet};

use corelog_protocol::BrokerId;

use super::MembersError;
use crate::canary::{Canary, is_planted};
use crate::store::{Member, Members, NodeNumber};

/// Each member costs the leader a link and five heartbeats a second.
const MEMBERS_MAX: usize = 1000;

pub(super) type Nodes = BTreeSet<NodeNumber>;

/// What the leader knows of the members.
#[derive(Debug)]
pub(super) struct Sight {
    pub(super) leader: NodeNumber,
    /// They answer, and lack only the newest entries at most. The leader is one of them.
    pub(super) caught_up: Nodes,
    /// They have told this leader that they hold entries.
    pub(super) begun: Nodes,
}

pub(super) fn is_voter(members: &Members, node: NodeNumber) -> bool {
    members.voters.iter().any(|voters| voters.contains(&node))
}

/// Whether members that another node sent can be used at all.
pub(super) fn are_sound(members: &Members) -> bool {
    let is_member = |node| members.nodes.contains_key(node);
    matches!(members.voters.len(), 1 | 2)
        && members.voters.iter().all(|voters| !voters.is_empty())
        && members.voters.iter().flatten().all(is_member)
        && members.nodes.keys().all(|node| *node < members.next_number)
}

/// It was a member once, and will never be one again.
pub(super) fn is_removed(members: &Members, node: NodeNumber) -> bool {
    node < members.next_number && !members.nodes.contains_key(&node)
}

/// The number of a node with an empty folder, and the members with it, unless they have it already.
pub(super) fn admit(
    members: &Members,
    sight: &Sight,
    mut member: Member,
) -> Result<(NodeNumber, Option<Members>), MembersError> {
    let broker = member.broker;
    let earlier = nodes_of(members, broker);
    if let Some(&node) = earlier
        .last()
        .filter(|_| is_planted(Canary::NumberUsedAgain))
    {
        return Ok((node, None));
    }
    let has_directory = |node: &&NodeNumber| members.nodes[node].directory == member.directory;
    if let Some(&node) = earlier.iter().find(has_directory) {
        // Under its old number it would vote as if it had never promised anything.
        if is_voter(members, node) || sight.begun.contains(&node) {
            return refuse(format!(
                "broker {broker} has been a member with this data folder, whose metadata is now gone: \
                 it must join as a new node"
            ));
        }
        return Ok((node, None));
    }
    if earlier.contains(&sight.leader) {
        return refuse(format!(
            "broker id {broker} is in use by the active controller: give this broker another `broker.id`"
        ));
    }
    let mut next = members.clone();
    if let Some(newest) = earlier.last() {
        // A new disk does not undo what an operator has decided.
        member.wants_vote = members.nodes[newest].wants_vote;
    }
    for node in earlier {
        if !is_voter(members, node) && !sight.caught_up.contains(&node) {
            next.nodes.remove(&node);
        }
    }
    if next.nodes.len() >= MEMBERS_MAX {
        return refuse(format!(
            "the quorum has {MEMBERS_MAX} members: remove the brokers that are gone"
        ));
    }
    let number = next.next_number;
    next.next_number = number.next();
    next.nodes.insert(number, member);
    Ok((number, Some(next)))
}

/// What the leader does next by itself.
pub(super) fn next_step(members: &Members, sight: &Sight) -> Option<Members> {
    let voters = members.voters.last()?;
    let mut next = members.clone();
    next.voters = vec![voters.clone()];
    // Of the nodes under one broker id, the newest that is really there stands for the broker.
    let present: BTreeMap<BrokerId, NodeNumber> = (members.nodes.iter())
        .filter(|(node, _)| sight.caught_up.contains(node) || voters.contains(node))
        .map(|(node, member)| (member.broker, *node))
        .collect();
    let is_replaced = |node: &NodeNumber| {
        let newest = present.get(&members.nodes[node].broker);
        newest.is_some_and(|newest| newest > node) && *node != sight.leader
    };
    next.nodes
        .retain(|node, _| voters.contains(node) || !is_replaced(node));
    if next != *members {
        return Some(next);
    }

    let wants_vote = |node: &&NodeNumber| members.nodes[node].wants_vote && !is_replaced(node);
    let wanted: Nodes = (voters.iter().chain(present.values()))
        .filter(wants_vote)
        .copied()
        .collect();
    // Two voters stand still when either is away: twice as often as one.
    let is_worse = voters.len() == 1 && wanted.len() == 2;
    if wanted == *voters || is_worse || !has_majority(&wanted, sight) {
        return None;
    }
    next.voters.push(wanted);
    Some(next)
}

/// The first step of what an operator asks for, if anything is to be done. `members` are not joint.
pub(super) fn set_wants_vote(
    members: &Members,
    sight: &Sight,
    broker: BrokerId,
    wants_vote: bool,
) -> Result<Option<Members>, MembersError> {
    let nodes = nodes_of(members, broker);
    let voters = match members.voters.last() {
        Some(voters) if !nodes.is_empty() => voters,
        _ => return Err(MembersError::NoMember(broker)),
    };
    let mut wanted = voters.clone();
    if !wants_vote {
        wanted.retain(|node| !nodes.contains(node));
    } else if voters.is_disjoint(&nodes) {
        let Some(node) = nodes.intersection(&sight.caught_up).last() else {
            return refuse(format!(
                "broker {broker} does not answer, or has not caught up with the metadata: start it, \
                 and try again when `corelog cluster describe` shows that it has"
            ));
        };
        wanted.insert(*node);
    }
    if wanted.is_empty() {
        return refuse(format!(
            "broker {broker} is the only voter: add another one first"
        ));
    }
    let mut next = members.clone();
    for member in next.nodes.values_mut().filter(|it| it.broker == broker) {
        member.wants_vote = wants_vote;
    }
    if wanted != *voters {
        if !has_majority(&wanted, sight) {
            let away = wanted.difference(&sight.caught_up);
            let away: Vec<_> = away
                .map(|it| members.nodes[it].broker.to_string())
                .collect();
            return refuse(format!(
                "the voters would have no majority after this change: first start or remove those \
                 that do not answer (broker {})",
                away.join(", ")
            ));
        }
        next.voters.push(wanted);
    }
    Ok((next != *members).then_some(next))
}

/// The members without the broker of `member`, if that is its newest disk.
pub(super) fn expel(
    members: &Members,
    sight: &Sight,
    member: Member,
) -> Result<Option<Members>, MembersError> {
    let broker = member.broker;
    let nodes = nodes_of(members, broker);
    if nodes.last().map(|it| members.nodes[it].directory) != Some(member.directory) {
        return Ok(None);
    }
    if nodes.contains(&sight.leader) || nodes.iter().any(|node| is_voter(members, *node)) {
        return refuse(format!(
            "broker {broker} is a voter: first run `corelog cluster voters remove {broker}`"
        ));
    }
    let mut next = members.clone();
    next.nodes.retain(|node, _| !nodes.contains(node));
    Ok(Some(next))
}

/// More than one while a disk is being replaced.
fn nodes_of(members: &Members, broker: BrokerId) -> Nodes {
    let nodes = members.nodes.iter().filter(|(_, it)| it.broker == broker);
    nodes.map(|(node, _)| *node).collect()
}

fn has_majority(voters: &Nodes, sight: &Sight) -> bool {
    voters.intersection(&sight.caught_up).count() * 2 > voters.len()
}

fn refuse<T>(words: String) -> Result<T, MembersError> {
    Err(MembersError::Refused(words))
}

#[cfg(test)]
mod tests;
