//! Fills a new journal file with zeros. Beside producers, it stays just ahead of their commits.

use std::io;

use corelog_log_core::resources::Resources;
use corelog_log_scheduler::Pacer;
use corelog_runtime::{File, SpacePriority};

/// One write, and one beside producers.
const WRITE_BYTES: u64 = 1 << 20;
const PACED_WRITE_BYTES: u64 = 256 << 10;
/// The pace of all shards together under a light load.
const MIN_BYTES_PER_SECOND: f64 = (32 << 20) as f64;
/// The bytes that are filled for each that commits use.
const LEAD: f64 = 1.5;

/// Fills the journal's file number `index`.
pub(super) async fn fill_with_zeros(
    resources: &Resources,
    file: &File,
    index: usize,
) -> io::Result<()> {
    let (bytes, pacer) = (resources.options.journal.file_bytes, Pacer::default());
    let zeros_of = async |length: u64| {
        let mut zeros = resources.memory.journal.aligned_wait(length as usize).await;
        zeros.fill(0);
        zeros
    };
    let mut zeros = zeros_of(WRITE_BYTES).await;
    let mut position = 0;
    while position < bytes {
        // The shard's start waits for the first file.
        let may_wait = || {
            index > 0
                && !resources.are_write_outs_urgent()
                && ((index as u64 - 1) * bytes + position) as f64
                    >= LEAD * resources.stats().journal_bytes as f64
        };
        // A write as short as a slow disk's seek would waste most of its time.
        let disk = &resources.disk;
        let step = match may_wait() && resources.operation_bytes() < PACED_WRITE_BYTES {
            true => PACED_WRITE_BYTES,
            false => WRITE_BYTES,
        };
        let length = step.min(bytes - position);
        if zeros.len() as u64 != length {
            drop(zeros);
            zeros = zeros_of(length).await;
        }
        let rate = || match may_wait() {
            true => disk.share_of(MIN_BYTES_PER_SECOND),
            false => f64::INFINITY,
        };
        pacer.wait(length, rate).await;
        // These zeros can wait, so they leave the metadata's part of the reserve alone.
        let write = || file.write_buffer_at(&zeros, position);
        (resources.storage)
            .with_space(SpacePriority::Compaction, length, write)
            .await?;
        disk.count(1, length);
        position += length;
    }
    Ok(())
}
