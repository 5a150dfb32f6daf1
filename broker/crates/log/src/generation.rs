//! The generation number, which tells the write-ahead journals of one broker run from those of
//! another.
//!
//! The upper half of a generation's salt is random. The lower half is a CRC of the boot id and of a
//! number that identifies the mount: the inode of the file system's directory in `/sys/fs`, or else
//! `STATX_MNT_ID_UNIQUE`.

use corelog_runtime::random_u64;

use crate::canary::{Canary, is_planted};

/// One start of a data directory. Journals of earlier generations were replayed by the start that
/// made this one, so their groups mean nothing any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Generation {
    /// Counts startups, from 1.
    #[doc(hidden)]
    pub number: u64,
    /// Prevents client data from being mistaken for journal groups. The upper half is random; the
    /// lower half identifies the machine's boot.
    #[doc(hidden)]
    pub salt: u64,
}

impl Generation {
    /// The next generation. `boot` identifies the machine's current boot.
    pub(crate) fn next(self, boot: Option<u32>) -> Generation {
        let random = random_u64();
        Generation {
            number: self.number + 1,
            salt: boot.map_or(random, |boot| (random >> 32 << 32) | u64::from(boot)),
        }
    }

    /// Whether the machine has not rebooted since this generation began.
    pub(crate) fn is_since(self, boot: Option<u32>) -> bool {
        is_planted(Canary::RebootIgnored) || boot.is_some_and(|boot| self.salt as u32 == boot)
    }
}
