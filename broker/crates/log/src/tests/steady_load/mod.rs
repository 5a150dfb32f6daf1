//! A steady load on a device that can take it, and of which nothing is stated. Work that can wait
//! must not come in bursts, and a stall must not be taken for a limit.
//!
//! No 100 ms may submit more than the device serves in that time. The p99 must stay within 1.5 times
//! that of a device without limits, and return there after a stall. Not simulated:
//! retention, the scrub, CPU time, the file system's own journal, and the write-back of the page
//! cache ring.

mod background;
mod demand;
mod load;
mod producer;

use std::cell::Cell;
use std::ops::Range;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use corelog_runtime::testing::seeds;
use corelog_runtime::{SimulatedDisk, Simulator, now, sleep, sleep_until};
use futures_util::future::{join, select};

use super::shared_disk::{Broker, Journals, configs, holds_records};
use crate::testing::rig::storage;
use crate::{DiskOptions, DiskScheduler, LogConfig, LogOptions};
use demand::{Demand, Submission, WINDOW};
use load::Load;
use producer::ROUND_TRIP;

const SECOND: Duration = Duration::from_secs(1);
const WARM_UP: Duration = Duration::from_secs(10);
/// After the warm-up. The p99 of fewer would depend on a handful of them.
const MIN_REQUESTS: u32 = 2000;
/// Partitions that fill together roll over the last eighth of the default `segment.bytes`. So rolls
/// are densest with one for this many appended bytes, whatever the number of partitions.
const BYTES_PER_ROLL: u64 = 128 << 20;
const STALL_MILLIS: [u64; 5] = [50, 150, 400, 1000, 5000];
const SECONDS_AFTER_STALL: u32 = 3;
/// What the default `shard.memory.bytes` leaves to the logs.
const MEMORY: usize = 192 << 20;

#[test]
fn a_steady_load_never_overloads_its_device() {
    let mut loads = Load::selected("volume/sync/60 volume/written/60", &[30, 60, 80]);
    if std::env::var("CORELOG_TEST_LOADS").is_ok_and(|it| it == "all") {
        loads.push(Load::named("volume/written/30/1/3000"));
    }
    loads.iter_mut().for_each(Load::fit_to_iops);
    check_each(&loads, |seed, load| {
        steady_load_problems(seed, load, MIN_REQUESTS)
    });
}

#[test]
fn latency_is_as_usual_once_a_stall_is_worked_off() {
    let mut loads = Load::selected("volume/sync/1/4 volume/written/1 hdd/sync/1", &[1, 30]);
    loads.iter_mut().for_each(Load::fit_to_stalls);
    check_each(&loads, stall_problems);
}

fn check_each(loads: &[Load], problems_of: fn(u64, &Load) -> Vec<String>) {
    for seed in seeds(1) {
        let mut failed = Vec::new();
        for load in loads {
            let problems = problems_of(seed, load);
            problems.iter().for_each(|it| println!("    {it}"));
            if !problems.is_empty() {
                failed.push(load.name.as_str());
            }
        }
        assert!(
            failed.is_empty(),
            "CORELOG_TEST_LOADS={:?}",
            failed.join(" ")
        );
    }
}

fn steady_load_problems(seed: u64, load: &Load, requests: u32) -> Vec<String> {
    let (bandwidth, iops) = load.device;
    let script = async |broker: &Broker, disk: &SimulatedDisk| {
        through_checkpoints(load, requests, broker, disk).await
    };
    let limit = |disk: &SimulatedDisk| disk.set_limits(bandwidth, iops);
    let (limited, disk_bytes) = run(seed, load, Journals::New, limit, script);
    let no_limit = |disk: &SimulatedDisk| disk.set_access_time(SECOND / iops);
    let p99_of = |run: &Run| run.latency(WARM_UP..run.end(), 99);
    let p99 = p99_of(&limited);
    // No device is faster than the round trip.
    let unlimited_p99 = match p99 <= ROUND_TRIP * 3 / 2 {
        true => ROUND_TRIP,
        false => p99_of(&run(seed, load, Journals::New, no_limit, script).0),
    };
    // The device's random outliers move a p99 by a quarter, so a longer run decides near the limit.
    if requests == MIN_REQUESTS && p99 > unlimited_p99 * 4 / 3 {
        return steady_load_problems(seed, load, 3 * requests);
    }
    let demand = limited.demand(WARM_UP..limited.end());
    let bytes = demand.peak(|it| it.bytes, bandwidth);
    let operations = demand.peak(|_| 1, iops.into());
    println!(
        "{}: {:.0?}; peaks of {} % of the bandwidth and {} % of the IOPS; p99 {p99:.1?}, unlimited \
         {unlimited_p99:.1?}; {disk_bytes:.3} disk bytes for a byte",
        load.name,
        limited.end(),
        bytes.1,
        operations.1
    );
    let mut problems = Vec::new();
    for (what, (window, percent)) in [("bytes", bytes), ("operations", operations)] {
        if percent > 100 {
            problems.push(format!("too many {what} in {WINDOW:?} {window}"));
        }
    }
    if p99 > unlimited_p99 * 3 / 2 {
        problems.push(format!(
            "the p99 is too high; {}",
            limited.slowest(WARM_UP..limited.end())
        ));
    }
    if disk_bytes > load.max_disk_bytes() {
        problems.push(format!("too many disk bytes {demand}"));
    }
    problems
}

