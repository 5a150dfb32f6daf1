//! Adopts segments that no checkpoint or journal mentions. They were written by Kafka, or by a run
//! of this broker that crashed before it acknowledged anything for the partition.
//!
//! Every batch is read before anything is changed. The log starts at the first segment, or later if
//! Kafka had deleted records (`log_start_checkpoint`), and ends after the last valid batch. Indexes
//! are rebuilt and everything is fsynced. Aborted transactions are derived from the batches too; a
//! `.txnindex` that differs is rebuilt when the log is opened. Other files (`.snapshot`, Kafka's
//! checkpoints) are left alone.
//!
//! A directory that this broker wrote is never rejected. Its intact prefix counts, and every
//! segment after a gap or corruption is renamed to `.log.set-aside`.

mod transactions;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use corelog_collections::InsertAll;
use corelog_protocol::record::{BatchHeader, EndMarker};
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_runtime::{BLOCK, File, OpenMode, Storage, unix_millis};
use corelog_types::TopicPartition;
use crc32c::crc32c;

use super::log_start_checkpoint::{LOG_START_CHECKPOINT, read_log_starts};
use crate::partition::directory::{EPOCH_CHECKPOINT, last_epoch_in};
use crate::partition::{Gaps, ListedSegment, Manifest};
use crate::producers::Producers;
use crate::resources::Resources;
use crate::segments::{
    FirstCrc, MAX_SEGMENT_BYTES, ScanResult, ScanStart, SegmentIndex, Source, base_offset_of,
    checksums, find_batch, log_file_name, walk_with,
};
use crate::transactions::{Checkpointed, EXTENSION as LIST_EXTENSION, Scan, Summary};
use crate::{LogConfig, LogError, PartitionStart};
pub(crate) use transactions::markers_for_open;

/// Suffix of a segment that was excluded from the log.
const QUARANTINE_SUFFIX: &str = "set-aside";
/// The memory needed to scan one directory.
const MEMORY_BYTES: usize = 4 << 20;
/// One line for each election.
const LARGEST_EPOCH_FILE: u64 = 16 << 20;
/// Offsets in Kafka's indexes are relative to the segment's, and 32-bit.
const MAX_RELATIVE_OFFSET: i64 = i32::MAX as i64;

/// Who wrote the segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// This broker, but no checkpoint or journal mentions them. Nothing was acknowledged, so
    /// invalid data may be dropped anywhere.
    Unacknowledged,
    /// Another broker, whose acknowledged offset is unknown. Only a torn end may be dropped.
    Foreign,
}

/// Adopts the segments in `dir`. Returns `None` if there are none.
pub(crate) async fn adopt(
    resources: &Resources,
    id: TopicPartition,
    dir: &Path,
    config: &LogConfig,
    origin: Origin,
) -> Result<Option<PartitionStart>, LogError> {
    let storage = &resources.storage;
    let listed = storage.list(dir).await;
    let entries = listed.map_err(LogError::io("list", dir))?;
    let mut files: BTreeMap<Offset, u64> = entries
        .into_iter()
        .filter(|entry| !entry.is_dir)
        .filter_map(|entry| Some((base_offset_of(&entry.name)?, entry.len)))
        .insert_all();
    let Some(&log_start) = files.keys().next() else {
        return Ok(None);
    };
    // Open logs may hold the memory indefinitely. Rather than wait, scan one directory at a time
    // outside the budget.
    resources.memory.cache.make_room(MEMORY_BYTES);
    let charge = resources.memory.reads.charge(MEMORY_BYTES);
    let _permit = match charge {
        Ok(_) => None,
        Err(_) => Some(resources.adopting.acquire(1).await),
    };
    let adoption = Adoption {
        storage,
        id,
        dir,
        index_interval_bytes: config.index_interval_bytes,
        origin,
    };
    if origin == Origin::Unacknowledged && log_start > Offset::ZERO {
        // The first segment was lost in a crash, so drop the rest too.
        adoption.quarantine(files.keys()).await?;
        return Ok(None);
    }
    let mut found = adoption.read(&files).await?;
    if origin == Origin::Foreign {
        adoption.reject_transaction_state_log(&found)?;
        adoption.add_last_epoch(&mut found).await?;
    }
    let log_start = match origin {
        Origin::Unacknowledged => log_start,
        Origin::Foreign => adoption.start_of_foreign(log_start, &found).await?,
    };
    if origin == Origin::Foreign {
        adoption
            .abort_open_transactions(&mut files, &mut found)
            .await?;
    }
    let start = adoption.persist(&files, found, log_start).await?;
    tracing::info!(
        folder = %dir.display(),
        segments = files.len(),
        log_start = start.log_start.get(),
        log_end = start.next_offset.get(),
        "adopted the existing segments"
    );
    Ok(Some(start))
}

