//! Backups of partial blocks, which protect against torn writes when the journal cannot: it may be
//! full, or is being replayed.
//!
//! After a checkpoint, a log's partial last block exists only in its segment. A power loss while
//! the block is rewritten with more data could destroy the old bytes. So they are first fsynced to
//! a small file: `journal/shard-<n>.blocks` by a checkpoint, `journal/start.blocks` by recovery. A
//! file is valid only for its generation, and a block only if it matches the checkpoint's CRC.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use corelog_runtime::Storage;
use corelog_types::{FieldReader, TopicPartition};
use crc32c::crc32c;

use crate::paths::JOURNAL_FOLDER;
use crate::{Generation, RecoveryError};

pub const MAGIC: [u8; 4] = *b"CLBB";
const LARGEST_FILE: u64 = 1 << 30;

pub(crate) type PartialBlocks = BTreeMap<TopicPartition, Vec<u8>>;

/// The file in which recovery saves blocks.
pub(crate) fn path() -> PathBuf {
    Path::new(JOURNAL_FOLDER).join("start.blocks")
}

/// Reads saved blocks. Returns none if the file is missing or from another generation.
pub(crate) async fn load(
    storage: &Storage,
    path: &Path,
    generation: Generation,
) -> Result<PartialBlocks, RecoveryError> {
    match storage.read_file(path, LARGEST_FILE).await {
        Ok(bytes) => Ok(decode(&bytes, generation)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(PartialBlocks::new()),
        Err(error) => Err(RecoveryError::io("read", path)(error)),
    }
}

/// magic, CRC of the rest, generation, salt; then per block: topic id, partition, length, bytes.
pub fn encode(generation: Generation, blocks: &PartialBlocks) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&generation.number.to_le_bytes());
    bytes.extend_from_slice(&generation.salt.to_le_bytes());
    for (id, block) in blocks {
        id.put(&mut bytes);
        let length = u16::try_from(block.len()).expect("less than a block");
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(block);
    }
    let crc = crc32c(&bytes[8..]);
    bytes[4..8].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Returns no blocks unless the file is intact and from `generation`. It is replaced atomically, so
/// a crash cannot leave a needed file torn.
fn decode(bytes: &[u8], generation: Generation) -> PartialBlocks {
    match read(bytes) {
        Some((found, blocks)) if found == generation => blocks,
        _ => PartialBlocks::new(),
    }
}

/// The blocks of a whole file, and the generation they were saved for.
pub fn read(bytes: &[u8]) -> Option<(Generation, PartialBlocks)> {
    let mut fields = FieldReader::new(bytes.strip_prefix(&MAGIC)?);
    if fields.u32()? != crc32c(fields.rest()) {
        return None;
    }
    let found = Generation {
        number: fields.u64()?,
        salt: fields.u64()?,
    };
    let mut blocks = PartialBlocks::new();
    while !fields.rest().is_empty() {
        let id = TopicPartition::take(&mut fields)?;
        let length = fields.u16()?;
        blocks.insert(id, fields.bytes(length.into())?.to_vec());
    }
    Some((found, blocks))
}

#[cfg(test)]
mod tests {
    use corelog_protocol::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn blocks_come_back_only_for_the_generation_they_were_saved_for() {
        let generation = Generation {
            number: 4,
            salt: 77,
        };
        let id = TopicPartition {
            topic_id: TopicId::from_bytes([3; 16]),
            partition: PartitionIndex::new(2),
        };
        let blocks = PartialBlocks::from([(id, b"old bytes".to_vec())]);
        let bytes = encode(generation, &blocks);
        assert_eq!(decode(&bytes, generation), blocks);
        assert!(
            decode(
                &bytes,
                Generation {
                    number: 5,
                    ..generation
                }
            )
            .is_empty()
        );
        let mut damaged = bytes;
        damaged[30] ^= 1;
        assert!(decode(&damaged, generation).is_empty());
    }
}
