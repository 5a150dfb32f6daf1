//! Opens and recovers the metadata store of a data directory.

use std::path::Path;

use corelog_config::ByteSize;
use corelog_metadata::{BrokerDefaults, cluster_id};
use corelog_runtime::{OpenMode, Storage};

use super::empty::{BOOTSTRAP_ENTRY, single_voter_snapshot};
use super::files::{self, METADATA_DIR, SNAPSHOT};
use super::log_file::LogFile;
use super::snapshot::{self, Snapshot, StoreIdentity};
use super::{EmptyStore, Member, MetadataError, MetadataStore, RaftNodeId, format1};

/// The result of opening the store.
pub(crate) enum Opened {
    Store(Box<MetadataStore>),
    /// This node is not a cluster member.
    Empty(Box<EmptyStore>),
}

/// The contents of the `metadata` directory.
pub(super) struct LoadedStore {
    /// Its `log_state` includes the replayed log.
    pub(super) snapshot: Snapshot,
    pub(super) log: LogFile,
    pub(super) is_format_1: bool,
}

impl MetadataStore {
    /// Opens the store. Format 1 is upgraded to a cluster with `this` as its only member.
    pub(crate) async fn open(
        storage: Storage,
        this: Member,
        defaults: BrokerDefaults,
        snapshot_interval: ByteSize,
    ) -> Result<Opened, MetadataError> {
        files::create_directory(&storage).await?;
        let mut empty = EmptyStore::new(storage.clone(), this, defaults.clone(), snapshot_interval);
        if !storage.exists(Path::new(SNAPSHOT)).await? {
            files::reject_used_directory(&storage).await?;
            return Ok(Opened::Empty(Box::new(empty)));
        }
        // A crashed process may have renamed the snapshot without an fsync of the directory. The
        // rename must be durable before the old log is removed.
        storage.sync_dir(Path::new(METADATA_DIR)).await?;
        let mut found = LoadedStore::read(&storage, this, defaults, OpenMode::ReadWrite).await?;
        let identity = &found.snapshot.identity;
        let named = cluster_id::read(&storage).await?;
        if let Some(expected) = named.id.clone().filter(|id| *id != identity.cluster_id) {
            let found = identity.cluster_id.clone();
            return Err(MetadataError::OtherCluster { expected, found });
        }
        if (identity.broker, identity.folder) != (this.broker, this.directory) {
            let broker = identity.broker;
            return Err(MetadataError::OtherDirectory { broker });
        }
        named.adopt(&storage, &identity.cluster_id).await?;
        files::remove_other_logs(&storage, found.log.number()).await?;
        found.log.finish_recovery().await?;
        if found.is_format_1 {
            format1::rewrite(&storage, &found.snapshot).await?;
        }
        if found.snapshot.log_state.node() == RaftNodeId::NONE {
            found.log.close().await?;
            empty.remember(found.snapshot);
            return Ok(Opened::Empty(Box::new(empty)));
        }
        let store = empty.into_store(found.snapshot, found.log)?;
        Ok(Opened::Store(Box::new(store)))
    }
}

impl LoadedStore {
    /// Read-only. Format 1 is converted in memory.
    pub(super) async fn read(
        storage: &Storage,
        this: Member,
        defaults: BrokerDefaults,
        mode: OpenMode,
    ) -> Result<Self, MetadataError> {
        let bytes = files::read_snapshot(storage).await?;
        let is_format_1 = snapshot::version(&bytes)? == 1;
        let (snapshot, log) = if is_format_1 {
            let (image, file, end) = format1::read(storage, &bytes, defaults, mode).await?;
            let identity = StoreIdentity::of(this, &image.cluster_id);
            let snapshot = single_voter_snapshot(identity, BOOTSTRAP_ENTRY, image, end);
            (snapshot, LogFile::new(file, end))
        } else {
            let mut snapshot = snapshot::decode(&bytes, defaults)?;
            let file = files::open_log(storage, snapshot.log.number, mode).await?;
            let mut log = LogFile::new(file, snapshot.log);
            log.replay(&mut snapshot.log_state).await?;
            (snapshot, log)
        };
        Ok(Self {
            snapshot,
            log,
            is_format_1,
        })
    }
}
