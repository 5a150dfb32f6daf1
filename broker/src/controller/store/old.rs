//! The store as a broker without a metadata thread uses it: a sole voter that writes its own entries.

use std::sync::Arc;

use corelog_protocol::BrokerId;

use super::{Entry, EntryId, EntryKind, Member, MetadataError, Opened};
use crate::config::ByteSize;
use crate::metadata::{
    BrokerDefaults, BrokerRegistration, DirectoryId, MetadataImage, MetadataRecord,
};
use crate::runtime::Storage;

/// How this broker shows itself to the cluster when it starts.
#[derive(Clone, Debug)]
pub(crate) struct BrokerStart {
    pub id: BrokerId,
    pub host: String,
    pub port: u16,
    pub shards: u16,
}

pub(crate) struct MetadataStore(super::MetadataStore);

impl MetadataStore {
    pub(crate) async fn open(
        storage: Storage,
        cluster_id: &str,
        defaults: BrokerDefaults,
        snapshot_interval: ByteSize,
    ) -> Result<Self, MetadataError> {
        let this = Member {
            broker: BrokerId::new(1),
            directory: DirectoryId::from_bytes([1; 16]),
            wants_vote: true,
        };
        match super::MetadataStore::open(storage, this, defaults, snapshot_interval).await? {
            Opened::Store(store) => Ok(Self(*store)),
            Opened::Empty(empty) => empty.found(cluster_id).await.map(Self),
        }
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.0.image()
    }

    /// Takes over as controller and registers this broker: the leader epoch of everything it leads
    /// rises durably, before anything is appended.
    pub(crate) async fn start_broker(
        &mut self,
        broker: BrokerStart,
    ) -> Result<Arc<MetadataImage>, MetadataError> {
        let started = MetadataRecord::ControllerStarted {
            epoch: self.image().epoch.saturating_add(1),
        };
        let registered = MetadataRecord::BrokerRegistered(BrokerRegistration {
            broker_epoch: self.image().offset + 2,
            ..BrokerRegistration::new(broker.id, &broker.host, broker.port, broker.shards)
        });
        self.append(&[started, registered]).await
    }

    pub(crate) async fn append(
        &mut self,
        records: &[MetadataRecord],
    ) -> Result<Arc<MetadataImage>, MetadataError> {
        let store = &mut self.0;
        let mut state = store.state().clone();
        let last = state.id.expect("a founder has a snapshot");
        let id = EntryId {
            index: last.index + 1,
            ..last
        };
        let kind = EntryKind::records(state.image.offset + 1, records)?;
        let entry = Entry { id, kind };
        state.apply(&entry)?;
        store.check_room(records).await?;
        store.write(None, &[entry], Some(id)).await?;
        store.note_applied(state);
        if store.wants_snapshot()
            && let Err(error) = store.take_snapshot().await
        {
            tracing::error!(%error, "could not take a snapshot of the metadata");
        }
        Ok(store.image())
    }

    pub(crate) async fn close(self) -> Result<(), MetadataError> {
        self.0.close().await
    }
}
