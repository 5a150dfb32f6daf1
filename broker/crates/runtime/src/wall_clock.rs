//! A node's time of day, in milliseconds since the Unix epoch.
//!
//! In a cluster, the system clock counts only while it shows the time that the nodes agree on. That
//! time is kept relative to the boot clock, which cannot be set, so a step of the system clock is
//! not believed even once. The metadata thread sets the [`TimeSource`], and the shards read it.
//!
//! Where the time is uncertain, it is rounded so that data is kept longer: [`unix_millis`], for
//! what is stored, is the latest that it may be, and [`expiry_millis`] the earliest.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use super::backend::{self, Backend};
use super::time::real_unix_millis;

/// A system clock this close to the cluster's time is used as it is.
pub const TOLERANCE_MS: i64 = 5_000;

/// Stand for [`TimeSource::System`] and [`TimeSource::Unverified`] in place of a boot time.
const SYSTEM: i64 = i64::MAX;
const UNVERIFIED: i64 = i64::MIN;

thread_local! {
    static CLOCK: RefCell<WallClock> = RefCell::default();
}

/// What a node takes the time from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeSource {
    /// The system clock, because there is no other to compare it with.
    System,
    /// The system clock, but nothing expires until it has been compared with another.
    Unverified,
    /// Bounds of the boot time: the time of day at which [`boot_millis`] was zero.
    Cluster { earliest: i64, latest: i64 },
}

/// The clock of one node. Its clones share the [`TimeSource`].
#[derive(Clone)]
pub struct WallClock {
    earliest: Arc<AtomicI64>,
    latest: Arc<AtomicI64>,
    /// The system time and boot time that last matched. Saves reading the boot clock more than once
    /// in a millisecond.
    matched: Cell<Option<(i64, i64)>>,
}

impl Default for WallClock {
    fn default() -> Self {
        Self {
            earliest: Arc::new(AtomicI64::new(SYSTEM)),
            latest: Arc::new(AtomicI64::new(SYSTEM)),
            matched: Cell::new(None),
        }
    }
}

impl WallClock {
    /// Makes this the calling thread's clock. A simulated process has one for all its tasks.
    pub fn install(self) {
        CLOCK.set(self);
    }

    fn corrected(&self, system: i64, boot_time: i64) -> i64 {
        if boot_time == SYSTEM || self.matched.get() == Some((system, boot_time)) {
            return system;
        }
        let time = boot_time.saturating_add(boot_millis());
        if time.abs_diff(system) > TOLERANCE_MS.unsigned_abs() {
            return time;
        }
        self.matched.set(Some((system, boot_time)));
        system
    }
}

/// The time for timestamps, and for anything else that is stored or shown. It is the system clock's,
/// except on the threads of a broker whose cluster has another time.
pub fn unix_millis() -> i64 {
    with_clock(|clock, system| clock.corrected(system, clock.latest.load(Relaxed)))
}

/// The time by which anything is deleted, forgotten or aborted. It is never ahead of the system
/// clock or the cluster's time, and zero while the system clock is unverified.
pub fn expiry_millis() -> i64 {
    with_clock(|clock, system| match clock.earliest.load(Relaxed) {
        UNVERIFIED => 0,
        boot_time => clock.corrected(system, boot_time).min(system),
    })
}

/// How far the true time may be before and after [`unix_millis`]. The system clock counts as
/// possibly right: all clocks may just have been set.
pub fn uncertainty_millis() -> (i64, i64) {
    with_clock(|clock, system| {
        let latest = clock.corrected(system, clock.latest.load(Relaxed));
        let earliest = match clock.earliest.load(Relaxed) {
            UNVERIFIED => system,
            boot_time => clock.corrected(system, boot_time).min(system),
        };
        let (before, after) = (
            latest.saturating_sub(earliest),
            system.saturating_sub(latest),
        );
        (before.max(0), after.max(0))
    })
}

/// The system clock, right or wrong.
pub fn system_millis() -> i64 {
    with_clock(|_, system| system)
}

/// The time since the machine booted. Unlike [`now`](super::now), it includes suspensions.
pub fn boot_millis() -> i64 {
    match backend::current() {
        Some(Backend::Simulated(core)) => (core.local_now().as_nanos() / 1_000_000) as i64,
        Some(Backend::Real) | None => {
            let time = super::time::read_clock(libc::CLOCK_BOOTTIME);
            time.tv_sec * 1000 + time.tv_nsec / 1_000_000
        }
    }
}

/// Takes effect on all threads of the calling node.
pub fn set_time_source(source: TimeSource) {
    let (earliest, latest) = match source {
        TimeSource::System => (SYSTEM, SYSTEM),
        TimeSource::Unverified => (UNVERIFIED, SYSTEM),
        TimeSource::Cluster { earliest, latest } => (earliest, latest),
    };
    with_clock(|clock, _| {
        clock.latest.store(latest, Relaxed);
        clock.earliest.store(earliest, Relaxed);
    });
}

/// Passes `read` the calling node's clock and the system time.
fn with_clock<T>(read: impl FnOnce(&WallClock, i64) -> T) -> T {
    if let Some(Backend::Simulated(core)) = backend::current() {
        return core.with_wall_clock(read);
    }
    let system = real_unix_millis();
    CLOCK.with_borrow(|clock| read(clock, system))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    /// Whole hours from the system clock to the times for expiry and for timestamps.
    fn offsets() -> [i64; 2] {
        [expiry_millis(), unix_millis()]
            .map(|it| (it - system_millis() + HOUR / 2).div_euclid(HOUR))
    }

    #[test]
    fn the_threads_of_a_node_share_its_time_and_other_threads_keep_the_system_clock() {
        let clock = WallClock::default();
        clock.clone().install();
        let boot_time = system_millis() - boot_millis();
        for (hours, expected) in [([-2, -2], [-2, -2]), ([3, 3], [0, 3]), ([-1, 4], [-1, 4])] {
            let [earliest, latest] = hours.map(|it: i64| boot_time + it * HOUR);
            set_time_source(TimeSource::Cluster { earliest, latest });
            let clock = clock.clone();
            let seen = std::thread::spawn(move || {
                let outside = offsets();
                clock.install();
                (outside, offsets())
            });
            assert_eq!(seen.join().ok(), Some(([0, 0], expected)));
        }
        set_time_source(TimeSource::Unverified);
        assert_eq!((expiry_millis(), offsets()[1]), (0, 0));
        set_time_source(TimeSource::System);
        assert_eq!((offsets(), uncertainty_millis()), ([0, 0], (0, 0)));
    }
}
