//! An executor's thread for calls that block. It makes them in order, on the executor's own core.

use std::cell::RefCell;
use std::io;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use super::super::mesh::remote;
use super::executor::current;

type Call = Box<dyn FnOnce() + Send>;

/// Empty once it has finished.
pub(super) struct BlockingThread(RefCell<Option<(mpsc::Sender<Call>, JoinHandle<()>)>>);

impl BlockingThread {
    pub(super) fn start() -> io::Result<Self> {
        let (calls, line) = mpsc::channel::<Call>();
        let thread = thread::Builder::new().spawn(|| line.into_iter().for_each(|call| call()))?;
        Ok(Self(RefCell::new(Some((calls, thread)))))
    }

    /// Returns when every call was made.
    pub(super) fn finish(&self) {
        if let Some((calls, thread)) = self.0.take() {
            drop(calls);
            // A call that panicked has said so.
            let _ = thread.join();
        }
    }
}

/// Runs a call that blocks. Dropped, the call is made all the same.
pub(crate) async fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (answer, result) = remote::channel();
    let call: Call = Box::new(move || drop(answer.send(call())));
    if let Some((calls, _)) = &*current().blocking.0.borrow() {
        // If the thread is gone, the answer's end tells.
        let _ = calls.send(call);
    }
    result.await.expect("no blocking call has panicked")
}
