//! A digest of the checkpoints that a clean stop leaves, by which the next start tells whether it has the same.
//!
//! If `journal/` goes back to a copy from earlier in the same run, checkpoints and journals agree with each other, and
//! the newer records in the segments pass for torn writes.

use std::fmt;
use std::path::Path;

use corelog_runtime::Storage;
use futures_util::future::LocalBoxFuture;

use crc32c::crc32c_append;

use crate::ShardFile;
use crate::checkpoint::format::{HEADER_BYTES, header, start_checkpoint_path};
use crate::paths::JOURNAL_FOLDER;

/// Of the headers of all checkpoints. A header holds the CRC of its file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CheckpointDigest {
    /// The newest that a header names; 0 if none does.
    generation: u64,
    crc: u32,
}

impl CheckpointDigest {
    /// A checkpoint that cannot be read counts as missing.
    pub fn read(storage: &Storage) -> LocalBoxFuture<'_, Self> {
        Box::pin(async move {
            let folder = Path::new(JOURNAL_FOLDER);
            let entries = storage.list(folder).await.unwrap_or_default();
            let mut paths: Vec<_> = entries.iter().map(|it| folder.join(&it.name)).collect();
            paths.retain(|it| matches!(ShardFile::of(it), Some((_, ShardFile::Checkpoint))));
            paths.sort();
            let (mut generation, mut crc) = (0, 0);
            for paths in [vec![start_checkpoint_path()], paths] {
                let parts = paths.into_iter().map(|path| (path, 0, HEADER_BYTES));
                for (bytes, _) in storage
                    .read_parts(parts.collect())
                    .await
                    .into_iter()
                    .flatten()
                {
                    generation = generation.max(header(&bytes).map_or(0, |(_, it)| it.number));
                    crc = crc32c_append(crc, &bytes);
                }
            }
            Self { generation, crc }
        })
    }

    /// Whether the checkpoints have changed, and no later start is known to have done that.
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
