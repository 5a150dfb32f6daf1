//! Workloads: what `--workload` measures instead of the whole report.
//!
//! Workloads are defined in files ([`settings`]), including the built-in ones ([`presets`]). Each
//! gets its own plan, with the brokers and cores from the command line.

pub(crate) mod presets;
mod settings;

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use corelog_bench_load::servers::Servers;
use corelog_protocol::{Acks, Compression, Durability};
use corelog_testbed::quantity::ByteSize;
use serde::{Deserialize, Serialize};

use super::{
    GroupPlan, KneePlan, LARGE_BATCH, OnePartition, Part, Plan, RECORD_SIZE, SLICE_BYTES,
    SMALL_BATCH, SMALLEST_BATCH, Slice, Times, Until, split,
};
use crate::args::Args;
use settings::{Described, Settings};

/// Default number of slices per median.
const SLICES: u32 = 5;
/// The same for the sustained throughput, from which a steady load takes its rate.
const SUSTAINED_SLICES: u32 = 3;
/// A much longer slice would exceed `SLICE_BYTES`.
const LONGEST_SLICE: Duration = Duration::from_secs(2);
/// Total bytes in the open batches of all partitions: half of a producer's buffer.
const OPEN_BATCHES: usize = 16 << 20;
/// Linger time that lets those batches fill.
const MANY_LINGER_MS: u32 = 100;
/// Time spent producing the backlog for the catch-up consumer.
const BACKLOG_TIME: Duration = Duration::from_secs(1);

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    /// Producers at full speed.
    Produce,
    /// Consumers at full speed: of what the broker still holds in memory, and of what it has to
    /// read from the disk.
    Consume,
    /// Latency from a producer to a tailing consumer.
    EndToEnd,
    /// Fixed-rate producers, tailing consumers, and one catch-up consumer.
    Mixed,
    /// Producers at full speed to many partitions, beside the same load on one.
    ManyPartitions,
    /// Consumers that each read the whole topic.
    FanOut,
    /// From the moment a record was to be sent to its acknowledgement.
    CommitLatency,
    /// A consumer group that one more member joins and leaves.
    Rebalance,
    /// A fixed rate for minutes, with retention, and its latency in each second.
    Steady,
    /// Many producers, each with one small request in flight.
    ManyClients,
    /// Producers at full speed for minutes, with retention.
    FullSpeed,
}

/// One workload, ready to be run.
#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) plan: Plan,
}

/// The workloads named on the command line, in order.
pub(super) fn chosen(args: &Args, base: &Plan) -> Result<Vec<Workload>> {
    let mut names = HashSet::new();
    let mut workloads = Vec::new();
    for Described { source, settings } in settings::all(args)? {
        let name = settings.name().to_owned();
        let context = || format!("{source}: workload `{name}`");
        let workload = Workload::new(&settings, base, args.knee).with_context(context)?;
        ensure!(
            names.insert(name.clone()),
            "{source}: workload `{name}` was named before: give each a `name` of its own"
        );
        workloads.push(workload);
    }
    ensure!(
        args.knee.is_none()
            || workloads.is_empty()
            || workloads.iter().any(|it| it.plan.knee.is_some()),
        "--knee finds the highest sustainable rate only for workloads of kind end-to-end and \
         commit-latency: name one of those"
    );
    let groups = workloads.iter().filter(|it| it.kind == Kind::Rebalance);
    ensure!(
        groups.count() < 2,
        "two workloads of kind `rebalance`: a run measures one group"
    );
    Ok(workloads)
}

impl Workload {
    fn new(settings: &Settings, base: &Plan, knee: Option<u64>) -> Result<Self> {
        settings.check()?;
        let kind = settings.kind;
        let record_size = settings.record_size.unwrap_or(RECORD_SIZE);
        let measured = settings.duration();
        let warm_up = settings.warm_up();
        let partitions = settings.partitions;
        ensure!(
            kind != Kind::Rebalance || base.brokers.as_ref().is_none_or(Servers::are_native),
            "this workload measures consumer groups of Corelog's own protocol: name the brokers \
             without kafka://"
        );
        let group = match (kind, settings.group) {
            (Kind::Rebalance, members) => Some(GroupPlan::new(
                members.unwrap_or(4),
                partitions,
                record_size,
                settings.records,
                // A group takes about half of the time that it is planned for.
                measured * 2,
            )?),
            _ => None,
        };
        let parts = parts(settings, record_size);
        let plan = Plan {
            name: Some(settings.name().to_owned()),
            partitions: partitions.unwrap_or(kind.partitions()),
            record_size: record_size.0,
            producers: settings.producers.unwrap_or(1).into(),
            consumers: settings.consumers.unwrap_or(kind.consumers()).into(),
            linger_ms: match kind {
                Kind::ManyPartitions => settings.linger_ms.or(Some(MANY_LINGER_MS)),
                _ => settings.linger_ms,
            },
            acks: settings.acks.unwrap_or(Acks::All),
            compression: settings.compression.unwrap_or(Compression::None),
            rate: settings.rate,
            times: Times {
                ceiling: base.times.ceiling,
                tail: measured,
                latency: warm_up + measured,
                warm_up,
            },
            until: match kind {
                Kind::CommitLatency | Kind::ManyClients => Until::Acknowledged,
                _ => Until::Consumed,
            },
            knee: knee
                .filter(|_| kind.has_knee())
                .map(|p99_ms| KneePlan::new(p99_ms, measured * 2, parts.len())),
            parts,
            group,
            ..base.clone()
        };
        if kind == Kind::ManyPartitions && plan.partitions < 2 {
            bail!("partitions = {}: at least 2 are needed", plan.partitions);
        }
        Ok(Self {
            name: settings.name().to_owned(),
            kind,
            plan,
        })
    }
}

