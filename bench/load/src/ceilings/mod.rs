//! Ceilings: the machine's own limits, which the report compares Corelog against.
//!
//! They are measured with raw io_uring and no Corelog code, in the same run and on the same cores
//! and file system as the broker. Without io_uring they use poll(2) and threads.

pub mod bare_loop;
pub mod disk;
pub mod echo;
mod generator;
pub mod loopback;
pub mod memory;
pub mod read_loop;
pub mod ring;
pub mod steady_writes;
pub mod target;

use std::time::{Duration, Instant};

use corelog_testbed::cpu_time::{CpuTime, ThreadTimes};
use corelog_testbed::interrupt;

/// Bytes moved in a stretch of time.
#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    pub bytes: u64,
    pub elapsed: Duration,
}

impl Transfer {
    /// Megabytes (10^6 bytes) a second.
    pub fn mb_per_s(&self) -> f64 {
        self.bytes as f64 / 1e6 / self.elapsed.as_secs_f64().max(1e-9)
    }
}

/// One slice of a client-server ceiling.
#[derive(Clone, Copy, Debug)]
pub struct Served {
    pub transfer: Transfer,
    /// CPU time of the server's threads.
    pub cpu: CpuTime,
}

/// When a measurement ends: at its time, or as soon as the user interrupts.
#[derive(Clone, Copy)]
struct Deadline(Instant);

impl Deadline {
    fn after(duration: Duration) -> Self {
        Self(Instant::now() + duration)
    }

    fn passed(self) -> bool {
        interrupt::requested() || Instant::now() >= self.0
    }
}

/// Runs `work` and returns the calling thread's CPU time. Rings must outlive the call, because
/// their kernel workers exit with them.
fn timed<T>(work: impl FnOnce() -> T) -> (T, CpuTime) {
    let before = ThreadTimes::of_this_thread();
    let done = work();
    (done, ThreadTimes::of_this_thread().since(&before))
}