/// Rolls segments after the warm-up, until checkpoints have finished one and every shard has written
/// a checkpoint since, and two in all. Returns the disk's bytes for each byte appended meanwhile.
async fn through_checkpoints(
    load: &Load,
    requests: u32,
    broker: &Broker,
    disk: &SimulatedDisk,
) -> f64 {
    let totals = || {
        let appended: u64 = broker.logs.iter().map(|it| it.size_bytes()).sum();
        let dirty: u64 = broker.logs.iter().map(|it| it.state().dirty_bytes()).sum();
        // A dirty byte will be written at least once more.
        (appended, disk.counters().bytes_written + dirty)
    };
    let began = now();
    sleep(WARM_UP).await;
    let before = totals();
    let checkpoints = async {
        let next_second = || {
            assert!(began.elapsed() < 600 * SECOND, "a checkpoint is overdue");
            sleep(SECOND)
        };
        let counts = || broker.shards.iter().map(|it| it.stats().checkpoints);
        let is_index = |path: &Path| path.extension().is_some_and(|it| it == "timeindex");
        let mut earlier = Vec::new();
        while !disk.files().iter().any(|(path, _)| is_index(path)) {
            earlier = counts().collect();
            next_second().await;
        }
        while counts()
            .zip(&earlier)
            .any(|(count, earlier)| count == *earlier || count < 2)
        {
            next_second().await;
        }
        sleep_until((began + WARM_UP + requests * load.interval).max(now() + SECOND)).await;
    };
    select(pin!(checkpoints), pin!(roll_in_turn(load, broker))).await;
    let after = totals();
    (after.1 - before.1) as f64 / (after.0 - before.0) as f64
}

/// Makes one partition after the other find its segment full.
async fn roll_in_turn(load: &Load, broker: &Broker) {
    let interval = SECOND.mul_f64(BYTES_PER_ROLL as f64 / load.bytes_per_second() as f64);
    for log in broker.logs.iter().cycle() {
        let (next, full) = (now() + interval, log.active_segment());
        let usual = log.state().config().clone();
        // The log's own `set_config` would also start a commit.
        log.state_mut().set_config(LogConfig {
            segment_bytes: full.size(),
            ..usual.clone()
        });
        while !full.is_sealed() {
            sleep(load.interval).await;
        }
        log.state_mut().set_config(usual);
        sleep_until(next).await;
    }
}

