//! Enforces `journal.recovery.ms`: measures the disk, and derives how many unsynced bytes recovery
//! can afford.

use std::io;
use std::path::Path;
use std::time::Duration;

use corelog_config::{BrokerConfig, ByteSize};
use corelog_runtime::{BufferPool, MAX_IO, OpenMode, Storage, now, random_u64};

/// Unlinked right after it is opened.
const SAMPLE: &str = "journal/sample.tmp";
/// Larger than the smallest background fsync.
const SAMPLE_BYTES: u64 = 16 << 20;
const _: () = assert!(
    SAMPLE_BYTES.is_multiple_of(MAX_IO as u64),
    "the sample consists of whole writes"
);

/// Returns the unsynced bytes that meet the limit, if there is one. If the disk is too slow, warns
/// and gets as close as possible.
pub(super) async fn max_unsynced_bytes(
    storage: &Storage,
    config: &BrokerConfig,
    shards: u16,
) -> Option<u64> {
    let limit = config.journal_recovery?;
    let millis = limit.as_millis();
    let sample = match write_sample(storage).await {
        Ok(took) => took.max(Duration::from_micros(1)),
        Err(error) => {
            tracing::warn!(
                "journal.recovery.ms={millis} has no effect: the disk could not be measured: {error}"
            );
            return None;
        }
    };
    let rate = SAMPLE_BYTES as f64 / sample.as_secs_f64();
    let journals =
        config.journal_file_bytes.get() * config.journal_files as u64 * u64::from(shards);
    // Full journals are read, and then written to the segments.
    let replay = Duration::from_secs_f64(2.0 * journals as f64 / rate);
    if limit < replay + sample {
        tracing::warn!(
            "journal.recovery.ms={millis} cannot be kept: this disk writes {:.0} MB/s, so with journals of {} a \
             start after a crash may need {} ms. To approach it the broker fsyncs very often, which slows \
             topics below `sync`. Raise the limit, or lower journal.file.bytes or journal.files.",
            rate / 1e6,
            ByteSize::bytes(journals),
            (replay + sample).as_millis() + 1,
        );
    }
    // Halved, because recovery reads the unsynced bytes and then fsyncs them.
    Some((rate * limit.saturating_sub(replay).as_secs_f64() / 2.0) as u64)
}

/// Measures how long it takes to write and fsync [`SAMPLE_BYTES`].
async fn write_sample(storage: &Storage) -> io::Result<Duration> {
    let path = Path::new(SAMPLE);
    let file = storage.open(path, OpenMode::CreateOrOpen).await?;
    storage.remove_file(path).await?;
    file.allocate(0, SAMPLE_BYTES).await?;
    let mut buffer = BufferPool::new(MAX_IO).aligned_wait(MAX_IO).await;
    // Some disks do not store zeros.
    for word in buffer.chunks_mut(size_of::<u64>()) {
        word.copy_from_slice(&random_u64().to_le_bytes());
    }
    let began = now();
    for position in (0..SAMPLE_BYTES).step_by(MAX_IO) {
        let written;
        (written, buffer) = file.write_at(buffer, position).await;
        written?;
    }
    file.sync_data().await?;
    let took = began.elapsed();
    file.close().await?;
    Ok(took)
}
