//! `journal.recovery.ms`: what it leaves for unflushed bytes on this disk, and whether it can be kept at all.

use std::io;
use std::path::Path;
use std::time::Duration;

use corelog_config::{BrokerConfig, ByteSize};
use corelog_log::FlushPace;
use corelog_runtime::{BufferPool, MAX_IO, OpenMode, Storage, now, random_u64};

/// It has this name only for a moment.
const SAMPLE: &str = "journal/sample.tmp";
/// More than the smallest flush that nobody waits for.
const SAMPLE_BYTES: u64 = 16 << 20;

/// The pace that keeps the limit, or comes as near as the disk allows and says so.
pub(super) async fn flush_pace(storage: &Storage, config: &BrokerConfig, shards: u16) -> FlushPace {
    let Some(limit) = config.journal_recovery else {
        return FlushPace::default();
    };
    let millis = limit.as_millis();
    let sample = match write_sample(storage).await {
        Ok(took) => took.max(Duration::from_micros(1)),
        Err(error) => {
            tracing::warn!(
                "journal.recovery.ms={millis} has no effect: the disk could not be measured: {error}"
            );
            return FlushPace::default();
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
             start after a crash may need {} ms. To come near it the broker flushes very often, which slows \
             topics below `sync`. Raise the limit, or lower journal.file.bytes or journal.files.",
            rate / 1e6,
            ByteSize::bytes(journals),
            (replay + sample).as_millis() + 1,
        );
    }
    // What was not flushed is read, and then flushed.
    FlushPace::within(limit.saturating_sub(replay) / 2, rate)
}

/// How long the disk takes to write and flush [`SAMPLE_BYTES`].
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
