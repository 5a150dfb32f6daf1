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

use futures_util::future::LocalBoxFuture;

use super::super::fs::{File, is_out_of_descriptors};
use super::super::time::{Instant, now, sleep};

const RETRY_BACKOFF: Duration = Duration::from_millis(10);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

type Unused = Rc<dyn Fn() -> Vec<File>>;

#[derive(Default)]
pub(crate) struct Descriptors {
    /// Returns idle files to close. While it is unset, operations fail at once, because during
    /// startup nothing would release a descriptor.
    unused: RefCell<Option<Unused>>,
    last_warning: Cell<Option<Instant>>,
}

impl Descriptors {
    pub(crate) fn enable_waiting(&self, unused: Unused) {
        *self.unused.borrow_mut() = Some(unused);
    }

    /// Retries `attempt` for as long as it fails for lack of descriptors.
    pub(crate) async fn retry_when_exhausted<T, F>(
        &self,
        mut attempt: impl FnMut() -> F,
    ) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>>,
    {
        loop {
            let error = match attempt().await {
                Err(error) if is_out_of_descriptors(&error) => error,
                done => return done,
            };
            let unused = self.unused.borrow().clone();
            let Some(unused) = unused else {
                return Err(error);
            };
            self.warn_rate_limited(&error);
            close_and_wait(unused()).await;
        }
    }

    fn warn_rate_limited(&self, error: &io::Error) {
        let now = now();
        let is_known = |last_warning: Instant| now.duration_since(last_warning) < WARNING_INTERVAL;
        if !self.last_warning.get().is_some_and(is_known) {
            self.last_warning.set(Some(now));
            tracing::warn!(
                "no file descriptor is left, so the log waits for one ({error}): raise the limit of \
                 open files (`ulimit -n`, or LimitNOFILE in the unit), or fs.file-max for the machine"
            );
        }
    }
}

fn close_and_wait(unused: Vec<File>) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move {
        for file in unused {
            if let Err(error) = file.close().await {
                tracing::warn!("cannot close an idle file: {error}");
            }
        }
        sleep(RETRY_BACKOFF).await;
    })
}
