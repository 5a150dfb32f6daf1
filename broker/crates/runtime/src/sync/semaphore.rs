//! A fair, single-threaded semaphore.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use super::Notify;

/// Grants permits in FIFO order, so small requests cannot starve a large one. Clones share the
/// permits.
#[derive(Debug, Clone)]
pub struct Semaphore(Rc<State>);

#[derive(Debug)]
struct State {
    available: Cell<usize>,
    waiters: RefCell<VecDeque<Rc<Request>>>,
    released: Notify,
}

#[derive(Debug)]
struct Request {
    permits: usize,
    granted: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

impl Semaphore {
    pub const MAX_PERMITS: usize = usize::MAX >> 2;

    pub fn new(permits: usize) -> Self {
        assert!(permits <= Self::MAX_PERMITS, "too many permits");
        Self(Rc::new(State {
            available: Cell::new(permits),
            waiters: RefCell::new(VecDeque::new()),
            released: Notify::new(),
        }))
    }

    /// Permits that can be taken now.
    #[inline]
    pub fn available(&self) -> usize {
        self.0.available.get()
    }

    /// Whether any task is waiting for permits.
    #[inline]
    pub fn has_line(&self) -> bool {
        !self.0.waiters.borrow().is_empty()
    }

    /// Acquires permits if they are available and no task is waiting.
    #[inline]
    pub fn try_acquire(&self, permits: usize) -> Option<Permit> {
        if !self.0.waiters.borrow().is_empty() {
            return None;
        }
        let left = self.0.available.get().checked_sub(permits)?;
        self.0.available.set(left);
        Some(Permit {
            state: Rc::clone(&self.0),
            permits,
        })
    }

    /// Waits for permits in FIFO order. Never completes if `permits` exceeds the total; the caller
    /// must rule that out.
    #[inline]
    pub fn acquire(&self, permits: usize) -> Acquire {
        Acquire {
            state: Rc::clone(&self.0),
            permits,
            request: None,
        }
    }

    /// Adds new permits.
    pub fn add_permits(&self, permits: usize) {
        self.0.release(permits);
    }

    /// Removes up to `permits` of those that are available, and returns how many.
    pub(crate) fn remove_permits(&self, permits: usize) -> usize {
        let removed = permits.min(self.available());
        self.0.available.set(self.available() - removed);
        removed
    }

    /// Completes the next time permits are released.
    pub async fn released(&self) {
        self.0.released.notified().await;
    }
}

impl State {
    #[inline]
    fn release(&self, permits: usize) {
        self.available.set(self.available.get() + permits);
        if !self.waiters.borrow().is_empty() {
            self.grant();
        }
        self.released.notify_waiters();
    }

    /// Grants queued requests in order while permits suffice.
    fn grant(&self) {
        loop {
            let request = {
                let mut waiters = self.waiters.borrow_mut();
                match waiters.front() {
                    Some(head) if head.permits <= self.available.get() => waiters.pop_front(),
                    _ => None,
                }
            };
            let Some(request) = request else { return };
            self.available.set(self.available.get() - request.permits);
            request.granted.set(true);
            let waker = request.waker.borrow_mut().take();
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }
}

/// Future of [`Semaphore::acquire`]. Dropping it cancels the request.
#[derive(Debug)]
#[must_use = "futures do nothing unless awaited"]
pub struct Acquire {
    state: Rc<State>,
    permits: usize,
    request: Option<Rc<Request>>,
}

impl Future for Acquire {
    type Output = Permit;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Permit> {
        if let Some(request) = &self.request {
            if !request.granted.get() {
                *request.waker.borrow_mut() = Some(context.waker().clone());
                return Poll::Pending;
            }
            self.request = None;
        } else if self.state.waiters.borrow().is_empty()
            && self.state.available.get() >= self.permits
        {
            self.state
                .available
                .set(self.state.available.get() - self.permits);
        } else {
            let request = Rc::new(Request {
                permits: self.permits,
                granted: Cell::new(false),
                waker: RefCell::new(Some(context.waker().clone())),
            });
            self.state
                .waiters
                .borrow_mut()
                .push_back(Rc::clone(&request));
            self.request = Some(request);
            return Poll::Pending;
        }
        Poll::Ready(Permit {
            state: Rc::clone(&self.state),
            permits: self.permits,
        })
    }
}

impl Drop for Acquire {
    fn drop(&mut self) {
        let Some(request) = self.request.take() else {
            return;
        };
        if request.granted.get() {
            self.state.release(request.permits);
        } else {
            self.state
                .waiters
                .borrow_mut()
                .retain(|waiting| !Rc::ptr_eq(waiting, &request));
            // This request may have been blocking smaller ones after it.
            self.state.grant();
        }
    }
}

/// Acquired permits, released on drop.
#[derive(Debug)]
pub struct Permit {
    state: Rc<State>,
    permits: usize,
}

impl Permit {
    pub fn permits(&self) -> usize {
        self.permits
    }

    /// Releases all but `permits`.
    pub fn shrink_to(&mut self, permits: usize) {
        assert!(permits <= self.permits, "a permit cannot grow");
        let surplus = self.permits - permits;
        self.permits = permits;
        if surplus > 0 {
            self.state.release(surplus);
        }
    }

    /// Moves `permits` into a new `Permit`.
    #[doc(hidden)]
    pub fn split_off(&mut self, permits: usize) -> Permit {
        assert!(permits <= self.permits, "a permit cannot grow");
        self.permits -= permits;
        Permit {
            state: Rc::clone(&self.state),
            permits,
        }
    }

    /// Grows to `permits` if enough are available and no task is waiting.
    #[doc(hidden)]
    pub fn try_grow_to(&mut self, permits: usize) -> bool {
        let more = permits.saturating_sub(self.permits);
        let taken = Semaphore(Rc::clone(&self.state)).try_acquire(more);
        self.permits += taken.as_ref().map_or(0, Permit::permits);
        taken.map(Permit::forget).is_some()
    }

    /// Drops the permits without releasing them. [`Semaphore::add_permits`] can restore them.
    pub fn forget(mut self) {
        self.permits = 0;
    }
}

impl Drop for Permit {
    #[inline]
    fn drop(&mut self) {
        if self.permits > 0 {
            self.state.release(self.permits);
        }
    }
}
