//! The metadata on disk, as one member of the quorum keeps it: a snapshot, and a log of the entries,
//! votes and commits after it. `broker/docs/metadata_log.md` draws both.
//!
//! Invariant: what [`MetadataStore::write`] is given is durable when it returns. It becomes whole blocks
//! that are only ever appended, under one checksum and one sync: a crash can tear the last write, which
//! nobody was told about, and nothing before it. A bad write with a good one behind it is therefore
//! damage, and the store does not open rather than forget what was agreed.
//!
//! A full disk refuses what would need more of it, such as a new topic. What frees room, above all the
//! deletion of a topic, is taken: the log holds space for it behind its end.
//!
//! Ignored on purpose: who decides what is written, and how it reaches other nodes.

mod empty;
mod entry;
mod error;
mod fields;
mod folder;
mod format1;
mod item;
mod ledger;
mod log_file;
mod members;
mod open;
mod recovery;
mod room;
mod snapshot;
mod state;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use corelog_config::ByteSize;
use corelog_metadata::{BrokerDefaults, MetadataImage, MetadataRecord};
use corelog_runtime::Storage;
use futures_util::future::join;

pub(crate) use self::empty::EmptyStore;
pub(crate) use self::entry::{ENTRY_BYTES_MAX, Entry, EntryId, EntryKind, Vote};
pub use self::error::MetadataError;
pub(crate) use self::error::SnapshotError;
pub use self::folder::{SNAPSHOT, SNAPSHOT_MAX_BYTES};
use self::folder::{create_log, log_path, replace_snapshot};
use self::item::Item;
use self::ledger::Ledger;
use self::log_file::{HELD_BYTES, LogFile};
pub use self::members::Member;
pub(crate) use self::members::{Members, NodeNumber};
pub(crate) use self::open::Opened;
pub use self::recovery::StoredCopy;
pub use self::snapshot::Identity as SnapshotOwner;
use self::snapshot::{Identity, LogStart, Snapshot};
pub(crate) use self::state::State;

/// The metadata of this node, open for writing. One per broker, on the metadata thread.
///
/// A call that fails because the disk is full has changed nothing and may be made again. After any other
/// error of the disk, and after a call that was dropped half done, nothing more is written.
pub(crate) struct MetadataStore {
    storage: Storage,
    defaults: BrokerDefaults,
    identity: Identity,
    ledger: Ledger,
    state: State,
    log: LogFile,
    /// The first index that was truncated, until the disk says so too.
    unwritten_cut: Option<u64>,
    snapshot_interval: ByteSize,
    /// The length of the log at which a snapshot is due: later than the interval says when the last
    /// attempt found no room.
    snapshot_at: u64,
    stopped: Option<String>,
}

impl MetadataStore {
    pub(crate) fn node(&self) -> NodeNumber {
        self.ledger.node()
    }

    pub(crate) fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    pub(crate) fn defaults(&self) -> &BrokerDefaults {
        &self.defaults
    }

    pub(crate) fn vote(&self) -> Option<Vote> {
        self.ledger.vote()
    }

    /// The last entry that the snapshot holds; `None` on a node that has joined and was sent nothing yet.
    pub(crate) fn snapshot_id(&self) -> Option<EntryId> {
        self.ledger.snapshot_id()
    }

    /// All entries behind the snapshot, committed or not.
    pub(crate) fn entries(&self) -> &[Entry] {
        self.ledger.entries()
    }

    /// As of the last entry, committed or not.
    pub(crate) fn newest_members(&self) -> &Members {
        let newest = self.entries().iter().rev().find_map(|it| it.kind.members());
        newest.unwrap_or(&self.state.members)
    }

