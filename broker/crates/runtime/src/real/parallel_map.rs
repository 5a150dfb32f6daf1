//! Runs blocking disk calls in parallel, on scoped threads spawned from the blocking thread.

use std::panic::resume_unwind;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{io, iter, thread};

use super::super::fs::is_out_of_descriptors;

/// Includes the calling thread.
const THREADS_MAX: usize = 64;

/// Maps `call` over the items, preserving their order. If threads cannot be spawned, the existing
/// ones do all the work.
pub(super) fn parallel_map<T: Sync, R: Send>(items: &[T], call: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let results: Vec<Mutex<Option<R>>> = items.iter().map(|_| Mutex::new(None)).collect();
    for_each_index(items.len(), &|index| {
        let result = call(&items[index]);
        *results[index].lock().expect("it is locked only once") = Some(result);
    });
    let results = results.into_iter().map(|it| it.into_inner().ok().flatten());
    results.map(|it| it.expect("one result per item")).collect()
}

fn for_each_index(count: usize, call: &(dyn Fn(usize) + Sync)) {
    let next = AtomicUsize::new(0);
    let work = || {
        let indices = iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        indices.take_while(|index| *index < count).for_each(call);
    };
    thread::scope(|scope| {
        let helpers: Vec<_> = (1..THREADS_MAX.min(count))
            .map_while(|_| thread::Builder::new().spawn_scoped(scope, work).ok())
            .collect();
        work();
        for helper in helpers {
            helper.join().unwrap_or_else(|panic| resume_unwind(panic));
        }
    });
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
