//! Retries storage operations that fail with EMFILE or ENFILE.
//!
//! The broker budgets descriptors at startup. But an embedding program may open more, the limit may
//! be lowered at run time, and other processes share the system-wide limit. Such shortages are
//! transient, and must not count as disk failures.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use super::super::fs::{File, is_short_of_files};
use super::super::time::{Instant, now, sleep};

const PAUSE: Duration = Duration::from_millis(10);
const TOLD_EVERY: Duration = Duration::from_secs(10);

type Unused = Rc<dyn Fn() -> Vec<File>>;

#[derive(Default)]
pub(crate) struct Descriptors {
    /// Returns idle files to close. While it is unset, operations fail at once, because during
    /// startup nothing would release a descriptor.
    unused: RefCell<Option<Unused>>,
    told: Cell<Option<Instant>>,
}

impl Descriptors {
    pub(crate) fn wait_from_now_on(&self, unused: Unused) {
        *self.unused.borrow_mut() = Some(unused);
    }

    /// Retries `attempt` for as long as it fails for lack of descriptors.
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
                    tracing::warn!("cannot close an idle file: {error}");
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
