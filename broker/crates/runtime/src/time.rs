//! The monotonic clock, timers and randomness. In the simulator all three come from the seed.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::ops::{Add, AddAssign, Sub};
use std::pin::{Pin, pin};
use std::sync::OnceLock;
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use super::backend::{self, Backend};
use super::{engine, sim};

/// A point on the monotonic clock of this process, or of a simulated machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant {
    nanos: u64,
}

impl Instant {
    pub(super) const fn from_nanos(nanos: u64) -> Self {
        Self { nanos }
    }

    pub(crate) const fn as_nanos(self) -> u64 {
        self.nanos
    }

    /// Time from `earlier` to this point; zero if `earlier` is later.
    #[inline]
    pub fn duration_since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.nanos.saturating_sub(earlier.nanos))
    }

    #[inline]
    pub fn elapsed(self) -> Duration {
        now().duration_since(self)
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    /// Saturates, so that `Duration::MAX` works as an infinite timeout.
    #[inline]
    fn add(self, duration: Duration) -> Instant {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Instant::from_nanos(self.nanos.saturating_add(nanos))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;

    fn sub(self, duration: Duration) -> Instant {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Instant::from_nanos(self.nanos.saturating_sub(nanos))
    }
}

impl Sub<Instant> for Instant {
    type Output = Duration;

    #[inline]
    fn sub(self, earlier: Instant) -> Duration {
        self.duration_since(earlier)
    }
}

thread_local! {
    /// Set by an engine that reads the clock between its tasks anyway.
    static TURN_TIME: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The monotonic clock.
pub fn now() -> Instant {
    match backend::current() {
        Some(Backend::Simulated(core)) => core.local_now(),
        Some(Backend::Real) | None => real_now(),
    }
}

/// About when the running task was called, or the last one ended. It saves reading the clock for deadlines and
/// metrics. It stands still during a poll, so it must not decide when a loop ends. A lease must use
/// [`now`] too, because a process can be paused at any point.
#[inline]
pub fn turn_time() -> Instant {
    TURN_TIME.get().unwrap_or_else(now)
}

#[cfg(not(feature = "glommio"))]
pub(crate) fn set_turn_time(time: Option<Instant>) {
    TURN_TIME.set(time);
}

/// The time since this process first read the clock.
pub(crate) fn real_now() -> Instant {
    static START: OnceLock<u64> = OnceLock::new();
    let time = read_clock(libc::CLOCK_MONOTONIC);
    let nanos = time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64;
    Instant::from_nanos(nanos.saturating_sub(*START.get_or_init(|| nanos)))
}

/// Milliseconds since the Unix epoch, by the system clock.
pub(crate) fn real_unix_millis() -> i64 {
    let time = read_clock(libc::CLOCK_REALTIME);
    time.tv_sec * 1000 + time.tv_nsec / 1_000_000
}

#[expect(unsafe_code, reason = "`std::time` takes three times the instructions")]
#[inline]
pub(crate) fn read_clock(clock: libc::clockid_t) -> libc::timespec {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is valid for writes. The call cannot fail for a clock that always exists.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    time
}

/// This thread's CPU time. Zero in a simulation, to keep it deterministic.
pub fn thread_cpu_time() -> Duration {
    match backend::current() {
        Some(Backend::Simulated(_)) => Duration::ZERO,
        Some(Backend::Real) | None => {
            let used = clock_gettime(ClockId::ThreadCPUTime);
            Duration::try_from(used).unwrap_or_default()
        }
    }
}

pub async fn sleep(duration: Duration) {
    Sleep::new(duration).await;
}

/// A named future, so that callers share its code without an allocation.
enum Sleep {
    Real(engine::Timer),
    Simulated(sim::Timer),
}

impl Sleep {
    fn new(duration: Duration) -> Self {
        match backend::expect_current() {
            Backend::Real => Self::Real(engine::Timer::new(duration)),
            Backend::Simulated(core) => Self::Simulated(core.sleep(duration)),
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match self.get_mut() {
            Self::Real(timer) => Pin::new(timer).poll(context).map(drop),
            Self::Simulated(timer) => Pin::new(timer).poll(context),
        }
    }
}

pub async fn sleep_until(deadline: Instant) {
    sleep(deadline.duration_since(now())).await;
}

/// An operation timed out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("timed out")]
pub struct Elapsed;

/// Runs a future for at most `duration`, then drops it. When both are due at once the future wins.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Result<F::Output, Elapsed> {
    let mut future = pin!(future);
    let mut timer = pin!(sleep(duration));
    poll_fn(|context| {
        if let Poll::Ready(output) = future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        timer.as_mut().poll(context).map(|()| Err(Elapsed))
    })
    .await
}

/// A timer that is re-armed only for an earlier deadline. A stream of requests with increasing
/// deadlines arms it once per timeout, not once per request.
#[derive(Default)]
pub struct Alarm {
    set_to: Option<Instant>,
    sleep: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

impl Alarm {
    /// Ready at `deadline`, or at an earlier deadline that is still armed.
    pub fn poll_until(&mut self, context: &mut Context<'_>, deadline: Option<Instant>) -> Poll<()> {
        if let Some(deadline) = deadline
            && self.set_to.is_none_or(|set_to| deadline < set_to)
        {
            self.set_to = Some(deadline);
            self.sleep = Some(Box::pin(sleep_until(deadline)));
        }
        let Some(sleep) = &mut self.sleep else {
            return Poll::Pending;
        };
        if sleep.as_mut().poll(context).is_pending() {
            return Poll::Pending;
        }
        self.set_to = None;
        self.sleep = None;
        Poll::Ready(())
    }
}

/// Random bits: seeded in a simulation, and unpredictable otherwise.
pub fn random_u64() -> u64 {
    match backend::current() {
        Some(Backend::Simulated(core)) => core.random_u64(),
        Some(Backend::Real) | None => rand::random(),
    }
}
