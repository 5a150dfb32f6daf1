//! A partition's leader, ISR and replica set, as the cluster metadata gives them to one replica.

use corelog_metadata::MirrorEpochs;
use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset, RouteHint};
use corelog_types::ApiError;

/// The replicas, ISR and leader of a partition, as in Kafka's LeaderAndIsr.
///
/// A replica may skip assignments, and other brokers may have led in between. Changes must
/// therefore be detected by comparing epochs.
#[derive(Clone, Copy, Debug)]
pub struct Assignment<'a> {
    /// The local broker.
    pub broker: BrokerId,
    pub leader: Leader,
    pub leader_epoch: LeaderEpoch,
    /// Incremented on every change to the partition, including ISR changes.
    pub partition_epoch: i32,
    pub replicas: &'a [BrokerId],
    /// The effective `min.insync.replicas`. With a smaller ISR, nothing is committed.
    pub min_in_sync: usize,
    pub in_sync_replicas: &'a [BrokerId],
    /// The leader was elected uncleanly, so followers may have to truncate committed records.
    pub is_recovering: bool,
    /// Set if the topic is a mirror, or was one.
    pub mirror: Option<MirrorEpochs>,
    /// Where a reversal has ended the batches from before the mirror's first epoch.
    pub reversed_end: Option<Offset>,
}

/// A partition's leader, relative to the local broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leader {
    This,
    /// Another broker, and the shard that owns the partition there.
    Other(RouteHint),
    Nobody,
}

impl Assignment<'_> {
    /// The assignment of a single-replica partition's leader. The broker id is a placeholder.
    pub(super) fn alone(leader_epoch: LeaderEpoch) -> Self {
        const ONLY: &[BrokerId] = &[BrokerId::new(0)];
        Self {
            broker: ONLY[0],
            leader: Leader::This,
            leader_epoch,
            partition_epoch: 0,
            replicas: ONLY,
            min_in_sync: 1,
            in_sync_replicas: ONLY,
            is_recovering: false,
            mirror: None,
            reversed_end: None,
        }
    }

    pub(super) fn is_single_replica(&self) -> bool {
        self.replicas.len() == 1
    }
}

impl Leader {
    /// The leader to redirect clients to, if it is another broker.
    pub(crate) fn hint(self) -> Option<RouteHint> {
        match self {
            Self::Other(hint) => Some(hint),
            Self::This | Self::Nobody => None,
        }
    }
}

/// Builds the NOT_LEADER_OR_FOLLOWER error, naming the leader if there is one.
pub fn not_leader(leader: Option<RouteHint>) -> ApiError {
    let code = ErrorCode::NotLeaderOrFollower;
    match leader {
        Some(RouteHint { broker, .. }) => ApiError::new(
            code,
            format!("broker {broker} leads the partition: refresh the metadata"),
        ),
        None => ApiError::new(
            code,
            "the partition has no leader: no in-sync replica is online and registered",
        ),
    }
}