    /// What the committed entries led to at the start, or what was noted or installed since.
    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.state.image)
    }

    /// Takes what more committed entries have led to, for the next snapshot. An older state is ignored.
    pub(crate) fn note_applied(&mut self, state: State) {
        if state.id > self.state.id {
            self.state = state;
        }
    }

    /// Makes all that is given durable with one flush, or none of it. The entries follow each other, and
    /// the first one voids an entry with its index and all behind it.
    ///
    /// What the disk says already is not written again. That includes the commit of an entry that this
    /// node wrote as the only voter, which is committed by being there.
    pub(crate) async fn write(
        &mut self,
        vote: Option<Vote>,
        entries: &[Entry],
        committed: Option<EntryId>,
    ) -> Result<(), MetadataError> {
        self.check_not_stopped()?;
        let news = self.ledger.news(vote, entries, committed)?;
        let cut = self.unwritten_cut.map(Item::Cut);
        let items: Vec<Item> = cut.into_iter().chain(news).collect();
        if items.is_empty() {
            return Ok(());
        }
        self.begin_change();
        // Writes to a file that was removed succeed, and other members would count on them.
        let (path, has_others) = (
            log_path(self.log.number()),
            self.state.members.nodes.len() > 1,
        );
        let is_gone = async { has_others && matches!(self.storage.exists(&path).await, Ok(false)) };
        let written = match join(self.log.write(&items), is_gone).await {
            (Ok(()), true) => {
                let reason = format!("{} has disappeared", path.display());
                Err(std::io::Error::new(std::io::ErrorKind::NotFound, reason))
            }
            (written, _) => written,
        };
        self.end_change(written)?;
        self.unwritten_cut = None;
        for item in items {
            self.ledger
                .take(item)
                .expect("it was checked before it was written");
        }
        Ok(())
    }

    /// Voids the entries behind `after`, durably with the next write.
    pub(crate) fn truncate(&mut self, after: Option<EntryId>) -> Result<(), MetadataError> {
        let from = after.map_or(0, |id| id.index + 1);
        if from < self.ledger.next_index() {
            self.ledger.take(Item::Cut(from))?;
            self.unwritten_cut = Some(from);
        }
        Ok(())
    }

    /// Refuses records for whose effect, or for whose entry, there is no room on this disk.
    pub(crate) async fn check_room(
        &mut self,
        records: &[MetadataRecord],
    ) -> Result<(), MetadataError> {
        self.check_not_stopped()?;
        Ok(room::check(&self.storage, &mut self.log, self.identity.broker, records).await?)
    }

    /// The log has grown by the interval.
    pub(crate) fn wants_snapshot(&self) -> bool {
        self.log.position() >= self.snapshot_at
    }

    /// Replaces the log by a snapshot of [`MetadataStore::state`], which keeps the entries behind that.
    pub(crate) async fn take_snapshot(&mut self) -> Result<(), MetadataError> {
        let taken = self.begin_log(self.state.clone()).await;
        if taken.is_err() {
            self.snapshot_at = self.log.position() + HELD_BYTES;
        }
        taken
    }

    /// Replaces snapshot and log by what another node's [`State::encode`] gave. Entries behind it stay only
    /// if the log holds its very last one.
    pub(crate) async fn install_snapshot(&mut self, bytes: &[u8]) -> Result<State, MetadataError> {
        let state = State::decode(bytes, self.defaults.clone())?;
        if *state.image.cluster_id != *self.cluster_id() {
            return Err(MetadataError::OtherCluster {
                expected: self.cluster_id().to_owned(),
                found: state.image.cluster_id.to_string(),
            });
        }
        self.begin_log(state.clone()).await?;
        Ok(state)
    }

    pub(crate) async fn close(self) -> Result<(), MetadataError> {
        Ok(self.log.close().await?)
    }

    /// Creates the next log and then the snapshot that names it, each durable before the next step.
    async fn begin_log(&mut self, state: State) -> Result<(), MetadataError> {
        self.check_not_stopped()?;
        let ledger = self.ledger.behind(&state)?;
        let start = LogStart::of_empty(self.log.number() + 1);
        let snapshot = Snapshot {
            identity: self.identity.clone(),
            ledger,
            state,
            log: start,
        };
        let bytes = snapshot.encode();
        self.begin_change();
        let begun = async {
            let file = create_log(&self.storage, start.number).await?;
            replace_snapshot(&self.storage, &bytes).await?;
            Ok(file)
        };
        let begun = begun.await;
        let file = match self.end_change(begun) {
            Ok(file) => file,
            Err(error) => {
                if error.is_full() {
                    // No snapshot names it. Should it stay behind, the next one to be begun replaces it.
                    let _ = self.storage.remove_file(&log_path(start.number)).await;
                }
                return Err(error);
            }
        };
        let old = std::mem::replace(&mut self.log, LogFile::new(file, start));
        (self.ledger, self.state) = (snapshot.ledger, snapshot.state);
        self.unwritten_cut = None;
        self.snapshot_at = self.snapshot_interval.get();
        let old_path = log_path(old.number());
        let tidied = async {
            old.close().await?;
            self.storage.remove_file(&old_path).await?;
            self.log.hold_space_if_there_is(0).await
        };
        if let Err(error) = tidied.await {
            tracing::warn!(%error, "the old metadata log may stay until the next start");
        }
        Ok(())
    }

    fn check_not_stopped(&self) -> Result<(), MetadataError> {
        match self.stopped.clone() {
            Some(cause) => Err(MetadataError::Stopped { cause }),
            None => Ok(()),
        }
    }

    /// Stops the store until [`MetadataStore::end_change`], which a future that is dropped never reaches.
    fn begin_change(&mut self) {
        self.stopped = Some("a write was given up before it had ended".to_owned());
    }

    /// After an error the store stays stopped: what the failed write left behind is not known, and a failed
    /// sync must not be tried again. Not if the file system was merely full: then nothing was promised, and
    /// the next write goes over what this one left.
    fn end_change<T>(&mut self, result: std::io::Result<T>) -> Result<T, MetadataError> {
        let result = result.map_err(MetadataError::Io);
        let final_error = result.as_ref().err().filter(|error| !error.is_full());
        self.stopped = final_error.map(ToString::to_string);
        result
    }
}
