//! A digest of the checkpoints that a clean stop leaves, by which the next start tells whether it has the same.
//!
//! If `journal/` goes back to a copy from earlier in the same run, checkpoints and journals agree with each other, and
//! the newer records in the segments pass for torn writes.

use std::fmt;
use std::path::Path;

use crc32c::crc32c_append;

use crate::log::ShardFile;
use crate::log::checkpoint::format::{HEADER_BYTES, start_checkpoint_path};
use crate::log::paths::JOURNAL_FOLDER;
use crate::runtime::Storage;

/// CRCs of checkpoint headers. A header holds the CRC of its file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CheckpointDigest {
    start: u32,
    shards: u32,
}

impl CheckpointDigest {
    /// A checkpoint that cannot be read counts as missing.
    pub(crate) async fn read(storage: &Storage) -> Self {
        let folder = Path::new(JOURNAL_FOLDER);
        let entries = storage.list(folder).await.unwrap_or_default();
        let mut paths: Vec<_> = entries.iter().map(|it| folder.join(&it.name)).collect();
        paths.retain(|it| matches!(ShardFile::of(it), Some((_, ShardFile::Checkpoint))));
        paths.sort();
        let crc_of = async |paths: Vec<_>| {
            let parts = paths.into_iter().map(|path| (path, 0, HEADER_BYTES));
            let headers = storage.read_parts(parts.collect()).await;
            let headers = headers.into_iter().flatten();
            headers.fold(0, |crc, (header, _)| crc32c_append(crc, &header))
        };
        Self {
            start: crc_of(vec![start_checkpoint_path()]).await,
            shards: crc_of(paths).await,
        }
    }

    /// Whether `other` has no `start.checkpoint`, or is of the same run and a shard's checkpoint differs.
    pub(crate) fn contradicts(self, other: Self) -> bool {
        self != other && [self.start, 0].contains(&other.start)
    }

    /// The inverse of [`fmt::Display`].
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (start, shards) = text.split_once(':')?;
        Some(Self {
            start: u32::from_str_radix(start, 16).ok()?,
            shards: u32::from_str_radix(shards, 16).ok()?,
        })
    }
}

impl fmt::Display for CheckpointDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}:{:08x}", self.start, self.shards)
    }
}
