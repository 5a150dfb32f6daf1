//! What the cluster's metadata says of a partition, as one of its replicas has to know it.

use corelog_protocol::{BrokerId, ErrorCode, LeaderEpoch, RouteHint};
use corelog_types::Refusal;

/// The replicas of a partition, and which of them leads.
///
/// A replica does not see every one of these: between two that it is given, others may have led. So what
/// has changed is told by the epochs.
#[derive(Clone, Copy, Debug)]
pub struct Assignment<'a> {
    /// The broker of the replica that is given this.
    pub broker: BrokerId,
    pub leader: Leader,
    pub leader_epoch: LeaderEpoch,
    /// Raised by every change of the partition, also of its in-sync set.
    pub partition_epoch: i32,
    pub replicas: &'a [BrokerId],
    /// So many must be in sync for anything to be committed: `min.insync.replicas`, as it holds for this partition.
    pub min_in_sync: usize,
    pub in_sync_replicas: &'a [BrokerId],
    /// A leader was elected that may lack committed records: followers give up what it lacks.
    pub is_recovering: bool,
}

/// Who leads a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leader {
    This,
    /// Another broker, on that shard.
    Other(RouteHint),
    Nobody,
}

impl Assignment<'_> {
    /// For a partition's only replica, which leads it. Its broker's id means nothing to it.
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
        }
    }

    pub(super) fn is_alone(&self) -> bool {
        self.replicas.len() == 1
    }
}

impl Leader {
    /// Where clients are sent.
    pub(crate) fn hint(self) -> Option<RouteHint> {
        match self {
            Self::Other(hint) => Some(hint),
            Self::This | Self::Nobody => None,
        }
    }
}

/// For a client that has come to a broker which does not lead the partition.
pub fn not_leader(leader: Option<RouteHint>) -> Refusal {
    let code = ErrorCode::NotLeaderOrFollower;
    match leader {
        Some(RouteHint { broker, .. }) => {
            Refusal::new(code, format!("broker {broker} leads the partition"))
        }
        None => Refusal::new(
            code,
            "the partition has no leader: no broker that holds it in sync is up and registered",
        ),
    }
}
