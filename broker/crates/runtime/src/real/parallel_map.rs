//! Runs blocking disk calls in parallel, on scoped threads spawned from the blocking thread.

use std::io;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use super::super::fs::is_out_of_descriptors;

/// Includes the calling thread.
const THREADS_MAX: usize = 64;

/// Maps `call` over the items, preserving their order. If threads cannot be spawned, the existing
/// ones do all the work.
pub(super) fn parallel_map<T: Sync, R: Send>(items: &[T], call: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut results = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            match items.get(index) {
                Some(item) => results.push((index, call(item))),
                None => return results,
            }
        }
    };
    let mut results = thread::scope(|scope| {
        let helpers: Vec<_> = (1..THREADS_MAX.min(items.len()))
            .map_while(|_| thread::Builder::new().spawn_scoped(scope, work).ok())
            .collect();
        let mut results = work();
        for helper in helpers {
            results.extend(helper.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
        results
    });
    assert_eq!(results.len(), items.len(), "one result per item");
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Like [`parallel_map`], for calls that each open a file. Calls that run out of descriptors are
/// retried sequentially afterwards, because only one descriptor is budgeted for them.
pub(super) fn parallel_open<T: Sync, R: Send>(
    items: &[T],
    call: impl Fn(&T) -> io::Result<R> + Sync,
) -> Vec<io::Result<R>> {
    let mut results = parallel_map(items, &call);
    for (item, result) in items.iter().zip(&mut results) {
        if result.as_ref().is_err_and(is_out_of_descriptors) {
            *result = call(item);
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_item_has_its_result() {
        for count in [0, 1, 2, 1000] {
            let items: Vec<usize> = (0..count).collect();
            let doubled: Vec<usize> = items.iter().map(|item| 2 * item).collect();
            assert_eq!(parallel_map(&items, |item| 2 * item), doubled);
        }
    }
}
