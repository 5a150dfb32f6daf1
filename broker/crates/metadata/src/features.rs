//! Feature levels, like Kafka's `metadata.version`: which records and messages a cluster may write,
//! and which a node can read.
//!
//! A level's formats are not written until the cluster reaches that level. Until then, any node can
//! be downgraded to a build that lacks it.

use serde::{Deserialize, Serialize};

/// A quorum, several brokers, and one replica of each partition.
pub const FIRST_LEVEL: u16 = 1;
/// Replicated partitions, reassignments and leader changes.
pub const REPLICATION_LEVEL: u16 = 2;
/// A replica whose broker has crashed leads only after its log was compared with the other
/// replicas' logs.
pub const COMPARISON_LEVEL: u16 = 3;
/// Registrations have named listeners.
pub const LISTENERS_LEVEL: u16 = 4;
/// Users, ACLs and quotas.
pub const SECURITY_LEVEL: u16 = 5;
/// An ACL's host may be a range, which an older node would match with no client. Also the change
/// `InitAclMode`, and transactional ids of more than 1,024 bytes.
pub const ACL_RANGES_LEVEL: u16 = 6;
/// A partition records which former replicas may delete their files.
pub const RELEASE_LEVEL: u16 = 6;
/// Brokers probe their links, and the controller stores which outliers it has demoted.
pub const DEMOTION_LEVEL: u16 = 6;
/// Records at `written` are acknowledged from the page cache ring, which an older build would not
/// replay.
pub const CACHE_RING_LEVEL: u16 = 6;
/// Partitions have pins, brokers report their load, and the controller may move replicas.
pub const BALANCE_LEVEL: u16 = 6;
/// Topics may be tiered, and the metadata has their remote logs.
pub const TIERING_LEVEL: u16 = 6;
/// A cluster writes to its object store only under a lease, which the metadata records.
pub const STORE_LEASE_LEVEL: u16 = 7;
/// A partition records which of its moves belong to a drain.
pub const DRAIN_MOVES_LEVEL: u16 = 7;
/// A node that supports this level tells its rack, and chooses the first voters by rack.
pub const VOTER_RACKS_LEVEL: u16 = 7;
/// A topic may be the mirror of another cluster's.
pub const MIRROR_LEVEL: u16 = 7;
/// `__consumer_offsets` may hold share groups, which an older build would take for consumer groups.
pub const SHARE_GROUPS_LEVEL: u16 = 7;
/// The page cache ring may grow beyond what an older build would replay, and may hold rolls.
pub(crate) const RING_GROWTH_LEVEL: u16 = 7;
/// Partitions have slots, and may move between the shards of a running broker. An older build would
/// replay the journal of a partition's former shard.
pub const SLOTS_LEVEL: u16 = 8;
/// A topic may become a mirror, and lose its last records. An older build would keep them.
pub const REVERSAL_LEVEL: u16 = 8;

/// The inclusive range of feature levels that a node supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeatureLevels {
    pub lowest: u16,
    pub highest: u16,
}

impl FeatureLevels {
    /// The range that this build supports.
    pub const OWN: Self = Self {
        lowest: FIRST_LEVEL,
        highest: SLOTS_LEVEL,
    };

    /// Whether the two ranges overlap.
    pub fn overlaps(self, other: Self) -> bool {
        self.lowest.max(other.lowest) <= self.highest.min(other.highest)
    }

    pub fn contain(self, level: u16) -> bool {
        (self.lowest..=self.highest).contains(&level)
    }
}

/// The range assumed for a node that reports none.
impl Default for FeatureLevels {
    fn default() -> Self {
        Self {
            lowest: FIRST_LEVEL,
            highest: FIRST_LEVEL,
        }
    }
}
