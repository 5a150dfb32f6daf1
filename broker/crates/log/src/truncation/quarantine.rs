//! Copies batches to the `quarantine` directory, for the operator, before they are truncated.

use std::io;
use std::path::{Path, PathBuf};

use corelog_protocol::Offset;
use corelog_protocol::record::split_batches;
use corelog_runtime::unix_millis;
use futures_util::future::LocalBoxFuture;

use crate::ReadError;
use crate::partition::{PartitionLog, directory};
use crate::paths::{QUARANTINE_DIR, quarantine_stem};
use crate::segments::log_file_name;

/// The size of one read, and so of one file of the copy, unless a single batch is larger.
const FILE_BYTES: usize = 1 << 20;

/// Why the end of a log was not copied.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("the records to copy to quarantine exceed the limit of {0} bytes")]
    TooLarge(u64),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] io::Error),
}

impl PartitionLog {
    /// Durably copies the batches from the one containing `from` to the log end into a new
    /// directory in `quarantine`, as segments. Returns its path within the data directory. No
    /// append may be running.
    ///
    /// After an error the directory is removed if possible. A crash may leave a partial copy.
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
        // If this fails, the partial copy is still valid data and is reported like a complete one.
        let _ = directory::remove_partition_dir(&self.resources.storage, &path, None).await;
        Err(error)
    }

    async fn unused_path_in_quarantine(&self) -> io::Result<PathBuf> {
        let name = quarantine_stem(&self.dir().file_name().unwrap_or_default().to_string_lossy());
        let mut time = unix_millis();
        loop {
            let path = Path::new(QUARANTINE_DIR).join(format!("{name}.{time}.cut"));
            if !self.resources.storage.exists(&path).await? {
                return Ok(path);
            }
            time += 1;
        }
    }

    async fn copy_into(&self, path: &Path, mut from: Offset) -> Result<(), CopyError> {
        let (storage, end) = (&self.resources.storage, self.log_end_offset());
        storage.create_dir_all(path).await?;
        for parent in ["", QUARANTINE_DIR] {
            storage.sync_dir(Path::new(parent)).await?;
        }
        while from.max(self.log_start_offset()) < end {
            // On a full disk retention may move the start meanwhile.
            from = from.max(self.log_start_offset());
            // Held during the write, so that fetch memory limits how many partitions copy at once.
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
