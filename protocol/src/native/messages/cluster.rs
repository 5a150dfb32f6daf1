//! Cluster administration: DescribeCluster, ChangeVoter, RemoveBroker, FinalizeUpgrade and
//! AlterBrokerConfigs.

use super::ConfigChange;
use crate::native::table::fields;
use crate::{BrokerId, ErrorCode};

fields! {
    /// Describes all brokers, including fenced ones, and the quorum. Works without a controller.
    #[derive(Copy, Default)]
    pub struct DescribeClusterRequest: DescribeClusterRequestArgs {}

    /// The brokers and the quorum.
    pub struct DescribeClusterResponse: DescribeClusterResponseArgs {
        /// The cluster.
        pub cluster_id: String,
        /// The node that reported this view: the controller or, if there is none, the responding
        /// broker.
        pub seen_by: BrokerId,
        /// The active controller. `None` while no majority of voters is connected.
        pub controller: Option<BrokerId>,
        /// The Raft term.
        pub term: u64,
        /// Entries of the metadata log that are committed.
        pub committed: u64,
        /// The brokers, by id.
        pub brokers: Vec<RegisteredBroker>,
        /// The nodes that hold the metadata log, by id.
        pub members: Vec<QuorumMember>,
    }

    /// A broker that has registered and was not removed.
    pub struct RegisteredBroker: RegisteredBrokerArgs {
        /// The broker.
        pub id: BrokerId,
        /// Host name or address to connect to.
        pub host: String,
        /// Port to connect to.
        pub port: u16,
        /// How many shards it has.
        pub shards: u16,
        /// Its `broker.rack`.
        pub rack: Option<String>,
        /// Whether it is fenced (stopped, unresponsive or starting), and so leads nothing and gets
        /// no new partitions.
        pub fenced: bool,
    }

    /// A node that holds the metadata log: a broker, or a dedicated controller.
    pub struct QuorumMember: QuorumMemberArgs {
        /// Its `broker.id`.
        pub id: BrokerId,
        /// True for a voter, false for an observer.
        pub voter: bool,
        /// Where the other nodes reach it, as `host:port`.
        pub address: Option<String>,
        /// Entries of the metadata log that it holds, where that is known.
        pub holds: Option<u64>,
        /// Milliseconds since the last contact; `None` if there was none.
        pub silent_ms: Option<u64>,
        /// Its software version, if known.
        pub version: Option<String>,
        /// The shard or disk fault that the node reports, if any.
        pub trouble: Option<String>,
    }

    /// Adds or removes a quorum voter.
    #[derive(Copy)]
    pub struct ChangeVoterRequest: ChangeVoterRequestArgs {
        /// The member.
        pub id: BrokerId,
        /// Whether it is to vote.
        pub votes: bool,
    }

    /// On success, the change is committed.
    pub struct ChangeVoterResponse: ChangeVoterResponseArgs {
        /// The controller's error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
    }

    /// Unregisters a broker that is permanently gone.
    #[derive(Copy)]
    pub struct RemoveBrokerRequest: RemoveBrokerRequestArgs {
        /// The broker.
        pub id: BrokerId,
        /// Partitions whose only complete replica is on this broker continue from another replica,
        /// or restart empty. If false, such partitions cause the request to be rejected.
        pub abandon_partitions: bool,
    }

    /// On success, the broker is unregistered.
    pub struct RemoveBrokerResponse: RemoveBrokerResponseArgs {
        /// The controller's error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
        /// The number of abandoned partitions.
        pub abandoned: u32,
    }

    /// Raises the cluster's feature level. Programs that do not know the level can no longer join.
    #[derive(Copy)]
    pub struct FinalizeUpgradeRequest: FinalizeUpgradeRequestArgs {
        /// The level.
        pub level: u16,
        /// True to check the request and change nothing.
        pub validate_only: bool,
    }

    /// On success, the cluster is at the level.
    pub struct FinalizeUpgradeResponse: FinalizeUpgradeResponseArgs {
        /// The controller's error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
    }

    /// Alters dynamic broker configs atomically. Other keys keep their values.
    #[derive(Default)]
    pub struct AlterBrokerConfigsRequest: AlterBrokerConfigsRequestArgs {
        /// The broker; `None` for the cluster-wide defaults.
        pub broker: Option<BrokerId>,
        /// The changes.
        pub changes: Vec<ConfigChange>,
    }

    /// On success, the settings are in force.
    pub struct AlterBrokerConfigsResponse: AlterBrokerConfigsResponseArgs {
        /// The controller's error code.
        pub error: ErrorCode,
        /// A human-readable error message.
        pub error_message: Option<String>,
    }
}
