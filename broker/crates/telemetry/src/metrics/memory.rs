//! The metrics that show how a node's memory is divided among its uses.

use super::Exposition;
use crate::metrics;

/// All in bytes.
#[derive(Debug)]
pub struct MemoryStats {
    pub limit: u64,
    pub parts: Vec<(&'static str, u64)>,
    pub resident: u64,
    pub uploads: u64,
}

impl MemoryStats {
    pub(super) fn add_metrics(&self, page: &mut Exposition<'_>) {
        metrics! {
            to page;
            /// The least of the machine's memory, the container's and memory.limit.bytes, at
            /// startup.
            gauge memory_limit_bytes = self.limit;
            /// The process's resident memory, without its code.
            gauge memory_resident_bytes = self.resident;
            /// Memory that uploads and merges have reserved.
            gauge remote_upload_memory_bytes = self.uploads;
            /// Memory that is set aside for each part. The sum should not exceed
            /// memory_limit_bytes.
            gauge memory_account_bytes by (part) = self.parts.iter().copied();
        }
    }
}
