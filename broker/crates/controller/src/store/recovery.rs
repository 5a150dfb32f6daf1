//! Offline recovery from a permanently lost quorum: one copy becomes a single-node cluster, and the
//! others join it as new nodes. Each step writes one snapshot.
//!
//! The lost voters may have committed entries that no surviving copy has, and brokers and clients
//! may have acted on them. So every counter skips ahead, past any value that those entries can have
//! used.

use corelog_metadata::{BrokerDefaults, MetadataImage, MetadataRecord, RECOVERY_EPOCH_GAP};
use corelog_protocol::{BrokerId, LeaderEpoch, ProducerId};
use corelog_runtime::{OpenMode, Storage};
use futures_util::future::LocalBoxFuture;

use super::empty::{single_voter_snapshot, write_with_empty_log};
use super::log_state::RaftLogState;
use super::open::LoadedStore;
use super::snapshot::{LogStart, Snapshot, StoreIdentity};
use super::{EntryId, Member, MetadataError, RaftNodeId, State};

/// Added to terms, indexes, node numbers, metadata offsets (and so broker epochs) and producer ids.
pub(super) const RECOVERY_GAP: u32 = 1_000_000_000;

impl RaftNodeId {
    /// How many times the cluster had been recovered when this number was assigned.
    pub(crate) fn quorum_recovery_count(self) -> u64 {
        self.0 / u64::from(RECOVERY_GAP)
    }
}

/// The metadata of a stopped broker's data directory.
pub struct OfflineStore {
    this: Member,
    identity: StoreIdentity,
    log_number: u64,
    term: u64,
    node: RaftNodeId,
    committed: State,
    last: State,
}

impl OfflineStore {
    /// Read-only. Accepts metadata copied from another data directory.
    #[inline(never)]
    pub fn read(
        storage: &Storage,
        this: Member,
    ) -> LocalBoxFuture<'_, Result<Self, MetadataError>> {
        Box::pin(async move {
            let found =
                LoadedStore::read(storage, this, BrokerDefaults::default(), OpenMode::Read).await?;
            found.log.close().await?;
            let Snapshot {
                identity,
                log_state,
                mut state,
                log,
            } = found.snapshot;
            let (known, open) = log_state
                .entries()
                .split_at(log_state.committed_entries().len());
            known.iter().try_for_each(|entry| state.apply(entry))?;
            let committed = state.clone();
            open.iter().try_for_each(|entry| state.apply(entry))?;
            let terms = [
                log_state.vote().map(|it| it.term),
                state.id.map(|it| it.term),
            ];
            Ok(Self {
                this,
                identity,
                log_number: log.number,
                term: terms.into_iter().flatten().max().unwrap_or(0),
                node: log_state.node(),
                committed,
                last: state,
            })
        })
    }

    pub fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    /// The broker from which this metadata was copied; `None` if it belongs to this data directory.
    pub fn copied_from(&self) -> Option<BrokerId> {
        let own = (self.this.broker, self.this.directory);
        ((self.identity.broker, self.identity.folder) != own).then_some(self.identity.broker)
    }

    /// `None` if it waits to join.
    pub fn node(&self) -> Option<RaftNodeId> {
        (self.node != RaftNodeId::NONE).then_some(self.node)
    }

    /// As of the last entry that is known here to be committed.
    pub fn committed(&self) -> &State {
        &self.committed
    }

    /// As of the last entry.
    pub fn last(&self) -> &State {
        &self.last
    }

    /// Makes this node the only member. Keeps all its entries, since the lost voters may have
    /// committed any of them.
    #[inline(never)]
    pub fn force_single_voter(
        self,
        storage: &Storage,
    ) -> LocalBoxFuture<'_, Result<(), MetadataError>> {
        Box::pin(self.lead_alone_unboxed(storage))
    }

    async fn lead_alone_unboxed(self, storage: &Storage) -> Result<(), MetadataError> {
        let gap = u64::from(RECOVERY_GAP);
        let id = EntryId {
            term: self.term + gap,
            leader: RaftNodeId(self.last.members.next_number.0 + gap),
            index: self.last.id.map_or(0, |id| id.index) + gap,
        };
        let identity = StoreIdentity::of(self.this, self.cluster_id());
        let image = with_recovery_gap(&self.last.image)?;
        let snapshot = single_voter_snapshot(identity, id, image, self.next_log());
        replace(storage, &snapshot).await
    }

    /// Ends the membership, so that the next startup joins as a new node. Keeps the committed image
    /// until then, because journal replay needs the topics.
    #[inline(never)]
    pub fn leave(self, storage: &Storage) -> LocalBoxFuture<'_, Result<(), MetadataError>> {
        Box::pin(self.leave_unboxed(storage))
    }

    async fn leave_unboxed(self, storage: &Storage) -> Result<(), MetadataError> {
        let snapshot = Snapshot {
            identity: StoreIdentity {
                copy: self.this.draw_id_to_rejoin(),
                ..StoreIdentity::of(self.this, self.cluster_id())
            },
            log_state: RaftLogState::new(RaftNodeId::NONE, &self.committed),
            log: self.next_log(),
            state: self.committed,
        };
        replace(storage, &snapshot).await
    }

    fn next_log(&self) -> LogStart {
        LogStart::of_empty(self.log_number + 1)
    }
}

async fn replace(storage: &Storage, snapshot: &Snapshot) -> Result<(), MetadataError> {
    let mut log = write_with_empty_log(storage, snapshot).await?;
    log.preallocate(0).await?;
    Ok(log.close().await?)
}

fn with_recovery_gap(image: &MetadataImage) -> Result<MetadataImage, MetadataError> {
    let mut records = image.to_records();
    for record in &mut records {
        let MetadataRecord::TopicCreated { partitions, .. } = record else {
            continue;
        };
        for partition in partitions {
            let leader_epoch = partition
                .leader_epoch
                .get()
                .saturating_add(RECOVERY_EPOCH_GAP);
            partition.leader_epoch = LeaderEpoch::new(leader_epoch);
            partition.partition_epoch =
                partition.partition_epoch.saturating_add(RECOVERY_EPOCH_GAP);
            // The logs may have grown since this copy of the metadata.
            partition.log_reports.clear();
            // A lost change may have moved the partition back to a released broker.
            partition.released.clear();
        }
    }
    // This copy may have been recovered before. If producers got those ids again, the logs would
    // take their records for duplicates. So their gap is random, and far below `RANDOM_STARTS`.
    let gap = i64::from(RECOVERY_GAP) + (corelog_runtime::random_u64() % (1 << 36)).cast_signed();
    let next = ProducerId::new(image.next_producer_id.get() + gap);
    records.push(MetadataRecord::ProducerIdsAllocated { next });
    let offset = image.offset + i64::from(RECOVERY_GAP);
    let epoch = image.epoch.saturating_add(RECOVERY_EPOCH_GAP);
    let image = MetadataImage::from_records(offset, epoch, &records, BrokerDefaults::default())?;
    Ok(image)
}
