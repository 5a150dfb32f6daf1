//! Maps the partitions that this shard follows to the leader links that replicate them.
//!
//! When the metadata moves a partition to another shard of its leader, the session stays with the old
//! shard until that ends it. The leader needs its followers to complete its last produces there. A
//! new session begins with the shard of the metadata, which names the old one until the move is done.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::{BrokerId, LeaderEpoch, RouteHint, ShardId};
use corelog_runtime::{Notify, Task, spawn};
use corelog_types::TopicPartition;

use super::ReplicationContext;
use super::link::LeaderLink;
use super::messages::Priority;
use super::receive_budget::ReceiveBudget;
use crate::partition::Partition;

/// Identifies a link: the leader's broker and shard, and the stream's priority.
pub(super) type Route = (BrokerId, ShardId, Priority);

/// A link and its task.
type RunningLink = (Rc<LeaderLink>, Task<()>);

pub(super) struct FollowerLinks {
    pub(super) context: Rc<ReplicationContext>,
    pub(super) budget: ReceiveBudget,
    assignments: RefCell<BTreeMap<TopicPartition, LinkAssignment>>,
    links: RefCell<BTreeMap<Route, RunningLink>>,
    /// Shared by all links, so that the leader can order sessions across connections.
    pub(super) next_session_id: Cell<u64>,
    /// Notified when a partition has followed its leader to another shard.
    pub(super) leader_moved: Notify,
}

struct LinkAssignment {
    partition: Rc<Partition>,
    route: Route,
    epoch: LeaderEpoch,
    /// The leader's shard by the metadata, if the session is with another.
    next_shard: Option<ShardId>,
    /// `next_shard` has sent the follower here. The follower does not return there before the metadata
    /// changes, because a change of link has no backoff.
    is_redirected: bool,
}

impl FollowerLinks {
    pub(super) fn new(context: Rc<ReplicationContext>) -> Rc<Self> {
        Rc::new(Self {
            budget: ReceiveBudget::new(context.parts.receive_budget),
            context,
            assignments: RefCell::default(),
            links: RefCell::default(),
            next_session_id: Cell::new(0),
            leader_moved: Notify::new(),
        })
    }

    pub(super) fn follow(
        self: &Rc<Self>,
        id: TopicPartition,
        partition: &Rc<Partition>,
        leader: RouteHint,
        epoch: LeaderEpoch,
    ) {
        if let Some(known) = self.assignments.borrow_mut().get_mut(&id)
            && (known.route.0, known.epoch) == (leader.broker, epoch)
            && Rc::ptr_eq(&known.partition, partition)
        {
            known.next_shard = Some(leader.shard).filter(|it| *it != known.route.1);
            known.is_redirected = false;
            if known.next_shard.is_none() || self.links.borrow()[&known.route].0.is_agreed(id) {
                return;
            }
        }
        self.remove(id);
        let assignment = LinkAssignment {
            partition: Rc::clone(partition),
            route: (leader.broker, leader.shard, Priority::InSync),
            epoch,
            next_shard: None,
            is_redirected: false,
        };
        self.put(id, assignment);
    }

    pub(super) fn remove(&self, id: TopicPartition) {
        self.take(id);
    }

    /// Moves a partition to the same leader's link of another priority.
    pub(super) fn change_priority(self: &Rc<Self>, id: TopicPartition, priority: Priority) {
        if let Some(mut assignment) = self.take(id) {
            assignment.route.2 = priority;
            self.put(id, assignment);
        }
    }

    /// Moves a partition to the link to another shard of the same leader.
    pub(super) fn change_shard(self: &Rc<Self>, id: TopicPartition, shard: ShardId) {
        if let Some(mut assignment) = self.take(id) {
            let by_metadata = assignment.next_shard.unwrap_or(assignment.route.1);
            assignment.next_shard = Some(by_metadata).filter(|it| *it != shard);
            assignment.is_redirected = assignment.next_shard.is_some();
            assignment.route.1 = shard;
            self.put(id, assignment);
        }
    }

    pub(super) fn awaits_leader_move(&self, id: TopicPartition) -> bool {
        let assignments = self.assignments.borrow();
        assignments
            .get(&id)
            .is_some_and(|it| it.next_shard.is_some())
    }

    /// Called for a partition without a session. Moves it to its leader's next shard, if there is one
    /// that has not redirected it.
    pub(super) fn follow_moved_leader(self: &Rc<Self>, id: TopicPartition) {
        let next = (self.assignments.borrow().get(&id))
            .filter(|it| !it.is_redirected)
            .and_then(|it| it.next_shard);
        if let Some(shard) = next {
            self.change_shard(id, shard);
        }
    }

    /// Reconnects after the broker epoch has changed, since leaders learn it from the handshake.
    pub(super) fn reconnect_all(&self) {
        for (link, _) in self.links.borrow().values() {
            link.interrupt();
        }
    }

    pub(super) fn next_session_id(&self) -> u64 {
        self.next_session_id.replace(self.next_session_id.get() + 1)
    }

    /// Removes a link. Called by its task just before it exits.
    pub(super) fn retire(&self, route: Route) {
        if let Some((_, task)) = self.links.borrow_mut().remove(&route) {
            task.detach();
        }
    }

    pub(super) fn close(&self) {
        self.assignments.take();
        self.links.take();
    }

    fn take(&self, id: TopicPartition) -> Option<LinkAssignment> {
        let assignment = self.assignments.borrow_mut().remove(&id)?;
        self.links.borrow()[&assignment.route].0.remove(id);
        if assignment.next_shard.is_some() {
            self.leader_moved.notify_waiters();
        }
        Some(assignment)
    }

    fn put(self: &Rc<Self>, id: TopicPartition, assignment: LinkAssignment) {
        let mut links = self.links.borrow_mut();
        let (link, _) = links.entry(assignment.route).or_insert_with(|| {
            let link = LeaderLink::new(Rc::clone(self), assignment.route);
            (Rc::clone(&link), spawn(link.run()))
        });
        link.add(id, Rc::clone(&assignment.partition), assignment.epoch);
        self.assignments.borrow_mut().insert(id, assignment);
    }
}
