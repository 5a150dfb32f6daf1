//! The results of a run as plain data, rendered as text, JSON or HTML.

pub(crate) mod clients;
pub(crate) mod core_sweep;
mod durability_name;
pub(crate) mod merge;
pub(crate) mod openmessaging;
pub(crate) mod outcome;
pub(crate) mod rounds;
mod row_name;
pub(crate) mod sweep;
pub(crate) mod thresholds;
pub(crate) mod timeline;

use std::borrow::Cow;
use std::time::Duration;

use corelog_bench_load::client::ClientDescription;
use corelog_embedded::BrokerStats;
use corelog_protocol::Durability;
use corelog_testbed::cpu_time::CpuTime;
use corelog_testbed::latency::{Distribution, Latencies, LatencySummary, Micros};
use corelog_testbed::machine::{Machine, STEAL_WORTH_SAYING, busy_warnings};
use corelog_testbed::replication::Replication;
use corelog_testbed::shards::BusiestShard;
use serde::{Deserialize, Serialize};

use crate::plan::workload::Kind;
use seconds::LatencyOverTime;
use timeline::Timeline;

pub(crate) use crate::plan::Until;
pub(crate) use corelog_bench_load::{Verdict, median, seconds};
pub(crate) use row_name::{Activity, Label, RowName};

/// The results and their context. Field names are the JSON format, which may only be extended.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) version: Cow<'static, str>,
    /// The command line that made it.
    #[serde(default)]
    pub(crate) command: String,
    /// When the run began, in seconds since 1970.
    #[serde(default)]
    pub(crate) started_unix_s: u64,
    pub(crate) machine: Machine,
    pub(crate) settings: Settings,
    /// Absent from older reports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) clients: Vec<ClientDescription>,
    /// Absent for NATS and Redis, and from older reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replication: Option<Replication>,
    /// The workloads that were run instead of the default suite.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) workloads: Vec<WorkloadSummary>,
    /// Absent for external brokers, which may be on another machine.
    pub(crate) ceilings: Option<Ceilings>,
    /// Seconds that a step of every timeline takes.
    #[serde(default = "timeline_step")]
    pub(crate) timeline_step_s: f64,
    /// Produce throughput whose time includes flushing what was written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) sustained: Vec<Throughput>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) steady: Vec<Steady>,
    pub(crate) throughput: Vec<Throughput>,
    pub(crate) latency: Vec<Latency>,
    /// Empty unless `--knee` was given.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) knees: Vec<Knee>,
    /// Absent unless `--group` was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) group: Option<Group>,
    /// Absent unless a workload file of the OpenMessaging Benchmark was run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) openmessaging: Option<openmessaging::Results>,
    /// Whether this is the short report.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_short: bool,
    pub(crate) verdict: Verdict,
    /// What could not be measured of these brokers, and why.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) notes: Vec<String>,
    pub(crate) broker: Option<BrokerStats>,
    /// The share of the run's CPU time that the hypervisor gave to others.
    pub(crate) steal: f64,
    /// The share that went to other processes and to the kernel's own threads.
    pub(crate) others: f64,
    /// The same just before the run, if the brokers are external.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) others_before: Option<f64>,
    /// The share of the scheduler's periods in which a CPU quota stopped this process.
    #[serde(default)]
    pub(crate) throttled: f64,
    /// Empty unless thresholds were given.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) thresholds: Vec<thresholds::Check>,
    pub(crate) elapsed_s: f64,
    /// A signal ended the run before its time.
    pub(crate) interrupted: bool,
    /// The latencies themselves, for a log of histograms.
    #[serde(skip)]
    pub(crate) recordings: Vec<Recording>,
}

/// One latency histogram and the interval it covers.
#[derive(Debug)]
pub(crate) struct Recording {
    pub(crate) what: RowName,
    /// Since the run began.
    pub(crate) began: Duration,
    pub(crate) took: Duration,
    pub(crate) latencies: Latencies,
}

/// Share of due records that must be sent for a rate to count as sustained. Below 1, because the
/// last records fall due at the very end.
pub(crate) const SENT_IN_TIME: f64 = 0.98;

