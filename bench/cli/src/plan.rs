//! The plan of a run: validated arguments and the time budget of each measurement.

pub(crate) mod client_settings;
pub(crate) mod core_sweep;
mod group;
pub(crate) mod openmessaging;
mod short;
mod text_file;
pub(crate) mod workload;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use corelog_bench_load::client::settings::ClientSettings;
use corelog_bench_load::servers::Servers;
use corelog_bench_load::workload::session::SessionOptions;
use corelog_protocol::{Acks, Compression, Durability};
use corelog_testbed::cores::CoreLayout;
use corelog_testbed::payload::STAMP;
use corelog_testbed::quantity::ByteSize;
use corelog_testbed::shards::ShardCounts;

use crate::args::Args;

pub(crate) use corelog_bench_load::workload::exchange::Until;
pub(crate) use corelog_bench_load::{IN_FLIGHT, SLICE_BYTES};
pub(crate) use group::GroupPlan;
use openmessaging::OpenMessagingPlan;
use workload::Workload;

const RECORD_SIZE: ByteSize = ByteSize(1 << 10);
const SMALLEST_RECORD: ByteSize = ByteSize(32);
const LARGEST_RECORD: ByteSize = ByteSize(16 << 20);
const SMALLEST_BATCH: ByteSize = ByteSize(1 << 10);
const LARGEST_BATCH: ByteSize = ByteSize(16 << 20);

/// The part of a latency's time in which connections are made and caches warm up.
const WARM_UP: f64 = 0.1;

pub(crate) const LARGE_BATCH: ByteSize = ByteSize(1 << 20);
const SMALL_BATCH: ByteSize = ByteSize(64 << 10);

/// A checked command line.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The workload's name, which labels its results.
    pub(crate) name: Option<String>,
    pub(crate) brokers: Option<Servers>,
    pub(crate) topic: Option<String>,
    pub(crate) partitions: i32,
    /// `None`: the brokers' default.
    pub(crate) replication_factor: Option<i16>,
    pub(crate) record_size: usize,
    pub(crate) producers: usize,
    pub(crate) consumers: usize,
    pub(crate) linger_ms: Option<u32>,
    pub(crate) acks: Acks,
    pub(crate) compression: Compression,
    pub(crate) client_settings: ClientSettings,
    pub(crate) rate: Option<u64>,
    pub(crate) cores: CoreLayout,
    /// Those of external brokers are known only after [`Plan::for_shards`].
    pub(crate) shards: ShardCounts,
    pub(crate) data_dir: PathBuf,
    pub(crate) parts: Vec<Part>,
    pub(crate) times: Times,
    /// The event that ends a latency measurement.
    pub(crate) until: Until,
    /// Set by `--knee`.
    pub(crate) knee: Option<KneePlan>,
    /// Absent unless a consumer group is to be measured.
    pub(crate) group: Option<GroupPlan>,
    /// Whether `workloads` are those of the short report.
    pub(crate) is_short: bool,
    /// Whether this is a step of `--sweep-cores`: the short report without its latencies.
    pub(crate) is_core_sweep: bool,
    /// Whether each record has a key of its own, by which the producer chooses its partition.
    pub(crate) has_keys: bool,
    /// To be run instead of the full report, each by its own plan.
    pub(crate) workloads: Vec<Workload>,
    /// To be run instead, too. Set by [`Plan::of_run`].
    pub(crate) openmessaging: Option<Arc<OpenMessagingPlan>>,
}

/// One produce measurement: the median of several slices, each paired with a bare loop slice.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) durability: Durability,
    pub(crate) batch_size: ByteSize,
    pub(crate) slices: u32,
    pub(crate) slice: Slice,
    /// How long the same load continues before each slice.
    pub(crate) warm_up: Duration,
    /// If set, records are sent round-robin, and the baseline is the same load on one partition
    /// instead of the bare loop.
    pub(crate) against_one: Option<OnePartition>,
    /// Whether a slice's time includes flushing what it wrote.
    pub(crate) includes_flush: bool,
}

/// Settings of the single-partition baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OnePartition {
    pub(crate) batch_size: ByteSize,
}

/// The limits of a slice, which is one sample of a measurement. Only with retention does it
/// exceed [`SLICE_BYTES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slice {
    pub(crate) time: Option<Duration>,
    pub(crate) records: u64,
}

impl Slice {
    /// The estimated duration; a guess if the slice is limited by record count.
    pub(crate) fn expected(&self) -> Duration {
        self.time.unwrap_or(Duration::from_secs(1))
    }

