//! Maps the partitions that this shard follows to the leader links that replicate them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_protocol::{BrokerId, LeaderEpoch, RouteHint, ShardId};
use corelog_runtime::{Task, spawn};
use corelog_types::TopicPartition;

use super::Home;
use super::link::Link;
use super::messages::Lane;
use super::share_budget::ShareBudget;
use crate::partition::Partition;

/// Identifies a link: the leader's broker and shard, and the stream's priority.
pub(super) type Route = (BrokerId, ShardId, Lane);

/// A link and its task.
type Running = (Rc<Link>, Task<()>);

pub(super) struct Following {
    pub(super) home: Rc<Home>,
    pub(super) budget: ShareBudget,
    places: RefCell<BTreeMap<TopicPartition, Place>>,
    links: RefCell<BTreeMap<Route, Running>>,
    /// Shared by all links, so that the leader can order sessions across connections.
    next_attempt: Cell<u64>,
}

struct Place {
    partition: Rc<Partition>,
    route: Route,
    epoch: LeaderEpoch,
}

impl Following {
    pub(super) fn new(home: Rc<Home>) -> Rc<Self> {
        Rc::new(Self {
            budget: ShareBudget::new(home.parts.share_budget),
            home,
            places: RefCell::default(),
            links: RefCell::default(),
            next_attempt: Cell::new(0),
        })
    }

    pub(super) fn follow(
        self: &Rc<Self>,
        id: TopicPartition,
        partition: &Rc<Partition>,
        leader: RouteHint,
        epoch: LeaderEpoch,
    ) {
        let is_same = |place: &Place| {
            (place.route.0, place.route.1, place.epoch) == (leader.broker, leader.shard, epoch)
                && Rc::ptr_eq(&place.partition, partition)
        };
        if self.places.borrow().get(&id).is_some_and(is_same) {
            return;
        }
        self.remove(id);
        let place = Place {
            partition: Rc::clone(partition),
            route: (leader.broker, leader.shard, Lane::Near),
            epoch,
        };
        self.put(id, place);
    }

    pub(super) fn remove(&self, id: TopicPartition) {
        self.take(id);
    }

    /// Moves a partition to the same leader's link of another priority.
    pub(super) fn change_lane(self: &Rc<Self>, id: TopicPartition, lane: Lane) {
        if let Some(mut place) = self.take(id) {
            place.route.2 = lane;
            self.put(id, place);
        }
    }

    /// Reconnects after the broker epoch has changed, since leaders learn it from the handshake.
    pub(super) fn dial_anew(&self) {
        for (link, _) in self.links.borrow().values() {
            link.interrupt();
        }
    }

    pub(super) fn next_attempt(&self) -> u64 {
        self.next_attempt.replace(self.next_attempt.get() + 1)
    }

    /// Removes a link. Called by its task just before it exits.
    pub(super) fn retire(&self, route: Route) {
        if let Some((_, task)) = self.links.borrow_mut().remove(&route) {
            task.detach();
        }
    }

    pub(super) fn close(&self) {
        self.places.take();
        self.links.take();
    }

    fn take(&self, id: TopicPartition) -> Option<Place> {
        let place = self.places.borrow_mut().remove(&id)?;
        self.links.borrow()[&place.route].0.remove(id);
        Some(place)
    }

    fn put(self: &Rc<Self>, id: TopicPartition, place: Place) {
        let mut links = self.links.borrow_mut();
        let (link, _) = links.entry(place.route).or_insert_with(|| {
            let link = Link::new(Rc::clone(self), place.route);
            (Rc::clone(&link), spawn(link.run()))
        });
        link.add(id, Rc::clone(&place.partition), place.epoch);
        self.places.borrow_mut().insert(id, place);
    }
}
