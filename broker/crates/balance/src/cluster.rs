//! What the planner knows of a cluster.

use std::sync::Arc;

use corelog_metadata::{BrokerLoad, BrokerRegistration, DiskUsage, Replicas, Slot};
use corelog_protocol::BrokerId;
use corelog_types::TopicPartition;

use crate::disk::{Disk, DiskLimits};

/// The cluster as it will be when the reassignments under way have completed. Planning from the
/// present state would move further replicas for a gap that is already being closed.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub(crate) brokers: Vec<Broker>,
    pub(crate) partitions: Vec<Partition>,
    pub(crate) disk_limits: DiskLimits,
}

#[derive(Clone, Debug)]
pub struct Broker {
    pub(crate) id: BrokerId,
    pub(crate) rack: Option<String>,
    pub(crate) state: BrokerState,
    pub(crate) shards: u16,
    /// `None` sets no limit.
    pub(crate) disk: Option<Disk>,
    /// What it has of the partitions that the [`Cluster`] does not list.
    pub(crate) unlisted: BrokerLoad,
}

/// Ordered from the best place for a replica to the worst. A broker that is draining, stopping or
/// fenced keeps what it has, and gets only new partitions for which the others are too few.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum BrokerState {
    Serving,
    /// Slow, on probation, or of unknown load. Gets a replica only if an operator's goal cannot be
    /// met without it.
    Avoided,
    Draining,
    Stopping,
    Fenced,
    /// Its replicas are to be replaced.
    Dead,
}

#[derive(Clone, Debug)]
pub struct Partition {
    pub topic: Arc<str>,
    pub id: TopicPartition,
    /// The target of any reassignment under way; the preferred leader first.
    pub replicas: Replicas,
    pub in_sync: Replicas,
    pub(crate) slot: Option<Slot>,
    /// The replicas that a reassignment under way adds.
    pub(crate) adding: Replicas,
    /// How many of its target replicas must be in sync for a reassignment to complete.
    pub(crate) min_in_sync: usize,
    pub size_bytes: u64,
    /// What each replica will add until it reaches its retention.
    pub growth_bytes: u64,
    /// Bytes a second that clients produce and fetch, in the long run and in the last minutes.
    pub traffic: u64,
    pub(crate) recent_traffic: u64,
    /// It only counts as load, unless one of its brokers is dead.
    pub is_pinned: bool,
    /// The brokers that the operator has named, if the controller has replaced one. Otherwise empty.
    pub(crate) pinned_to: Replicas,
    /// It was moved a short while ago, and does not move to even out counts or leaders.
    pub(crate) is_resting: bool,
    pub(crate) mobility: Mobility,
    /// Its last election is unproven, so a removed replica that is not in sync goes to quarantine.
    pub(crate) is_unproven: bool,
}

/// Which rules may move a partition, whatever its pin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mobility {
    Any,
    /// The controller is moving it. Only a replica that is dead, or that keeps the move from
    /// completing, is replaced.
    Moving,
    /// Its leader is changing, or its last election is about to be proven.
    OnlyOffDeadBrokers,
    /// An operator's reassignment is under way.
    Reassigning,
    /// There is no log to copy.
    Leaderless,
    /// No in-sync replica has reported its size, or its move is being cancelled.
    NotNow,
}

impl Cluster {
    pub fn new(brokers: Vec<Broker>, partitions: Vec<Partition>, disk_limits: DiskLimits) -> Self {
        Self {
            brokers,
            partitions,
            disk_limits,
        }
    }
}

impl Broker {
    /// A broker whose shards are unknown.
    pub fn new(
        id: BrokerId,
        rack: Option<String>,
        state: BrokerState,
        disk: Option<DiskUsage>,
    ) -> Self {
        Self {
            id,
            rack,
            state,
            shards: 1,
            disk: disk.map(|usage| Disk {
                usage,
                is_full: false,
            }),
            unlisted: BrokerLoad::default(),
        }
    }

    pub(crate) fn registered(broker: &BrokerRegistration, disk: Option<Disk>) -> Self {
        let state = if broker.fenced {
            BrokerState::Fenced
        } else if broker.stopping {
            BrokerState::Stopping
        } else if broker.draining {
            BrokerState::Draining
        } else {
            BrokerState::Serving
        };
        Self {
            shards: broker.shards.max(1),
            disk,
            ..Self::new(broker.id, broker.rack.clone(), state, None)
        }
    }

    pub(crate) fn avoid_if(&mut self, is_avoided: bool) {
        if is_avoided {
            self.state = self.state.max(BrokerState::Avoided);
        }
    }
}

impl Partition {
    /// An empty, idle partition that may move, with all replicas in sync.
    pub fn new(topic: Arc<str>, id: TopicPartition, replicas: &[BrokerId]) -> Self {
        Self {
            topic,
            id,
            replicas: replicas.into(),
            in_sync: replicas.into(),
            slot: None,
            adding: Replicas::new(),
            min_in_sync: 1,
            size_bytes: 0,
            growth_bytes: 0,
            traffic: 0,
            recent_traffic: 0,
            is_pinned: false,
            pinned_to: Replicas::new(),
            is_resting: false,
            mobility: Mobility::Any,
            is_unproven: false,
        }
    }
}
