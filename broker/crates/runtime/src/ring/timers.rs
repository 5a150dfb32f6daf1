//! User-space timers. The earliest deadline becomes the timeout of `io_uring_enter`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::executor::{Executor, current};
use crate::time::{Instant, real_now};

/// The deadline, and a sequence number to break ties.
type Key = (Instant, u64);

/// The deadline of a timer that is never set.
const NEVER: Instant = Instant::from_nanos(u64::MAX);

#[derive(Default)]
pub(super) struct Timers {
    set: RefCell<BTreeMap<Key, Waker>>,
    count: Cell<u64>,
}

impl Timers {
    pub(super) fn next(&self) -> Option<Instant> {
        self.set.borrow().keys().next().map(|(due, _)| *due)
    }

    pub(super) fn wake_due(&self, now: Instant) {
        let mut set = self.set.borrow_mut();
        while let Some(timer) = set.first_entry().filter(|it| it.key().0 <= now) {
            timer.remove().wake();
        }
    }
}

pub(crate) struct Timer {
    executor: Rc<Executor>,
    key: Key,
}

impl Timer {
    pub(crate) fn new(duration: Duration) -> Self {
        let (executor, due) = (current(), real_now() + duration);
        let Timers { set, count } = &executor.timers;
        let key = (due, count.replace(count.get() + 1));
        if due != NEVER && !duration.is_zero() {
            set.borrow_mut().insert(key, Waker::noop().clone());
        }
        Self { executor, key }
    }
}

impl Future for Timer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match self.executor.timers.set.borrow_mut().get_mut(&self.key) {
            Some(waker) => waker.clone_from(context.waker()),
            None if self.key.0 == NEVER => {}
            None => return Poll::Ready(()),
        }
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        let _waker = self.executor.timers.set.borrow_mut().remove(&self.key);
    }
}
