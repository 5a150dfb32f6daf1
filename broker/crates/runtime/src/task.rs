//! Tasks of the executor that runs on this thread.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::{io, thread};

use futures_util::future::LocalBoxFuture;

use super::backend::{self, Backend};
use super::mesh::remote;
use super::sync::Closed;
use super::{engine, sim};

/// A spawned future. Await it for its output; drop it to cancel it; or [`Task::detach`] it.
#[must_use = "dropping a task cancels it: detach it to let it run"]
pub struct Task<T>(Inner<T>);

enum Inner<T> {
    Real(engine::Task<T>),
    Simulated(sim::Task<T>),
}

/// Starts a task on this thread's executor. It runs after the caller has yielded, never inside this
/// call.
pub fn spawn<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    // All futures with one output type share the code that runs, wakes and drops their tasks.
    spawn_unboxed(Box::pin(future) as LocalBoxFuture<'static, T>)
}

/// Like [`spawn`], but compiles nothing in the caller's crate, which may be unoptimised.
pub fn spawn_boxed(future: LocalBoxFuture<'static, ()>) -> Task<()> {
    spawn_unboxed(future)
}

/// Like [`spawn`], for the data path. It saves an allocation, and an indirect call for each poll,
/// at the price of some kilobytes of code for each type of future.
pub fn spawn_unboxed<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    match backend::expect_current() {
        Backend::Real => Task(Inner::Real(engine::spawn(future))),
        Backend::Simulated(core) => Task(Inner::Simulated(core.spawn(Box::pin(future)))),
    }
}

impl<T: 'static> Task<T> {
    /// Lets the task run to its end on its own.
    pub fn detach(self) {
        match self.0 {
            Inner::Real(task) => {
                task.detach();
            }
            Inner::Simulated(task) => task.detach(),
        }
    }

    /// Stops the task and waits until it has been dropped. Returns its output if it had finished.
    pub async fn cancel(self) -> Option<T> {
        match self.0 {
            Inner::Real(task) => task.cancel().await,
            Inner::Simulated(task) => task.cancel(),
        }
    }
}

impl<T: 'static> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        match &mut self.get_mut().0 {
            Inner::Real(task) => Pin::new(task).poll(context),
            Inner::Simulated(task) => Pin::new(task).poll(context),
        }
    }
}

impl<T> Unpin for Task<T> {}

/// Lets the other tasks and the completions of I/O run before this task goes on.
pub async fn yield_now() {
    match backend::expect_current() {
        Backend::Real => engine::yield_now().await,
        Backend::Simulated(_) => yield_to_ready_tasks().await,
    }
}

/// Runs long work on a new thread that shares the executor's core. The caller must bound the number
/// of such threads. Dropping the future does not cancel the work.
///
/// The counterpart of Tokio's `spawn_blocking`.
pub async fn beside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    if let Backend::Simulated(_) = backend::expect_current() {
        yield_to_ready_tasks().await;
        return Ok(work());
    }
    let (sender, result) = remote::channel();
    // The caller may have dropped the future.
    start_thread(Box::new(move || drop(sender.send(work()))))?;
    result
        .await
        .map_err(|Closed| io::Error::other("the work has panicked"))
}

fn start_thread(work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
    let thread = thread::Builder::new().name("corelog-beside".to_owned());
    thread.spawn(work).map(drop)
}

/// Yields to the ready tasks. Unlike [`yield_now`], it does not wait for the next I/O poll.
pub async fn yield_to_ready_tasks() {
    let mut pended = false;
    poll_fn(|context| {
        if pended {
            return Poll::Ready(());
        }
        pended = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
