//! Extensions to the DescribeReplicas response: corrupt replicas, pending elections,
//! quarantined data, and the replicas' shards.

use flatbuffers::{FlatBufferBuilder, WIPOffset};

use super::describe_replicas::DescribeReplicasResponse;
use crate::native::table::{Argument, Field, FieldPath, OmitEmptyVec, Table, fields};
use crate::native::{DecodeError, tables};
use crate::{BrokerId, PartitionIndex, ShardId, TopicId};

/// The full DescribeReplicas response. Its table starts with the fields of
/// [`DescribeReplicasResponse`], so each type can decode the other. An older broker's response
/// decodes with empty extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicasWithDamage {
    /// The part that every broker sends.
    pub replicas: DescribeReplicasResponse,
    /// The broker's quarantined data, if any. Reported only with `with_logs`.
    pub quarantine: Option<Quarantine>,
    /// Only the partitions that await replicas, or whose replica on this broker is corrupt.
    pub damage: Vec<PartitionDamage>,
    /// The used space of its file system. Reserved blocks are neither used nor free.
    pub disk_used_bytes: Option<u64>,
    /// The shards of the broker's own replicas. Reported only with `with_logs`.
    pub shards: Vec<ReplicaShard>,
}

fields! {
    /// The directories in a broker's `quarantine`, which remain until an operator removes them.
    /// They may hold the last copy of acknowledged records.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct Quarantine: QuarantineArgs {
        /// The path of the quarantine directory on the broker.
        pub path: String,
        /// How many there are.
        pub count: u32,
        /// The names of the first 100.
        pub folders: Vec<String>,
    }

    /// The replicas of one partition that are awaited or corrupt.
    #[non_exhaustive]
    pub struct PartitionDamage: PartitionDamageArgs {
        /// Its topic.
        pub topic_id: TopicId,
        /// Its number in the topic.
        pub index: PartitionIndex,
        /// The replicas whose logs an election waits for, while the partition has no leader.
        pub awaited: Vec<BrokerId>,
        /// Replicas that are corrupt or cannot be opened. A broker reports only its own, and only
        /// with `with_logs`.
        pub damaged: Vec<BrokerId>,
    }

    /// The shard of one broker's replica.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct ReplicaShard: ReplicaShardArgs {
        /// Its topic.
        pub topic_id: TopicId,
        /// Its number in the topic.
        pub index: PartitionIndex,
        /// The partition's slot in the broker's metadata, which determines its shard on every broker.
        /// A partition from before feature level 8 has none until it is moved.
        pub slot: Option<u16>,
        /// The shard on which it belongs.
        pub assigned_shard: ShardId,
        /// The shard on which it is open. `None` while it is offline, being opened or between shards.
        pub shard: Option<ShardId>,
        /// Why it is not open on its assigned shard, if the broker knows.
        pub obstacle: Option<String>,
    }
}

impl PartitionDamage {
    /// Creates an entry with no awaited or corrupt replicas.
    pub fn new(topic_id: TopicId, index: PartitionIndex) -> Self {
        Self {
            topic_id,
            index,
            awaited: Vec::new(),
            damaged: Vec::new(),
        }
    }
}

impl From<DescribeReplicasResponse> for ReplicasWithDamage {
    fn from(replicas: DescribeReplicasResponse) -> Self {
        Self {
            replicas,
            quarantine: None,
            damage: Vec::new(),
            disk_used_bytes: None,
            shards: Vec::new(),
        }
    }
}

macro_rules! place {
    ($field:ident) => {
        &FieldPath {
            table: "ReplicasWithDamage",
            field: stringify!($field),
        }
    };
}

/// Takes the fields of [`DescribeReplicasResponse`].
macro_rules! table_that_begins_with {
    ($($field:ident),+) => {
        impl Table for ReplicasWithDamage {
            type Stored<'a> = tables::ReplicasWithDamage<'a>;

            fn write<'a>(&self, builder: &mut FlatBufferBuilder<'a>) -> WIPOffset<Self::Stored<'a>> {
                $(let $field = Field::write(&self.replicas.$field, builder);)+
                let quarantine = Field::write(&self.quarantine, builder);
                let damage = OmitEmptyVec::write(&self.damage, builder);
                let shards = OmitEmptyVec::write(&self.shards, builder);
                let arguments = tables::ReplicasWithDamageArgs {
                    $($field: Argument::of(&$field),)+
                    quarantine: Argument::of(&quarantine),
                    damage: Argument::of(&damage),
                    disk_used_bytes: self.disk_used_bytes,
                    shards: Argument::of(&shards),
                };
                tables::ReplicasWithDamage::create(builder, &arguments)
            }

            fn read(table: Self::Stored<'_>) -> Result<Self, DecodeError> {
                Ok(Self {
                    replicas: DescribeReplicasResponse {
                        $($field: Field::read(table.$field(), place!($field))?,)+
                    },
                    quarantine: Field::read(table.quarantine(), place!(quarantine))?,
                    damage: OmitEmptyVec::read(table.damage(), place!(damage))?,
                    disk_used_bytes: table.disk_used_bytes(),
                    shards: OmitEmptyVec::read(table.shards(), place!(shards))?,
                })
            }
        }
    };
}

table_that_begins_with! { broker, feature_level, disk_bytes, disk_free_bytes, brokers, topics }
