//! The validated arguments of a verification.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use corelog_protocol::{Acks, Durability};

use super::cluster::ClusterPlan;
use crate::args::Args;
use crate::cores::CoreLayout;
use crate::quantity::ByteSize;
use crate::servers::Servers;
use crate::workload::payload::STAMP;

const PARTITIONS: i32 = 8;
/// Members of each group.
const GROUP: usize = 4;
const RATE: u64 = 10_000;
const RECORD_SIZE: ByteSize = ByteSize(128);
const LARGEST_RECORD: ByteSize = ByteSize(1 << 20);
/// The whole log is kept until it is checked.
const LARGEST_LOG: u64 = 3 << 30;
/// Bytes of a record beyond its value, about.
const OVERHEAD: u64 = 32;
/// The history holds about 52 bytes for each when it is checked.
const MOST_RECORDS: u64 = 100_000_000;

/// Defaults and limits for `--transactions`.
mod transactions {
    pub(super) const APPENDERS: usize = 4;
    pub(super) const JOBS: usize = 3;
    pub(super) const RATE: u64 = 2_000;
    pub(super) const KILL_EVERY_S: u64 = 3;
    pub(super) const CHURN_EVERY_S: u64 = 1;
    /// The history holds about 20 bytes for each.
    pub(super) const MOST_RECORDS: u64 = 20_000_000;
    /// Each is a thread.
    pub(super) const MOST_APPENDERS: usize = 100;
}

/// Defaults and limits for `--cluster`.
mod cluster {
    pub(super) const PRODUCERS: usize = 3;
    pub(super) const GROUP: usize = 2;
    pub(super) const RATE: u64 = 2_000;
    /// The history holds about 80 bytes for each when it is checked.
    pub(super) const MOST_RECORDS: u64 = 20_000_000;
}

#[derive(Clone, Debug)]
pub(crate) struct VerifyPlan {
    pub(crate) brokers: Option<String>,
    pub(crate) cluster: Option<ClusterPlan>,
    pub(crate) acks: Acks,
    pub(crate) partitions: i32,
    pub(crate) producers: usize,
    /// Members of each of the two groups; with `--transactions`, jobs.
    pub(crate) group: usize,
    pub(crate) keys: usize,
    /// Records per second, of all producers together.
    pub(crate) rate: u64,
    pub(crate) record_size: usize,
    pub(crate) durability: Option<Durability>,
    pub(crate) duration: Duration,
    pub(crate) kill_every: Option<Duration>,
    pub(crate) churn_every: Option<Duration>,
    /// Seeds the kills and the churn.
    pub(crate) seed: u64,
    pub(crate) cores: CoreLayout,
    pub(crate) data_dir: PathBuf,
}

impl VerifyPlan {
    pub(crate) fn new(args: &Args, available_cores: &[usize]) -> Result<Self> {
        let cores = CoreLayout::choose(
            available_cores,
            args.cores.as_ref(),
            args.client_cores.as_ref(),
        )?;
        let record_size = args.record_size.unwrap_or(RECORD_SIZE);
        let smallest = ByteSize(STAMP);
        ensure!(
            (smallest..=LARGEST_RECORD).contains(&record_size),
            "--record-size {record_size} is out of range: {smallest} to {LARGEST_RECORD} with --verify"
        );
        ensure!(
            args.brokers.as_ref().is_none_or(Servers::are_native),
            "--verify speaks Corelog's own protocol: name the brokers without kafka://"
        );
        let cluster = ClusterPlan::new(args, available_cores)?;
        let is_plain_cluster = cluster.is_some() && !args.transactions && !args.streams;
        ensure!(
            !is_plain_cluster || args.churn_every.is_none(),
            "--churn-every is for one broker, --transactions or --streams: leave it out with --cluster"
        );
        let (producers, group, rate, most_records) = if args.transactions {
            use transactions::{APPENDERS, JOBS, MOST_RECORDS, RATE};
            (APPENDERS, JOBS, RATE, MOST_RECORDS)
        } else if args.streams {
            (1, cluster::GROUP, cluster::RATE, cluster::MOST_RECORDS)
        } else if cluster.is_some() {
            use cluster::{GROUP, MOST_RECORDS, PRODUCERS, RATE};
            (PRODUCERS, GROUP, RATE, MOST_RECORDS)
        } else {
            (1, GROUP, RATE, MOST_RECORDS)
        };
        let producers = args.producers.map_or(producers, usize::from);
        let keys = args.keys as usize;
        ensure!(
            keys >= producers,
            "--keys {keys}: each of {producers} producers needs a key of its own"
        );
        let partitions = args.partitions.unwrap_or(PARTITIONS);
        let places = producers * partitions.unsigned_abs() as usize;
        ensure!(
            !is_plain_cluster || keys >= places,
            "--keys {keys}: each of {producers} producers needs a key in each of {partitions} partitions, \
             so give {places} or more"
        );
        let rate = args.rate.unwrap_or(rate);
        let records = rate.saturating_mul(args.duration_s());
        let bytes = records.saturating_mul(record_size.0 as u64 + OVERHEAD);
        ensure!(
            records <= most_records && bytes <= LARGEST_LOG,
            "{rate} records/s of {record_size} for {} s make {} MB, which is too much to keep and \
             compare: lower --rate, --record-size or --duration",
            args.duration_s(),
            bytes / 1_000_000
        );
        let plan = Self {
            brokers: args.brokers.as_ref().map(|it| it.list().to_owned()),
            cluster,
            acks: args.acks.unwrap_or(Acks::All),
            partitions,
            producers,
            group: args.group.map_or(group, usize::from),
            keys,
            rate,
            record_size: record_size.0,
            durability: args.durability,
            duration: Duration::from_secs(args.duration_s()),
            kill_every: args.kill_every.map(Duration::from_secs),
            churn_every: args.churn_every.map(Duration::from_secs),
            seed: args.seed.unwrap_or_else(|| rand::random::<u32>().into()),
            cores,
            data_dir: args.data_dir.clone(),
        };
        if args.transactions {
            return plan.with_transactions();
        }
        Ok(plan)
    }

