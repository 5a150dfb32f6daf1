//! The engine for the `glommio` feature: the interface of `ring`, on glommio's executor and its
//! three rings. `docs/decisions/0015-one-ring-for-each-core.md` compares the two.

mod blocking;
mod file;
mod gate;
mod interrupt;
mod socket;
mod watchdog;

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::rc::{Rc, Weak};

pub(super) use blocking::blocking;
pub(super) use file::{Buffer, File, probe_iopoll};
use futures_util::future::LocalBoxFuture;
pub(super) use glommio::Task;
pub(super) use glommio::io::ReadResult as ReadBytes;
pub(super) use glommio::timer::Timer;
use glommio::{LocalExecutorBuilder, Placement, PoolPlacement};
pub(super) use interrupt::interrupt_until;
pub(super) use socket::{Acceptor, Socket};

use super::task::yield_to_ready_tasks;
use super::turn::{Phase, TurnHook, TurnHooks};
use super::{ExecutorOptions, IoEngine};

thread_local! {
    static IS_RUNNING: Cell<bool> = const { Cell::new(false) };
}

/// Runs a future, and the tasks that it spawns, on this thread until it ends.
pub(super) fn run(
    engine: Option<IoEngine>,
    options: &ExecutorOptions,
    root: LocalBoxFuture<'static, ()>,
) -> io::Result<()> {
    if engine == Some(IoEngine::Epoll) {
        return Err(io::Error::other(
            "glommio has no epoll: unset `io.engine`, or build without the feature `glommio`",
        ));
    }
    let executor = LocalExecutorBuilder::new(Placement::Unbound)
        .name(&options.name)
        .io_memory(options.io_memory)
        .ring_depth(options.ring_depth)
        .preempt_timer(watchdog::PREEMPT_INTERVAL)
        // Inherits this thread's CPU affinity, so that one shard's blocking calls do not slow
        // another.
        .blocking_thread_pool_placement(PoolPlacement::Unbound(1))
        .make()?;
    executor.run(async move {
        let _watchdog = glommio::spawn_local(watchdog::keep_awake());
        IS_RUNNING.set(true);
        root.await;
        IS_RUNNING.set(false);
        blocking::drain().await;
    });
    Ok(())
}

pub(super) fn io_engine() -> IoEngine {
    IoEngine::IoUring
}

pub(super) fn spawn<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    glommio::spawn_local(async move {
        // glommio polls a new task at once, which turns a `RefCell` borrowed by the caller into a panic.
        yield_to_ready_tasks().await;
        future.await
    })
}

pub(super) fn schedule(phase: Phase, hook: Rc<dyn TurnHook>) {
    thread_local! {
        static RUNNING: RefCell<Weak<TurnHooks>> = const { RefCell::new(Weak::new()) };
    }
    // Tasks that are dropped with the executor may still schedule hooks.
    if IS_RUNNING.get() {
        RUNNING
            .with_borrow_mut(TurnHooks::of_task)
            .push(phase, hook);
    } else {
        hook.is_scheduled().set(false);
    }
}

pub(super) async fn yield_now() {
    glommio::executor().yield_task_queue_now().await;
}