/// Default for older reports, which have no timelines.
fn timeline_step() -> f64 {
    timeline::STEP.as_secs_f64()
}

/// Default for older reports, which lack the field.
fn all_of_it() -> f64 {
    1.0
}

/// The load as it was asked for.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// `embedded`, or the bootstrap servers.
    pub(crate) brokers: String,
    pub(crate) broker_cores: Vec<usize>,
    pub(crate) client_cores: Vec<usize>,
    pub(crate) cores_shared: bool,
    pub(crate) partitions: i32,
    pub(crate) record_bytes: usize,
    pub(crate) producers: usize,
    pub(crate) consumers: usize,
    pub(crate) acks: Cow<'static, str>,
    pub(crate) compression: Cow<'static, str>,
    /// A one-line description of the core layout.
    #[serde(default)]
    pub(crate) layout: String,
}

/// The machine's own figures.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ceilings {
    pub(crate) loopback_stream_mb_per_s: f64,
    pub(crate) loopback_round_trip: LatencySummary,
    pub(crate) sequential_write_mb_per_s: f64,
    pub(crate) sequential_read_mb_per_s: f64,
    pub(crate) write_round_trip: LatencySummary,
    pub(crate) synced_write_round_trip: LatencySummary,
    /// On one core, with cache-cold data. Absent from older reports.
    #[serde(default)]
    pub(crate) checksum_mb_per_s: Option<f64>,
    #[serde(default)]
    pub(crate) copy_mb_per_s: Option<f64>,
}

/// A workload as it was run.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WorkloadSummary {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// Records per second, or `None` if unlimited.
    pub(crate) rate: Option<u64>,
    pub(crate) settings: Settings,
}

/// One line of the throughput table: medians of slices.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Throughput {
    #[serde(flatten)]
    pub(crate) what: RowName,
    pub(crate) mb_per_s: f64,
    pub(crate) records_per_s: f64,
    /// Seconds of all slices together. Absent from older reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) measured_s: Option<f64>,
    /// What the embedded broker wrote for a byte of the records' values; producing only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) disk_bytes_per_byte: Option<f64>,
    /// The short report only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) limit: Option<Limit>,
    /// The short report only, with several shards and in Corelog's protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) busiest_shard: Option<BusiestShard>,
    pub(crate) ceiling: Option<RateCeiling>,
    /// From `send` to the acknowledgement, under full load; producing only.
    pub(crate) acknowledged_after: Option<LatencySummary>,
    /// How busy the cores were, where broker and clients have their own.
    pub(crate) busy: Option<Busy>,
    /// CPU time for each GB (10^9 bytes) of it; absent for external brokers.
    #[serde(default)]
    pub(crate) cpu_per_gb: Option<CpuPerGb>,
    pub(crate) slices_mb_per_s: Vec<f64>,
    pub(crate) ceiling_slices_mb_per_s: Vec<f64>,
    /// All slices, one after the other.
    #[serde(default)]
    pub(crate) timeline_mb_per_s: Timeline,
    /// The longest time in which a producer got no acknowledgement; `full-speed` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) longest_pause_us: Option<f64>,
    /// Seconds of disk flushes completed in each timeline step. Absent if unknown.
    #[serde(default, skip_serializing_if = "Timeline::is_empty")]
    pub(crate) timeline_flushed_s: Timeline,
    /// Of [`Throughput::acknowledged_after`]; producing only.
    #[serde(default, skip_serializing_if = "Distribution::is_empty")]
    pub(crate) acknowledgements: Distribution,
}

impl Throughput {
    /// A row with nothing but its rates.
    pub(crate) fn new(what: RowName, mb_per_s: f64, records_per_s: f64) -> Self {
        Self {
            what,
            mb_per_s,
            records_per_s,
            measured_s: None,
            disk_bytes_per_byte: None,
            limit: None,
            busiest_shard: None,
            ceiling: None,
            acknowledged_after: None,
            busy: None,
            cpu_per_gb: None,
            slices_mb_per_s: Vec::new(),
            ceiling_slices_mb_per_s: Vec::new(),
            timeline_mb_per_s: Timeline::default(),
            longest_pause_us: None,
            timeline_flushed_s: Timeline::default(),
            acknowledgements: Distribution::default(),
        }
    }

