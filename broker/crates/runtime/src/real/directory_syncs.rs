//! Coalesces concurrent fsyncs of a directory.
//!
//! A topic with a thousand partitions creates a thousand subdirectories, and each partition waits
//! until its entry is durable. One fsync that starts after all their requests covers them all.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::sync::Semaphore;

/// The directories with an fsync in progress or a failed one.
#[derive(Default)]
pub(super) struct DirectorySyncs(RefCell<HashMap<PathBuf, Rc<SyncState>>>);

struct SyncState {
    lock: Semaphore,
    /// Sequence numbers of the last fsync that started, and of the last that succeeded.
    begun: Cell<u64>,
    succeeded: Cell<u64>,
    /// Sticky, because the kernel reports a failed write only once and a later fsync would succeed.
    failure: RefCell<Option<(io::ErrorKind, String)>>,
}

impl DirectorySyncs {
    /// Waits for an fsync of the directory that starts after this call. An outer error from `sync`
    /// means that no fsync was attempted, as for a missing directory, and affects only this caller.
    pub(super) async fn sync<F>(&self, path: &Path, sync: impl FnOnce() -> F) -> io::Result<()>
    where
        F: Future<Output = io::Result<io::Result<()>>>,
    {
        let state = Rc::clone(
            self.0
                .borrow_mut()
                .entry(path.to_owned())
                .or_insert_with(|| {
                    Rc::new(SyncState {
                        lock: Semaphore::new(1),
                        begun: Cell::new(0),
                        succeeded: Cell::new(0),
                        failure: RefCell::new(None),
                    })
                }),
        );
        let wanted = state.begun.get() + 1;
        let lock = state.lock.acquire(1).await;
        if let Some((kind, message)) = &*state.failure.borrow() {
            return Err(io::Error::new(*kind, message.clone()));
        }
        assert!(
            state.succeeded.get() <= state.begun.get(),
            "only a started fsync can succeed"
        );
        if state.succeeded.get() < wanted {
            let number = state.begun.get() + 1;
            state.begun.set(number);
            match sync().await? {
                Ok(()) => state.succeeded.set(number),
                Err(error) => {
                    *state.failure.borrow_mut() = Some((error.kind(), error.to_string()));
                    return Err(error);
                }
            }
        }
        drop(lock);
        // Only this reference and the map's remain, so there are no waiters.
        if Rc::strong_count(&state) == 2 {
            self.0.borrow_mut().remove(path);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::future::poll_fn;
    use std::task::Poll;

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    /// A fake fsync that counts its calls and completes on the second poll.
    async fn counted(count: &Cell<u32>) -> io::Result<io::Result<()>> {
        count.set(count.get() + 1);
        let mut polled = false;
        poll_fn(|context| {
            if std::mem::replace(&mut polled, true) {
                return Poll::Ready(Ok(Ok(())));
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    }

    #[test]
    fn callers_during_a_sync_share_the_next_one() {
        let (syncs, count) = (DirectorySyncs::default(), Cell::new(0));
        let path = Path::new("data");
        let asked = (0..100).map(|_| syncs.sync(path, || counted(&count)));
        let results = crate::Simulator::new(1).run(join_all(asked));
        assert!(results.iter().all(Result::is_ok));
        assert_eq!(count.get(), 2, "the first began before the others asked");
        assert!(syncs.0.borrow().is_empty());
    }

    #[test]
    fn a_sync_that_failed_has_failed_for_everybody_and_for_good() {
        let syncs = DirectorySyncs::default();
        let path = Path::new("data");
        let succeeding = || async { Ok(Ok(())) };
        let absent = || async { Err(io::ErrorKind::NotFound.into()) };
        let first = syncs.sync(path, absent).now_or_never().unwrap();
        assert_eq!(first.unwrap_err().kind(), io::ErrorKind::NotFound);
        let made = syncs.sync(path, succeeding).now_or_never().unwrap();
        made.unwrap();
        let failing = || async { Ok(Err(io::Error::other("the disk is gone"))) };
        let failed = syncs.sync(path, failing).now_or_never().unwrap();
        assert!(failed.is_err());
        let later = syncs.sync(path, succeeding).now_or_never().unwrap();
        assert_eq!(later.unwrap_err().to_string(), "the disk is gone");
    }
}
