//! Records every state that the nodes publish, and checks Raft's invariants on it.

use std::collections::BTreeMap;

use corelog_metadata::DirectoryId;

use super::super::{Quorum, Role};
use crate::store::{EntryId, Members, MetadataStore, RaftNodeId, Vote};

#[derive(Default)]
pub(super) struct Model {
    pub(super) leaders: BTreeMap<u64, RaftNodeId>,
    /// By index: the entry, the digest of the image, and the members.
    pub(super) committed: BTreeMap<u64, (EntryId, u32, Members)>,
    /// Each node's last published entry, and the term of the last vote that it reported as durable.
    pub(super) promised: BTreeMap<RaftNodeId, (Option<EntryId>, u64)>,
    pub(super) owners: BTreeMap<RaftNodeId, DirectoryId>,
    /// The result of each proposed topic: created, rejected or unknown.
    pub(super) topics: Vec<Option<bool>>,
    /// Data loss detected at startup, or the error that stopped a node. The node stays down.
    pub(super) loss: Option<String>,
}

impl Model {
    pub(super) fn members(&self) -> Members {
        let newest = self.committed.last_key_value();
        newest.map(|(_, it)| it.2.clone()).unwrap_or_default()
    }

    pub(super) fn observe(&mut self, quorum: &Quorum) {
        let node = quorum.node();
        if let Some(failure) = quorum.node.disk.failure() {
            self.loss = Some(format!("node {node} has stopped: {failure}"));
        }
        if let Role::Leader { term } = quorum.role() {
            let first = *self.leaders.entry(term).or_insert(node);
            assert_eq!(first, node, "two leaders in term {term}");
        }
        let promised = self.promised.entry(node).or_default();
        promised.1 = promised.1.max(Vote::from(quorum.node.report().vote).term);
        let published = quorum.committed();
        if std::mem::replace(&mut promised.0, published) != published {
            let id = published.unwrap();
            let state = (id, quorum.image().digest(), quorum.members());
            let first = self.committed.entry(id.index).or_insert(state.clone());
            assert_eq!(*first, state, "two entries at one index");
        }
    }

    pub(super) fn check_start(&mut self, store: &MetadataStore, directory: DirectoryId) {
        let node = store.node();
        let owner = *self.owners.entry(node).or_insert(directory);
        assert_eq!(owner, directory, "number {node} was given out twice");
        let (published, term) = self.promised.get(&node).copied().unwrap_or_default();
        if store.state().id < published {
            self.loss = Some(format!("node {node} lacks an image that it has shown"));
        } else if store.vote().map_or(0, |vote| vote.term) < term {
            self.loss = Some(format!("node {node} has forgotten its vote"));
        }
    }
}