    /// Whether it is of slices that may fit into the disk's cache.
    pub(crate) fn is_burst(&self) -> bool {
        matches!(self.what.label.activity, Activity::Burst { .. })
    }
}

/// What kept producers at full speed from going faster. A share of 1 is 100 %.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Limit {
    /// The broker wrote this share of what the bare loop writes.
    DiskBandwidth {
        share: f64,
    },
    BrokerCpu {
        busy: f64,
    },
    ClientCpu {
        busy: f64,
    },
    /// See [`Report::throttled`].
    CpuQuota {
        throttled: f64,
    },
    /// Nothing is saturated: producers wait for the acknowledgements of their requests in flight.
    Waiting,
    /// Not the disk, and the CPU time of broker and clients cannot be told apart.
    SharedCores,
    /// No core is saturated, and the disk's bandwidth is not known.
    Unknown {
        /// The broker wrote this share of what the bare loop writes, which is thus no ceiling.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        exceeded_share: Option<f64>,
    },
    /// The brokers are external, and the clients have CPU time left.
    BrokersOrNetwork,
}

/// The ceiling that a throughput is compared against.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RateCeiling {
    pub(crate) name: Cow<'static, str>,
    pub(crate) mb_per_s: f64,
    pub(crate) share: f64,
}

impl RateCeiling {
    pub(crate) fn new(name: &'static str, ceiling: f64, reached: f64) -> Self {
        Self {
            name: name.into(),
            mb_per_s: ceiling,
            share: if ceiling > 0.0 {
                reached / ceiling
            } else {
                0.0
            },
        }
    }
}

/// Shares of the cores' time, from 0 to 1.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Busy {
    pub(crate) broker: f64,
    pub(crate) clients: f64,
}

/// CPU time that serving a GB takes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct CpuPerGb {
    pub(crate) broker: CpuTime,
    /// CPU time of the ceiling's server, if one alternated with the broker.
    pub(crate) ceiling: Option<CpuTime>,
}

/// One line of the latency table.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Latency {
    #[serde(flatten)]
    pub(crate) what: RowName,
    #[serde(default)]
    pub(crate) until: Until,
    /// Records per second, counted from the time each was due; `None` when each record waits for
    /// the acknowledgement of the one before.
    pub(crate) rate: Option<u64>,
    /// Seconds, without the warm-up. Absent from older reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) measured_s: Option<f64>,
    /// The fraction of due records that were sent.
    #[serde(default = "all_of_it")]
    pub(crate) sent: f64,
    /// How long after their due time and the linger the last records arrived, if that was measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lag_s: Option<f64>,
    #[serde(flatten)]
    pub(crate) measured: LatencySummary,
    pub(crate) ceiling: Option<LatencyCeiling>,
    #[serde(default)]
    pub(crate) distribution: Distribution,
}

/// A steady load over time. [`Report::latency`] has a line of the same name.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Steady {
    #[serde(flatten)]
    pub(crate) what: RowName,
    /// Records per second that were due.
    pub(crate) rate: u64,
    pub(crate) mb_per_s: f64,
    pub(crate) broker: LatencyOverTime,
    /// Absent for external brokers, as `process_memory` is.
    pub(crate) bare_loop: Option<LatencyOverTime>,
    pub(crate) process_memory: Option<ProcessMemory>,
    /// Absent for external brokers.
    #[serde(default)]
    pub(crate) broker_cpu: Option<SteadyCpu>,
}

/// The broker's CPU time for records that are written and read once, the warm-up included.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct SteadyCpu {
    pub(crate) per_gb: CpuTime,
    pub(crate) per_record_us: f64,
}

/// RSS of the embedded broker and the clients together, after the warm-up and at the end.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ProcessMemory {
    pub(crate) start_bytes: u64,
    pub(crate) end_bytes: u64,
}

