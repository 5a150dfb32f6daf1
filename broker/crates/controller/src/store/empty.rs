//! The metadata store of a node that is not a cluster member. Bootstrapping and joining each write
//! one snapshot.

use std::sync::Arc;

use corelog_config::ByteSize;
use corelog_metadata::{
    BALANCE_LEVEL, BrokerDefaults, DirectoryId, FIRST_LEVEL, MetadataImage, MetadataRecord,
    cluster_id,
};
use corelog_runtime::Storage;

use super::files::{create_log, quarantine, remove_other_logs, replace_snapshot};
use super::item::Item;
use super::log_file::LogFile;
use super::log_state::RaftLogState;
use super::snapshot::{LogStart, Snapshot, StoreIdentity};
use super::{EntryId, Member, Members, MetadataError, MetadataStore, RaftNodeId, State, Vote};

/// The entry id of a new cluster's first snapshot. No log contains it, so every joining node is
/// sent a snapshot.
pub(super) const BOOTSTRAP_ENTRY: EntryId = EntryId {
    term: 1,
    leader: RaftNodeId::FIRST,
    index: 1,
};

/// A new data directory, one reset by `corelog cluster recover --join`, or one whose metadata is
/// being discarded.
pub(crate) struct EmptyStore {
    storage: Storage,
    this: Member,
    defaults: BrokerDefaults,
    snapshot_interval: ByteSize,
    /// The snapshot left from an earlier membership.
    former: Option<Snapshot>,
    /// The directory id to join under.
    copy: DirectoryId,
    /// The `metadata` directory holds unusable files to replace.
    is_replacement: bool,
}

impl EmptyStore {
    pub(super) fn new(
        storage: Storage,
        this: Member,
        defaults: BrokerDefaults,
        snapshot_interval: ByteSize,
    ) -> Self {
        Self {
            storage,
            this,
            defaults,
            snapshot_interval,
            former: None,
            copy: this.directory,
            is_replacement: false,
        }
    }

    /// Replaces unusable metadata. The old files are quarantined only when the node joins.
    pub(crate) fn replacing(
        storage: Storage,
        this: Member,
        defaults: BrokerDefaults,
        snapshot_interval: ByteSize,
    ) -> Self {
        Self {
            copy: this.draw_id_to_rejoin(),
            is_replacement: true,
            ..Self::new(storage, this, defaults, snapshot_interval)
        }
    }

    /// A replacement must not bootstrap a cluster.
    pub(crate) fn is_replacement(&self) -> bool {
        self.is_replacement
    }

    pub(super) fn remember(&mut self, former: Snapshot) {
        self.copy = former.identity.copy;
        self.former = Some(former);
    }

    /// The cluster whose partitions this data directory holds. The node may only rejoin that
    /// cluster.
    pub(crate) fn former_cluster(&self) -> Option<&str> {
        Some(&self.former.as_ref()?.identity.cluster_id)
    }

    /// The directory id to join under. A former member uses a fresh one, so that its old node
    /// number is not given to an empty log.
    pub(crate) fn directory(&self) -> DirectoryId {
        self.copy
    }

    /// Generates a new [id](Self::directory), because the cluster already has a member with the
    /// current one.
    pub(crate) fn regenerate_directory_id(&mut self) {
        self.copy = self.this.draw_id_to_rejoin();
    }

    /// Bootstraps a cluster with this node as sole voter. All listed nodes must support feature
    /// level `level`.
    pub(crate) async fn found(
        self,
        cluster_id: &str,
        level: u16,
    ) -> Result<MetadataStore, MetadataError> {
        assert!(!self.is_replacement, "its partitions are another cluster's");
        if let Some(cluster_id) = self.former_cluster().map(str::to_owned) {
            return Err(MetadataError::MustJoin { cluster_id });
        }
        let formed = MetadataRecord::ClusterFormed {
            cluster_id: cluster_id.to_owned(),
        };
        let raised = (level > FIRST_LEVEL).then_some(MetadataRecord::FeatureLevelRaised { level });
        let balanced = (level >= BALANCE_LEVEL).then_some(MetadataRecord::BalancedByDefault);
        let image = MetadataImage::empty(self.defaults.clone())
            .apply([&formed].into_iter().chain(&raised).chain(&balanced))?;
        let identity = StoreIdentity::of(self.this, cluster_id);
        let snapshot =
            single_voter_snapshot(identity, BOOTSTRAP_ENTRY, image, LogStart::of_empty(1));
        self.begin(snapshot).await
    }

