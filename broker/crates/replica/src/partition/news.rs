//! Who is told that a partition's log has grown, a mark has moved or its role has changed.
//!
//! A task that waits for one partition is woken. One that looks after thousands has a list, [`Changed`], into which
//! each of them enters itself: its work grows with what has happened, and an idle partition costs it nothing.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use corelog_runtime::{Alarm, Instant, Notified, Notify};

use super::{Partition, Shared};

#[derive(Default)]
pub(super) struct News {
    waiters: Notify,
    watchers: RefCell<Vec<(Rc<Changed>, Rc<Entry>)>>,
}

/// The partitions that have news for one task, each once and by the number under which it is watched.
#[derive(Default)]
pub(crate) struct Changed {
    entries: RefCell<VecDeque<Rc<Entry>>>,
    is_rung: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

struct Entry {
    number: u64,
    is_listed: Cell<bool>,
}

/// Until it is dropped, a partition enters itself into a list.
pub(crate) struct Watch {
    shared: Rc<Shared>,
    list: Rc<Changed>,
    entry: Rc<Entry>,
}

impl Partition {
    /// From now on all that [`Partition::news`] tells of puts `number` into `list`.
    pub(crate) fn watch(&self, list: &Rc<Changed>, number: u64) -> Watch {
        let entry = Rc::new(Entry {
            number,
            is_listed: Cell::new(false),
        });
        let mut watchers = self.shared.news.watchers.borrow_mut();
        watchers.push((Rc::clone(list), Rc::clone(&entry)));
        Watch {
            shared: Rc::clone(&self.shared),
            list: Rc::clone(list),
            entry,
        }
    }
}

impl News {
    pub(super) fn notify_waiters(&self) {
        self.waiters.notify_waiters();
        for (list, entry) in &*self.watchers.borrow() {
            list.enter(entry);
        }
    }

    pub(super) fn notified(&self) -> Notified<'_> {
        self.waiters.notified()
    }
}

impl Changed {
    /// The number that has been in the list for longest. Its watch may have ended since.
    pub(crate) fn pop(&self) -> Option<u64> {
        let entry = self.entries.borrow_mut().pop_front()?;
        entry.is_listed.set(false);
        Some(entry.number)
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.borrow().len()
    }

    /// Ends the task's wait, or its next one.
    pub(crate) fn ring(&self) {
        self.is_rung.set(true);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Returns when a number was entered or somebody has rung since the last return, and at `deadline` or before.
    pub(crate) async fn wait(&self, alarm: &mut Alarm, deadline: Option<Instant>) {
        poll_fn(|context| {
            if self.is_rung.replace(false) || alarm.poll_until(context, deadline).is_ready() {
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
            self.ring();
        }
    }
}

impl Watch {
    /// As if the partition had news.
    pub(crate) fn look_again(&self) {
        self.list.enter(&self.entry);
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut watchers = self.shared.news.watchers.borrow_mut();
        watchers.retain(|(_, entry)| !Rc::ptr_eq(entry, &self.entry));
    }
}
