//! The folder `quarantine`: copies of batches that are about to be cut, and what in it waits for an operator.
//!
//! A folder there is named `<partition>.<unix milliseconds>.<reason>`. The broker reads none of them again. It removes
//! the damaged ones by itself (`aside`), and no others.

use std::io;
use std::path::{Path, PathBuf};

use corelog_protocol::Offset;
use corelog_protocol::record::split_batches;
use corelog_runtime::unix_millis;
use futures_util::future::LocalBoxFuture;

use super::partition::{PartitionLog, folder};
use super::paths::ASIDE_FOLDER;
use super::segments::log_file_name;
use super::{LogError, ReadError, ShardLog};

/// Of one read, and so of one file of a copy, unless a single batch is larger.
const FILE_BYTES: usize = 1 << 20;

/// Why the end of a log was not copied.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("they are more than {0} bytes")]
    TooLarge(u64),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] io::Error),
}

impl PartitionLog {
    /// Copies the batches from the one that holds `from` to the log end into a new folder in `quarantine`, as
    /// segments, and returns its path in the data directory. The copy is durable then. Only between appends.
    ///
    /// After an error the folder is removed if that is possible. A crash may leave a part of the copy.
    #[doc(hidden)]
    pub fn copy_to_quarantine(
        &self,
        from: Offset,
        max_bytes: u64,
    ) -> LocalBoxFuture<'_, Result<PathBuf, CopyError>> {
        Box::pin(self.copy_to_quarantine_unboxed(from, max_bytes))
    }

    async fn copy_to_quarantine_unboxed(
        &self,
        from: Offset,
        max_bytes: u64,
    ) -> Result<PathBuf, CopyError> {
        if self.bytes_from(from) > max_bytes {
            return Err(CopyError::TooLarge(max_bytes));
        }
        let path = self.unused_path_in_quarantine().await?;
        let Err(error) = self.copy_into(&path, from).await else {
            return Ok(path);
        };
        // What stays is a true part of the log, and is shown to the operator like a whole copy.
        let _ = folder::remove_folder(&self.resources.storage, &path, None).await;
        Err(error)
    }

    async fn unused_path_in_quarantine(&self) -> io::Result<PathBuf> {
        let name = self.folder().file_name().unwrap_or_default().display();
        let mut time = unix_millis();
        loop {
            let path = Path::new(ASIDE_FOLDER).join(format!("{name}.{time}.cut"));
            if !self.resources.storage.exists(&path).await? {
                return Ok(path);
            }
            time += 1;
        }
    }

    async fn copy_into(&self, path: &Path, mut from: Offset) -> Result<(), CopyError> {
        let (storage, end) = (&self.resources.storage, self.log_end_offset());
        storage.create_dir_all(path).await?;
        for parent in ["", ASIDE_FOLDER] {
            storage.sync_dir(Path::new(parent)).await?;
        }
        while from.max(self.log_start_offset()) < end {
            // On a full disk retention may move the start meanwhile.
            from = from.max(self.log_start_offset());
            // Held during the write, so that the readers' memory bounds how many partitions copy at a time.
            let read = self.read(from, end, FILE_BYTES).await?;
            let bytes = read.to_bytes();
            let Some(Ok(first)) = split_batches(&bytes).next() else {
                break; // compaction left a gap up to the end
            };
            let file = path.join(log_file_name(first.base_offset()));
            storage.replace_if_room(&file, &bytes).await?;
            from = read.next_offset;
        }
        Ok(())
    }
}

impl ShardLog {
    /// The names of the folders in `quarantine` that may hold the last copy of records, of all shards, in order.
    #[doc(hidden)]
    pub async fn quarantined(&self) -> Result<Vec<String>, LogError> {
        let path = Path::new(ASIDE_FOLDER);
        let entries = match self.resources().storage.list(path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(LogError::io("list", path))?,
        };
        let names = entries.into_iter().filter(|it| it.is_dir).map(|it| it.name);
        Ok(names.filter(|name| waits_for_an_operator(name)).collect())
    }
}

/// The folder `quarantine` of a data directory.
pub fn quarantine_in(data_dir: &Path) -> PathBuf {
    data_dir.join(ASIDE_FOLDER)
}

/// It may hold the last copy of records. False for old metadata, and for what `corelog log repair` has put there:
/// whoever ran that was told of it.
fn waits_for_an_operator(name: &str) -> bool {
    let reason = name.rsplit_once('.').map(|(_, reason)| reason);
    matches!(reason, Some("cut" | "diverged" | "elsewhere"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_may_be_the_last_copy_of_records_waits_for_an_operator() {
        for (name, waits) in [
            ("orders-0.1700000000000.cut", true),
            ("eu.orders-0.1700000000000.diverged", true),
            ("orders-0.1700000000000.elsewhere", true),
            ("orders-0.1700000000000.damaged", false),
            ("eu.1.orders-0-1700000000000", false),
            ("metadata.1700000000000.replaced", false),
        ] {
            assert_eq!(waits_for_an_operator(name), waits, "{name}");
        }
    }
}
