//! The checkpoint file format, described in `broker/docs/journal.md`.
//!
//! `journal/start.checkpoint` holds the generation and every partition's state after the last
//! recovery. `journal/shard-<n>.checkpoint` has the same format and overrides it for one shard's
//! partitions.
//!
//! Versions 3 and 4 have no high watermark. All their records count as committed, unless the broker
//! has replicated partitions.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::{FieldReader, TopicPartition};
use crc32c::crc32c;

use crate::Generation;
use crate::journal::format::MAX_SEQUENCE;
use crate::partition::{Manifest, PartitionStart};
use crate::paths::JOURNAL_FOLDER;
use crate::producers::is_coherent;
use crate::transactions::Checkpointed;

pub const MAGIC: [u8; 4] = *b"CLCP";
pub(crate) const FORMAT_VERSION: u16 = 6;
/// The oldest readable version.
const OLDEST_FORMAT: u16 = 3;
/// Version 4 added transactions; version 5 added high watermarks and dropped tombstones.
const WITH_TRANSACTIONS: u16 = 4;
const WITH_HIGH_WATERMARKS: u16 = 5;
/// Version 6 added segment manifests. Version 5 is written until the cluster's feature level allows
/// it.
const WITH_MANIFESTS: u16 = 6;
/// magic, version, reserved, CRC of what follows, generation, salt, covered sequence, fsynced
/// sequence, count of partitions, count of suspects
pub(crate) const HEADER_BYTES: usize = 52;
/// The reason for a suspect partition is truncated to this many bytes.
pub(crate) const MAX_REASON_BYTES: usize = 1000;
const _: () = assert!(MAX_REASON_BYTES <= u16::MAX as usize);
/// Larger checkpoint files are rejected. At the producer limit, `start.checkpoint` takes 15 MB per
/// shard by default and 151 MB at most.
pub(crate) const MAX_CHECKPOINT_BYTES: u64 = 64 << 30;

/// The path of the checkpoint that recovery writes for all shards.
pub(crate) fn start_checkpoint_path() -> PathBuf {
    Path::new(JOURNAL_FOLDER).join("start.checkpoint")
}

/// The version and generation of a checkpoint in an unsupported format. Both have the same position
/// in every version.
pub fn other_format(bytes: &[u8]) -> Option<(u16, Generation)> {
    header(bytes).filter(|(format, _)| !is_read(*format))
}

/// The version and generation in a checkpoint's header. Does not verify the CRC.
pub(crate) fn header(bytes: &[u8]) -> Option<(u16, Generation)> {
    let mut fields = FieldReader::new(bytes);
    let is_checkpoint = fields.array() == Some(MAGIC);
    let format = fields.u16()?;
    let _reserved = fields.u16()?;
    let _crc = fields.u32()?;
    let generation = Generation {
        number: fields.u64()?,
        salt: fields.u64()?,
    };
    is_checkpoint.then_some((format, generation))
}

/// Whether a checkpoint that names an unsupported version is corrupt instead: it fails its CRC, or
/// is a valid version 5 or 6 checkpoint apart from the version field, which the CRC does not cover.
pub fn has_wrong_format_number(bytes: &[u8]) -> bool {
    let mut fields = FieldReader::new(bytes.get(8..).unwrap_or_default());
    fields.u32() != Some(crc32c(fields.rest()))
        || [WITH_HIGH_WATERMARKS, WITH_MANIFESTS].iter().any(|format| {
            let rest = bytes.get(6..).unwrap_or_default();
            Checkpoint::decode(&[&MAGIC[..], &format.to_le_bytes(), rest].concat()).is_ok()
        })
}

fn is_read(format: u16) -> bool {
    (OLDEST_FORMAT..=FORMAT_VERSION).contains(&format)
}

/// Whether the format of this checkpoint has high watermarks.
pub(crate) fn has_high_watermarks(bytes: &[u8]) -> bool {
    let mut fields = FieldReader::new(bytes);
    fields.array() == Some(MAGIC) && fields.u16() >= Some(WITH_HIGH_WATERMARKS)
}

/// The contents of a checkpoint file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    pub(crate) generation: Generation,
    /// Every group up to this one is in the segments; its journal space may have been reused.
    pub(crate) covered_sequence: u64,
    /// The journal is known to be fsynced up to this group.
    pub(crate) flushed_sequence: u64,
    pub partitions: BTreeMap<TopicPartition, PartitionStart>,
    /// Partitions that must not be opened, with the reason. Only in `start.checkpoint`.
    pub suspects: BTreeMap<TopicPartition, String>,
    /// Whether the format version includes manifests.
    pub(crate) has_manifests: bool,
}

