//! openraft's state machine: applies committed entries and publishes the resulting image.
//!
//! Invariants: the applied index only grows, and an applied entry is never undone. A state is
//! published only once its commit is durable locally, because after a power failure the metadata
//! must know every topic in the journals. A sole voter needs no extra write for that.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use corelog_collections::InsertAll;
use corelog_metadata::MetadataImage;
use corelog_runtime::Notify;
use futures_util::{Stream, StreamExt};
use openraft::RaftSnapshotBuilder;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::SnapshotMetaOf;

use super::disk::Disk;
use super::types::{self, RaftId, RaftMembers, RaftSnapshot, Types};
use crate::canary::{Canary, is_planted};
use crate::observer::{self, ObservedEvent};
use crate::store::{Entry, EntryKind, MetadataError, State};

/// Clones share the same state machine.
#[derive(Clone)]
pub(super) struct Machine(Rc<Inner>);

struct Inner {
    disk: Rc<Disk>,
    published: RefCell<Rc<State>>,
    /// This node's last proposal, and the image built to validate it.
    cached_proposal: RefCell<Option<(EntryKind, Arc<MetadataImage>)>>,
    state_changed: Rc<Notify>,
}

impl Machine {
    /// `state_changed` is notified whenever a state is published.
    pub(super) fn new(disk: Rc<Disk>, state: State, state_changed: Rc<Notify>) -> Self {
        Self(Rc::new(Inner {
            disk,
            published: RefCell::new(Rc::new(state)),
            cached_proposal: RefCell::new(None),
            state_changed,
        }))
    }

    pub(super) fn published(&self) -> Rc<State> {
        Rc::clone(&self.0.published.borrow())
    }

    /// Avoids applying `records` twice if they become the next entry.
    pub(super) fn cache_proposal(&self, records: EntryKind, image: Arc<MetadataImage>) {
        self.0.cached_proposal.replace(Some((records, image)));
    }

    fn step(&self, state: &mut State, entry: &Entry) -> Result<(), MetadataError> {
        let next = state.id.map_or(0, |id| id.index + 1);
        assert_eq!(entry.id.index, next, "entries are applied in order, once");
        assert!(Some(entry.id) > state.id, "terms never fall");
        match self.0.cached_proposal.take() {
            Some((records, image)) if records == entry.kind => {
                (state.id, state.image) = (Some(entry.id), image);
                Ok(())
            }
            _ => state.apply(entry),
        }
    }

    fn emit(&self, state: Rc<State>) {
        let before = self.0.published.replace(Rc::clone(&state));
        let index = |state: &State| state.id.map(|id| id.index);
        assert!(index(&state) > index(&before), "indexes only grow");
        if let ([voters], Some(id)) = (&state.members.voters[..], state.id) {
            let brokers = voters.iter().map(|it| state.members.nodes[it].broker);
            observer::emit(|| ObservedEvent::Voters(id.index, brokers.insert_all()));
        }
        self.0.state_changed.notify_waiters();
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Rc<State>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<RaftId>, RaftMembers)> {
        let state = self.published();
        Ok((state.id.map(Into::into), types::stored_members(&state)))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin,
    {
        let disk = &self.0.disk;
        let mut state = State::clone(&self.published());
        let mut waiting = Vec::new();
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            disk.check(self.step(&mut state, &entry.into()))?;
            waiting.extend(responder);
        }
        if !is_planted(Canary::ImageBeforeFlush) {
            disk.write(None, &[], state.id).await?;
        }
        self.emit(Rc::new(state.clone()));
        for responder in waiting {
            responder.send(());
        }
        disk.record_applied(state).await
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMetaOf<Types>,
        state: Rc<State>,
    ) -> io::Result<()> {
        self.0.cached_proposal.take();
        self.0.disk.install(&state).await?;
        observer::emit(|| ObservedEvent::SnapshotInstalled);
        self.emit(state);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        let state = self.published();
        Ok(state.id.is_some().then(|| types::snapshot(state)))
    }
}

/// The published state is durable and immutable, so it serves directly as openraft's snapshot.
impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Rc<State>;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        Ok(types::snapshot(self.published()))
    }
}