/// A ceiling that a workload may be compared against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ceiling {
    Stream,
    RoundTrip,
    /// The zero-filled files used by the bare loop and the disk ceilings below.
    ZeroFilled,
    Write,
    Read,
    SmallWrite,
    SyncedWrite,
}

impl Workload {
    /// Rejects an existing topic if the workload cannot use one.
    pub(crate) fn check_topic(&self, topic: &str) -> Result<()> {
        let name = &self.name;
        ensure!(
            self.kind != Kind::ManyPartitions,
            "workload `{name}` must create its own topics, with different partition counts, but \
             --topic {topic} exists already"
        );
        ensure!(
            !self.kind.needs_retention(),
            "workload `{name}` sets the retention of its topics, but --topic {topic} exists already"
        );
        Ok(())
    }

    /// Whether this workload's report shows `ceiling`. Unused ceilings are not measured.
    pub(crate) fn needs(&self, ceiling: Ceiling) -> bool {
        let kind = self.kind;
        let at = |level| self.plan.parts.iter().any(|part| part.durability == level);
        let is_timed = matches!(kind, Kind::EndToEnd | Kind::CommitLatency | Kind::Mixed);
        match ceiling {
            Ceiling::Stream => {
                matches!(kind, Kind::Consume | Kind::FanOut)
                    || kind == Kind::Produce && at(Durability::Memory)
            }
            Ceiling::RoundTrip => is_timed,
            Ceiling::ZeroFilled if matches!(kind, Kind::Steady | Kind::FullSpeed) => true,
            Ceiling::ZeroFilled => [
                Ceiling::Write,
                Ceiling::Read,
                Ceiling::SmallWrite,
                Ceiling::SyncedWrite,
            ]
            .into_iter()
            .any(|ceiling| self.needs(ceiling)),
            Ceiling::Write => kind == Kind::Produce,
            Ceiling::Read => matches!(kind, Kind::Consume | Kind::Mixed),
            Ceiling::SmallWrite => is_timed && at(Durability::Written),
            Ceiling::SyncedWrite => is_timed && at(Durability::Sync),
        }
    }
}

impl Kind {
    /// The name used in workload files.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Produce => "produce",
            Self::Consume => "consume",
            Self::EndToEnd => "end-to-end",
            Self::Mixed => "mixed",
            Self::ManyPartitions => "many-partitions",
            Self::FanOut => "fan-out",
            Self::CommitLatency => "commit-latency",
            Self::Rebalance => "rebalance",
            Self::Steady => "steady",
            Self::ManyClients => "many-clients",
            Self::FullSpeed => "full-speed",
        }
    }

    /// Whether it relies on retention to free the disk.
    pub(crate) fn needs_retention(self) -> bool {
        matches!(self, Self::Steady | Self::FullSpeed)
    }

    fn partitions(self) -> i32 {
        match self {
            Self::ManyPartitions => 1000,
            _ => 1,
        }
    }

    fn consumers(self) -> u16 {
        match self {
            Self::FanOut => 8,
            _ => 1,
        }
    }

    /// `--knee` looks for the highest rate of this kind.
    fn has_knee(self) -> bool {
        matches!(self, Self::EndToEnd | Self::CommitLatency)
    }
}

/// One for each durability.
fn parts(settings: &Settings, record_size: ByteSize) -> Vec<Part> {
    let batch_size = settings.batch_size.unwrap_or(match settings.kind {
        Kind::Steady if settings.rate.is_some() => SMALL_BATCH,
        _ => LARGE_BATCH,
    });
    let limit = SLICE_BYTES / record_size.0 as u64;
    let measured = settings.duration();
    let slices = settings.slices.unwrap_or_else(|| {
        if settings.kind == Kind::Steady {
            return SUSTAINED_SLICES;
        }
        let needed = measured.as_secs_f64() / LONGEST_SLICE.as_secs_f64();
        SLICES.max(needed.ceil() as u32)
    });
    let (slices, slice) = match (settings.kind, settings.records) {
        (_, Some(records)) => split(records, slices, limit),
        (Kind::Mixed, None) => (
            1,
            Slice {
                time: Some(BACKLOG_TIME),
                records: limit,
            },
        ),
        (Kind::FullSpeed, None) => (
            1,
            Slice {
                time: Some(measured),
                records: u64::MAX,
            },
        ),
        (_, None) => (
            slices,
            Slice {
                time: Some(measured / slices),
                records: limit,
            },
        ),
    };
    let partitions = settings.partitions.unwrap_or(settings.kind.partitions());
    let against_one =
        (settings.kind == Kind::ManyPartitions).then_some(OnePartition { batch_size });
    // Round down to a power of two, to match the producer's buffer sizes.
    let share = OPEN_BATCHES.checked_div(usize::try_from(partitions).unwrap_or(1));
    let share = 1 << share.unwrap_or(OPEN_BATCHES).max(1).ilog2();
    let part = |durability| Part {
        durability,
        batch_size: match against_one {
            Some(_) => ByteSize(share).clamp(SMALLEST_BATCH, batch_size),
            None => batch_size,
        },
        slices,
        slice,
        warm_up: settings.warm_up(),
        against_one,
        includes_flush: false,
    };
    match &settings.durability {
        Some(levels) => levels.0.iter().copied().map(part).collect(),
        None => vec![part(Durability::Sync)],
    }
}

#[cfg(test)]
mod tests;
