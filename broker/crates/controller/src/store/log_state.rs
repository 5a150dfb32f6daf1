//! The in-memory Raft log state: the vote, the entries and the commit index. No I/O. New writes and
//! startup replay update it the same way.
//!
//! Invariant: the entries follow the snapshot without gaps, and a committed entry is never
//! truncated.

use super::item::Item;
use super::{Entry, EntryId, EntryKind, MetadataError, RaftNodeId, State, Vote};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct RaftLogState {
    node: RaftNodeId,
    vote: Option<Vote>,
    snapshot_id: Option<EntryId>,
    entries: Vec<Entry>,
    committed: Option<EntryId>,
    /// Whether this node is the sole voter: at the snapshot, and from the index of each later
    /// membership entry.
    alone_at_snapshot: bool,
    alone_from: Vec<(u64, bool)>,
}

impl RaftLogState {
    /// An empty log after a snapshot of `state`.
    pub(super) fn new(node: RaftNodeId, state: &State) -> Self {
        Self {
            node,
            vote: None,
            snapshot_id: state.id,
            entries: Vec::new(),
            committed: state.id,
            alone_at_snapshot: state.members.sole_voter() == Some(node),
            alone_from: Vec::new(),
        }
    }

    pub(super) fn node(&self) -> RaftNodeId {
        self.node
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.vote
    }

    pub(super) fn snapshot_id(&self) -> Option<EntryId> {
        self.snapshot_id
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(super) fn committed_entries(&self) -> &[Entry] {
        self.entries_before(index_after(self.committed))
    }

    pub(super) fn next_index(&self) -> u64 {
        index_after(self.snapshot_id) + self.entries.len() as u64
    }

    /// Validates the arguments, and returns items for those that are not yet persisted.
    pub(super) fn new_items(
        &self,
        vote: Option<Vote>,
        entries: &[Entry],
        committed: Option<EntryId>,
    ) -> Result<Vec<Item>, MetadataError> {
        let from = entries.first().map_or(self.next_index(), |it| it.id.index);
        self.check_end(from)?;
        let (mut known, mut is_alone) = (self.committed, self.is_alone_before(from));
        for (index, entry) in (from..).zip(entries) {
            if entry.id.index != index {
                return Err(does_not_follow(entry.id.index, index));
            }
            is_alone = self.is_alone_by(entry).unwrap_or(is_alone);
            if is_alone && entry.id.leader == self.node {
                known = Some(entry.id);
            }
        }
        let mark = committed.filter(|id| id.index >= index_after(known));
        if let Some(id) = mark {
            let mut log = entries.iter().chain(self.entries_before(from).iter().rev());
            if !log.any(|entry| entry.id == id) {
                return Err(not_held(id));
            }
        }
        let vote = vote.filter(|vote| Some(*vote) != self.vote).map(Item::Vote);
        let entries = entries.iter().cloned().map(Item::Entry);
        let items = vote.into_iter().chain(entries);
        Ok(items.chain(mark.map(Item::Committed)).collect())
    }

    pub(super) fn take(&mut self, item: Item) -> Result<(), MetadataError> {
        match item {
            Item::Entry(entry) => {
                let id = entry.id;
                self.truncate_from(id.index)?;
                let change = self.is_alone_by(&entry);
                self.alone_from.extend(change.map(|it| (id.index, it)));
                self.entries.push(entry);
                // A sole voter implicitly commits only its own entries. Another leader's may still
                // be replaced in a later term.
                if id.leader == self.node && self.is_alone_before(id.index + 1) {
                    self.committed = Some(id);
                }
            }
            Item::Vote(vote) => self.vote = Some(vote),
            Item::Committed(id) if id.index < index_after(self.committed) => {}
            Item::Committed(id) if self.holds(id) => self.committed = Some(id),
            Item::Committed(id) => return Err(not_held(id)),
            Item::Truncate(from) => self.truncate_from(from)?,
        }
        Ok(())
    }

    /// The log state once `state` is the snapshot. Later entries are kept if they follow from it.
    pub(super) fn behind(&self, state: &State) -> Result<Self, MetadataError> {
        let end = index_after(state.id);
        let goes_on = state.id == self.snapshot_id || state.id.is_some_and(|id| self.holds(id));
        if !goes_on && end <= index_after(self.committed) {
            return Err(MetadataError::Entry {
                index: index_after(self.committed) - 1,
                reason: "is committed, and a snapshot that does not hold it would void it"
                    .to_owned(),
            });
        }
        let mut log_state = Self::new(self.node, state);
        log_state.vote = self.vote;
        if goes_on {
            for entry in &self.entries[self.entries_before(end).len()..] {
                log_state.take(Item::Entry(entry.clone()))?;
            }
            log_state.committed = log_state.committed.max(self.committed);
        }
        Ok(log_state)
    }

    /// The items that rebuild this state from [`RaftLogState::new`].
    pub(super) fn to_items(&self) -> Vec<Item> {
        let entries = self.entries.iter().cloned().map(Item::Entry);
        let items = self.vote.map(Item::Vote).into_iter().chain(entries);
        items.chain(self.committed.map(Item::Committed)).collect()
    }

    fn truncate_from(&mut self, from: u64) -> Result<(), MetadataError> {
        self.check_end(from)?;
        self.entries.truncate(self.entries_before(from).len());
        self.alone_from.retain(|(index, _)| *index < from);
        Ok(())
    }

    /// Checks that appending at `index` leaves no gap and replaces no committed entry.
    fn check_end(&self, index: u64) -> Result<(), MetadataError> {
        if index > self.next_index() {
            return Err(does_not_follow(index, self.next_index()));
        }
        if index < index_after(self.committed) {
            let reason = "is committed and cannot be replaced".to_owned();
            return Err(MetadataError::Entry { index, reason });
        }
        Ok(())
    }

    fn entries_before(&self, index: u64) -> &[Entry] {
        &self.entries[..self.entries.partition_point(|it| it.id.index < index)]
    }

    fn holds(&self, id: EntryId) -> bool {
        let last = self.entries_before(id.index.saturating_add(1)).last();
        last.is_some_and(|entry| entry.id == id)
    }

    fn is_alone_before(&self, index: u64) -> bool {
        let change = self.alone_from.iter().rfind(|(from, _)| *from < index);
        change.map_or(self.alone_at_snapshot, |(_, is_alone)| *is_alone)
    }

    fn is_alone_by(&self, entry: &Entry) -> Option<bool> {
        match &entry.kind {
            EntryKind::Members(members) => Some(members.sole_voter() == Some(self.node)),
            EntryKind::Records { .. } | EntryKind::Blank => None,
        }
    }
}

fn index_after(id: Option<EntryId>) -> u64 {
    id.map_or(0, |id| id.index.saturating_add(1))
}

fn does_not_follow(index: u64, expected: u64) -> MetadataError {
    let reason = format!("was found where entry {expected} was expected");
    MetadataError::Entry { index, reason }
}

fn not_held(id: EntryId) -> MetadataError {
    MetadataError::Entry {
        index: id.index,
        reason: format!(
            "is said to be committed in term {}, and is not there",
            id.term
        ),
    }
}