    /// Bytes of all records that are sent, about.
    pub(super) fn log_bytes(&self) -> u64 {
        self.rate * self.duration.as_secs() * (self.record_size as u64 + OVERHEAD)
    }

    /// Transaction verification always has churn, and on a single broker also kills.
    fn with_transactions(mut self) -> Result<Self> {
        use transactions::{CHURN_EVERY_S, KILL_EVERY_S, MOST_APPENDERS};
        ensure!(
            self.brokers.is_none(),
            "--verify --transactions kills a broker of its own, behind a proxy: leave out --brokers"
        );
        ensure!(
            self.producers <= MOST_APPENDERS,
            "--producers {}: at most {MOST_APPENDERS} with --verify --transactions",
            self.producers
        );
        ensure!(
            usize::try_from(self.partitions).is_ok_and(|partitions| partitions > self.group),
            "--partitions {}: each of {} jobs (--group) and a zombie need one to read",
            self.partitions,
            self.group
        );
        for (flag, every, default) in [
            ("--kill-every", &mut self.kill_every, KILL_EVERY_S),
            ("--churn-every", &mut self.churn_every, CHURN_EVERY_S),
        ] {
            if self.cluster.is_some() && flag == "--kill-every" {
                continue;
            }
            let every = *every.get_or_insert(Duration::from_secs(default));
            ensure!(
                every <= self.duration,
                "{flag} {} is more than --duration {}: a run without that proves too little",
                every.as_secs(),
                self.duration.as_secs()
            );
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use clap::Parser;

    use super::*;

    fn plan(arguments: &[&str]) -> Result<VerifyPlan> {
        let arguments = [&["corelog-bench", "--verify"], arguments].concat();
        VerifyPlan::new(&Args::try_parse_from(arguments).unwrap(), &[0, 1])
    }

    #[test]
    fn a_verification_needs_nothing_said() {
        let plan = plan(&[]).unwrap();
        assert_eq!((plan.partitions, plan.group, plan.rate), (8, 4, 10_000));
        assert_eq!((plan.kill_every, plan.churn_every), (None, None));
    }

    #[test]
    fn transactions_are_verified_under_kills_and_churn_without_being_asked() {
        let plan = plan(&["--transactions"]).unwrap();
        assert_eq!((plan.producers, plan.group, plan.rate), (4, 3, 2_000));
        assert!(plan.kill_every.is_some() && plan.churn_every.is_some());
    }

    #[test]
    fn the_groups_are_as_large_as_asked_for() {
        assert_eq!(plan(&["--group", "7"]).unwrap().group, 7);
    }

    #[test]
    fn what_cannot_be_verified_is_rejected_by_name() {
        for (arguments, named) in [
            (&["--keys", "2", "--producers", "3"][..], "--keys 2"),
            (&["--cluster", "3", "--churn-every", "1"], "--churn-every"),
            (&["--cluster", "3", "--cut-every", "60"], "--cut-every 60"),
            (&["--cluster", "3", "--partitions", "400"], "1200 or more"),
            (&["--record-size", "8"], "--record-size 8"),
            (&["--record-size", "2MiB"], "--record-size 2 MiB"),
            (&["--rate", "1000000", "--duration", "300"], "--rate"),
            (&["--transactions", "--brokers", "a:1"], "--brokers"),
            (&["--transactions", "--kill-every", "60"], "--kill-every 60"),
            (&["--transactions", "--partitions", "3"], "--partitions 3"),
            (&["--transactions", "--producers", "101"], "--producers 101"),
        ] {
            let error = plan(arguments).unwrap_err().to_string();
            assert!(error.contains(named), "{arguments:?}: {error}");
        }
    }
}