fn stall_problems(seed: u64, load: &Load) -> Vec<String> {
    // Larger journals have their first checkpoint later, and the stalls are to meet it.
    let warm_up = WARM_UP * load.journals().into();
    // When each stall begins, its length, and when the spare capacity has worked it off.
    let mut end = warm_up;
    let stalls = STALL_MILLIS.map(Duration::from_millis).map(|length| {
        let (begin, worked_off) = (end, end + length * 100 / (100 - load.percent) + WINDOW);
        // The last requests that count are answered before the next stall.
        end = worked_off + SECONDS_AFTER_STALL * SECOND + 2 * WINDOW;
        (begin, length, worked_off)
    });
    let [usual, stalled] = [&stalls[..0], &stalls[..]].map(|stalls| {
        let prepare = |disk: &SimulatedDisk| {
            disk.set_limits(load.device.0, load.device.1);
            disk.set_has_outliers(false);
        };
        let script = async |_: &Broker, disk: &SimulatedDisk| {
            let began = now();
            for &(begin, length, _) in stalls {
                sleep_until(began + begin).await;
                disk.pause_for(length);
            }
            sleep_until(began + end).await;
        };
        // The zeros for new journals would raise the usual latency, and with it the limit.
        run(seed, load, Journals::Filled, prepare, script).0
    });

    let mut problems = Vec::new();
    for percentile in [50, 99] {
        let worst_second = |run: &Run, from: Duration, seconds: u32| {
            let begins = (0..seconds).map(|it| from + it * SECOND);
            begins
                .map(|at| (run.latency(at..at + SECOND, percentile), at))
                .max()
                .unwrap()
        };
        let (usual, _) = worst_second(&usual, warm_up, (end - warm_up).as_secs() as u32);
        let after = stalls.map(|(_, length, worked_off)| {
            let (latency, at) = worst_second(&stalled, worked_off, SECONDS_AFTER_STALL);
            if latency > usual * 3 / 2 {
                problems.push(format!(
                    "the p{percentile} is too high after a stall of {length:?}, worked off at {worked_off:.3?}; {}",
                    stalled.slowest(at..at + SECOND)
                ));
            }
            latency
        });
        println!(
            "{}: p{percentile} {usual:.1?}, after the stalls {after:.1?}",
            load.name
        );
    }
    problems
}

/// Starts a broker, and runs the load until `script` ends.
fn run<T>(
    seed: u64,
    load: &Load,
    journals: Journals,
    prepare: impl FnOnce(&SimulatedDisk),
    script: impl AsyncFnOnce(&Broker, &SimulatedDisk) -> T,
) -> (Run, T) {
    let mut simulator = Simulator::new(seed);
    let (disk, storage) = (simulator.disk(), storage(&simulator));
    disk.discard_writes(holds_records);
    prepare(&disk);
    let mut options = LogOptions {
        pace: Arc::new(DiskScheduler::new(DiskOptions::default())),
        open_files: 512 + load.partitions,
        ..LogOptions::default()
    };
    options.journal.file_bytes = u64::from(64 * load.journals() / load.shards) << 20;
    let configs = configs(load.durability, load.partitions);
    simulator.run(async {
        let broker =
            Broker::start_with(storage, &options, load.shards, &configs, MEMORY, journals).await;
        sleep(3 * SECOND).await;
        let (submissions, is_done) = (demand::record(&disk), Cell::new(false));
        let script = async {
            let output = script(&broker, &disk).await;
            is_done.set(true);
            output
        };
        let (latencies, output) =
            join(producer::produce(load, &broker.logs, &is_done), script).await;
        let submissions = submissions.take();
        (
            Run {
                interval: load.interval,
                latencies,
                submissions,
            },
            output,
        )
    })
}

/// What happened under a load. Times count from its first request.
struct Run {
    interval: Duration,
    latencies: Vec<Duration>,
    submissions: Vec<Submission>,
}

impl Run {
    fn end(&self) -> Duration {
        self.interval * self.latencies.len() as u32
    }

    fn latency(&self, time: Range<Duration>, percentile: usize) -> Duration {
        let mut latencies = self.latencies[self.requests_in(time)].to_vec();
        latencies.sort_unstable();
        latencies[(latencies.len() * percentile).div_ceil(100) - 1]
    }

    fn demand(&self, time: Range<Duration>) -> Demand<'_> {
        let index = |at| self.submissions.partition_point(|it| it.at < at);
        Demand(&self.submissions[index(time.start)..index(time.end)])
    }

    /// Describes the slowest request, and what was asked of the device around it.
    fn slowest(&self, time: Range<Duration>) -> String {
        let index = self
            .requests_in(time)
            .max_by_key(|it| self.latencies[*it])
            .unwrap();
        let (due, latency) = (self.interval * index as u32, self.latencies[index]);
        let demand = self.demand(due - WINDOW..due + latency);
        format!("the request of {due:.3?} took {latency:.1?}; {demand}")
    }

    fn requests_in(&self, time: Range<Duration>) -> Range<usize> {
        let index = |at: Duration| (at.as_nanos() / self.interval.as_nanos()) as usize;
        index(time.start)..index(time.end)
    }
}
