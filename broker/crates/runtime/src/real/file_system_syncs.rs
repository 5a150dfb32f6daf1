//! Lets the blocking threads of all shards share calls of syncfs(2).
//!
//! A sync covers the writes that completed before it began. So callers that arrive while one runs
//! wait for it to end, and share the next.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

pub(super) static FILE_SYSTEM_SYNCS: FileSystemSyncs = FileSystemSyncs::new();

pub(super) struct FileSystemSyncs {
    by_device: Mutex<BTreeMap<u64, Syncs>>,
    ended: Condvar,
}

/// The syncs of one file system, which run one at a time.
#[derive(Clone, Copy, Default)]
struct Syncs {
    begun: u64,
    ended: u64,
    failed: u64,
}

impl FileSystemSyncs {
    const fn new() -> Self {
        Self {
            by_device: Mutex::new(BTreeMap::new()),
            ended: Condvar::new(),
        }
    }

    /// Runs `sync`, unless another caller's sync of `device` begins after this call and returns
    /// `true`. After any failure the caller runs its own, because the kernel reports an error only to
    /// descriptors that were open before it was first reported.
    pub(super) fn share(
        &self,
        device: u64,
        sync: impl FnOnce() -> io::Result<bool>,
    ) -> io::Result<bool> {
        let mut by_device = self.lock();
        let on_arrival = *by_device.entry(device).or_default();
        loop {
            let syncs = by_device.entry(device).or_default();
            if syncs.ended > on_arrival.begun && syncs.failed == on_arrival.failed {
                return Ok(true);
            }
            if syncs.ended == syncs.begun {
                syncs.begun += 1;
                break;
            }
            let woken = self.ended.wait(by_device);
            by_device = woken.unwrap_or_else(PoisonError::into_inner);
        }
        drop(by_device);
        let result = sync();
        self.lock().entry(device).and_modify(|syncs| {
            syncs.ended += 1;
            syncs.failed += u64::from(!matches!(result, Ok(true)));
        });
        self.ended.notify_all();
        result
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Syncs>> {
        (self.by_device.lock()).unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::atomic::AtomicU64;
    use std::sync::atomic::Ordering::SeqCst;
    use std::thread;

    use super::*;

    const THREADS: u64 = 6;
    const CALLS: u64 = 200;

    #[test]
    fn a_caller_returns_only_after_a_sync_that_began_after_its_write() {
        let syncs = FileSystemSyncs::new();
        let (written, durable) = (AtomicU64::new(0), AtomicU64::new(0));
        let write_and_sync = || {
            let write = written.fetch_add(1, SeqCst) + 1;
            let synced = syncs.share(1, || {
                let covered = written.load(SeqCst);
                thread::yield_now();
                durable.store(covered, SeqCst);
                Ok(true)
            });
            assert!(synced.unwrap());
            assert!(durable.load(SeqCst) >= write);
        };
        thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| (0..CALLS).for_each(|_| write_and_sync()));
            }
        });
    }

    #[test]
    fn every_caller_of_a_failing_file_system_gets_its_error() {
        let syncs = FileSystemSyncs::new();
        let fail = || {
            thread::yield_now();
            Err(io::Error::other("the disk failed"))
        };
        thread::scope(|scope| {
            for _ in 0..THREADS {
                scope.spawn(|| (0..CALLS).for_each(|_| assert!(syncs.share(1, fail).is_err())));
            }
            (0..CALLS).for_each(|_| assert!(syncs.share(2, || Ok(true)).unwrap()));
        });
    }
}
