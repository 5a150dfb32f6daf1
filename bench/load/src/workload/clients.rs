//! The threads that clients run on: one tokio runtime on each client core.

use std::future::Future;
use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::{Context, Result, anyhow};
use corelog_testbed::cores::{CoreLayout, pin_this_thread};
use corelog_testbed::interrupt;
use futures_util::TryFutureExt;
use futures_util::future::{LocalBoxFuture, try_join_all};

/// Runs `make(0)`, `make(1)`, … `make(tasks - 1)` side by side, spread over
/// the client cores, and returns what they return, in that order.
/// They are cancelled if the run fails, since they may be waiting for dead brokers.
pub(crate) fn run<T, F, Fut>(cores: &CoreLayout, tasks: usize, make: F) -> Result<Vec<T>>
where
    T: Send,
    F: Fn(usize) -> Fut + Sync,
    Fut: Future<Output = Result<T>>,
{
    run_with(OnFailure::Cancel, cores, tasks, make)
}

/// What becomes of clients after [`interrupt::fail`].
#[derive(Clone, Copy)]
pub(crate) enum OnFailure {
    Cancel,
    Finish,
}

pub(crate) fn run_with<T, F, Fut>(
    on_failure: OnFailure,
    cores: &CoreLayout,
    tasks: usize,
    make: F,
) -> Result<Vec<T>>
where
    T: Send,
    F: Fn(usize) -> Fut + Sync,
    Fut: Future<Output = Result<T>>,
{
    let results: Vec<_> = (0..tasks).map(|_| Mutex::new(None)).collect();
    run_boxed(on_failure, cores, tasks, &|task| {
        let result = &results[task];
        Box::pin(make(task).map_ok(move |value| {
            *result.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
        }))
    })?;
    let results = results.into_iter();
    Ok(results
        .filter_map(|it| it.into_inner().unwrap_or_else(PoisonError::into_inner))
        .collect())
}

/// Has no type parameters, so that the threads and the runtime's loop are compiled once.
fn run_boxed<'a>(
    on_failure: OnFailure,
    cores: &CoreLayout,
    tasks: usize,
    make: &(dyn Fn(usize) -> LocalBoxFuture<'a, Result<()>> + Sync),
) -> Result<()> {
    let threads = cores.client_threads().min(tasks);
    thread::scope(|scope| {
        let running: Vec<_> = (0..threads)
            .map(|thread| {
                let core = cores.client_core(thread);
                scope.spawn(move || {
                    pin_this_thread(core);
                    // Create all futures before anything can fail: other threads may wait for the
                    // guards they own to be dropped.
                    let mine: Vec<_> = (thread..tasks).step_by(threads).map(make).collect();
                    let all = try_join_all(mine);
                    match on_failure {
                        OnFailure::Cancel => runtime()?.block_on(interrupt::unless_failed(all)),
                        OnFailure::Finish => runtime()?.block_on(all),
                    }
                })
            })
            .collect();
        for thread in running {
            thread
                .join()
                .map_err(|_| anyhow!("a client thread panicked"))??;
        }
        Ok(())
    })
}

/// Runs one future on the first client core. It is not cancelled, since it may be creating a topic.
pub fn run_one<T, Fut>(cores: &CoreLayout, make: impl Fn() -> Fut + Sync) -> Result<T>
where
    T: Send,
    Fut: Future<Output = Result<T>>,
{
    let results = run_with(OnFailure::Finish, cores, 1, |_| make())?;
    results
        .into_iter()
        .next()
        .context("one task gives one result")
}

pub fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start a client's runtime")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::atomic::{AtomicUsize, Ordering};

    use anyhow::bail;

    use super::*;

    fn cores() -> CoreLayout {
        CoreLayout {
            broker: vec![],
            clients: vec![0, 0, 0],
            shared: true,
        }
    }

    #[test]
    fn results_come_in_the_order_of_the_tasks() {
        for tasks in [1, 2, 3, 7] {
            let results = run(&cores(), tasks, |task| async move { Ok(task) }).unwrap();
            assert_eq!(results, (0..tasks).collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_error_of_one_task_is_the_error_of_all() {
        let failing = |task| async move {
            if task == 4 {
                bail!("task four");
            }
            Ok(task)
        };
        assert_eq!(
            run(&cores(), 6, failing).unwrap_err().to_string(),
            "task four"
        );
    }

    /// A producer that fails early must still release its guard, or consumers on other threads wait
    /// forever.
    #[test]
    fn what_a_task_was_given_is_dropped_though_another_failed_first() {
        struct Held<'a>(&'a AtomicUsize);
        impl Drop for Held<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::AcqRel);
            }
        }
        // Tasks 0, 3 and 6 share a thread; 0 fails before the others are polled.
        let held = AtomicUsize::new(7);
        let error = run(&cores(), 7, |task| {
            let mine = Held(&held);
            let held = &held;
            async move {
                if task == 0 {
                    bail!("task zero");
                }
                drop(mine);
                while held.load(Ordering::Acquire) > 0 {
                    tokio::task::yield_now().await;
                }
                Ok(())
            }
        })
        .unwrap_err();
        assert_eq!(error.to_string(), "task zero");
    }
}
