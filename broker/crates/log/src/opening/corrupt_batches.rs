//! Corrupt batches that are found while a replicated log is opened.
//!
//! The checkpoint still tells where such a log ends, and has its epochs and producers. So the log is
//! opened, and [repaired](crate::scrub) as if a read had found them.
//!
//! If the last block has the wrong CRC but a second read finds no corrupt batch, the whole replica
//! is copied again. A replica outside the ISR and ELR cannot win an election until that block is
//! repaired, because the other replicas may lack its batches.

use std::cell::{Cell, RefCell};

use corelog_protocol::Offset;

use crate::partition::{PartitionLog, Redundancy};
use crate::segments::log_file_name;
use crate::{LogFailure, ReadError, ShardLog};

pub(super) struct CorruptBatches {
    is_replicated: bool,
    /// The base offset of the segment in which the checkpoint's partial block is corrupt.
    block: Cell<Option<Offset>>,
    others: RefCell<Vec<ReadError>>,
}

impl CorruptBatches {
    pub(super) fn new(redundancy: Redundancy) -> Self {
        let block = match redundancy {
            Redundancy::ReplayedOverCorruption(base) => Some(base),
            Redundancy::None | Redundancy::Replicated => None,
        };
        Self {
            is_replicated: redundancy != Redundancy::None,
            block: Cell::new(block),
            others: RefCell::default(),
        }
    }

    /// If not, a finding makes the partition suspect.
    pub(super) fn can_be_repaired(&self) -> bool {
        self.is_replicated
    }

    pub(super) fn add_partial_block(&self, segment_base: Offset) {
        self.block.set(Some(segment_base));
    }

    pub(super) fn add(&self, finding: ReadError) {
        self.others.borrow_mut().push(finding);
    }

    /// Schedules the repairs. The log must be among the shard's, and not have been appended to.
    pub(super) async fn report(
        self,
        shard: &ShardLog,
        log: &PartitionLog,
    ) -> Result<(), LogFailure> {
        for finding in self.others.into_inner() {
            log.report_corruption(&finding);
        }
        let Some(base) = self.block.into_inner() else {
            return Ok(());
        };
        let path = log.dir().join(log_file_name(base));
        let finding = format!(
            "a block of {} is not what the checkpoint says",
            path.display()
        );
        log.report_certain_corruption(base, finding);
        // If an append tears the block, recovery finds its backup by the CRC in the checkpoint.
        log.state_mut().include_in_checkpoint();
        shard.checkpoint_unless_disk_full().await
    }
}
