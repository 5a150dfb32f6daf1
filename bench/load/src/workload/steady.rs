//! What the consumers of a steady load record: latency by the second, and the process's memory.

use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use corelog_testbed::latency::LatencySummary;
use corelog_testbed::machine;

use crate::seconds::{LatencyOverTime, Seconds};

pub struct SteadyRecorder {
    seconds: Mutex<Seconds>,
    /// Before the clients free their buffers, which would hide growth.
    near_the_end: Duration,
    memory_at_start: OnceLock<Option<u64>>,
    memory_at_end: OnceLock<Option<u64>>,
}

impl SteadyRecorder {
    /// `measured` excludes the warm-up.
    pub fn new(measured: Duration) -> Self {
        Self {
            seconds: Mutex::new(Seconds::new(measured)),
            near_the_end: measured.mul_f64(0.99),
            memory_at_start: OnceLock::new(),
            memory_at_end: OnceLock::new(),
        }
    }

    /// Takes how long after the warm-up the records of one poll arrived, and their latencies.
    pub(super) fn record(&self, arrived: Duration, latencies: &[Duration]) {
        self.memory_at_start.get_or_init(machine::memory_bytes);
        if arrived >= self.near_the_end {
            self.memory_at_end.get_or_init(machine::memory_bytes);
        }
        let mut seconds = self.seconds.lock().unwrap_or_else(PoisonError::into_inner);
        latencies.iter().for_each(|it| seconds.record(arrived, *it));
    }

    /// The process's RSS after the warm-up and at the end.
    pub fn memory_bytes(&self) -> Option<(u64, u64)> {
        let at_start = *self.memory_at_start.get()?;
        at_start.zip(*self.memory_at_end.get_or_init(machine::memory_bytes))
    }

    pub fn finish(self, overall: LatencySummary) -> LatencyOverTime {
        let seconds = self.seconds.into_inner();
        seconds
            .unwrap_or_else(PoisonError::into_inner)
            .finish(overall)
    }
}
