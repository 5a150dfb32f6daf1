//! The command line.

mod clients;
mod openmessaging;
mod thresholds;

use std::path::PathBuf;

use anyhow::ensure;
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, Subcommand, ValueEnum};
use corelog_bench_load::servers::{Against, Servers};
use corelog_protocol::{Acks, Compression, Durability};
use corelog_testbed::cores::CoreChoice;
use corelog_testbed::duration::{millis, seconds};
use corelog_testbed::quantity::ByteSize;
use corelog_verify::ClusterArgs;

pub(crate) use openmessaging::{MergeArgs, OpenMessagingArgs, Share, is_yaml};
pub(crate) use thresholds::ThresholdArgs;

/// The longest `--duration`. Only FILE.yaml checks its records in bounded memory, and may run longer.
const HOUR_S: u64 = 3600;
const WEEK_S: u32 = 7 * 24 * 3600;

/// Help text that defines the ceilings in the report.
const SHARES: &str = "\
Ceilings, measured in the same run on the same cores and disk:
  bare loop        receive, CRC-32C, direct write, ack: what a broker could do if partitions,
                   protocol and recovery cost nothing. At `written` it acks when the write
                   completed; at `sync` it flushes a group and acks that. Same connections (at
                   most four for each) and frames in flight as the producers, and like them it
                   gathers smaller batches into frames of up to 1 MiB;
                   same file state as the broker's segments (batches from 48 KiB) or journal
                   (smaller ones). Slices of broker and bare loop alternate; medians are shown.
                   Beside `sustained` it writes as much as the broker, and both times include a
                   flush. Beside `steady` it only writes, at the same rate, and fsyncs every 40 ms.
  direct read, send
                   the ceiling of consuming from the beginning: one thread on the broker's core
                   reads a file ahead with direct I/O and sends it over one connection to a thread
                   on the clients' core that only receives. The file is what a bare loop has just
                   written, as the records are what a producer has.
  loopback stream  the ceiling of consuming from the tail: the same without the file, from memory
                   that has left the caches, as what a broker holds has.
  round trip + write
                   a loopback round trip whose server writes 4 KiB before it replies (with fdatasync
                   at `sync`): the least that a record's way can take. Half of them are timed right
                   before the latency that they stand beside, half right after it; medians are shown.

CPU time is that of the broker's threads and, beside it, of the ceiling's server in the same run,
for each GB (10^9 bytes) of records.

The exit code is 0 only if every record sent was acknowledged and came back as it was sent. It
is 3 if a threshold was missed. The first line of a report is its verdict.";

