//! ElectLeaders, Reassign, DrainBroker and MoveToShards. A response means that the controller has
//! recorded the operation; DescribeReplicas shows its progress.

use crate::native::table::fields;
use crate::{BrokerId, ErrorCode, PartitionIndex, ShardId};

fields! {
    /// Triggers preferred or unclean leader elections.
    #[derive(Default)]
    pub struct ElectLeadersRequest: ElectLeadersRequestArgs {
        /// Whether leaderless partitions may elect a replica that lacks acknowledged records.
        pub unclean: bool,
        /// True to check the request and change nothing.
        pub validate_only: bool,
        /// The partitions.
        pub partitions: Vec<Election>,
    }

    /// A partition to elect a leader for.
    pub struct Election: ElectionArgs {
        /// Its topic's name.
        pub topic: String,
        /// The partition index.
        pub partition: PartitionIndex,
        /// The leader for an unclean election; `None` lets the controller choose.
        pub leader: Option<BrokerId>,
    }

    /// The result for each partition, in request order.
    pub struct ElectLeadersResponse: ElectLeadersResponseArgs {
        /// The partitions.
        pub partitions: Vec<MoveOutcome>,
    }

    /// The result for one partition.
    pub struct MoveOutcome: MoveOutcomeArgs {
        /// Why nothing was changed.
        pub error: ErrorCode,
        /// The error message or, on success, a warning.
        pub message: Option<String>,
    }

    /// Moves the replicas of partitions to other brokers.
    #[derive(Default)]
    pub struct ReassignRequest: ReassignRequestArgs {
        /// True to check the request and change nothing.
        pub validate_only: bool,
        /// The partitions.
        pub partitions: Vec<Reassignment>,
    }

    /// The target replicas of one partition.
    pub struct Reassignment: ReassignmentArgs {
        /// Its topic's name.
        pub topic: String,
        /// The partition index.
        pub partition: PartitionIndex,
        /// The brokers, preferred leader first. `None` cancels the current reassignment.
        pub replicas: Option<Vec<BrokerId>>,
    }

    /// The result for each partition, in request order.
    pub struct ReassignResponse: ReassignResponseArgs {
        /// The partitions.
        pub partitions: Vec<MoveOutcome>,
    }

    /// Starts or ends a drain. A draining broker transfers its leaderships, and is assigned nothing
    /// new.
    #[derive(Copy)]
    pub struct DrainBrokerRequest: DrainBrokerRequestArgs {
        /// The broker.
        pub id: BrokerId,
        /// False to end the drain.
        pub draining: bool,
        /// True to move its replicas to other brokers too.
        pub replicas: bool,
        /// True to check the request and change nothing.
        pub validate_only: bool,
    }

    /// On success, the drain has begun or ended.
    pub struct DrainBrokerResponse: DrainBrokerResponseArgs {
        /// Why nothing was changed.
        pub error: ErrorCode,
        /// The error message or, on success, a warning.
        pub message: Option<String>,
    }

    /// Moves partitions to other shards of their brokers. No record is copied.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct MoveToShardsRequest: MoveToShardsRequestArgs {
        /// True to check the request and change nothing.
        pub validate_only: bool,
        /// The partitions.
        pub partitions: Vec<ShardMove>,
    }

    /// The target shard of one partition.
    #[non_exhaustive]
    pub struct ShardMove: ShardMoveArgs {
        /// Its topic's name.
        pub topic: String,
        /// The partition index.
        pub partition: PartitionIndex,
        /// A shard of its leader, or of its preferred leader while it has none. The other replicas
        /// move to the corresponding shards of their brokers.
        pub shard: ShardId,
    }

    /// The result for each partition, in request order.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct MoveToShardsResponse: MoveToShardsResponseArgs {
        /// The partitions.
        pub partitions: Vec<MoveOutcome>,
    }
}

impl ShardMove {
    /// Creates the move of one partition.
    pub fn new(topic: impl Into<String>, partition: PartitionIndex, shard: ShardId) -> Self {
        Self {
            topic: topic.into(),
            partition,
            shard,
        }
    }
}