impl Checkpoint {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![0; HEADER_BYTES];
        for (id, start) in &self.partitions {
            id.put(&mut bytes);
            bytes.extend_from_slice(&start.block_crc.to_le_bytes());
            bytes.extend_from_slice(&start.applied_sequence.to_le_bytes());
            bytes.extend_from_slice(&start.segment_base.get().to_le_bytes());
            bytes.extend_from_slice(&start.position.to_le_bytes());
            bytes.extend_from_slice(&start.next_offset.get().to_le_bytes());
            bytes.extend_from_slice(&start.log_start.get().to_le_bytes());
            let epochs = u32::try_from(start.epochs.len()).expect("epochs are few");
            bytes.extend_from_slice(&epochs.to_le_bytes());
            for (epoch, offset) in &start.epochs {
                bytes.extend_from_slice(&epoch.get().to_le_bytes());
                bytes.extend_from_slice(&offset.get().to_le_bytes());
            }
            let length = u32::try_from(start.producers.len()).expect("producers are bounded");
            bytes.extend_from_slice(&length.to_le_bytes());
            bytes.extend_from_slice(&start.producers);
            start.transactions.put(&mut bytes);
            bytes.extend_from_slice(&start.high_watermark.get().to_le_bytes());
            bytes.extend_from_slice(&start.dropped_tombstones_end.get().to_le_bytes());
            if self.has_manifests {
                Manifest::put(start.manifest.as_ref(), &mut bytes);
            }
        }
        for (id, reason) in &self.suspects {
            id.put(&mut bytes);
            let mut length = reason.len().min(MAX_REASON_BYTES);
            while !reason.is_char_boundary(length) {
                length -= 1;
            }
            let reason = &reason.as_bytes()[..length];
            let length = u16::try_from(length).expect("cut to a bound");
            bytes.extend_from_slice(&length.to_le_bytes());
            bytes.extend_from_slice(reason);
        }
        let count = |entries: usize| u32::try_from(entries).expect("partitions are bounded");
        bytes[..4].copy_from_slice(&MAGIC);
        let format = match self.has_manifests {
            true => WITH_MANIFESTS,
            false => WITH_HIGH_WATERMARKS,
        };
        bytes[4..6].copy_from_slice(&format.to_le_bytes());
        bytes[12..20].copy_from_slice(&self.generation.number.to_le_bytes());
        bytes[20..28].copy_from_slice(&self.generation.salt.to_le_bytes());
        bytes[28..36].copy_from_slice(&self.covered_sequence.to_le_bytes());
        bytes[36..44].copy_from_slice(&self.flushed_sequence.to_le_bytes());
        bytes[44..48].copy_from_slice(&count(self.partitions.len()).to_le_bytes());
        bytes[48..52].copy_from_slice(&count(self.suspects.len()).to_le_bytes());
        let crc = crc32c(&bytes[12..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Reads a checkpoint; the error says what is wrong with it.
    pub fn decode(bytes: &[u8]) -> Result<Checkpoint, String> {
        let mut fields = FieldReader::new(bytes);
        let cut = || "cut short".to_owned();
        if fields.array() != Some(MAGIC) {
            return Err("not a checkpoint (its first bytes are wrong)".to_owned());
        }
        let format = fields.u16().ok_or_else(cut)?;
        if !is_read(format) {
            return Err(format!(
                "of format {format}, and {OLDEST_FORMAT} to {FORMAT_VERSION} are read"
            ));
        }
        fields.u16().ok_or_else(cut)?;
        if fields.u32() != Some(crc32c(fields.rest())) {
            return Err("damaged (its checksum is wrong)".to_owned());
        }
        let checkpoint = Checkpoint::decode_body(&mut fields, format).ok_or_else(cut)?;
        if checkpoint.covered_sequence.max(checkpoint.flushed_sequence) > MAX_SEQUENCE {
            return Err("damaged (a journal sequence is out of range)".to_owned());
        }
        Ok(checkpoint)
    }

    fn decode_body(fields: &mut FieldReader<'_>, format: u16) -> Option<Checkpoint> {
        let generation = Generation {
            number: fields.u64()?,
            salt: fields.u64()?,
        };
        let covered_sequence = fields.u64()?;
        let flushed_sequence = fields.u64()?;
        let (partition_count, suspect_count) = (fields.u32()?, fields.u32()?);
        let mut partitions = BTreeMap::new();
        for _ in 0..partition_count {
            let id = TopicPartition::take(fields)?;
            partitions.insert(id, decode_start(fields, format)?);
        }
        let mut suspects = BTreeMap::new();
        for _ in 0..suspect_count {
            let id = TopicPartition::take(fields)?;
            let length = fields.u16()?;
            let reason = fields.bytes(length.into())?;
            suspects.insert(id, String::from_utf8_lossy(reason).into_owned());
        }
        fields.rest().is_empty().then_some(Checkpoint {
            generation,
            covered_sequence,
            flushed_sequence,
            partitions,
            suspects,
            has_manifests: format >= WITH_MANIFESTS,
        })
    }
}

fn decode_start(fields: &mut FieldReader<'_>, format: u16) -> Option<PartitionStart> {
    let block_crc = fields.u32()?;
    let applied_sequence = fields.u64()?;
    let segment_base = fields.offset()?;
    let position = fields.u64()?;
    let next_offset = fields.offset()?;
    let log_start = fields.offset()?;
    let mut epochs = Vec::new();
    for _ in 0..fields.u32()? {
        let epoch = LeaderEpoch::try_from(fields.i32()?).ok()?;
        epochs.push((epoch, fields.offset()?));
    }
    let length = usize::try_from(fields.u32()?).ok()?;
    let producers = fields.bytes(length).filter(|bytes| is_coherent(bytes))?;
    let transactions = match format {
        ..WITH_TRANSACTIONS => Checkpointed::unknown(),
        _ => Checkpointed::take(fields)?,
    };
    let (high_watermark, dropped_tombstones_end) = match format {
        ..WITH_HIGH_WATERMARKS => (next_offset, Offset::ZERO),
        _ => (fields.offset()?, fields.offset()?),
    };
    let manifest = match format {
        ..WITH_MANIFESTS => None,
        _ => Manifest::take(fields)?,
    };
    Some(PartitionStart {
        applied_sequence,
        segment_base,
        position,
        next_offset,
        log_start,
        high_watermark,
        dropped_tombstones_end,
        block_crc,
        epochs,
        producers: Bytes::copy_from_slice(producers),
        transactions,
        manifest,
        redundancy: Default::default(),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::{PartitionIndex, TopicId};

    use super::*;
    use crate::producers::example_producers;
    use crate::transactions::example_transactions;

    fn checkpoint() -> Checkpoint {
        let id = |partition| TopicPartition {
            topic_id: TopicId::from_bytes([7; 16]),
            partition: PartitionIndex::new(partition),
        };
        let start = PartitionStart {
            applied_sequence: 12,
            segment_base: Offset::new(100),
            position: 8191,
            next_offset: Offset::new(190),
            log_start: Offset::new(50),
            high_watermark: Offset::new(170),
            dropped_tombstones_end: Offset::new(80),
            block_crc: 99,
            epochs: vec![
                (LeaderEpoch::new(1), Offset::new(0)),
                (LeaderEpoch::new(4), Offset::new(150)),
            ],
            producers: example_producers(),
            transactions: example_transactions(),
            manifest: Some(Manifest::default()),
            redundancy: Default::default(),
        };
        Checkpoint {
            generation: Generation {
                number: 3,
                salt: 0xabcd,
            },
            covered_sequence: 11,
            flushed_sequence: 12,
            partitions: [(id(0), start.clone()), (id(1), start)].into(),
            suspects: [(id(2), "group 9 is damaged".to_owned())].into(),
            has_manifests: true,
        }
    }

    #[test]
    fn a_checkpoint_comes_back() {
        assert_eq!(Checkpoint::decode(&checkpoint().encode()), Ok(checkpoint()));
    }

    #[test]
    fn a_long_reason_is_truncated_between_two_characters() {
        let mut long = checkpoint();
        let id = *long.suspects.keys().next().unwrap();
        long.suspects
            .insert(id, format!("{}\u{e9}", "x".repeat(999)));
        let read = Checkpoint::decode(&long.encode()).unwrap();
        assert_eq!(read.suspects[&id], "x".repeat(999));
    }

    #[test]
    fn any_damaged_or_missing_byte_is_noticed() {
        let bytes = checkpoint().encode();
        for index in (0..6).chain(8..bytes.len()) {
            let mut damaged = bytes.clone();
            damaged[index] ^= 1;
            assert!(Checkpoint::decode(&damaged).is_err(), "byte {index}");
        }
        for length in 0..bytes.len() {
            assert!(
                Checkpoint::decode(&bytes[..length]).is_err(),
                "length {length}"
            );
        }
    }

    #[test]
    fn a_sequence_that_would_overflow_is_refused_despite_its_checksum() {
        let (mut covered, mut flushed) = (checkpoint(), checkpoint());
        covered.covered_sequence = u64::MAX;
        flushed.flushed_sequence = u64::MAX;
        assert!(Checkpoint::decode(&covered.encode()).is_err());
        assert!(Checkpoint::decode(&flushed.encode()).is_err());
    }
}