/// Measure Corelog's throughput and latency against the limits of this machine.
///
/// With no arguments, starts an embedded broker in a temporary directory, and reports on one screen
/// how much it takes, how long a record takes at half of that, and what the limit is. Takes about a
/// minute.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "corelog-bench",
    version = corelog_embedded::version(),
    max_term_width = 100,
    after_long_help = SHARES,
    args_conflicts_with_subcommands = true
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,

    /// Measure these brokers instead of an embedded one: HOST:PORT,... in Corelog's own protocol,
    /// kafka://HOST:PORT,... in Kafka's, nats://HOST:PORT,... (JetStream), redis://HOST:PORT
    /// (Streams); each if built with the feature of that name
    #[arg(short, long, value_name = "LIST")]
    pub(crate) brokers: Option<Servers>,

    /// Settings of TLS and SASL for --brokers and --against: Kafka's client properties, with Java's
    /// or librdkafka's names. If one of them has Corelog's own protocol, or as a variable, only
    /// for that protocol. The file's producer and consumer settings apply to all brokers
    #[arg(
        long,
        visible_alias = "command-config",
        env = "CORELOG_CLIENT_CONFIG",
        value_name = "FILE"
    )]
    pub(crate) client_config: Option<PathBuf>,

    /// The same, only for kafka://. TLS and SCRAM need a build with the feature kafka-tls
    #[arg(long, value_name = "FILE")]
    pub(crate) kafka_config: Option<PathBuf>,

    /// Start the embedded broker, or those of --verify, with TLS, SCRAM and ACLs, from a directory
    /// of `corelog cert create`. The ceilings are measured without TLS
    #[arg(long, value_name = "DIR", conflicts_with_all = ["brokers", "against"])]
    pub(crate) secure: Option<PathBuf>,

    /// The full report: bursts, consumers, lone records, CPU time and the machine's limits. Implied
    /// by JSON, --html, --histograms, --against, --topic, --records, --rate, --knee and --group
    #[arg(long, conflicts_with_all = ["verify", "transactions", "probe", "workloads"])]
    pub(crate) full: bool,

    /// The short report, which is the default for text, also as JSON, as a page or with --against
    #[arg(long, conflicts_with_all = ["full", "verify", "transactions", "probe", "workloads", "topic", "records", "rate", "knee", "group"])]
    pub(crate) short: bool,

    /// Run these workloads instead of a report, one after the other; flags replace their settings.
    /// `corelog-bench workloads` lists those that are built in. Or run one workload file of the
    /// OpenMessaging Benchmark, FILE.yaml
    #[arg(
        long = "workload",
        value_name = "NAME|FILE.toml",
        conflicts_with = "verify"
    )]
    pub(crate) workloads: Vec<String>,

    /// Also measure these brokers, alternating with the first, and show the ratio of each result.
    /// Same syntax as --brokers, or `kafka` for the embedded broker's Kafka listener. With FILE.yaml
    /// and kafka://, the embedded broker is measured through the same Kafka client
    #[arg(long, value_name = "LIST", conflicts_with_all = ["verify", "histograms", "share", "openmessaging_output"])]
    pub(crate) against: Option<Against>,

    /// Topic to use. An existing topic is appended to and kept; without this flag, temporary topics
    /// are used
    #[arg(long, value_name = "NAME")]
    pub(crate) topic: Option<String>,

    /// Partitions of the topics created. Default: 1; 8 with --verify, and for a group at least 16. In
    /// the short report: of the keyed load, by default 100, rounded up to a multiple of the shards
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=10_000))]
    pub(crate) partitions: Option<i32>,

    /// Replicas of each partition of the topics created. Default: the brokers' default
    #[arg(long, value_name = "N", conflicts_with = "verify", value_parser = clap::value_parser!(i16).range(1..))]
    pub(crate) replication_factor: Option<i16>,

    /// Bytes of a record's value (32 B to 16 MiB). Default: 1 KiB; 128 B with --verify
    #[arg(long, value_name = "SIZE")]
    pub(crate) record_size: Option<ByteSize>,

    /// Records per produce measurement, instead of a duration
    #[arg(long, value_name = "N", conflicts_with = "duration", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) records: Option<u64>,

    /// Approximate length of the run in seconds (3 to 3600). Default: 60; 30 for the full report,
    /// without its sustained and steady rows; 120 to measure --transactions. With --workload: the
    /// measured time of each workload, for FILE.yaml up to a week (168h)
    #[arg(long, value_name = "SECONDS", value_parser = seconds::<3, WEEK_S>)]
    pub(crate) duration: Option<u64>,

    /// Producers, each with connections of its own (1 to 2000). Default: 1; in the short report, one
    /// for each client core, up to 8,192 connections to a broker
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=2000))]
    pub(crate) producers: Option<u16>,

    /// Consumers that read the records back; the partitions are spread over them (1 to 1000).
    /// Default: 1; in the short report, one for each client core
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) consumers: Option<u16>,

    /// Batch size (1 KiB to 16 MiB). Default: 1 MiB, and in the full report also 64 KiB; 128 KiB for
    /// FILE.yaml
    #[arg(long, value_name = "SIZE")]
    pub(crate) batch_size: Option<ByteSize>,

    /// Milliseconds a producer waits for a batch to fill. Default: 5; 0 for latency; 1 for FILE.yaml
    #[arg(long, value_name = "MS", value_parser = millis::<u32, 0, 60_000>)]
    pub(crate) linger_ms: Option<u32>,

    /// Acknowledgement to wait for: all (the default), 1 (the leader) or 0 (none)
    #[arg(long, value_name = "ACKS")]
    pub(crate) acks: Option<Acks>,

    /// Durability of the topics created: sync, written or memory. Default: `sync` and
    /// `written`; for FILE.yaml, that of the brokers' own defaults
    #[arg(long, value_name = "LEVEL")]
    pub(crate) durability: Option<Durability>,

    /// Compression of the batches: none (the default), gzip, snappy, lz4 or zstd. Values are
    /// random capital letters
    #[arg(long, value_name = "CODEC")]
    pub(crate) compression: Option<Compression>,

    /// Records per second for the latency test, sent open-loop and timed from their scheduled send
    /// time. Default: one record at a time. With --verify: the total rate of all producers, by
    /// default 10,000, or 2,000 for a cluster. With FILE.yaml: replaces its producerRate
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub(crate) rate: Option<u64>,

    /// Also find the highest open-loop rate whose p99 stays within MS milliseconds (1 to 10000).
    /// Adds 50% to the run time, and at least one second per rate tried
    #[arg(long, value_name = "MS", conflicts_with = "verify", value_parser = millis::<u64, 1, 10_000>)]
    pub(crate) knee: Option<u64>,

    /// Cores of the embedded broker: a number (2) or a list (0,2-3; `1,` for core 1; 0,0 for
    /// two shards on core 0). Default: half of the cores for the short report and FILE.yaml, else 1
    #[arg(long, value_name = "CORES", conflicts_with = "brokers")]
    pub(crate) cores: Option<CoreChoice>,

    /// Cores of the clients, in the same form. Default: as many as the broker has, of those left;
    /// all with --brokers
    #[arg(long, value_name = "CORES")]
    pub(crate) client_cores: Option<CoreChoice>,

    /// Draw the embedded broker's throughput against its cores, beside the bare loop's. Default: 1, 2,
    /// 4 and so on, up to --cores or half of the physical cores. Each step takes 20 s, or its part
    /// of --duration
    #[arg(long, value_name = "N,N,...", num_args = 0.., value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..=1024), conflicts_with_all = ["brokers", "against", "driver", "full", "verify", "transactions", "probe", "workloads", "topic", "records", "consumers", "rate", "knee", "group", "histograms", "max_p99", "min_rate", "baseline"])]
    pub(crate) sweep_cores: Option<Vec<u16>>,

    /// Verify instead of measuring: produce while two groups consume, and check that no
    /// acknowledged record is lost or duplicated, that order per key is kept, and that processing
    /// is at least once, or exactly once when offsets are stored with the results
    #[arg(long, conflicts_with_all = ["topic", "records", "consumers", "batch_size", "linger_ms", "compression"])]
    pub(crate) verify: bool,

    /// Measure the cost of transactions against the same work without them; about two minutes. With
    /// --verify: check atomicity and exactly-once output under kills (every 3 s), zombies and
    /// delayed requests; --producers (4) append at --rate (2,000), and --group (3) is the number of
    /// jobs
    #[arg(long, conflicts_with_all = ["workloads", "against", "topic", "records", "consumers", "batch_size", "linger_ms", "acks", "compression", "knee", "keys", "html", "histograms"])]
    pub(crate) transactions: bool,

    /// Verify a Corelog Streams application of two processes: its results must be exact, although
    /// they are killed, paused and replaced. Implies --cluster 3, --churn-every 2,
    /// --kill-every 10 and --pause-every 15, unless given
    #[arg(long, requires = "verify", conflicts_with_all = ["transactions", "brokers", "producers", "group", "record_size", "acks", "durability"])]
    pub(crate) streams: bool,

    /// Also measure a consumer group of N members (1 to 100): its throughput against standalone
    /// consumers, and the cost of a member joining and leaving. Needs more partitions than members,
    /// and adds 50% to the run time. With --verify: the initial size of each group, 4 by default
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=100))]
    pub(crate) group: Option<u16>,

    /// Send one record at a time to the partitions of a new topic in turn, and print a line for
    /// each: topic, partition, and when it was sent and acknowledged, in seconds since 1970
    #[arg(long, requires = "brokers", conflicts_with_all = ["verify", "transactions", "workloads", "against", "topic", "records", "producers", "consumers", "group", "batch_size", "linger_ms", "rate", "knee", "format", "output", "html", "histograms"])]
    pub(crate) probe: bool,

    /// Number of distinct record keys
    #[arg(long, requires = "verify", default_value_t = 1000, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) keys: u32,

    /// Kill (SIGKILL) and restart the broker at about this interval. In a cluster: a random broker,
    /// and occasionally all
    #[arg(long, requires = "verify", conflicts_with = "brokers", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) kill_every: Option<u64>,

    /// Make a consumer join, leave, crash or stall at about this interval. With --transactions:
    /// make a client crash, stall or become a zombie, by default every second
    #[arg(long, requires = "verify", value_name = "SECONDS", value_parser = seconds::<1, 3600>)]
    pub(crate) churn_every: Option<u64>,

    /// Seed for the timing of kills and churn. Default: random, printed in the report
    #[arg(long, requires = "verify", value_name = "N")]
    pub(crate) seed: Option<u64>,

    /// Report format. Default: by the ending of --output, or else text
    #[arg(long, value_name = "FORMAT")]
    pub(crate) format: Option<Format>,

    /// Write the report to this file instead of standard output. Without --format, FILE.json gets
    /// JSON, and FILE.html is the same as --html
    #[arg(long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,

    /// Also write the report to this file as a self-contained HTML page
    #[arg(long, value_name = "FILE", conflicts_with = "verify")]
    pub(crate) html: Option<PathBuf>,

    /// Write the latencies to this file, as a log of HdrHistograms
    #[arg(long, value_name = "FILE", conflicts_with = "verify")]
    pub(crate) histograms: Option<PathBuf>,

    /// Parent of the run's temporary directory, on the disk to be measured. Default: the current
    /// directory
    #[arg(
        long,
        default_value = ".",
        hide_default_value = true,
        value_name = "DIR",
        conflicts_with = "brokers"
    )]
    pub(crate) data_dir: PathBuf,

    #[command(flatten)]
    pub(crate) clients: clients::ClientArgs,

    #[command(flatten)]
    pub(crate) openmessaging: OpenMessagingArgs,

    #[command(flatten)]
    pub(crate) thresholds: ThresholdArgs,

    #[command(flatten)]
    pub(crate) of_cluster: ClusterArgs,
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Command {
    /// Compare reports written with --format json or --html, side by side and as ratios to the
    /// first
    Compare {
        /// The reports, baseline first
        #[arg(required = true, num_args = 2.., value_name = "FILE")]
        reports: Vec<PathBuf>,

        /// Also write the comparison to this file as an HTML page
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
    },
    /// Add up the reports of all shares of a run (--share)
    Merge(MergeArgs),
    /// List the built-in workloads, print one as a template for --workload, or check FILE.yaml and
    /// say what it asks for
    Workloads {
        #[arg(value_name = "NAME")]
        name: Option<String>,
    },
}

