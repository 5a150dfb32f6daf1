//! Bounds the number of share sessions, and the memory of share groups.
//!
//! That memory is up to half of the memory account's part `fetch_sessions`.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use corelog_protocol::ErrorCode;
use corelog_runtime::remote::{self, ReplySender};
use corelog_runtime::{Permit, Semaphore, spawn};
use corelog_types::ApiError;
use futures_util::future::Either;

/// About the memory that a session takes for a partition, and that the partition's leader takes for
/// the session.
pub(super) const SESSION_PARTITION_BYTES: usize = 256;

/// The size of a [`SessionPermit`].
pub(super) const SESSION_PERMIT_BYTES: usize = 4 << 10;

/// Counts for the whole broker, because sessions migrate between shards.
#[derive(Default)]
pub struct ShareSessionCounts(AtomicUsize);

impl ShareSessionCounts {
    pub(super) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn increment_below(&self, limit: usize) -> bool {
        let is_below = self.0.fetch_add(1, Ordering::Relaxed) < limit;
        if !is_below {
            self.decrement();
        }
        is_below
    }

    pub(super) fn decrement(&self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// One shard's memory for share groups. Nothing waits for it.
#[derive(Clone)]
pub(super) struct ShareMemory(Rc<Usage>);

struct Usage {
    limit: usize,
    used: Cell<usize>,
    /// From the memory of fetch sessions. While any is used, this includes the reserve.
    held: RefCell<Permit>,
    /// Sessions get half of the limit, so that they leave memory for their share-partitions.
    for_sessions: Semaphore,
    /// Allows one batch of dead letters beyond the limit.
    extra_batch: Semaphore,
}

/// A part of a session's memory. It counts on the shard that has granted it, until its last clone
/// is dropped on any thread.
#[derive(Clone)]
pub struct SessionPermit {
    _release: Arc<ReplySender<()>>,
}

/// Released on drop.
pub(super) struct MemoryPermit {
    memory: ShareMemory,
    bytes: usize,
}

impl ShareMemory {
    pub(super) fn new(session_memory: &Semaphore) -> Self {
        let nothing = session_memory.try_acquire(0).expect("nobody waits for it");
        let limit = session_memory.available() / 2;
        Self(Rc::new(Usage {
            limit,
            used: Cell::new(0),
            held: RefCell::new(nothing),
            for_sessions: Semaphore::new(limit / 2),
            extra_batch: Semaphore::new(1),
        }))
    }

    pub(super) fn limit(&self) -> usize {
        self.0.limit
    }

    pub(super) fn used(&self) -> usize {
        self.0.used.get()
    }

    /// What neither [`Self::admit`] nor fetch sessions get, so that loaded share-partitions can
    /// finish their records.
    pub(super) fn reserve(&self) -> usize {
        self.limit() / 4
    }

    /// Takes memory for one more share-partition, or one more session in it.
    pub(super) fn admit(&self, bytes: usize) -> Result<MemoryPermit, ApiError> {
        let mut permit = self.take(bytes + self.reserve())?;
        permit.resize(bytes)?;
        Ok(permit)
    }

    pub(super) fn session_permit(&self) -> Option<SessionPermit> {
        let of_sessions = self.0.for_sessions.try_acquire(SESSION_PERMIT_BYTES)?;
        let memory = self.admit(SESSION_PERMIT_BYTES).ok()?;
        Some(SessionPermit {
            _release: hold(memory, Some(of_sessions)),
        })
    }

    /// Indexed batches and extracts are optional, so they only use memory while little is in use.
    /// They leave some even if the sessions later take their half.
    pub(super) fn room_for_indexed_batches(&self) -> usize {
        (self.limit() / 5).saturating_sub(self.used())
    }

    pub(super) fn room_for_extracts(&self) -> usize {
        (self.limit() / 8 * 3).saturating_sub(self.used())
    }

    /// An extract takes no fetch memory, because a slow reader's cannot be freed and read again.
    pub(super) fn charge_extract(&self, bytes: usize) -> Option<Arc<ReplySender<()>>> {
        let memory = (bytes <= self.room_for_extracts()).then(|| self.admit(bytes))?;
        Some(hold(memory.ok()?, None))
    }

    /// Leaves the reserve to locks. One batch at a time needs no memory, because the runs of waiting
    /// dead letters may hold all of it.
    pub(super) fn admit_dead_letters(
        &self,
        bytes: usize,
    ) -> Result<Either<MemoryPermit, Permit>, ApiError> {
        self.admit(bytes).map(Either::Left).or_else(|error| {
            let extra = self.0.extra_batch.try_acquire(1);
            extra.map(Either::Right).ok_or(error)
        })
    }

    pub(super) fn take(&self, bytes: usize) -> Result<MemoryPermit, ApiError> {
        let memory = self.clone();
        let mut permit = MemoryPermit { memory, bytes: 0 };
        permit.resize(bytes)?;
        Ok(permit)
    }
}

impl MemoryPermit {
    /// Shrinking never fails.
    pub(super) fn resize(&mut self, bytes: usize) -> Result<(), ApiError> {
        let (memory, mut held) = (&self.memory, self.memory.0.held.borrow_mut());
        let used = memory.used() - self.bytes + bytes;
        if used > memory.limit() || (used > held.permits() && !held.try_grow_to(used)) {
            return Err(out_of_memory());
        }
        let kept = if used == 0 {
            0
        } else {
            used + memory.reserve()
        };
        if kept < held.permits() {
            held.shrink_to(kept);
        }
        memory.0.used.set(used);
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        let _ = self.resize(0);
    }
}

/// Keeps the permits until the result's last clone is dropped, on any thread.
fn hold(memory: MemoryPermit, other: Option<Permit>) -> Arc<ReplySender<()>> {
    let (release, released) = remote::channel();
    let hold = async move {
        let _ = released.await;
        drop((other, memory));
    };
    spawn(hold).detach();
    Arc::new(release)
}

pub(super) fn out_of_memory() -> ApiError {
    ApiError::new(
        ErrorCode::KafkaStorageError,
        "the broker's memory for share groups is used up: raise `shard.memory.bytes`, or use fewer \
         share groups, members or partitions",
    )
}