    /// The bare loop's time limit.
    pub(crate) fn longest(&self) -> Duration {
        self.time.unwrap_or(Duration::from_secs(60))
    }
}

/// The search for the highest rate at which latencies stay within a bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KneePlan {
    /// The bound of the p99.
    pub(crate) p99: Duration,
    /// How long each rate is tried.
    pub(crate) step: Duration,
}

impl KneePlan {
    /// Steps of a search, about.
    const STEPS: u32 = 16;

    /// The searches take half as much time again as the rest of the run, at least a second for a
    /// step.
    fn new(p99_ms: u64, total: Duration, searches: usize) -> Self {
        let steps = Self::STEPS * u32::try_from(searches).unwrap_or(1).max(1);
        Self {
            p99: Duration::from_millis(p99_ms),
            step: (total / 2 / steps).max(Duration::from_secs(1)),
        }
    }

    /// The estimated duration of one search.
    pub(crate) fn expected(&self) -> Duration {
        self.step * Self::STEPS
    }
}

/// How long the rest of a run takes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    /// Time for each of the seven ceilings.
    pub(crate) ceiling: Duration,
    /// All slices of consuming from the tail; those of its ceiling take as long.
    pub(crate) tail: Duration,
    /// Each latency figure.
    pub(crate) latency: Duration,
    /// The unmeasured start of `latency`.
    pub(crate) warm_up: Duration,
}

impl Times {
    /// The measured part of each latency figure.
    pub(crate) fn measured(&self) -> Duration {
        self.latency - self.warm_up
    }
}

impl Plan {
    /// Like [`Plan::new`], and also reads a workload file of the OpenMessaging Benchmark.
    pub(crate) fn of_run(args: &Args, available_cores: &[usize]) -> Result<Self> {
        match args.openmessaging_file() {
            Some(path) => openmessaging::translate(args, path, available_cores),
            None => Self::new(args, available_cores),
        }
    }

    pub(crate) fn new(args: &Args, available_cores: &[usize]) -> Result<Self> {
        let (broker, clients) = (args.cores.as_ref(), args.client_cores.as_ref());
        let cores = match &args.brokers {
            Some(_) => CoreLayout::without_broker(available_cores, clients),
            None if args.is_short() || args.openmessaging_file().is_some() => {
                CoreLayout::halves(available_cores, broker, clients)
            }
            // Their loads have one partition by default, which one shard serves.
            None => CoreLayout::choose(available_cores, broker, clients),
        }?;
        Self::on(args, cores)
    }

    pub(crate) fn on(args: &Args, cores: CoreLayout) -> Result<Self> {
        let record_size = args.record_size.unwrap_or(RECORD_SIZE);
        within(
            "--record-size",
            record_size,
            SMALLEST_RECORD,
            LARGEST_RECORD,
        )?;
        if let Some(size) = args.batch_size {
            within(
                "--batch-size (batch.size)",
                size,
                SMALLEST_BATCH,
                LARGEST_BATCH,
            )?;
        }
        const { assert!(SMALLEST_RECORD.0 >= STAMP) };
        ensure!(
            args.topic.as_ref().is_none_or(|topic| !topic.is_empty()),
            "--topic: a name is needed"
        );
        if let Some(name) = args.brokers.as_ref().and_then(Servers::plain_streams) {
            ensure!(
                args.replication_factor <= Some(1),
                "--replication-factor must be 1 for {name}, which is measured without replicas"
            );
        }
        let total = Duration::from_secs(args.duration_s());
        let parts = parts(args, record_size, total);
        let levels = if args.durability.is_some() { 1 } else { 2 };
        let knee = args.knee.map(|p99_ms| KneePlan::new(p99_ms, total, levels));
        ensure!(
            args.group.is_none() || args.brokers.as_ref().is_none_or(Servers::are_native),
            "--group measures groups of Corelog's own protocol: name the brokers without kafka://"
        );
        let group = args
            .group
            .map(|members| {
                GroupPlan::new(members, args.partitions, record_size, args.records, total)
            })
            .transpose()?;
        let latency = total.mul_f64(0.06);
        let mut plan = Self {
            name: None,
            brokers: args.brokers.clone(),
            topic: args.topic.clone(),
            partitions: args.partitions.unwrap_or(1),
            replication_factor: args.replication_factor,
            record_size: record_size.0,
            producers: args.producers.unwrap_or(1).into(),
            consumers: args.consumers.unwrap_or(1).into(),
            linger_ms: args.linger_ms,
            acks: args.acks.unwrap_or(Acks::All),
            compression: args.compression.unwrap_or(Compression::None),
            client_settings: args.clients.settings.clone(),
            rate: args.rate,
            shards: ShardCounts::of_one_broker(cores.broker.len()),
            cores,
            data_dir: args.data_dir.clone(),
            parts,
            times: Times {
                ceiling: total.mul_f64(0.015),
                tail: total.mul_f64(0.05),
                latency,
                warm_up: latency.mul_f64(WARM_UP),
            },
            until: Until::Consumed,
            knee,
            group,
            is_short: args.is_short(),
            is_core_sweep: args.sweep_cores.is_some(),
            has_keys: false,
            workloads: Vec::new(),
            openmessaging: None,
        };
        if plan.is_short {
            plan.workloads = short::workloads(args, &plan);
        } else if args.openmessaging_file().is_none() {
            plan.workloads = workload::chosen(args, &plan)?;
        }
        Ok(plan)
    }

