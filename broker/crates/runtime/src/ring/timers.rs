//! User-space timers. The earliest deadline becomes the timeout of `io_uring_enter`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use super::executor::{Executor, current};
use crate::time::{Instant, real_now};

/// The deadline, and a sequence number to break ties.
type Key = (Instant, u64);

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

pub(crate) async fn sleep(duration: Duration) {
    let due = real_now() + duration;
    if due.as_nanos() == u64::MAX {
        return pending().await;
    }
    let executor = current();
    let Timers { set, count } = &executor.timers;
    let key = (due, count.replace(count.get() + 1));
    set.borrow_mut().insert(key, Waker::noop().clone());
    let timer = Timer { executor, key };
    poll_fn(
        |context| match timer.executor.timers.set.borrow_mut().get_mut(&timer.key) {
            Some(waker) if !duration.is_zero() => {
                waker.clone_from(context.waker());
                Poll::Pending
            }
            _ => Poll::Ready(()),
        },
    )
    .await;
}

struct Timer {
    executor: Rc<Executor>,
    key: Key,
}

impl Drop for Timer {
    fn drop(&mut self) {
        let _waker = self.executor.timers.set.borrow_mut().remove(&self.key);
    }
}