/// The lowest latency possible on this machine, measured before and after the broker's.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LatencyCeiling {
    pub(crate) name: Cow<'static, str>,
    pub(crate) p50_us: f64,
    /// Absent from older reports.
    #[serde(default)]
    pub(crate) p99_us: Option<f64>,
    /// The ceiling's median divided by the measured median.
    pub(crate) share: f64,
    #[serde(default, skip_serializing_if = "Distribution::is_empty")]
    pub(crate) distribution: Distribution,
}

impl LatencyCeiling {
    pub(crate) fn new(name: &'static str, shortest: &Latencies, measured_us: f64) -> Self {
        let distribution = shortest.distribution();
        let shortest = shortest.summary();
        Self {
            name: name.into(),
            distribution,
            p50_us: shortest.p50_us,
            p99_us: Some(shortest.p99_us),
            share: if measured_us > 0.0 {
                shortest.p50_us / measured_us
            } else {
                0.0
            },
        }
    }
}

/// The highest rate at which the p99 stays within a bound.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Knee {
    #[serde(flatten)]
    pub(crate) what: RowName,
    pub(crate) p99_bound_us: f64,
    /// Records per second; `None` if not even the first step was sustained.
    pub(crate) highest_rate: Option<u64>,
    /// In the order in which they were tried.
    pub(crate) steps: Vec<KneeStep>,
}

impl Knee {
    /// The title includes the bound, because knees for different bounds are not comparable.
    pub(crate) fn title(&self) -> RowName {
        let Label {
            workload,
            durability,
            ..
        } = &self.what.label;
        let p99_bound_us = Some(self.p99_bound_us);
        RowName::new(
            workload.as_deref(),
            *durability,
            Activity::Knee { p99_bound_us },
        )
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct KneeStep {
    /// Records per second that were due.
    pub(crate) rate: u64,
    /// Records that were sent.
    pub(crate) records: u64,
    pub(crate) is_sustained: bool,
    #[serde(flatten)]
    pub(crate) measured: LatencySummary,
}

/// What was measured of a consumer group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) members: usize,
    pub(crate) partitions: usize,
    /// Reading from the beginning. The ceiling is standalone consumers reading the same records.
    pub(crate) throughput: Throughput,
    /// Absent if the run was interrupted before.
    pub(crate) rebalance: Option<Rebalance>,
    /// Whether the group received every record in every pass.
    pub(crate) verdict: Verdict,
}

/// One more member joins the group under load, and leaves it again.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Rebalance {
    /// The target rate, in records per second.
    pub(crate) rate: u64,
    pub(crate) records_per_s: f64,
    /// From the newcomer's subscription until every member has its share.
    pub(crate) joining_us: f64,
    /// From the new member's leave until the others own its partitions.
    pub(crate) leaving_us: f64,
    /// The longest time between two polls that returned records of a partition,
    /// of those that kept their owner; `None` if all changed hands.
    pub(crate) longest_pause_us: Option<f64>,
    /// The same over all partitions, before the new member joined.
    pub(crate) longest_pause_before_us: Option<f64>,
    /// Records of the load.
    pub(crate) records: u64,
    pub(crate) delivered_twice: u64,
}

impl Report {
    /// Every line about throughput, the group's as well.
    pub(crate) fn all_throughput(&self) -> Vec<&Throughput> {
        let group = self.group.iter().map(|group| &group.throughput);
        let lines = self.sustained.iter().chain(&self.throughput);
        lines.chain(group).collect()
    }

    pub(crate) fn is_share(&self) -> bool {
        self.openmessaging
            .as_ref()
            .is_some_and(|it| it.share.is_some())
    }

    pub(crate) fn is_steady(&self, line: &Latency) -> bool {
        self.steady.iter().any(|it| it.what == line.what)
    }

