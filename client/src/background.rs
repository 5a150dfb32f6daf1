//! The thread on which all group members of a process send their heartbeats and commits, and
//! share consumers all their requests.
//!
//! An application may compute for long on its own runtime, and only `max.poll.interval.ms` should
//! end its membership.

use std::io;
use std::sync::{Mutex, PoisonError, mpsc};

use tokio::runtime::{Builder, Handle};

static RUNTIME: Mutex<Option<Handle>> = Mutex::new(None);

/// Starts the thread at the first call. It runs until the process ends.
pub(crate) fn runtime() -> io::Result<Handle> {
    let mut runtime = RUNTIME.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(started) = &*runtime {
        return Ok(started.clone());
    }
    let (sender, receiver) = mpsc::channel();
    let thread = std::thread::Builder::new().name("corelog-groups".to_owned());
    thread.spawn(
        move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(sender.send(Ok(runtime.handle().clone())));
                runtime.block_on(std::future::pending::<()>());
            }
            Err(error) => drop(sender.send(Err(error))),
        },
    )?;
    let started = receiver.recv().map_err(io::Error::other)??;
    Ok(runtime.insert(started).clone())
}
