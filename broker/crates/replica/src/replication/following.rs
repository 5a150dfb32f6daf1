//! Maps the partitions that this shard follows to the leader links that replicate them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::{BrokerId, LeaderEpoch, RouteHint, ShardId};
use corelog_runtime::{Task, spawn};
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
    next_session_id: Cell<u64>,
}

struct LinkAssignment {
    partition: Rc<Partition>,
    route: Route,
    epoch: LeaderEpoch,
}

impl FollowerLinks {
    pub(super) fn new(context: Rc<ReplicationContext>) -> Rc<Self> {
        Rc::new(Self {
            budget: ReceiveBudget::new(context.parts.receive_budget),
            context,
            assignments: RefCell::default(),
            links: RefCell::default(),
            next_session_id: Cell::new(0),
        })
    }

    pub(super) fn follow(
        self: &Rc<Self>,
        id: TopicPartition,
        partition: &Rc<Partition>,
        leader: RouteHint,
        epoch: LeaderEpoch,
    ) {
        let is_same = |assignment: &LinkAssignment| {
            (assignment.route.0, assignment.route.1, assignment.epoch)
                == (leader.broker, leader.shard, epoch)
                && Rc::ptr_eq(&assignment.partition, partition)
        };
        if self.assignments.borrow().get(&id).is_some_and(is_same) {
            return;
        }
        self.remove(id);
        let assignment = LinkAssignment {
            partition: Rc::clone(partition),
            route: (leader.broker, leader.shard, Priority::InSync),
            epoch,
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