    /// The durability of the rows, if all that have one agree.
    pub(crate) fn durability(&self) -> Option<Durability> {
        let throughput = self.all_throughput().into_iter().map(|it| &it.what);
        let names = throughput.chain(self.latency.iter().map(|it| &it.what));
        let mut all = names.filter_map(|it| it.label.durability);
        let first = all.next()?;
        all.all(|it| it == first).then_some(first)
    }

    /// A row's latencies in equal steps of time, and the seconds of a step. Only steady loads and
    /// OpenMessaging workloads record them.
    pub(crate) fn latency_over_time(&self, row: &Latency) -> Option<(Vec<LatencySummary>, f64)> {
        let Some(results) = &self.openmessaging else {
            let steady = self.steady.iter().find(|it| it.what == row.what)?;
            return Some((steady.broker.seconds.clone(), 1.0));
        };
        let steps = results.traffic.intervals.iter().map(|it| match row.until {
            Until::Acknowledged => it.until_acknowledged.decode().summary(),
            Until::Consumed => it.until_consumed.decode().summary(),
        });
        Some((steps.collect(), self.timeline_step_s))
    }

    /// Whether CPU steal was high enough to make tail latencies meaningless.
    pub(crate) fn tails_are_void(&self) -> bool {
        self.steal > STEAL_WORTH_SAYING
    }

    /// Warns of a broker without io_uring, and of a busy machine, with the worst shares among `reports`.
    pub(crate) fn warnings<'a>(reports: impl IntoIterator<Item = &'a Self>) -> Vec<String> {
        let (mut steal, mut others, mut before) = (0.0, None, None);
        let mut fallback = None;
        for report in reports {
            fallback = fallback.or(report.machine.io_fallback.as_ref());
            steal = report.steal.max(steal);
            before = report
                .others_before
                .into_iter()
                .chain(before)
                .reduce(f64::max);
            if report.settings.brokers == "embedded" {
                others = Some(report.others.max(others.unwrap_or(0.0)));
            }
        }
        let mut warnings = busy_warnings(steal, others, before);
        warnings.extend(fallback.map(|it| format!("Warning: {it}")));
        warnings
    }

    /// Caveats about the results, as sentences.
    pub(crate) fn remarks(&self) -> Vec<String> {
        let mut remarks = self.notes.clone();
        remarks.extend(self.brief_rows_remark());
        for line in self.sustained.iter().filter(|_| !self.is_short) {
            if let Some(pause) = line.longest_pause_us {
                let (what, pause) = (&line.what, Micros(pause));
                remarks.push(format!("{what}: at most {pause} without progress."));
            }
        }
        remarks.extend(self.openmessaging.iter().flat_map(|it| it.remarks()));
        let met = self.thresholds.iter().filter(|it| it.is_met);
        remarks.extend(met.map(|it| format!("Threshold met: {}.", it.what)));
        if self.tails_are_void() {
            remarks.push("Steal has made any figures in brackets unreliable.".to_owned());
        }
        if self.settings.cores_shared {
            remarks.push(
                "Broker and clients share cores: they slow each other down, and latencies hold \
                 the clients' own waiting."
                    .to_owned(),
            );
        }
        if self
            .machine
            .governor
            .as_deref()
            .is_some_and(|governor| governor != "performance")
        {
            remarks.push("The frequency governor is not `performance`.".to_owned());
        }
        remarks
    }

    /// Warns if rows that are called sustained or steady were too brief for that name.
    fn brief_rows_remark(&self) -> Option<String> {
        const LASTING_S: f64 = 5.0;
        let steady = self.latency.iter().filter(|it| self.is_steady(it));
        let times = self.sustained.iter().map(|it| it.measured_s);
        let times = times.chain(steady.map(|it| it.measured_s)).flatten();
        let longest = times.filter(|it| *it < LASTING_S).reduce(f64::max)?;
        (!self.is_short).then(|| {
            format!(
                "Rows called sustained or steady ran for {longest:.1} s at most, too short to show a \
                 lasting load: the workloads `full-speed` and `steady` run for minutes."
            )
        })
    }

    pub(crate) fn json(&self) -> outcome::WithOutcome<&Self> {
        self.outcome().ahead_of(self)
    }
}