    /// Persists the node number that the cluster assigned, with an empty log. A former member keeps
    /// its image until it receives a snapshot, because its journals must not reference unknown
    /// topics.
    pub(crate) async fn join(
        mut self,
        cluster_id: &str,
        node: RaftNodeId,
    ) -> Result<MetadataStore, MetadataError> {
        let (mut identity, image, log_number) = match self.former.take() {
            Some(former) => (former.identity, former.state.image, former.log.number + 1),
            None => {
                let image = MetadataImage::empty(self.defaults.clone());
                (StoreIdentity::of(self.this, cluster_id), Arc::new(image), 1)
            }
        };
        if identity.cluster_id != cluster_id {
            let cluster_id = identity.cluster_id;
            return Err(MetadataError::MustJoin { cluster_id });
        }
        identity.copy = self.copy;
        if self.is_replacement {
            quarantine(&self.storage).await?;
        }
        let log = LogStart::of_empty(log_number);
        self.begin(learner_snapshot(identity, node, image, log))
            .await
    }

    async fn begin(self, snapshot: Snapshot) -> Result<MetadataStore, MetadataError> {
        let mut log = write_with_empty_log(&self.storage, &snapshot).await?;
        // Must follow the snapshot: startup takes an adopted cluster id as proof of membership.
        let named = cluster_id::read(&self.storage).await?;
        named
            .adopt(&self.storage, &snapshot.identity.cluster_id)
            .await?;
        log.preallocate(0).await?;
        self.into_store(snapshot, log)
    }

    pub(super) fn into_store(
        self,
        snapshot: Snapshot,
        log: LogFile,
    ) -> Result<MetadataStore, MetadataError> {
        let mut state = snapshot.state;
        for entry in snapshot.log_state.committed_entries() {
            state.apply(entry)?;
        }
        Ok(MetadataStore {
            storage: self.storage,
            defaults: self.defaults,
            identity: snapshot.identity,
            log_state: snapshot.log_state,
            state,
            log,
            pending_truncation: None,
            snapshot_interval: self.snapshot_interval,
            snapshot_from: 0,
            snapshot_bytes: 0,
            stopped: None,
        })
    }
}

impl StoreIdentity {
    pub(super) fn of(this: Member, cluster_id: &str) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            broker: this.broker,
            folder: this.directory,
            copy: this.directory,
        }
    }
}

/// The snapshot of a single-node cluster whose node has already won the term of `id`.
pub(super) fn single_voter_snapshot(
    identity: StoreIdentity,
    id: EntryId,
    image: MetadataImage,
    log: LogStart,
) -> Snapshot {
    let member = Member {
        broker: identity.broker,
        directory: identity.copy,
        wants_vote: true,
    };
    let state = State {
        id: Some(id),
        members_id: Some(id),
        members: Members::alone(id.leader, member),
        image: Arc::new(image),
    };
    let vote = Vote {
        term: id.term,
        node: id.leader,
        is_committed: true,
    };
    let mut log_state = RaftLogState::new(id.leader, &state);
    log_state.take(Item::Vote(vote)).expect("any vote is taken");
    Snapshot {
        identity,
        log_state,
        state,
        log,
    }
}

/// The snapshot of a node that has neither voted nor received any entry.
pub(super) fn learner_snapshot(
    identity: StoreIdentity,
    node: RaftNodeId,
    image: Arc<MetadataImage>,
    log: LogStart,
) -> Snapshot {
    let state = State::without_members(image);
    Snapshot {
        identity,
        log_state: RaftLogState::new(node, &state),
        state,
        log,
    }
}

/// Replaces the directory's contents with `snapshot` and an empty log.
pub(super) async fn write_with_empty_log(
    storage: &Storage,
    snapshot: &Snapshot,
) -> Result<LogFile, MetadataError> {
    let file = create_log(storage, snapshot.log.number).await?;
    replace_snapshot(storage, &snapshot.encode()).await?;
    remove_other_logs(storage, snapshot.log.number).await?;
    Ok(LogFile::new(file, snapshot.log))
}
