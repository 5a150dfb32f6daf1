//! A partition's route to its leader, and its entry on the node's ready list or the leaderless
//! list.

use std::sync::{Arc, Weak};

use corelog_protocol::{LeaderEpoch, TopicId};

use super::{Accumulator, NodeQueue};

/// Where the partition's leader is, as far as this client knows.
#[derive(Clone)]
pub(in crate::producer) struct Route {
    pub(in crate::producer) queue: Arc<NodeQueue>,
    pub(in crate::producer) topic_id: TopicId,
    pub(in crate::producer) leader_epoch: Option<LeaderEpoch>,
}

impl Accumulator {
    /// Marks the partition as listed if it has work and is not listed yet. Returns the list to add
    /// it to: a node's, or `Some(None)` for the leaderless list.
    pub(in crate::producer) fn claim_listing(&self) -> Option<Option<Arc<NodeQueue>>> {
        let mut state = self.state();
        if state.listed || !state.has_work() {
            return None;
        }
        state.listed = true;
        Some(state.route.as_ref().map(|route| Arc::clone(&route.queue)))
    }

    /// Called after the partition is removed from the leaderless list.
    pub(in crate::producer) fn unlist(&self) {
        self.state().listed = false;
    }

    pub(in crate::producer) fn has_route(&self) -> bool {
        self.state().route.is_some()
    }

    pub(in crate::producer) fn is_routed_to(&self, queue: &Arc<NodeQueue>) -> bool {
        self.state()
            .route
            .as_ref()
            .is_some_and(|route| Arc::ptr_eq(&route.queue, queue))
    }

    /// Returns the former leader's node, if requests to it are still in flight.
    pub(in crate::producer) fn blocking_old_leader(&self) -> Option<Arc<NodeQueue>> {
        let state = self.state();
        let leader = state.route.as_ref()?.queue.node.broker;
        let awaited = state.in_flight_node.upgrade();
        awaited.filter(|it| it.node.broker != leader && !state.in_flight.is_empty())
    }

    /// Lets the partition send to any node. The caller must then call `Shared::list`.
    pub(in crate::producer) fn leave_former_shard(&self) {
        let mut state = self.state();
        (state.awaits_former_shard, state.in_flight_node) = (false, Weak::new());
    }

    /// Sets the route; `None` if the leader is unknown. The caller must then call `Shared::list`.
    pub(in crate::producer) fn set_route(&self, route: Option<Route>) {
        let mut guard = self.state();
        let state = &mut *guard;
        if state.gone.is_some() {
            return;
        }
        let moved = match (&state.route, &route) {
            (Some(old), Some(new)) => !Arc::ptr_eq(&old.queue, &new.queue),
            (None, None) => false,
            _ => true,
        };
        let is_another_topic = match (state.topic_id, &route) {
            (Some(old), Some(new)) => old != new.topic_id,
            _ => false,
        };
        if is_another_topic && let Some(sequences) = &mut state.sequences {
            sequences.may_be_forgotten();
        }
        if let Some(route) = &route {
            state.topic_id = Some(route.topic_id);
        }
        state.route = route;
        if moved {
            // The entry on the old list is stale, and will be skipped.
            state.listed = false;
        }
    }

    /// Clears the route if it still points to `queue`.
    pub(in crate::producer) fn forget_route(&self, queue: &Arc<NodeQueue>) {
        let mut state = self.state();
        if state
            .route
            .as_ref()
            .is_some_and(|route| Arc::ptr_eq(&route.queue, queue))
        {
            state.route = None;
            state.listed = false;
        }
    }
}
