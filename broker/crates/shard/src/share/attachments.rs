//! The sessions that use one share-partition, and the order in which they get its records.
//!
//! Records wake one waiting fetch, however many wait. After that fetch has asked, or its session
//! has closed, the records that are left wake the next.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use corelog_coordinator::share::Holder;
use corelog_types::ApiError;

use super::limits::{MemoryPermit, SESSION_PARTITION_BYTES, ShareMemory};
use super::reports::SessionHandle;

#[derive(Default)]
pub(super) struct Attachments {
    by_holder: BTreeMap<Holder, Attachment>,
    /// The sessions that expect a report, the longest waiting first, each with the bytes it needs.
    queue: VecDeque<(Holder, usize)>,
    /// The sessions that get no records before the write with that number is durable, ascending.
    joining: VecDeque<(Holder, u64)>,
}

struct Attachment {
    session: Arc<SessionHandle>,
    _memory: MemoryPermit,
}

impl Attachments {
    pub(super) fn is_empty(&self) -> bool {
        self.by_holder.is_empty()
    }

    pub(super) fn contains(&self, holder: Holder) -> bool {
        self.by_holder.contains_key(&holder)
    }

    pub(super) fn is_joining(&self, holder: Holder) -> bool {
        self.joining.iter().any(|it| it.0 == holder)
    }

    pub(super) fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(super) fn sessions(&self) -> impl Iterator<Item = &SessionHandle> {
        self.by_holder.values().map(|it| &*it.session)
    }

    pub(super) fn join(
        &mut self,
        session: &Arc<SessionHandle>,
        write: u64,
        memory: &ShareMemory,
    ) -> Result<(), ApiError> {
        let holder = session.holder;
        if !self.contains(holder) {
            let attachment = Attachment {
                session: Arc::clone(session),
                _memory: memory.admit(SESSION_PARTITION_BYTES)?,
            };
            self.by_holder.insert(holder, attachment);
        }
        self.joining.retain(|it| it.0 != holder);
        self.joining.push_back((holder, write));
        Ok(())
    }

    /// Returns whether the session was attached.
    pub(super) fn remove(&mut self, holder: Holder) -> bool {
        self.dequeue(holder);
        self.joining.retain(|it| it.0 != holder);
        self.queue.shrink_to(2 * self.by_holder.len());
        self.joining.shrink_to(2 * self.by_holder.len());
        self.by_holder.remove(&holder).is_some()
    }

    /// The session must not be in the queue.
    pub(super) fn enqueue(&mut self, holder: Holder, min_bytes: usize) {
        if self.contains(holder) {
            self.queue.push_back((holder, min_bytes));
        }
    }

    pub(super) fn dequeue(&mut self, holder: Holder) {
        self.queue.retain(|it| it.0 != holder);
    }

    /// Takes the first session from the queue whose `min_bytes` are there.
    pub(super) fn pop_queued(
        &mut self,
        has_bytes: &dyn Fn(usize) -> bool,
    ) -> Option<&SessionHandle> {
        let index = self.queue.iter().position(|it| has_bytes(it.1))?;
        let (holder, _) = self.queue.remove(index)?;
        Some(&self.by_holder[&holder].session)
    }

    /// Takes a session that has waited for one of the first `durable_writes`.
    pub(super) fn pop_joined(&mut self, durable_writes: u64) -> Option<&SessionHandle> {
        self.joining.front().filter(|it| it.1 <= durable_writes)?;
        let (holder, _) = self.joining.pop_front()?;
        Some(&self.by_holder[&holder].session)
    }
}