impl Args {
    /// Rejects conflicts that depend on values, which clap's attributes cannot express, turns
    /// `--output FILE.html` into `--html`, and adds what `--streams` implies.
    pub(crate) fn checked(mut self) -> Result<Self, clap::Error> {
        if let Some(Command::Merge(merge)) = self.command.clone() {
            (self.format, self.output) = (merge.format, merge.output);
            (self.html, self.histograms) = (merge.html, merge.histograms);
            self.openmessaging.openmessaging_output = merge.openmessaging_output;
            self.thresholds = merge.thresholds;
        } else if let Err(why) = self.check_openmessaging().and(self.check_thresholds()) {
            return Err(Self::command().error(ErrorKind::ArgumentConflict, why));
        }
        if self.duration > Some(HOUR_S) && self.openmessaging_file().is_none() {
            let why = "--duration above 3600 seconds needs --workload FILE.yaml";
            return Err(Self::command().error(ErrorKind::ValueValidation, why));
        }
        if self.streams {
            let duration = self.duration_s();
            self.of_cluster.cluster.get_or_insert(3);
            self.churn_every.get_or_insert(2);
            self.kill_every.get_or_insert(duration.min(10));
            self.of_cluster.pause_every.get_or_insert(duration.min(15));
        }
        if self.of_cluster.tiered {
            let duration = self.duration_s();
            self.kill_every.get_or_insert(duration.min(5));
            let pause_store_every = &mut self.of_cluster.pause_store_every;
            pause_store_every.get_or_insert(duration.min(10));
        }
        let acks = self.acks.unwrap_or(Acks::All);
        let is_cluster = self.of_cluster.cluster.is_some();
        let promises = acks == Acks::All || (acks == Acks::Leader && is_cluster);
        if self.verify && !promises {
            let why =
                format!("--acks {acks} promises nothing to verify: use all, or 1 with --cluster");
            return Err(Self::command().error(ErrorKind::ArgumentConflict, why));
        }
        if self.secure.is_some() && self.verify && self.transactions && !is_cluster {
            let why = "--secure cannot verify the transactions of a single broker, whose requests a proxy reads: add --cluster 3";
            return Err(Self::command().error(ErrorKind::ArgumentConflict, why));
        }
        if self.replication_factor > Some(1) && self.brokers.is_none() {
            let why = "--replication-factor above 1 needs a cluster, and the embedded broker is alone: name one with --brokers";
            return Err(Self::command().error(ErrorKind::ArgumentConflict, why));
        }
        if self.format.is_none() && (self.output_ends_in("html") || self.output_ends_in("htm")) {
            if self.verify || self.transactions || self.html.is_some() {
                let why = "--output cannot be an HTML page with --verify, --transactions or --html: end its name in .txt or .json";
                return Err(Self::command().error(ErrorKind::ArgumentConflict, why));
            }
            self.html = self.output.take();
        }
        Ok(self)
    }

