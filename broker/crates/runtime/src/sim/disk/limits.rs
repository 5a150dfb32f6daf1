//! The bandwidth and IOPS of a simulated disk.

use std::time::Duration;

use super::SimulatedDisk;
use crate::backend::{self, Backend};

/// A device that serves one operation after the other. The tighter limit sets each one's time.
pub(super) struct Limits {
    bytes_per_second: u64,
    operations_per_second: u32,
    /// When the operations submitted so far are served, in the simulation's time.
    busy_until: Duration,
}

impl Limits {
    /// Queues an operation. Returns the time until it is served.
    pub(super) fn submit(&mut self, bytes: usize, now: Duration) -> Duration {
        let transfer = Duration::from_nanos(bytes as u64 * 1_000_000_000 / self.bytes_per_second);
        let service = transfer.max(Duration::from_secs(1) / self.operations_per_second);
        self.busy_until = self.busy_until.max(now) + service;
        self.busy_until - now
    }
}

impl SimulatedDisk {
    /// Limits reads, direct writes and fsyncs together. Their random latency comes on top.
    #[doc(hidden)]
    pub fn set_limits(&self, bytes_per_second: u64, operations_per_second: u32) {
        self.0.borrow_mut().limits = Some(Limits {
            bytes_per_second,
            operations_per_second,
            busy_until: Duration::ZERO,
        });
    }

    /// Adds `time` to each read, direct write and fsync. Unlike a limit, it delays no other.
    #[doc(hidden)]
    pub fn set_access_time(&self, time: Duration) {
        self.0.borrow_mut().access_time = time;
    }

    /// Serves nothing for `time`, and then the queue at the limits. After a
    /// [stall](SimulatedDisk::stall), by contrast, all of it completes at once.
    ///
    /// # Panics
    /// If the disk has no limits, or outside a simulation.
    #[doc(hidden)]
    pub fn pause_for(&self, time: Duration) {
        let Backend::Simulated(core) = backend::expect_current() else {
            panic!("a simulated disk works only inside a simulation");
        };
        let mut state = self.0.borrow_mut();
        let limits = state.limits.as_mut().expect("only limits make a queue");
        let now = Duration::from_nanos(core.now().as_nanos());
        limits.busy_until = limits.busy_until.max(now) + time;
    }
}
