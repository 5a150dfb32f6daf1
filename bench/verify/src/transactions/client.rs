//! Simulates a client process with a dedicated thread and runtime.
//!
//! That runtime drives all of the client's heartbeats, timers and sockets. Blocking the thread
//! therefore acts like SIGSTOP, and dropping the runtime like SIGKILL. Unlike a real process, the
//! client shares the history, which so records events in their true order.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;

use anyhow::{Context, Result, anyhow};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Notify, oneshot};

use super::lock;

/// Crashes when it is dropped.
pub(super) struct Client {
    thread: Option<JoinHandle<Result<ClientExit>>>,
    runtime: Handle,
    link: Arc<ClientControl>,
}

/// Why a client has ended, if not by an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientExit {
    Finished,
    Crashed,
    /// Fenced by another client with the same transactional id.
    Fenced,
}

/// What a client is to do at the next opportunity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientCommand {
    /// Exit cleanly between transactions.
    Finish,
    /// Crash after asking for a commit, before the response.
    CrashInCommit,
    /// Crash in a transaction whose records are in the log.
    Abandon,
}

/// State shared by a client and its supervisor.
#[derive(Default)]
pub(super) struct ClientControl {
    order: Mutex<Option<ClientCommand>>,
    has_its_id: AtomicBool,
    crash: Notify,
}

impl ClientControl {
    pub(super) fn order(&self) -> Option<ClientCommand> {
        *lock(&self.order)
    }

    /// From now on, initializing the same transactional id fences this client.
    pub(super) fn got_its_id(&self) {
        self.has_its_id.store(true, Ordering::Relaxed);
    }
}

/// Resumes the client on drop.
pub(super) struct Stopped {
    _until_dropped: mpsc::Sender<()>,
}

impl Client {
    pub(super) fn start(
        name: String,
        work: impl AsyncFnOnce(&ClientControl) -> Result<ClientExit> + Send + 'static,
    ) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("cannot start a client's runtime")?;
        let (handle, link) = (runtime.handle().clone(), Arc::new(ClientControl::default()));
        let its_link = Arc::clone(&link);
        let thread = std::thread::Builder::new().name(name).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    ending = work(&its_link) => ending,
                    () = its_link.crash.notified() => Ok(ClientExit::Crashed),
                }
            })
        });
        Ok(Self {
            thread: Some(thread.context("cannot start a client's thread")?),
            runtime: handle,
            link,
        })
    }

    pub(super) fn has_its_id(&self) -> bool {
        self.link.has_its_id.load(Ordering::Relaxed)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    pub(super) fn order(&self, order: ClientCommand) {
        *lock(&self.link.order) = Some(order);
    }

    /// Kills the client immediately.
    pub(super) fn crash(&self) {
        self.link.crash.notify_one();
    }

    /// Pauses the client. Returns once it is paused or has exited.
    pub(super) async fn stop(&self) -> Stopped {
        let (_until_dropped, dropped) = mpsc::channel();
        let (stands, standing) = oneshot::channel::<()>();
        self.runtime.spawn(async move {
            drop(stands);
            let _disconnected = dropped.recv();
        });
        let _closed = standing.await;
        Stopped { _until_dropped }
    }

    /// Blocks until it [has ended](Self::has_ended).
    pub(super) fn ending(mut self) -> Result<ClientExit> {
        let thread = self.thread.take().expect("only this takes the thread");
        thread.join().map_err(|_| anyhow!("it panicked"))?
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.crash();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::atomic::AtomicU64;

    use tokio::task::yield_now;

    use super::*;

    /// A client that waits forever, and has a task that counts.
    async fn counting() -> (Client, Arc<AtomicU64>) {
        let count = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&count);
        let client = Client::start("counting".into(), async move |_: &ClientControl| {
            tokio::spawn(async move {
                loop {
                    counter.fetch_add(1, Ordering::SeqCst);
                    yield_now().await;
                }
            });
            std::future::pending().await
        });
        passes(&count, 0).await;
        (client.unwrap(), count)
    }

    async fn passes(count: &AtomicU64, number: u64) {
        while count.load(Ordering::SeqCst) <= number {
            yield_now().await;
        }
    }

    #[tokio::test]
    async fn the_tasks_of_a_stopped_client_stand_while_another_works_and_then_go_on() {
        let (client, count) = counting().await;
        let stopped = client.stop().await;
        let before = count.load(Ordering::SeqCst);
        let (_other, others_count) = counting().await;
        passes(&others_count, 1000).await;
        assert_eq!(count.load(Ordering::SeqCst), before);
        drop(stopped);
        passes(&count, before).await;
    }

    #[tokio::test]
    async fn a_crash_takes_the_tasks_with_it() {
        let (client, count) = counting().await;
        client.crash();
        assert_eq!(client.ending().unwrap(), ClientExit::Crashed);
        assert_eq!(Arc::strong_count(&count), 1);
    }
}