    /// The flags of `--verify`.
    pub(crate) fn verification(&self) -> anyhow::Result<corelog_verify::Options> {
        ensure!(
            self.brokers.as_ref().is_none_or(Servers::are_native),
            "--verify speaks Corelog's own protocol: name the brokers without kafka://"
        );
        Ok(corelog_verify::Options {
            version: corelog_embedded::version(),
            transactions: self.transactions,
            streams: self.streams,
            brokers: self.brokers.as_ref().map(|it| it.list().to_owned()),
            acks: self.acks,
            partitions: self.partitions,
            producers: self.producers,
            group: self.group,
            keys: self.keys,
            rate: self.rate,
            record_size: self.record_size,
            durability: self.durability,
            duration_s: self.duration_s(),
            kill_every: self.kill_every,
            churn_every: self.churn_every,
            seed: self.seed,
            cores: self.cores.clone(),
            client_cores: self.client_cores.clone(),
            data_dir: self.data_dir.clone(),
            of_cluster: self.of_cluster.clone(),
        })
    }

    /// Whether to make the short report. Programs that read JSON or pages get the full one, as do
    /// flags that only it has rows for.
    pub(crate) fn is_short(&self) -> bool {
        let is_full = self.full
            || self.probe
            || !self.workloads.is_empty()
            || self.format() == Format::Json
            || self.html.is_some()
            || self.histograms.is_some()
            || self.against.is_some()
            || self.thresholds.baseline.is_some()
            || self.topic.is_some()
            || self.records.is_some()
            || self.rate.is_some()
            || self.knee.is_some()
            || self.group.is_some();
        self.short || self.sweep_cores.is_some() || !is_full
    }