    /// Sizes the short report's loads for these shards, unless the embedded broker has more.
    pub(crate) fn for_shards(mut self, args: &Args, shards: ShardCounts) -> Self {
        if self.is_short && shards > self.shards {
            self.shards = shards;
            self.workloads.clear();
            self.workloads = short::workloads(args, &self);
        }
        self
    }

    /// The parts to run on a topic with a fixed durability. Parts that differ only in durability
    /// run once.
    pub(crate) fn parts_at(&self, durability: Option<Durability>) -> Vec<Part> {
        let mut parts = self.parts.clone();
        if let Some(durability) = durability {
            let first = parts[0].durability;
            parts.retain(|part| part.durability == first);
            parts
                .iter_mut()
                .for_each(|part| part.durability = durability);
        }
        parts
    }

    /// Whether a workload relies on retention to free the disk.
    pub(crate) fn needs_retention(&self) -> bool {
        self.openmessaging.is_some() || self.workloads.iter().any(|it| it.kind.needs_retention())
    }

    pub(crate) fn session_options(&self) -> SessionOptions {
        let batch_sizes = self.parts.iter().map(|part| part.batch_size.0);
        SessionOptions {
            is_embedded: self.brokers.is_none(),
            topic: self.topic.clone(),
            replication_factor: self.replication_factor,
            partitions: self.partitions,
            record_size: self.record_size,
            largest_batch: batch_sizes.max().unwrap_or(LARGE_BATCH.0),
            producers: self.producers,
            consumers: self.consumers,
            linger_ms: self.linger_ms,
            acks: self.acks,
            compression: self.compression,
            has_keys: self.has_keys,
            settings: self.client_settings.clone(),
            cores: self.cores.clone(),
        }
    }
}

/// The parts in the order they run. Slices get half of the time: the other
/// half goes to reading them back and to the bare loop's files.
fn parts(args: &Args, record_size: ByteSize, total: Duration) -> Vec<Part> {
    let levels = match args.durability {
        Some(level) => vec![level],
        None => vec![Durability::Written, Durability::Sync],
    };
    let sizes = match args.batch_size {
        Some(size) => vec![size],
        None => vec![LARGE_BATCH, SMALL_BATCH],
    };
    // Medians of three where the time allows slices that are long enough.
    let most = if args.duration_s() < 10 { 1 } else { 3 };
    let mut parts = Vec::new();
    for (pass, &batch_size) in sizes.iter().enumerate() {
        for &durability in &levels {
            let slices = if pass == 0 { most } else { most.min(2) };
            parts.push((durability, batch_size, slices));
        }
    }
    let count: u32 = parts.iter().map(|(_, _, slices)| 2 * slices).sum();
    let time = total.mul_f64(0.5) / count;
    let limit = SLICE_BYTES / record_size.0 as u64;
    parts
        .into_iter()
        .map(|(durability, batch_size, slices)| {
            let (slices, slice) = match args.records {
                None => (
                    slices,
                    Slice {
                        time: Some(time),
                        records: limit,
                    },
                ),
                Some(records) => split(records, slices, limit),
            };
            Part {
                durability,
                batch_size,
                slices,
                slice,
                warm_up: Duration::ZERO,
                against_one: None,
                includes_flush: false,
            }
        })
        .collect()
}

/// Shares records out to slices that stay below the limit.
fn split(records: u64, slices: u32, limit: u64) -> (u32, Slice) {
    let needed = u32::try_from(records.div_ceil(limit.max(1))).unwrap_or(u32::MAX);
    let most = u32::try_from(records).unwrap_or(u32::MAX);
    let slices = slices.min(most).max(needed);
    let records = records.div_ceil(slices.into());
    (
        slices,
        Slice {
            time: None,
            records,
        },
    )
}

