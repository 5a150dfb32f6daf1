//! Tasks whose first step runs in the order of their creation.

use corelog_runtime::{Task, spawn_unboxed};
use futures_util::FutureExt;

/// Like [`spawn_unboxed`], but runs `future` up to its first wait before it returns. The executor promises
/// no order among new tasks.
pub(super) fn spawn_started<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    let mut future = Box::pin(future);
    let finished = future.as_mut().now_or_never();
    spawn_unboxed(async move {
        match finished {
            Some(output) => output,
            None => future.await,
        }
    })
}
