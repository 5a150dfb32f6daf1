//! Keeps one task's records of a topic in the order of its `send` calls, when those calls are
//! pipelined, as under `buffered` or `try_join_all`.
//!
//! A call that cannot append at once joins the queue of its task and topic, and later calls join
//! behind it. Each call appends its own record, so a cancelled call has appended nothing. Tasks do
//! not wait for each other.
//!
//! A task may stop polling a queued call and await a later one, which would then wait for ever. So
//! a call that has waited for a while wakes the calls before it, and passes those that are not
//! polled in response.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use tokio::task::yield_now;

/// How long a call waits before it checks that the calls before it are still polled.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct SendOrder {
    /// The length of `Calls::queued`, for the usual case that there is none.
    count: AtomicUsize,
    calls: Mutex<Calls>,
}

#[derive(Default)]
struct Calls {
    queued: BTreeMap<Place, Call>,
    next_number: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    /// A hash of the task and the topic. A collision only makes two queues one.
    queue: u64,
    number: u64,
}

struct Call {
    waker: Waker,
    polls: u64,
    /// The first later call that has found this one not polled. The calls in between keep waiting,
    /// because they will be polled together with this one.
    passed_by: u64,
}

/// The value of `passed_by` for a call that is polled.
const NOT_PASSED: u64 = u64::MAX;

/// Leaves the queue when dropped.
struct Queued<'a> {
    order: &'a SendOrder,
    place: Place,
}

impl SendOrder {
    /// Whether an earlier call of this task has yet to append a record of `topic`.
    #[inline]
    pub(super) fn has_earlier(&self, topic: &str) -> bool {
        self.count.load(Ordering::Relaxed) > 0 && self.has_queue(queue_of(topic))
    }

    fn has_queue(&self, queue: u64) -> bool {
        let number = NOT_PASSED - 1;
        self.first_before(Place { queue, number }).is_some()
    }

    /// The first call that one at `place` waits for, and how often it was polled.
    fn first_before(&self, place: Place) -> Option<(Place, u64)> {
        let calls = self.calls();
        let mut earlier = calls.queued.range(Place { number: 0, ..place }..place);
        let first = earlier.find(|(_, call)| place.number < call.passed_by);
        first.map(|(place, call)| (*place, call.polls))
    }

    /// Runs `append` when this task's earlier calls for `topic` have ended.
    pub(super) async fn in_turn<T>(
        &self,
        topic: &str,
        mut append: Pin<&mut impl Future<Output = T>>,
    ) -> T {
        let queued = self.join(queue_of(topic));
        let mut turn = std::pin::pin!(queued.turn());
        let mut has_turn = false;
        poll_fn(|context| {
            queued.record_poll(context.waker());
            if !has_turn {
                std::task::ready!(turn.as_mut().poll(context));
                has_turn = true;
            }
            append.as_mut().poll(context)
        })
        .await
    }

    fn join(&self, queue: u64) -> Queued<'_> {
        let mut calls = self.calls();
        calls.next_number += 1;
        let number = calls.next_number;
        let (place, waker) = (Place { queue, number }, Waker::noop().clone());
        calls.queued.insert(
            place,
            Call {
                waker,
                polls: 0,
                passed_by: NOT_PASSED,
            },
        );
        self.count.store(calls.queued.len(), Ordering::Relaxed);
        Queued { order: self, place }
    }

    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queued<'_> {
    fn record_poll(&self, waker: &Waker) {
        if let Some(call) = self.order.calls().queued.get_mut(&self.place) {
            call.polls += 1;
            call.passed_by = NOT_PASSED;
            call.waker.clone_from(waker);
        }
    }

    async fn turn(&self) {
        let first = || self.order.first_before(self.place);
        while first().is_some() {
            let is_first = poll_fn(|_| first().map_or(Poll::Ready(()), |_| Poll::Pending));
            if tokio::time::timeout(CHECK_INTERVAL, is_first).await.is_ok() {
                return;
            }
            while let Some((place, polls)) = first() {
                self.wake(place);
                // Combinators poll their futures in a fixed order, or in the order of waking.
                // `select!` polls in a random order, so the first yield may end too early.
                yield_now().await;
                yield_now().await;
                match self.order.calls().queued.get_mut(&place) {
                    Some(call) if call.polls == polls => {
                        call.passed_by = call.passed_by.min(self.place.number);
                    }
                    _ => break,
                }
            }
        }
    }

    fn wake(&self, place: Place) {
        let calls = self.order.calls();
        let waker = calls.queued.get(&place).map(|it| it.waker.clone());
        drop(calls);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut calls = self.order.calls();
        let left = calls.queued.remove(&self.place);
        let count = calls.queued.len();
        self.order.count.store(count, Ordering::Relaxed);
        let next = calls.queued.range(self.place..).next().map(|(it, _)| *it);
        drop((calls, left));
        if let Some(next) = next.filter(|it| it.queue == self.place.queue) {
            self.wake(next);
        }
    }
}

fn queue_of(topic: &str) -> u64 {
    let task = tokio::task::try_id();
    // The future of `block_on` is no task.
    let thread = task.is_none().then(|| std::thread::current().id());
    let mut hasher = DefaultHasher::new();
    (task, thread, topic).hash(&mut hasher);
    hasher.finish()
}
