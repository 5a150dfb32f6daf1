//! User and kernel CPU time of this process's threads.
//!
//! io_uring workers (`iou-wrk-TID`) are charged to the thread they work for. The kernel reports 10
//! ms ticks, so sums over several slices are more accurate than a single slice.

use std::fs;
use std::iter::Sum;
use std::ops::Add;

use serde::{Deserialize, Serialize};

const WORKER: &str = "iou-wrk-";

/// The name for a thread whose time is charged to the calling one, like an io_uring worker's.
pub fn worker_name() -> String {
    let this = thread_of("/proc/thread-self/stat").map_or(0, |thread| thread.id);
    format!("{WORKER}{this}")
}

/// Seconds of CPU time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CpuTime {
    pub user_s: f64,
    pub kernel_s: f64,
}

impl CpuTime {
    /// CPU time per GB (10^9 bytes) of `bytes`.
    pub fn per_gb(self, bytes: u64) -> Self {
        let gb = (bytes as f64 / 1e9).max(1e-9);
        Self {
            user_s: self.user_s / gb,
            kernel_s: self.kernel_s / gb,
        }
    }
}

impl Add for CpuTime {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            user_s: self.user_s + other.user_s,
            kernel_s: self.kernel_s + other.kernel_s,
        }
    }
}

impl Sum for CpuTime {
    fn sum<I: Iterator<Item = Self>>(times: I) -> Self {
        times.fold(Self::default(), Self::add)
    }
}

/// A snapshot of the CPU time of some threads and their io_uring workers.
pub struct ThreadTimes(Vec<Thread>);

#[derive(Clone, Debug, PartialEq)]
struct Thread {
    id: u32,
    name: String,
    user_ticks: u64,
    kernel_ticks: u64,
}

impl ThreadTimes {
    /// Snapshots the threads whose name matches.
    pub fn of_named(is_meant: impl Fn(&str) -> bool) -> Self {
        Self::select(all_threads(), |thread| is_meant(&thread.name))
    }

    pub fn of_this_thread() -> Self {
        let this = thread_of("/proc/thread-self/stat").map(|thread| thread.id);
        Self::select(all_threads(), |thread| Some(thread.id) == this)
    }

    fn select(threads: Vec<Thread>, is_meant: impl Fn(&Thread) -> bool) -> Self {
        let meant: Vec<u32> = threads
            .iter()
            .filter(|thread| is_meant(thread))
            .map(|thread| thread.id)
            .collect();
        let counts = |thread: &Thread| {
            let served = thread.name.strip_prefix(WORKER);
            let served = served.and_then(|id| id.parse().ok()).unwrap_or(thread.id);
            meant.contains(&served)
        };
        Self(threads.into_iter().filter(counts).collect())
    }

    /// CPU time used since `earlier`, a snapshot of the same threads. Misses workers that exited in
    /// between, as they do after seconds of idleness.
    pub fn since(&self, earlier: &Self) -> CpuTime {
        let ticks_per_s = rustix::param::clock_ticks_per_second() as f64;
        let used = self.0.iter().map(|now| {
            let before = earlier.0.iter().find(|before| before.id == now.id);
            let seconds = |ticks: fn(&Thread) -> u64| {
                let ticks = ticks(now).saturating_sub(before.map_or(0, ticks));
                ticks as f64 / ticks_per_s
            };
            CpuTime {
                user_s: seconds(|thread| thread.user_ticks),
                kernel_s: seconds(|thread| thread.kernel_ticks),
            }
        });
        used.sum()
    }
}

/// Empty if `/proc` is unreadable.
fn all_threads() -> Vec<Thread> {
    let Ok(tasks) = fs::read_dir("/proc/self/task") else {
        return Vec::new();
    };
    tasks
        .filter_map(|task| thread_of(task.ok()?.path().join("stat").to_str()?))
        .collect()
}

/// `None` if the thread has exited.
fn thread_of(stat: &str) -> Option<Thread> {
    parse(&fs::read_to_string(stat).ok()?)
}

/// `ID (NAME) STATE ...`: utime and stime are the twelfth and thirteenth field after the name,
/// which may hold blanks and parentheses (proc_pid_stat(5)).
fn parse(stat: &str) -> Option<Thread> {
    let (head, fields) = stat.rsplit_once(')')?;
    let (id, name) = head.split_once(" (")?;
    let mut ticks = fields.split_whitespace().skip(11);
    Some(Thread {
        id: id.parse().ok()?,
        name: name.to_owned(),
        user_ticks: ticks.next()?.parse().ok()?,
        kernel_ticks: ticks.next()?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::{Duration, Instant};

    use super::*;

    fn thread(id: u32, name: &str, user_ticks: u64, kernel_ticks: u64) -> Thread {
        let stat =
            format!("{id} ({name}) S 1 7 7 0 -1 4 9 0 0 0 {user_ticks} {kernel_ticks} 0 0 20 0\n");
        parse(&stat).unwrap()
    }

    #[test]
    fn a_thread_is_read_whatever_its_name() {
        let odd = thread(12, "a ) (b", 3, 4);
        assert_eq!((odd.id, odd.name.as_str()), (12, "a ) (b"));
        assert_eq!((odd.user_ticks, odd.kernel_ticks), (3, 4));
        assert_eq!(parse("12 (cut"), None);
    }

    #[test]
    fn workers_of_the_ring_count_for_the_thread_they_serve() {
        let times = |threads: Vec<Thread>| {
            ThreadTimes::select(threads, |thread| thread.name.starts_with("shard-"))
        };
        let before = times(vec![thread(5, "shard-0", 100, 100), thread(6, "x", 0, 0)]);
        let after = times(vec![
            thread(5, "shard-0", 300, 150),
            thread(6, "x", 900, 900),
            thread(7, "iou-wrk-5", 0, 50),
            thread(8, "iou-wrk-6", 900, 900),
        ]);
        let used = after.since(&before);
        let tick = 1.0 / rustix::param::clock_ticks_per_second() as f64;
        assert!((used.user_s - 200.0 * tick).abs() < 1e-9, "{used:?}");
        assert!((used.kernel_s - 100.0 * tick).abs() < 1e-9, "{used:?}");
        assert!((used.per_gb(500_000_000).user_s - 400.0 * tick).abs() < 1e-9);
    }

    #[test]
    fn a_thread_that_computes_is_seen_to_and_others_are_not_taken_for_it() {
        let before = ThreadTimes::of_this_thread();
        let started = Instant::now();
        let mut used = CpuTime::default();
        while used.user_s + used.kernel_s < 0.02 {
            assert!(started.elapsed() < Duration::from_secs(60), "{used:?}");
            std::hint::black_box(crc32c::crc32c(&[0; 4096]));
            used = ThreadTimes::of_this_thread().since(&before);
        }
        assert_eq!(ThreadTimes::of_this_thread().0.len(), 1);
        assert!(used.user_s + used.kernel_s <= started.elapsed().as_secs_f64() + 0.02);
    }
}