/// The size of a legacy message's offset, length, CRC and magic.
const OLD_MESSAGE_HEAD: usize = 17;
/// CRC, magic, attributes, and the lengths of key and value.
const SMALLEST_OLD_MESSAGE: i32 = 14;

/// Whether `head` starts a message with magic 0 or 1. A torn v2 batch may also have a zero there,
/// but then it has either no length or a small leader epoch in place of the CRC.
fn is_old_message(head: &[u8]) -> bool {
    let number_at = |at: usize| {
        let bytes = head.get(at..at + 4)?.try_into().ok()?;
        Some(i32::from_be_bytes(bytes))
    };
    let is_crc = |crc: i32| !(0..=i32::from(u16::MAX)).contains(&crc);
    number_at(8).is_some_and(|size| size >= SMALLEST_OLD_MESSAGE)
        && number_at(12).is_some_and(is_crc)
        && matches!(head.get(16), Some(0 | 1))
}

struct Adoption<'a> {
    storage: &'a Storage,
    id: TopicPartition,
    dir: &'a Path,
    index_interval_bytes: u64,
    origin: Origin,
}

/// The valid part of a scanned log.
struct ScannedLog {
    segments: BTreeMap<Offset, ScannedSegment>,
    next_offset: Offset,
    epochs: Vec<(LeaderEpoch, Offset)>,
    /// Empty for another cluster's log.
    producers: Producers,
    transactions: Scan,
    /// Transaction index summaries, by segment base offset.
    lists: BTreeMap<Offset, Summary>,
}

struct ScannedSegment {
    bytes: u64,
    first_crc: Option<FirstCrc>,
    index: SegmentIndex,
}