fn within(flag: &str, size: ByteSize, smallest: ByteSize, largest: ByteSize) -> Result<()> {
    ensure!(
        (smallest..=largest).contains(&size),
        "{flag} {size} is out of range: {smallest} to {largest}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use clap::Parser;

    use super::*;

    fn plan(arguments: &[&str]) -> Result<Plan> {
        let arguments = [&["corelog-bench", "--full"], arguments].concat();
        Plan::new(&Args::try_parse_from(arguments).unwrap(), &[0, 1])
    }

    #[test]
    fn in_the_full_report_both_durabilities_and_both_batch_sizes_are_measured() {
        let plan = plan(&[]).unwrap();
        let parts: Vec<_> = plan
            .parts
            .iter()
            .map(|part| (part.durability, part.batch_size.0 >> 10))
            .collect();
        assert_eq!(
            parts,
            [
                (Durability::Written, 1024),
                (Durability::Sync, 1024),
                (Durability::Written, 64),
                (Durability::Sync, 64),
            ]
        );
        assert_eq!(plan.parts[0].slices, 3);
    }

    #[test]
    fn a_topic_that_stands_already_decides_the_durability() {
        let parts = plan(&[]).unwrap().parts_at(Some(Durability::Memory));
        let parts: Vec<_> = parts
            .iter()
            .map(|part| (part.durability, part.batch_size.0 >> 10))
            .collect();
        assert_eq!(
            parts,
            [(Durability::Memory, 1024), (Durability::Memory, 64)]
        );
    }

    #[test]
    fn the_parts_take_no_more_than_the_time_given() {
        for seconds in ["3", "30", "300"] {
            let plan = plan(&["--duration", seconds]).unwrap();
            let slices: Duration = plan
                .parts
                .iter()
                .map(|part| part.slice.time.unwrap() * part.slices * 2)
                .sum();
            let latencies = plan.times.latency * 2 * 5 / 4;
            let total = slices + plan.times.ceiling * 7 + plan.times.tail * 2 + latencies;
            assert!(total <= Duration::from_secs(seconds.parse().unwrap()));
        }
    }

    #[test]
    fn records_are_shared_out_and_no_slice_outgrows_the_disk() {
        let few = plan(&["--records", "100000"]).unwrap();
        assert_eq!(
            (few.parts[0].slices, few.parts[0].slice.records),
            (3, 33_334)
        );
        let one = plan(&["--records", "1"]).unwrap();
        assert_eq!((one.parts[0].slices, one.parts[0].slice.records), (1, 1));
        let many = plan(&["--records", "50000000"]).unwrap();
        let slice = many.parts[0].slice;
        assert!(slice.records * 1024 <= SLICE_BYTES);
        assert!(slice.records * u64::from(many.parts[0].slices) >= 50_000_000);
    }

    #[test]
    fn the_short_report_gives_every_shard_as_many_partitions_and_bounds_the_connections() {
        let loads = |flags: &[&str], brokers: usize, shards| {
            let args =
                Args::try_parse_from([&["corelog-bench", "-b", "a:1"], flags].concat()).unwrap();
            let shards = ShardCounts {
                total: brokers * shards,
                of_largest_broker: shards,
            };
            let plan = Plan::new(&args, &Vec::from_iter(0..192)).unwrap();
            let loads = plan.for_shards(&args, shards).workloads.into_iter();
            Vec::from_iter(loads.map(|it| (it.plan.partitions, it.plan.producers)))
        };
        let (one, all) = (["--client-cores", "1"], ["--client-cores", "192"]);
        assert_eq!(loads(&one, 0, 0), [(16, 1), (100, 1)]);
        assert_eq!(loads(&one, 1, 2), [(16, 1), (100, 1)]);
        assert_eq!(loads(&one, 1, 32), [(32, 1), (128, 1)]);
        assert_eq!(loads(&all, 3, 192), [(576, 42), (576, 42)]);
        let stated = ["--client-cores=1", "--partitions=7", "--producers=99"];
        assert_eq!(loads(&stated, 1, 192), [(192, 99), (7, 99)]);
    }

    #[test]
    fn sizes_out_of_range_are_rejected_with_the_range() {
        for (flag, size) in [
            ("--record-size", "31"),
            ("--record-size", "17MiB"),
            ("--batch-size", "1000"),
            ("--batch-size", "17MiB"),
        ] {
            let error = plan(&[flag, size]).unwrap_err().to_string();
            assert!(error.contains(flag) && error.contains("16 MiB"), "{error}");
        }
    }
}
