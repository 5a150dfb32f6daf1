//! Feature levels: which records and messages a cluster may write, and which a node can read.
//!
//! Nothing of a level is written before the cluster is at that level, so until then every node can go back to a
//! build that lacks it.

use serde::{Deserialize, Serialize};

/// A quorum, several brokers, and one replica of each partition.
pub const FIRST_LEVEL: u16 = 1;
/// Several replicas of a partition, and all that moves them and their leaders.
pub const REPLICATION_LEVEL: u16 = 2;
/// A replica whose broker has crashed leads only after its log was compared with the other replicas' logs.
pub const COMPARISON_LEVEL: u16 = 3;

/// The levels of the cluster's records and messages that a node can work with, both included.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FeatureLevels {
    pub lowest: u16,
    pub highest: u16,
}

impl FeatureLevels {
    /// Those of this build.
    pub const OWN: Self = Self {
        lowest: FIRST_LEVEL,
        highest: COMPARISON_LEVEL,
    };

    /// There is a level that both can work with.
    pub fn meet(self, other: Self) -> bool {
        self.lowest.max(other.lowest) <= self.highest.min(other.highest)
    }

    pub fn contain(self, level: u16) -> bool {
        (self.lowest..=self.highest).contains(&level)
    }
}

/// Those of a node that does not name its levels.
impl Default for FeatureLevels {
    fn default() -> Self {
        Self {
            lowest: FIRST_LEVEL,
            highest: FIRST_LEVEL,
        }
    }
}
