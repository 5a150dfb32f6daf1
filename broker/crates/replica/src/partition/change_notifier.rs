//! Change notifications: a partition's log grew, one of its offsets moved, or its role changed.
//!
//! A task that waits for one partition is woken directly. A task that serves thousands subscribes
//! them to a [`ChangeQueue`], so its work is proportional to the number of changes and idle partitions
//! cost nothing.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::{Rc, Weak};
use std::task::{Poll, Waker};

use corelog_runtime::{Alarm, Instant, Notified, Notify};

use super::{Partition, PartitionInner};

/// Allocates at its first use. A partition with one replica seldom has any.
#[derive(Default)]
pub(super) struct ChangeNotifier(OnceCell<Box<Subscribers>>);

#[derive(Default)]
struct Subscribers {
    waiters: Notify,
    watchers: RefCell<Vec<(Rc<ChangeQueue>, Rc<Entry>)>>,
}

/// One task's queue of changed partitions, by subscription number and without duplicates.
#[derive(Default)]
pub(crate) struct ChangeQueue {
    entries: RefCell<VecDeque<Rc<Entry>>>,
    is_notified: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

struct Entry {
    number: u64,
    is_listed: Cell<bool>,
    /// The position in its partition's `watchers`.
    index: Cell<usize>,
}

/// Subscribes a change queue to a partition until it is dropped.
pub(crate) struct ChangeSubscription {
    inner: Weak<PartitionInner>,
    list: Rc<ChangeQueue>,
    entry: Rc<Entry>,
}

impl Partition {
    /// Pushes `number` onto `list` on every change that [`Partition::changed`] reports.
    pub(crate) fn watch(&self, list: &Rc<ChangeQueue>, number: u64) -> ChangeSubscription {
        let mut watchers = self
            .inner
            .change_notifier
            .subscribers()
            .watchers
            .borrow_mut();
        let entry = Rc::new(Entry {
            index: Cell::new(watchers.len()),
            number,
            is_listed: Cell::new(false),
        });
        watchers.push((Rc::clone(list), Rc::clone(&entry)));
        ChangeSubscription {
            inner: Rc::downgrade(&self.inner),
            list: Rc::clone(list),
            entry,
        }
    }
}

impl ChangeNotifier {
    #[inline]
    pub(super) fn notify_waiters(&self) {
        if let Some(subscribers) = self.0.get() {
            subscribers.notify();
        }
    }

    pub(super) fn notified(&self) -> Notified<'_> {
        self.subscribers().waiters.notified()
    }

    fn subscribers(&self) -> &Subscribers {
        self.0.get_or_init(Box::default)
    }
}

impl Subscribers {
    #[inline(never)]
    fn notify(&self) {
        self.waiters.notify_waiters();
        for (list, entry) in &*self.watchers.borrow() {
            list.enter(entry);
        }
    }
}

impl ChangeQueue {
    /// Pops the oldest subscription number. The subscription may have been dropped since.
    pub(crate) fn pop(&self) -> Option<u64> {
        let entry = self.entries.borrow_mut().pop_front()?;
        entry.is_listed.set(false);
        Some(entry.number)
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.borrow().len()
    }

    /// Wakes the task from its current or next `wait`.
    pub(crate) fn notify(&self) {
        self.is_notified.set(true);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Waits for a change or a `notify` since the last return, at most until `deadline`. May wake
    /// early.
    pub(crate) async fn wait(&self, alarm: &mut Alarm, deadline: Option<Instant>) {
        poll_fn(|context| {
            if self.is_notified.replace(false) || alarm.poll_until(context, deadline).is_ready() {
                return Poll::Ready(());
            }
            self.waker.set(Some(context.waker().clone()));
            Poll::Pending
        })
        .await;
    }

    fn enter(&self, entry: &Rc<Entry>) {
        if !entry.is_listed.replace(true) {
            self.entries.borrow_mut().push_back(Rc::clone(entry));
            self.notify();
        }
    }
}

impl ChangeSubscription {
    /// Enqueues the partition as if it had changed.
    pub(crate) fn mark_changed(&self) {
        self.list.enter(&self.entry);
    }
}

impl Drop for ChangeSubscription {
    fn drop(&mut self) {
        let Some(inner) = self.inner.upgrade() else {
            return;
        };
        let mut watchers = inner.change_notifier.subscribers().watchers.borrow_mut();
        let index = self.entry.index.get();
        let (_, removed) = watchers.swap_remove(index);
        assert!(
            Rc::ptr_eq(&removed, &self.entry),
            "an entry knows its position"
        );
        if let Some((_, moved)) = watchers.get(index) {
            moved.index.set(index);
        }
    }
}
