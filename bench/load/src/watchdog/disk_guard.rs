//! Decides from each broker's free space whether a run may go on.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use corelog_testbed::quantity::Thousands;

use crate::client::FreeBytes;

/// Takes what producers and brokers have buffered when a run ends.
const LEAST_RESERVE: u64 = 128 << 20;
/// A run that is told to end may write for this long.
const STOPPING: Duration = Duration::from_secs(1);
/// The next check comes before a load of this speed would reach the reserve.
const FASTEST_BYTES_PER_S: f64 = 10e9;
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(super) struct DiskGuard(BTreeMap<i32, Disk>);

struct Disk {
    reserve: u64,
    /// The free bytes at the checks that span the last [`STOPPING`].
    recent: VecDeque<(Instant, u64)>,
}

/// What a run leaves free on a disk.
pub(crate) fn reserve(free_at_start: u64) -> u64 {
    LEAST_RESERVE.max(free_at_start / 10)
}

impl DiskGuard {
    /// Fails if a disk is about to reach its reserve. Returns the longest pause until the next check.
    pub(super) fn check(&mut self, free: &FreeBytes, now: Instant) -> Result<Duration> {
        let mut least_room = u64::MAX;
        for (broker, free) in free.iter().filter_map(|(id, free)| Some((*id, (*free)?))) {
            let Disk { reserve, recent } = self.0.entry(broker).or_insert_with(|| Disk {
                reserve: reserve(free),
                recent: VecDeque::new(),
            });
            recent.push_back((now, free));
            while recent.get(1).is_some_and(|(at, _)| now - *at >= STOPPING) {
                recent.pop_front();
            }
            let (then, free_then) = recent[0];
            let part = STOPPING.div_duration_f64(STOPPING.max(now - then));
            let written = (free_then.saturating_sub(free) as f64 * part) as u64;
            least_room = least_room.min(free.saturating_sub(*reserve).saturating_sub(written));
            ensure!(
                least_room > 0,
                "the run ends because broker {broker} has only {} MB of disk space left: make room, lower \
                 --duration or --rate, or give --topic-config retention.bytes=N",
                Thousands(free / 1_000_000)
            );
        }
        let pause = Duration::from_secs_f64(least_room as f64 / FASTEST_BYTES_PER_S);
        Ok(pause.max(SHORTEST_PAUSE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_ends_before_the_smallest_disk_is_full_at_any_speed() {
        for (size, bytes_per_s) in [(400e6, 15e6), (400e6, 2e9), (1e12, 5e9), (50e6, 0.0)] {
            let (mut guard, began) = (DiskGuard::default(), Instant::now());
            let mut elapsed = Duration::ZERO;
            let (error, left) = loop {
                let written = bytes_per_s * elapsed.as_secs_f64();
                let disks = [(1, 1e14), (2, size), (3, 1e14)];
                let free = disks.map(|(broker, size)| (broker, Some((size - written) as u64)));
                match guard.check(&free.into(), began + elapsed) {
                    Ok(pause) => elapsed += pause.min(STOPPING),
                    Err(error) => break (error, size - written),
                }
            };
            assert!(error.to_string().contains("broker 2 "), "{error}");
            let reserve = size.min(reserve(size as u64) as f64);
            assert!(
                (reserve * 0.9..=reserve + 2.0 * bytes_per_s).contains(&left),
                "{left} of {size}"
            );
        }
    }
}
