//! A shard's storage: its log, the log's buffer pool, and the data directory.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use corelog_log::ShardLog;
use corelog_runtime::BufferPool;

use crate::repair::quarantine::QuarantineListing;

pub(super) struct ShardStorage {
    log: ShardLog,
    pool: BufferPool,
    data_dir: PathBuf,
    quarantine: Rc<QuarantineListing>,
}

impl ShardStorage {
    pub(super) fn new(log: ShardLog, pool: BufferPool, data_dir: PathBuf) -> Self {
        Self {
            log,
            pool,
            data_dir,
            quarantine: Rc::default(),
        }
    }

    #[inline]
    pub(super) fn log(&self) -> &ShardLog {
        &self.log
    }

    pub(super) fn pool(&self) -> &BufferPool {
        &self.pool
    }

    pub(super) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// The listing as of the last refresh.
    pub(super) fn quarantine(&self) -> &QuarantineListing {
        &self.quarantine
    }

    pub(super) async fn refresh_quarantine(&self) {
        self.quarantine.refresh(&self.log).await;
    }
}
