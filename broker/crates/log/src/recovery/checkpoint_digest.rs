//! A digest of the checkpoints at a clean shutdown, which lets the next startup detect a rollback.
//!
//! If `journal/` is restored from a copy taken earlier in the same run, its checkpoints and
//! journals are consistent, and newer records in the segments would be discarded as torn writes.

use std::fmt;
use std::io;
use std::path::Path;

use corelog_collections::DynSort;
use corelog_runtime::Storage;
use crc32c::crc32c_append;
use futures_util::future::LocalBoxFuture;

use crate::checkpoint::format::{HEADER_BYTES, header, start_checkpoint_path};
use crate::paths::JOURNAL_FOLDER;
use crate::{RecoveryError, ShardFile};

/// A digest of all checkpoint headers, each of which contains its file's CRC.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CheckpointDigest {
    /// The highest generation in any header, or 0.
    generation: u64,
    crc: u32,
}

impl CheckpointDigest {
    /// A missing checkpoint is left out, and one that cannot be read is an error.
    pub fn read(storage: &Storage) -> LocalBoxFuture<'_, Result<Self, RecoveryError>> {
        Box::pin(async move {
            let dir = Path::new(JOURNAL_FOLDER);
            let entries = match storage.list(dir).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
                listed => listed.map_err(RecoveryError::io("list", dir))?,
            };
            let mut paths: Vec<_> = entries.iter().map(|it| dir.join(&it.name)).collect();
            paths.retain(|it| matches!(ShardFile::of(it), Some((_, ShardFile::Checkpoint))));
            paths.dyn_sort();
            let (mut generation, mut crc) = (0, 0);
            for paths in [vec![start_checkpoint_path()], paths] {
                let parts = paths.iter().map(|path| (path.clone(), 0, HEADER_BYTES));
                for (path, read) in paths.iter().zip(storage.read_parts(parts.collect()).await) {
                    let (bytes, _) = match read {
                        Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                        read => read.map_err(RecoveryError::io("read", path))?,
                    };
                    generation = generation.max(header(&bytes).map_or(0, |(_, it)| it.number));
                    crc = crc32c_append(crc, &bytes);
                }
            }
            Ok(Self { generation, crc })
        })
    }

    /// Whether the digests differ, and a later generation does not explain it.
    pub fn contradicts(self, other: Self) -> bool {
        self != other && !(1..other.generation).contains(&self.generation)
    }

    /// The inverse of [`fmt::Display`].
    pub fn parse(text: &str) -> Option<Self> {
        let (generation, crc) = text.split_once(':')?;
        Some(Self {
            generation: u64::from_str_radix(generation, 16).ok()?,
            crc: u32::from_str_radix(crc, 16).ok()?,
        })
    }
}

impl fmt::Display for CheckpointDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}:{:08x}", self.generation, self.crc)
    }
}
