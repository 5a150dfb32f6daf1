//! Random choices, drawn from the simulation's seed.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use corelog_runtime::{random_u64, sleep};

thread_local! {
    static PACE: Cell<u64> = const { Cell::new(1) };
}

/// Divides the length of every [`pause`] on this thread, so that faults and clients act more often.
pub(super) fn set_pace(pace: u64) {
    PACE.set(pace);
}

pub(super) fn draw(range: Range<u64>) -> u64 {
    range.start + random_u64() % (range.end - range.start)
}

pub(super) fn once_in(times: u64) -> bool {
    draw(0..times) == 0
}

pub(super) fn pick<T: Clone>(choices: &[T]) -> T {
    choices[draw(0..choices.len() as u64) as usize].clone()
}

/// A random item, or `None` if there are none.
pub(super) fn any<T>(choices: impl IntoIterator<Item = T>) -> Option<T> {
    let mut choices: Vec<T> = choices.into_iter().collect();
    let count = choices.len() as u64;
    (count > 0).then(|| choices.swap_remove(draw(0..count) as usize))
}

pub(super) async fn pause(millis: Range<u64>) {
    let unit = 1_000 / PACE.get();
    pause_micros(millis.start * unit..millis.end * unit).await;
}

pub(super) async fn pause_micros(micros: Range<u64>) {
    sleep(Duration::from_micros(draw(micros))).await;
}

pub(super) fn shuffled<T>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    items.sort_by_cached_key(|_| random_u64());
    items
}
