//! Implements openraft's `AsyncRuntime` on our `runtime`: clock, tasks, random numbers and
//! channels.
//!
//! Invariant: openraft has no other source of time or randomness, and every channel wakes its
//! waiters in a fixed order, so a seed replays a run. Nothing here preallocates memory.

mod mpsc;
mod watch;

use std::cell::{RefCell, RefMut};
use std::convert::Infallible;
use std::ops::{Add, AddAssign, Deref, DerefMut, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use corelog_runtime::{Closed, Elapsed, Instant, Permit, Semaphore, Task, oneshot};
use futures_util::future::LocalBoxFuture;
use openraft::rt;

/// The executor of the calling thread, real or simulated.
#[derive(Debug)]
pub(super) struct RaftRuntime;

impl rt::AsyncRuntime for RaftRuntime {
    /// A task that panics ends the process.
    type JoinError = Infallible;
    type JoinHandle<T: 'static> = DetachOnDrop<T>;
    type Sleep = LocalBoxFuture<'static, ()>;
    type Instant = Time;
    type TimeoutError = Elapsed;
    type Timeout<R, F: Future<Output = R>> = Timeout<F>;
    type ThreadLocalRng = RuntimeRng;
    type Mpsc = Self;
    type Watch = Self;
    type Oneshot = Self;
    type Mutex<T: 'static> = Lock<T>;

    fn spawn<F: Future<Output: 'static> + 'static>(future: F) -> DetachOnDrop<F::Output> {
        DetachOnDrop(Some(corelog_runtime::spawn(future)))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Self::sleep_until(Time(corelog_runtime::now() + duration))
    }

    fn sleep_until(deadline: Time) -> Self::Sleep {
        Box::pin(corelog_runtime::sleep_until(deadline.0))
    }

    fn timeout<R, F: Future<Output = R>>(duration: Duration, future: F) -> Timeout<F> {
        Self::timeout_at(Time(corelog_runtime::now() + duration), future)
    }

    fn timeout_at<R, F: Future<Output = R>>(deadline: Time, future: F) -> Timeout<F> {
        Timeout {
            future: Box::pin(future),
            timer: Self::sleep_until(deadline),
        }
    }

    fn is_panic(never: &Infallible) -> bool {
        match *never {}
    }

    fn thread_rng() -> RuntimeRng {
        RuntimeRng
    }

    fn new(_threads: usize) -> Self {
        Self
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, _future: F) -> T {
        unreachable!("only openraft's own tests start an executor through it")
    }
}

/// A join handle that detaches its task on drop, as openraft expects.
pub(super) struct DetachOnDrop<T: 'static>(Option<Task<T>>);

impl<T> Future for DetachOnDrop<T> {
    type Output = Result<T, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let task = self.0.as_mut().expect("the task is taken only by drop");
        Pin::new(task).poll(context).map(Ok)
    }
}

impl<T> Drop for DetachOnDrop<T> {
    fn drop(&mut self) {
        if let Some(task) = self.0.take() {
            task.detach();
        }
    }
}

/// If the future and the timer are both ready, the future wins.
pub(super) struct Timeout<F> {
    future: Pin<Box<F>>,
    timer: LocalBoxFuture<'static, ()>,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        self.timer.as_mut().poll(context).map(|()| Err(Elapsed))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Time(pub(super) Instant);

impl rt::Instant for Time {
    fn now() -> Self {
        Self(corelog_runtime::now())
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        Some(*self + duration).filter(|later| *later - *self == duration)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        Some(*self - duration).filter(|earlier| *self - *earlier == duration)
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

impl AddAssign<Duration> for Time {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Time {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - duration)
    }
}

impl SubAssign<Duration> for Time {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sub for Time {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0 - earlier.0
    }
}

pub(super) struct RuntimeRng;

impl rand::TryRng for RuntimeRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((corelog_runtime::random_u64() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(corelog_runtime::random_u64())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for word in bytes.chunks_mut(8) {
            word.copy_from_slice(&corelog_runtime::random_u64().to_le_bytes()[..word.len()]);
        }
        Ok(())
    }
}

impl rt::Oneshot for RaftRuntime {
    type Sender<T> = OneshotSender<T>;
    type Receiver<T> = oneshot::Receiver<T>;
    type ReceiverError = Closed;

    fn channel<T>() -> (OneshotSender<T>, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (OneshotSender(sender), receiver)
    }
}

pub(super) struct OneshotSender<T>(oneshot::Sender<T>);

impl<T> rt::OneshotSender<T> for OneshotSender<T> {
    fn send(self, value: T) -> Result<(), T> {
        self.0.send(value)
    }
}

/// A FIFO async mutex, which may be held across `.await`.
pub(super) struct Lock<T> {
    permit: Semaphore,
    value: RefCell<T>,
}

pub(super) struct LockGuard<'a, T> {
    // Field order matters: the borrow must end before the permit goes to the next waiter.
    value: RefMut<'a, T>,
    _permit: Permit,
}

impl<T: 'static> rt::Mutex<T> for Lock<T> {
    type Guard<'a> = LockGuard<'a, T>;

    fn new(value: T) -> Self {
        Self {
            permit: Semaphore::new(1),
            value: RefCell::new(value),
        }
    }

    async fn lock(&self) -> LockGuard<'_, T> {
        let permit = self.permit.acquire(1).await;
        LockGuard {
            value: self.value.borrow_mut(),
            _permit: permit,
        }
    }
}

impl<T> Deref for LockGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for LockGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}
