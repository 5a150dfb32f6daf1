//! ElectLeaders, Reassign and DrainBroker. An answer says that the controller has recorded a move; DescribeReplicas shows how
//! far it is.

use crate::native::table::fields;
use crate::{BrokerId, ErrorCode, PartitionIndex};

fields! {
    /// Has partitions led by their preferred replicas, or gives a leader to those that have none.
    #[derive(Default)]
    pub struct ElectLeadersRequest: ElectLeadersRequestArgs {
        /// True to have partitions without a leader led by a replica that may lack acknowledged records.
        pub unclean: bool,
        /// True to check the request and change nothing.
        pub validate_only: bool,
        /// The partitions.
        pub partitions: Vec<Election>,
    }

    /// One partition that is to get another leader.
    pub struct Election: ElectionArgs {
        /// Its topic's name.
        pub topic: String,
        /// Its number.
        pub partition: PartitionIndex,
        /// Who is to lead after an unclean election; none: the controller chooses.
        pub leader: Option<BrokerId>,
    }

    /// What became of each partition, in the request's order.
    pub struct ElectLeadersResponse: ElectLeadersResponseArgs {
        /// The partitions.
        pub partitions: Vec<MoveOutcome>,
    }

    /// What became of one partition.
    pub struct MoveOutcome: MoveOutcomeArgs {
        /// Why nothing was changed.
        pub error: ErrorCode,
        /// The particulars, for a person. Without an error: a warning.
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

    /// Where one partition is to be.
    pub struct Reassignment: ReassignmentArgs {
        /// Its topic's name.
        pub topic: String,
        /// Its number.
        pub partition: PartitionIndex,
        /// The brokers, the preferred leader first; none: the move under way is given up.
        pub replicas: Option<Vec<BrokerId>>,
    }

    /// What became of each partition, in the request's order.
    pub struct ReassignResponse: ReassignResponseArgs {
        /// The partitions.
        pub partitions: Vec<MoveOutcome>,
    }

    /// Has a broker give up what it leads and get nothing new, or ends that.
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

    /// Without an error, the drain has begun or ended.
    pub struct DrainBrokerResponse: DrainBrokerResponseArgs {
        /// Why nothing was changed.
        pub error: ErrorCode,
        /// The particulars, for a person. Without an error: a warning.
        pub message: Option<String>,
    }
}
