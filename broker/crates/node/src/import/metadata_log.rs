//! Reads the files of a KRaft metadata log.
//!
//! Every Kafka node keeps a copy in `__cluster_metadata-0`: the latest snapshot (`.checkpoint`) and
//! the segments after it, both made of record batches. Any missing record could be an ACL, so every
//! gap is reported, even a torn last batch.

use std::io;
use std::path::Path;

use corelog_protocol::record::{BatchError, BatchView};
use corelog_runtime::Storage;

use super::metadata_record::MetadataRecord;

/// A segment may have 1 GiB, so it is read in parts.
const READ_BYTES: usize = if cfg!(test) { 1 << 10 } else { 4 << 20 };
/// Kafka's own limit is 8 MiB.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// The key of the control record that ends a snapshot (KIP-630).
const SNAPSHOT_FOOTER: &[u8] = &[0, 0, 0, 4];

/// Passes every readable record to `apply`, in order, and then returns the first damage found.
pub(super) async fn replay(
    storage: &Storage,
    dir: &Path,
    apply: &mut dyn FnMut(MetadataRecord),
) -> Result<(), String> {
    let entries = storage.list(dir).await.map_err(|it| it.to_string())?;
    // Names begin with an offset of 20 digits, and are listed in order.
    let files = |extension: &str| -> Vec<(i64, &str)> {
        let names = entries.iter().map(|it| it.name.as_str());
        let names = names.filter(|name| name.ends_with(extension));
        names
            .filter_map(|name| Some((name.get(..20)?.parse().ok()?, name)))
            .collect()
    };
    let mut replay = Replay {
        storage,
        dir,
        apply,
        next_offset: 0,
        is_at_footer: false,
        damage: None,
    };
    // The snapshot at 0 is from `kafka-storage format`. Only that of the first controller counts,
    // which has copied it to the log.
    if let Some((end, name)) = files(".checkpoint").pop().filter(|(end, _)| *end > 0) {
        replay.file(name).await;
        if !replay.is_at_footer {
            replay.report(format!("{name} lacks its end"));
        }
        replay.next_offset = end;
    }
    let segments = files(".log");
    let begun = segments.partition_point(|(base, _)| *base <= replay.next_offset);
    for (_, name) in &segments[begun.saturating_sub(1)..] {
        replay.file(name).await;
    }
    // At shutdown, Kafka names a snapshot of producer state after the log end offset.
    let producer_snapshots = files(".snapshot");
    let reached = segments.iter().chain(&producer_snapshots).map(|it| it.0);
    let end = replay.next_offset;
    if end == 0 || segments.is_empty() || reached.max() > Some(end) {
        replay.report(format!("the records from offset {end} are missing"));
    }
    replay.damage.map_or(Ok(()), Err)
}

struct Replay<'a> {
    storage: &'a Storage,
    dir: &'a Path,
    apply: &'a mut dyn FnMut(MetadataRecord),
    next_offset: i64,
    is_at_footer: bool,
    damage: Option<String>,
}

impl Replay<'_> {
    fn report(&mut self, damage: String) {
        self.damage.get_or_insert(damage);
    }

    async fn file(&mut self, name: &str) {
        if let Err(error) = self.batches(name).await {
            self.report(format!("{name}: {error}"));
        }
    }

    async fn batches(&mut self, name: &str) -> io::Result<()> {
        let (mut position, mut unread) = (0, Vec::new());
        loop {
            let part = (self.dir.join(name), position, READ_BYTES);
            let (bytes, length) = self.storage.read_parts(vec![part]).await.remove(0)?;
            position += bytes.len() as u64;
            let has_more = position < length && !bytes.is_empty();
            unread.extend_from_slice(&bytes);
            let mut rest = unread.as_slice();
            while !rest.is_empty() {
                let batch;
                (batch, rest) = match BatchView::parse(rest) {
                    Err(BatchError::Truncated { needed, .. })
                        if has_more && needed <= BATCH_BYTES_MAX =>
                    {
                        break;
                    }
                    parsed => parsed.map_err(io::Error::other)?,
                };
                if let Err(error) = self.batch(name, &batch) {
                    self.report(format!("{name}, offset {}: {error}", batch.base_offset()));
                }
            }
            if !has_more {
                return Ok(());
            }
            unread.drain(..unread.len() - rest.len());
        }
    }

    fn batch(&mut self, name: &str, batch: &BatchView<'_>) -> io::Result<()> {
        // Also of a batch that the snapshot covers: a wrong length could hide later ones.
        batch.verify_crc().map_err(io::Error::other)?;
        let from = self.next_offset;
        if batch.next_offset().get() <= from {
            return Ok(());
        }
        if batch.base_offset().get() > from {
            self.report(format!("{name}: records from offset {from} are missing"));
        }
        self.next_offset = batch.next_offset().get();
        let mut decompressed = Vec::new();
        let records = batch.records(&mut decompressed, BATCH_BYTES_MAX);
        for record in records.map_err(io::Error::other)? {
            let record = record.map_err(io::Error::other)?;
            self.is_at_footer = batch.is_control() && record.key == Some(SNAPSHOT_FOOTER);
            if batch.is_control() || record.offset.get() < from {
                continue;
            }
            match MetadataRecord::parse(record.value.unwrap_or_default()) {
                Ok(parsed) => parsed.into_iter().for_each(&mut *self.apply),
                Err(error) => self.report(format!("{name}, offset {}: {error}", record.offset)),
            }
        }
        Ok(())
    }
}
