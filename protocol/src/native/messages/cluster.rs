//! DescribeCluster, ChangeVoter, RemoveBroker, FinalizeUpgrade and AlterBrokerConfigs: the brokers and the quorum, as an
//! operator sees and changes them.

use super::ConfigChange;
use crate::native::table::fields;
use crate::{BrokerId, ErrorCode};

fields! {
    /// Asks for all brokers, the fenced ones too, and for the quorum. It is answered without a controller as well.
    #[derive(Copy, Default)]
    pub struct DescribeClusterRequest: DescribeClusterRequestArgs {}

    /// The brokers and the quorum.
    pub struct DescribeClusterResponse: DescribeClusterResponseArgs {
        /// The cluster.
        pub cluster_id: String,
        /// Whose view of the quorum this is: the controller's, or without one that of the broker that was asked.
        pub seen_by: BrokerId,
        /// The voter that decides about metadata. There is none while most voters cannot reach each other.
        pub controller: Option<BrokerId>,
        /// Rises with every election.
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
        /// True if it leads nothing and gets no new partitions: it has stopped, is silent, or is starting.
        pub fenced: bool,
    }

    /// A node that holds the metadata log: a broker, or a dedicated controller.
    pub struct QuorumMember: QuorumMemberArgs {
        /// Its `broker.id`.
        pub id: BrokerId,
        /// True if it votes; the others only learn what was decided.
        pub voter: bool,
        /// Where the other nodes reach it, as `host:port`.
        pub address: Option<String>,
        /// Entries of the metadata log that it holds, where that is known.
        pub holds: Option<u64>,
        /// Milliseconds since it was heard; none if it never was.
        pub silent_ms: Option<u64>,
        /// The version of the program that it runs, if it was heard.
        pub version: Option<String>,
        /// Why it does not vouch for its shards, in its own words.
        pub trouble: Option<String>,
    }

    /// Gives a member of the quorum a vote, or takes it away.
    #[derive(Copy)]
    pub struct ChangeVoterRequest: ChangeVoterRequestArgs {
        /// The member.
        pub id: BrokerId,
        /// Whether it is to vote.
        pub votes: bool,
    }

    /// Without an error, the change is committed.
    pub struct ChangeVoterResponse: ChangeVoterResponseArgs {
        /// Why the controller refused.
        pub error: ErrorCode,
        /// The particulars, for a person.
        pub error_message: Option<String>,
    }

    /// Has the cluster forget a broker that is gone for good.
    #[derive(Copy)]
    pub struct RemoveBrokerRequest: RemoveBrokerRequestArgs {
        /// The broker.
        pub id: BrokerId,
        /// Partitions of which it has the only complete replica go on with what another has, or begin anew, empty.
        /// Otherwise they are a reason to refuse.
        pub abandon_partitions: bool,
    }

    /// Without an error, the broker is forgotten.
    pub struct RemoveBrokerResponse: RemoveBrokerResponseArgs {
        /// Why the controller refused.
        pub error: ErrorCode,
        /// The particulars, for a person.
        pub error_message: Option<String>,
        /// How many partitions were given up.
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

    /// Without an error, the cluster is at the level.
    pub struct FinalizeUpgradeResponse: FinalizeUpgradeResponseArgs {
        /// Why the controller refused.
        pub error: ErrorCode,
        /// The particulars, for a person.
        pub error_message: Option<String>,
    }

    /// Changes settings that brokers take while they run: all of them or none. Keys not named keep their values.
    #[derive(Default)]
    pub struct AlterBrokerConfigsRequest: AlterBrokerConfigsRequestArgs {
        /// The broker; none: all that do not set something else themselves.
        pub broker: Option<BrokerId>,
        /// The changes.
        pub changes: Vec<ConfigChange>,
    }

    /// Without an error, the settings are in force.
    pub struct AlterBrokerConfigsResponse: AlterBrokerConfigsResponseArgs {
        /// Why the controller refused.
        pub error: ErrorCode,
        /// The particulars, for a person.
        pub error_message: Option<String>,
    }
}
