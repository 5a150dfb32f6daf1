//! The age of a segment whose records have no timestamp, or only times before 1970.
//!
//! As in Kafka, the time of its last append counts, and the file's modification time keeps that
//! across restarts. Write-outs, trimming and compaction change the file later, so they restore it.

use std::cell::Cell;

use corelog_runtime::Storage;
use futures_util::future::LocalBoxFuture;

use super::Segment;

/// Wall-clock milliseconds, known only for segments that need them.
#[derive(Default)]
#[repr(C)]
pub(crate) struct WriteTimes {
    pub(crate) last_append_ms: Cell<Option<i64>>,
    pub(crate) created_ms: Cell<Option<i64>>,
}

impl Segment {
    /// `None` if the file's times cannot be read.
    pub(crate) async fn last_append_ms(&self, storage: &Storage) -> Option<i64> {
        if self.write_times.last_append_ms.get().is_none() {
            self.load_write_times(storage).await?;
        }
        self.write_times.last_append_ms.get()
    }

    pub(super) fn load_write_times<'a>(
        &'a self,
        storage: &'a Storage,
    ) -> LocalBoxFuture<'a, Option<()>> {
        Box::pin(async move {
            let times = storage.file_times(self.path()).await.ok()?;
            let WriteTimes {
                created_ms,
                last_append_ms,
            } = &self.write_times;
            created_ms.set(Some(times.created_ms));
            last_append_ms.set(last_append_ms.get().or(Some(times.modified_ms)));
            Some(())
        })
    }

    /// Sets the file's modification time to the last append. A failure only delays retention.
    pub(crate) async fn save_last_append(&self, storage: &Storage) {
        if let Some(time) = self.write_times.last_append_ms.get()
            && !self.is_retired()
            && let Err(error) = storage.set_modified(self.path(), time).await
        {
            tracing::debug!(%error, "the segment keeps its later modification time");
        }
    }
}
