//! What the storage does when there is no file descriptor left: the process is at its limit, or the
//! machine at its own.
//!
//! The broker counts out at its start who may open how many files. But the program that embeds it may
//! open more, the limit may be lowered while it runs, and other processes share the machine's. None of
//! that is a failure of the disk, and none of it lasts.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use super::super::fs::{File, is_short_of_files};
use super::super::time::{Instant, now, sleep};

/// The pause before the next attempt.
const PAUSE: Duration = Duration::from_millis(10);
/// The shortest time between two lines about it in the log.
const TOLD_EVERY: Duration = Duration::from_secs(10);

type Unused = Rc<dyn Fn() -> Vec<File>>;

/// How one executor's storage waits for descriptors.
#[derive(Default)]
pub(crate) struct Descriptors {
    /// Files that are open and could be closed. Without it nobody waits: at a start nothing would ever
    /// be given back.
    unused: RefCell<Option<Unused>>,
    told: Cell<Option<Instant>>,
}

impl Descriptors {
    pub(crate) fn wait_from_now_on(&self, unused: Unused) {
        *self.unused.borrow_mut() = Some(unused);
    }

    /// Repeats what failed only because there was no descriptor left.
    pub(crate) async fn patiently<T, F>(&self, mut attempt: impl FnMut() -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        loop {
            let error = match attempt().await {
                Err(error) if is_short_of_files(&error) => error,
                done => return done,
            };
            let unused = self.unused.borrow().clone();
            let Some(unused) = unused else {
                return Err(error);
            };
            self.tell(&error);
            for file in unused() {
                if let Err(error) = file.close().await {
                    tracing::warn!("a file did not close: {error}");
                }
            }
            sleep(PAUSE).await;
        }
    }

    fn tell(&self, error: &io::Error) {
        let now = now();
        let is_known = |told: Instant| now.duration_since(told) < TOLD_EVERY;
        if !self.told.get().is_some_and(is_known) {
            self.told.set(Some(now));
            tracing::warn!(
                "no file descriptor is left, so the log waits for one ({error}): raise the limit of \
                 open files (`ulimit -n`, or LimitNOFILE in the unit), or fs.file-max for the machine"
            );
        }
    }
}