    pub(crate) fn format(&self) -> Format {
        match self.format {
            Some(format) => format,
            None if self.output_ends_in("json") => Format::Json,
            None => Format::Text,
        }
    }

    fn output_ends_in(&self, extension: &str) -> bool {
        let ending = self.output.as_ref().and_then(|path| path.extension());
        ending.is_some_and(|it| it.eq_ignore_ascii_case(extension))
    }

    /// Seconds that a whole run or a verification shall take.
    pub(crate) fn duration_s(&self) -> u64 {
        const DURATION_S: u64 = 30;
        const SHORT_REPORT_S: u64 = 60;
        self.duration
            .unwrap_or(match !self.verify && self.is_short() {
                true => SHORT_REPORT_S,
                false => DURATION_S,
            })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn parse(arguments: &[&str]) -> Result<Args, clap::Error> {
        Args::try_parse_from([&["corelog-bench"], arguments].concat())?.checked()
    }

    #[test]
    fn the_command_line_is_well_formed() {
        Args::command().debug_assert();
    }

    #[test]
    fn the_help_states_the_size_from_which_batches_bypass_the_journal() {
        let bypass = ByteSize(corelog_embedded::journal_bypass_bytes());
        assert!(SHARES.contains(&format!("(batches from {bypass})")));
    }

    #[test]
    fn no_argument_is_needed() {
        let args = parse(&[]).unwrap();
        assert_eq!(
            (args.duration_s(), args.record_size, args.partitions),
            (60, None, None)
        );
        assert!(args.is_short());
        for full in [
            &["--full"][..],
            &["--format", "json"],
            &["--output", "a.html"],
        ] {
            let args = parse(full).unwrap();
            assert_eq!((args.is_short(), args.duration_s()), (false, 30));
        }
        assert!(parse(&["--short", "--format", "json"]).unwrap().is_short());
        assert_eq!(args.durability, None);
    }

    #[test]
    fn the_ending_of_the_output_chooses_the_format_unless_one_is_given() {
        let format = |arguments: &[&str]| parse(arguments).unwrap().format();
        assert_eq!(format(&["--output", "run.JSON"]), Format::Json);
        assert_eq!(format(&["--output", "json"]), Format::Text);
        assert_eq!(
            format(&["--output", "run.json", "--format", "text"]),
            Format::Text
        );
        let page = parse(&["--output", "run.html"]).unwrap();
        assert_eq!((page.output, page.html), (None, Some("run.html".into())));
    }

    #[test]
    fn values_are_read_in_kafkas_spelling() {
        let args = parse(&[
            "--acks",
            "1",
            "--durability",
            "sync",
            "--compression",
            "lz4",
        ])
        .unwrap();
        assert_eq!(args.acks, Some(Acks::Leader));
        assert_eq!(args.durability, Some(Durability::Sync));
        assert_eq!(args.compression, Some(Compression::Lz4));
    }

    #[test]
    fn contradictions_and_values_out_of_range_are_rejected() {
        let rejected: &[&[&str]] = &[
            &["--duration", "2h"],
            &["--max-p99", "NaN"],
            &["--verify", "--max-p99", "5"],
            &["--against", "a:1", "--min-rate", "5"],
            &["--max-regression", "5"],
            &["--sweep", "5,6"],
            &["--sweep-cores", "1,0"],
            &["--sweep-cores", "-b", "a:1"],
            &["--sweep", "5,0", "--workload", "a.yaml"],
            &["--sweep", "5", "--rate", "5", "--workload", "a.yaml"],
            &["--rounds", "2", "--workload", "a.yaml"],
            &["--secure", "d", "-b", "a:1"],
            &["--secure", "d", "--verify", "--transactions"],
            &["--streams"],
            &["--tiered", "--verify", "--cluster", "3", "-b", "a:1"],
            &["--streams", "--verify", "--transactions"],
            &["--output", "run.html", "--verify"],
            &["--replication-factor", "3"],
            &["--replication-factor", "0", "-b", "a:1"],
            &["--records", "10", "--duration", "10"],
            &["--records", "0"],
            &["--duration", "1"],
            &["--partitions", "0"],
            &["--brokers", "a:1", "--cores", "2"],
            &["--acks", "2"],
            &["--durability", "maybe"],
            &["--record-size", "big"],
            &["--cores", "0"],
            &["--kill-every", "5"],
            &["--group", "0"],
            &["--group", "101"],
            &["--keys", "4", "--group", "4"],
            &["--kill-every", "5", "--verify", "--brokers", "a:1"],
            &[
                "--pause-every",
                "1",
                "--verify",
                "--cluster",
                "3",
                "--brokers",
                "a:1",
            ],
            &["--acks", "1", "--verify"],
            &["--acks", "0", "--verify", "--cluster", "3"],
            &["--workload", "produce", "--verify"],
            &["--workload", "produce", "--transactions"],
            &["--keys", "4", "--verify", "--transactions"],
        ];
        for arguments in rejected {
            let error = parse(arguments).unwrap_err().to_string();
            assert!(error.contains(arguments[0]), "{arguments:?}: {error}");
        }
    }
}
