//! The APIs of the native protocol and the kinds of frames.

use std::fmt;

macro_rules! api_keys {
    ($($(#[$about:meta])* $name:ident = $code:literal,)*) => {
        /// The API of a request and its response.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        #[non_exhaustive]
        pub enum ApiKey {
            $($(#[$about])* $name = $code,)*
        }

        impl ApiKey {
            /// Every API, in order of its number.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The API's name, for example `Produce`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }
        }
    };
}

api_keys! {
    /// The first frame of a connection: versions, cluster and the shard wanted.
    Hello = 1,
    /// Which APIs the broker speaks, at which versions.
    ApiVersions = 2,
    /// Brokers, topics, leaders and shards.
    Metadata = 3,
    /// Creates topics.
    CreateTopics = 4,
    /// Deletes topics.
    DeleteTopics = 5,
    /// Configuration and offsets of topics.
    DescribeTopics = 6,
    /// Changes the configuration of topics.
    AlterTopicConfigs = 7,
    /// The broker is about to close the connection.
    Goodbye = 8,
    /// Adds partitions to topics.
    CreatePartitions = 9,
    /// Settings of topics and brokers, where they come from and what they mean.
    DescribeConfigs = 10,
    /// Continues the SASL exchange that Hello began, or re-authenticates.
    Authenticate = 11,
    /// All brokers, including fenced ones, and the quorum.
    DescribeCluster = 12,
    /// Adds or removes a quorum voter.
    ChangeVoter = 13,
    /// Unregisters a broker that is permanently gone.
    RemoveBroker = 14,
    /// Appends record batches.
    Produce = 16,
    /// Reads record batches.
    Fetch = 17,
    /// Subscribes to record batches, which are pushed as they become readable.
    Subscribe = 18,
    /// Allows a subscription to push more bytes.
    SubscribeCredit = 19,
    /// Ends a subscription.
    Unsubscribe = 20,
    /// Looks up offsets by log position or timestamp.
    ListOffsets = 21,
    /// Deletes the oldest records of partitions.
    DeleteRecords = 22,
    /// Allocates a producer id for idempotence.
    InitProducerId = 23,
    /// Finds the broker and shard that coordinate a group.
    FindCoordinator = 32,
    /// Joins, stays in and leaves a group.
    ConsumerGroupHeartbeat = 33,
    /// Commits a group's offsets.
    OffsetCommit = 34,
    /// Fetches a group's committed offsets.
    OffsetFetch = 35,
    /// Deletes a group's committed offsets.
    OffsetDelete = 36,
    /// The groups of a broker.
    ListGroups = 37,
    /// State, members and assignment of groups.
    DescribeGroups = 38,
    /// Deletes groups without members.
    DeleteGroups = 39,
    /// Replica placement, leaders, and the log offsets of a broker's replicas.
    DescribeReplicas = 40,
    /// Elects partition leaders.
    ElectLeaders = 41,
    /// Moves replicas to other brokers.
    Reassign = 42,
    /// Moves leaders, or replicas too, away from a broker.
    DrainBroker = 43,
    /// Raises the cluster's feature level.
    FinalizeUpgrade = 44,
    /// Alters dynamic broker configs.
    AlterBrokerConfigs = 45,
    /// The controller's own moves, the rules that it cannot meet, and the pinned partitions.
    DescribeBalance = 46,
    /// Finds the broker and shard that coordinate a transactional id.
    FindTransactionCoordinator = 48,
    /// Makes a producer the owner of a transactional id.
    InitTransactions = 49,
    /// Commits or aborts a transaction.
    EndTransaction = 50,
    /// Commits a group's offsets within a transaction.
    TransactionOffsetCommit = 51,
    /// Fetches committed offsets that no open transaction is about to change.
    StableOffsetFetch = 52,
    /// The transactional ids of a broker.
    ListTransactions = 53,
    /// State and partitions of transactions.
    DescribeTransactions = 54,
    /// The producer state of partitions, including open transactions.
    DescribeProducers = 55,
    /// Aborts a transaction that is open in a partition.
    AbortTransaction = 56,
    /// Lists the users that have a password.
    DescribeUsers = 57,
    /// Creates and deletes users, and sets their passwords.
    AlterUsers = 58,
    /// Lists ACLs, with the ACL mode.
    DescribeAcls = 59,
    /// Creates and deletes ACLs, and sets the ACL mode.
    AlterAcls = 60,
    /// Lists client quotas.
    DescribeQuotas = 61,
    /// Sets and removes client quotas.
    AlterQuotas = 62,
    /// The metrics of the shard that serves the connection.
    DescribeShard = 63,
    /// The remote logs of tiered topics, and the dropped ones.
    DescribeRemoteLogs = 64,
    /// Creates a tiered topic whose objects are in the store already.
    RestoreTopic = 65,
    /// The troubles, settings and metrics of any node.
    DescribeNode = 66,
    /// Creates, promotes or describes mirrors.
    Mirrors = 67,
    /// Lists, describes and resets share groups.
    ShareGroups = 68,
    /// Appends another cluster's batches to mirrors, at their offsets.
    MirrorAppend = 69,
    /// Copies a group's offsets in mirrors from another cluster.
    MirrorOffsetCommit = 70,
    /// Joins, stays in and leaves a share group.
    ShareGroupHeartbeat = 71,
    /// Acknowledges records of a share group, and acquires more.
    ShareFetch = 72,
    /// Moves partitions to other shards of their brokers.
    MoveToShards = 73,
    /// The clients, topics and produce waits of the shard that serves the connection.
    DescribeTraffic = 74,
}

impl ApiKey {
    /// The number in a frame's header.
    #[inline]
    pub const fn code(self) -> u16 {
        self as u16
    }

    /// The API with this number.
    pub fn from_code(code: u16) -> Option<Self> {
        Self::ALL.iter().copied().find(|api| api.code() == code)
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum FrameKind {
    /// From the client: the API's request table.
    Request = 1,
    /// From the broker: the API's response table, under the request's correlation id.
    Response = 2,
    /// From the broker: an `ErrorResponse` instead of the response.
    Error = 3,
    /// From the broker, unsolicited: subscribed records, or Goodbye.
    Push = 4,
}

impl FrameKind {
    /// The number in a frame's header.
    #[inline]
    pub const fn code(self) -> u8 {
        self as u8
    }

    /// The kind with this number.
    #[inline]
    pub const fn from_code(code: u8) -> Option<Self> {
        match code {
            1 => Some(Self::Request),
            2 => Some(Self::Response),
            3 => Some(Self::Error),
            4 => Some(Self::Push),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip() {
        for &api in ApiKey::ALL {
            assert_eq!(ApiKey::from_code(api.code()), Some(api));
        }
        assert_eq!(ApiKey::from_code(0), None);
        for code in 1..=4 {
            assert_eq!(FrameKind::from_code(code).map(FrameKind::code), Some(code));
        }
        assert_eq!(FrameKind::from_code(0), None);
        assert_eq!(FrameKind::from_code(5), None);
    }
}