impl Adoption<'_> {
    fn path(&self, base: Offset) -> PathBuf {
        self.dir.join(log_file_name(base))
    }

    fn suspect(&self, reason: String) -> LogError {
        LogError::Suspect {
            topic_partition: self.id,
            reason,
        }
    }

    /// Scans the segments in order, up to the first invalid batch.
    async fn read(&self, files: &BTreeMap<Offset, u64>) -> Result<ScannedLog, LogError> {
        let mut found = ScannedLog {
            segments: BTreeMap::new(),
            next_offset: Offset::ZERO,
            epochs: Vec::new(),
            producers: Producers::default(),
            transactions: Scan::default(),
            lists: BTreeMap::new(),
        };
        let last = *files.keys().next_back().expect("there is a segment");
        for (&base, &length) in files {
            if self.origin == Origin::Unacknowledged && base > found.next_offset {
                break; // nothing was ever removed from it, so here something is missing
            }
            if base < found.next_offset {
                let problem = format!(
                    "it begins before offset {}, where the segment before it ends",
                    found.next_offset
                );
                self.reject_corruption(base, problem)?;
                break;
            }
            found.next_offset = base;
            let walked = self.walk(base, length, &mut found).await?;
            let damage = walked.stopped.clone().or_else(|| too_wide(base, &walked));
            found.next_offset = walked.next_offset;
            found.epochs.extend(walked.epochs);
            let whole = ScannedSegment {
                bytes: walked.position,
                first_crc: walked.first_crc,
                index: walked.index,
            };
            found.segments.insert(base, whole);
            let Some(problem) = damage else { continue };
            if base != last {
                self.reject_corruption(base, problem)?;
            } else if self.origin == Origin::Foreign {
                self.reject_hidden_batches(base, walked.position, length, &problem)
                    .await?;
            }
            break;
        }
        Ok(found)
    }

    /// Adds the last epoch of `leader-epoch-checkpoint` if it has no batches, because clients may
    /// have seen it.
    async fn add_last_epoch(&self, found: &mut ScannedLog) -> Result<(), LogError> {
        let path = self.dir.join(EPOCH_CHECKPOINT);
        let text = match self.storage.read_file(&path, LARGEST_EPOCH_FILE).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(LogError::io("read", &path)(error)),
        };
        let last = std::str::from_utf8(&text).ok().and_then(last_epoch_in);
        let read = found.epochs.last().map(|(epoch, _)| *epoch);
        if let Some(last) = last.filter(|last| Some(*last) > read) {
            found.epochs.push((last, found.next_offset));
        }
        Ok(())
    }

    /// The log start offset. The first segment may hold records that Kafka had deleted.
    async fn start_of_foreign(
        &self,
        first: Offset,
        found: &ScannedLog,
    ) -> Result<Offset, LogError> {
        let path = self.dir.join(LOG_START_CHECKPOINT);
        let deleted_below = match read_log_starts(self.storage, &path).await {
            Ok(starts) => starts.into_values().max(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(LogError::io("read", &path)(error)),
        };
        let log_start = deleted_below.map_or(first, |start| start.max(first));
        Ok(log_start.min(found.next_offset))
    }

    async fn walk(
        &self,
        base: Offset,
        length: u64,
        found: &mut ScannedLog,
    ) -> Result<ScanResult, LogError> {
        let path = self.path(base);
        if length > MAX_SEGMENT_BYTES {
            return Err(self.suspect(format!(
                "{} has {length} bytes, more than the {MAX_SEGMENT_BYTES} of the largest segment",
                path.display()
            )));
        }
        let from = ScanStart {
            position: 0,
            next_offset: base,
            epoch: found.epochs.last().map(|(epoch, _)| *epoch),
            // Compaction leaves gaps.
            dense: self.origin == Origin::Unacknowledged,
        };
        let file = self.open(&path, OpenMode::Read).await?;
        let source = Source {
            file: Some(&file),
            rest: &[],
            rest_at: length,
            known: &[],
        };
        let now = unix_millis();
        // Ignore another cluster's producer ids, which would collide with those that this cluster
        // assigns.
        let is_ours = self.origin == Origin::Unacknowledged;
        let note = |header: &BatchHeader, marker: Option<&EndMarker>| {
            if is_ours {
                found.producers.replay_batch(header, marker, now);
            }
            if let Some(aborted) = found.transactions.note(header, marker) {
                found.lists.entry(base).or_default().push(&aborted);
            }
        };
        let interval = self.index_interval_bytes;
        let walked = walk_with(&source, base, interval, from, length, note).await;
        let walked = walked.map_err(LogError::io("read", &path))?;
        close(file, &path).await?;
        Ok(walked)
    }

    async fn open(&self, path: &Path, mode: OpenMode) -> Result<File, LogError> {
        let opened = self.storage.open(path, mode).await;
        opened.map_err(LogError::io("open", path))
    }

    /// Rejects corruption before the end of the log, unless nothing was acknowledged.
    fn reject_corruption(&self, base: Offset, problem: String) -> Result<(), LogError> {
        if self.origin == Origin::Unacknowledged {
            return Ok(());
        }
        let path = self.path(base);
        Err(self.suspect(format!("{} is damaged: {problem}", path.display())))
    }

    /// Rejects a log with a valid batch after the invalid bytes. That is not a torn end, but
    /// corruption or decreasing offsets.
    async fn reject_hidden_batches(
        &self,
        base: Offset,
        position: u64,
        length: u64,
        problem: &str,
    ) -> Result<(), LogError> {
        let path = self.path(base);
        let file = self.open(&path, OpenMode::Read).await?;
        let hidden = find_batch(&file, position..length).await;
        let hidden = hidden.map_err(LogError::io("read", &path))?;
        let head = file.read_at(position, OLD_MESSAGE_HEAD).await;
        let head = head.map_err(LogError::io("read", &path))?;
        close(file, &path).await?;
        if is_old_message(&head) {
            return Err(self.suspect(format!(
                "{} holds messages of the format before Kafka 0.11 from byte {position} on, which this \
                 broker does not read: leave the topic with Kafka and copy its records with a client",
                path.display()
            )));
        }
        match hidden {
            None => Ok(()),
            Some(at) => Err(self.suspect(format!(
                "{} is damaged: {problem}, and there is a whole batch at byte {at}",
                path.display()
            ))),
        }
    }

    /// Truncates invalid data, writes the indexes and fsyncs everything.
    async fn persist(
        &self,
        files: &BTreeMap<Offset, u64>,
        found: ScannedLog,
        log_start: Offset,
    ) -> Result<PartitionStart, LogError> {
        let is_left = |base: &&Offset| !found.segments.contains_key(base);
        self.quarantine(files.keys().filter(is_left)).await?;
        let (active, position) = found
            .segments
            .last_key_value()
            .map(|(base, whole)| (*base, whole.bytes))
            .expect("there is a segment");
        for (&base, whole) in &found.segments {
            self.truncate_and_sync(base, files[&base], whole.bytes)
                .await?;
            let mut index = whole.index.clone();
            if base != active {
                index.close();
            }
            self.write_indexes(base, &index).await?;
            // Another broker may have compacted the segment, which makes its checksums stale.
            self.remove_beside(base, checksums::EXTENSION).await?;
            if !found.lists.contains_key(&base) {
                self.remove_beside(base, LIST_EXTENSION).await?;
            }
        }
        let synced = self.storage.sync_dir(self.dir).await;
        synced.map_err(LogError::io("sync", self.dir))?;
        let mut gaps = Gaps::default();
        if self.origin == Origin::Foreign {
            gaps.allow_anywhere(found.next_offset);
        }
        let closed = found.segments.range(..active);
        let closed = closed.map(|(&base, whole)| ListedSegment {
            base,
            bytes: whole.bytes,
            first_crc: whole.first_crc,
        });
        let segments = closed.collect();
        Ok(PartitionStart {
            applied_sequence: 0,
            segment_base: active,
            position,
            next_offset: found.next_offset,
            log_start,
            high_watermark: match self.origin {
                Origin::Unacknowledged => log_start,
                Origin::Foreign => found.next_offset,
            },
            dropped_tombstones_end: Offset::ZERO,
            block_crc: self.partial_block_crc(active, position).await?,
            epochs: found.epochs,
            producers: found.producers.encode_at(found.next_offset),
            transactions: Checkpointed {
                end: found.transactions.end(),
                lists: found.lists,
            },
            manifest: Some(Manifest {
                segments,
                gaps,
                active_first_crc: found.segments[&active].first_crc,
            }),
            redundancy: Default::default(),
        })
    }

    async fn remove_beside(&self, base: Offset, extension: &str) -> Result<(), LogError> {
        let path = self.path(base).with_extension(extension);
        let removed = self.storage.remove_if_there(&path).await;
        removed.map_err(LogError::io("remove", &path))
    }

    /// Renames segments out of the log instead of deleting them: they may only look unacknowledged
    /// because an old journal directory was restored.
    async fn quarantine(&self, bases: impl Iterator<Item = &Offset>) -> Result<(), LogError> {
        for &base in bases {
            let path = self.path(base);
            let quarantined = self.free_name(&path).await?;
            tracing::warn!(
                path = %quarantined.display(),
                "set aside a segment that no checkpoint or journal mentions"
            );
            let renamed = self.storage.rename(&path, &quarantined).await;
            renamed.map_err(LogError::io("rename", &path))?;
        }
        let synced = self.storage.sync_dir(self.dir).await;
        synced.map_err(LogError::io("sync", self.dir))
    }

    /// An unused name for an excluded segment.
    async fn free_name(&self, path: &Path) -> Result<PathBuf, LogError> {
        let mut quarantined = path.with_extension(format!("log.{QUARANTINE_SUFFIX}"));
        let mut number = 1;
        while self
            .storage
            .exists(&quarantined)
            .await
            .map_err(LogError::io("look for", &quarantined))?
        {
            number += 1;
            quarantined = path.with_extension(format!("log.{QUARANTINE_SUFFIX}-{number}"));
        }
        Ok(quarantined)
    }

    async fn truncate_and_sync(
        &self,
        base: Offset,
        length: u64,
        whole: u64,
    ) -> Result<(), LogError> {
        let path = self.path(base);
        let file = self.open(&path, OpenMode::ReadWrite).await?;
        if whole < length {
            tracing::warn!(
                path = %path.display(),
                from = whole,
                bytes = length - whole,
                "truncated the torn end of a segment"
            );
            let truncated = file.truncate(whole).await;
            truncated.map_err(LogError::io("truncate", &path))?;
        }
        let synced = file.sync_data().await;
        synced.map_err(LogError::io("sync", &path))?;
        close(file, &path).await
    }

    async fn write_indexes(&self, base: Offset, index: &SegmentIndex) -> Result<(), LogError> {
        let files = [
            ("index", index.encode_offsets()),
            ("timeindex", index.encode_times()),
        ];
        for (extension, bytes) in files {
            let path = self.path(base).with_extension(extension);
            let written = self.storage.replace_if_room(&path, &bytes).await;
            written.map_err(LogError::io("write", &path))?;
        }
        Ok(())
    }

    async fn partial_block_crc(&self, base: Offset, position: u64) -> Result<u32, LogError> {
        let begun = usize::try_from(position % BLOCK as u64).expect("less than a block");
        if begun == 0 {
            return Ok(crc32c(&[]));
        }
        let path = self.path(base);
        let file = self.open(&path, OpenMode::Read).await?;
        let read = file.read_at(position - begun as u64, begun).await;
        let crc = crc32c(&read.map_err(LogError::io("read", &path))?);
        close(file, &path).await?;
        Ok(crc)
    }
}

async fn close(file: File, path: &Path) -> Result<(), LogError> {
    file.close().await.map_err(LogError::io("close", path))
}

fn too_wide(base: Offset, walked: &ScanResult) -> Option<String> {
    let last = walked.next_offset.get() - 1;
    (last - base.get() > MAX_RELATIVE_OFFSET)
        .then(|| format!("it holds offset {last}, which exceeds the segment's index range"))
}
