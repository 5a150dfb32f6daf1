//! Limits the memory that fetch responses pin until they are sent.
//!
//! Reads are zero-copy: they return slices of tail chunks and read buffers, and even a small slice
//! pins its whole buffer. Stalled consumers could therefore starve appends. So each read takes a
//! [`FetchPermit`] from a per-shard limit, and waits in FIFO order when that is reached. The rest
//! of the shard's memory stays available to appends.
//!
//! Permits cover whole buffers, and two readers of one chunk are both charged, so the total never
//! undercounts. A read larger than the limit takes all of it and runs alone.

use std::rc::Rc;

use corelog_runtime::{Permit, Semaphore};

/// A response may take the free fetch memory divided by this. Responses thus shrink as slow readers
/// hold more, and some memory stays free for the others.
const RESPONSE_SHARE: usize = 4;
/// They shrink no further than this.
const MIN_RESPONSE_BYTES: usize = 64 << 10;

/// A shard's fetch memory limit. Clones share the same state.
#[derive(Debug, Clone)]
pub struct FetchMemory {
    limit: usize,
    /// One permit a byte.
    free: Rc<Semaphore>,
}

/// A reader's share of the fetch memory, released on drop.
#[derive(Debug, Default)]
pub struct FetchPermit(Option<Permit>);

impl FetchPermit {
    /// The size of the permit.
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, Permit::permits)
    }

    /// Moves up to `bytes` into a new permit.
    #[doc(hidden)]
    pub fn split_off(&mut self, bytes: usize) -> FetchPermit {
        let bytes = bytes.min(self.bytes());
        FetchPermit(self.0.as_mut().map(|permit| permit.split_off(bytes)))
    }
}

impl FetchMemory {
    /// Readers may hold `limit` bytes together.
    pub fn new(limit: usize) -> FetchMemory {
        FetchMemory {
            limit,
            free: Rc::new(Semaphore::new(limit)),
        }
    }

    /// The limit in bytes.
    pub fn limit(&self) -> usize {
        self.limit
    }

    /// Bytes that readers hold now.
    pub fn lent(&self) -> usize {
        self.limit - self.free.available()
    }

    /// The size limit of a response while all memory is free. A single batch may be larger.
    #[doc(hidden)]
    pub fn max_response_bytes(&self) -> usize {
        self.limit / RESPONSE_SHARE
    }

    /// The size limit of a response now.
    #[doc(hidden)]
    pub fn response_bytes(&self) -> usize {
        (self.free.available() / RESPONSE_SHARE).max(MIN_RESPONSE_BYTES)
    }

    /// Whether any reader is waiting for a permit.
    pub fn is_awaited(&self) -> bool {
        self.free.has_line()
    }

    /// Waits for a permit for `bytes`, capped at the limit.
    #[doc(hidden)]
    pub async fn acquire_bytes(&self, bytes: usize) -> FetchPermit {
        FetchPermit(Some(self.free.acquire(bytes.min(self.limit)).await))
    }

    /// Like [`FetchMemory::acquire_bytes`], but does not wait.
    #[doc(hidden)]
    pub fn try_acquire_bytes(&self, bytes: usize) -> Option<FetchPermit> {
        let permit = self.free.try_acquire(bytes.min(self.limit))?;
        Some(FetchPermit(Some(permit)))
    }

    /// Resizes a permit to the bytes actually read. Returns `None` if it cannot grow; the caller
    /// must then drop what it read before waiting.
    #[doc(hidden)]
    pub fn try_resize_permit(
        &self,
        mut fetch_permit: FetchPermit,
        bytes: usize,
    ) -> Option<FetchPermit> {
        let bytes = bytes.min(self.limit);
        match &mut fetch_permit.0 {
            _ if bytes == 0 => Some(FetchPermit::default()),
            Some(permit) if permit.permits() >= bytes => {
                permit.shrink_to(bytes);
                Some(fetch_permit)
            }
            _ => {
                drop(fetch_permit);
                self.try_acquire_bytes(bytes)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn readers_wait_at_the_bound_in_the_order_they_came() {
        let fetch_memory = FetchMemory::new(100);
        let first = fetch_memory.try_acquire_bytes(80).unwrap();
        let mut large = pin!(fetch_memory.acquire_bytes(60));
        assert!(large.as_mut().now_or_never().is_none());
        assert!(fetch_memory.is_awaited());
        assert!(
            fetch_memory.try_acquire_bytes(10).is_none(),
            "nobody overtakes"
        );
        drop(first);
        assert_eq!(large.now_or_never().unwrap().bytes(), 60);
        assert!(!fetch_memory.is_awaited());
    }

    #[test]
    fn a_read_larger_than_the_bound_comes_alone() {
        let fetch_memory = FetchMemory::new(100);
        let small = fetch_memory.try_acquire_bytes(1).unwrap();
        assert!(fetch_memory.try_acquire_bytes(500).is_none());
        drop(small);
        let large = fetch_memory.try_acquire_bytes(500).unwrap();
        assert_eq!((large.bytes(), fetch_memory.lent()), (100, 100));
    }

    #[test]
    fn a_permit_follows_what_was_read() {
        let fetch_memory = FetchMemory::new(100);
        let fetch_permit = fetch_memory
            .try_resize_permit(fetch_memory.try_acquire_bytes(50).unwrap(), 20)
            .unwrap();
        assert_eq!(fetch_memory.lent(), 20);
        let other = fetch_memory.try_acquire_bytes(70).unwrap();
        assert!(
            fetch_memory.try_resize_permit(fetch_permit, 40).is_none(),
            "110 bytes are above 100"
        );
        assert_eq!(fetch_memory.lent(), 70, "what does not fit is given up");
        drop(other);
        assert_eq!(
            fetch_memory
                .try_resize_permit(FetchPermit::default(), 40)
                .unwrap()
                .bytes(),
            40
        );
        assert_eq!(fetch_memory.lent(), 0);
    }
}
