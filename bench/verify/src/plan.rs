//! The validated arguments of a verification.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use corelog_protocol::{Acks, Durability};
use corelog_testbed::cores::CoreLayout;
use corelog_testbed::payload::STAMP;
use corelog_testbed::quantity::ByteSize;

use super::cluster::ClusterPlan;
use crate::Options;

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
    pub(crate) version: &'static str,
    pub(crate) brokers: Option<String>,
    /// `None` without `--cluster`.
    pub(crate) cluster: Option<ClusterPlan>,
    /// The topic of the `records` workload.
    pub(crate) topic: String,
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
    pub(crate) fn new(options: &Options, available_cores: &[usize]) -> Result<Self> {
        let cores = CoreLayout::choose(
            available_cores,
            options.cores.as_ref(),
            options.client_cores.as_ref(),
        )?;
        let record_size = options.record_size.unwrap_or(RECORD_SIZE);
        let smallest = ByteSize(STAMP);
        ensure!(
            (smallest..=LARGEST_RECORD).contains(&record_size),
            "--record-size {record_size} is out of range: {smallest} to {LARGEST_RECORD} with --verify"
        );
        let cluster = ClusterPlan::new(options, available_cores)?;
        let is_plain_cluster = cluster.is_some() && !options.transactions && !options.streams;
        ensure!(
            !is_plain_cluster || options.churn_every.is_none(),
            "--churn-every is for one broker, --transactions or --streams: leave it out with --cluster"
        );
        let (producers, group, rate, most_records) = if options.transactions {
            use transactions::{APPENDERS, JOBS, MOST_RECORDS, RATE};
            (APPENDERS, JOBS, RATE, MOST_RECORDS)
        } else if options.streams {
            (1, cluster::GROUP, cluster::RATE, cluster::MOST_RECORDS)
        } else if cluster.is_some() {
            use cluster::{GROUP, MOST_RECORDS, PRODUCERS, RATE};
            (PRODUCERS, GROUP, RATE, MOST_RECORDS)
        } else {
            (1, GROUP, RATE, MOST_RECORDS)
        };
        let producers = options.producers.map_or(producers, usize::from);
        let keys = options.keys as usize;
        ensure!(
            keys >= producers,
            "--keys {keys}: each of {producers} producers needs a key of its own"
        );
        let partitions = options.partitions.unwrap_or(PARTITIONS);
        let places = producers * partitions.unsigned_abs() as usize;
        ensure!(
            !is_plain_cluster || keys >= places,
            "--keys {keys}: each of {producers} producers needs a key in each of {partitions} partitions, \
             so give {places} or more"
        );
        let rate = options.rate.unwrap_or(rate);
        let records = rate.saturating_mul(options.duration_s);
        let bytes = records.saturating_mul(record_size.0 as u64 + OVERHEAD);
        ensure!(
            records <= most_records && bytes <= LARGEST_LOG,
            "{rate} records/s of {record_size} for {} s make {} MB, which is too much to keep and \
             compare: lower --rate, --record-size or --duration",
            options.duration_s,
            bytes / 1_000_000
        );
        let plan = Self {
            version: options.version,
            brokers: options.brokers.clone(),
            cluster,
            topic: format!("corelog-bench-verify-{:08x}", rand::random::<u32>()),
            acks: options.acks.unwrap_or(Acks::All),
            partitions,
            producers,
            group: options.group.map_or(group, usize::from),
            keys,
            rate,
            record_size: record_size.0,
            durability: options.durability,
            duration: Duration::from_secs(options.duration_s),
            kill_every: options.kill_every.map(Duration::from_secs),
            churn_every: options.churn_every.map(Duration::from_secs),
            seed: options.seed.unwrap_or_else(|| rand::random::<u32>().into()),
            cores,
            data_dir: options.data_dir.clone(),
        };
        if options.transactions {
            return plan.with_transactions();
        }
        Ok(plan)
    }

    pub(super) fn is_tiered(&self) -> bool {
        self.cluster.as_ref().is_some_and(ClusterPlan::is_tiered)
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
            "--partitions {}: the {} jobs (--group) and one zombie job each need a partition to \
             read: raise --partitions",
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
                "{flag} {} is more than --duration {}: the fault would never be injected",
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

    use super::*;

    type Change = fn(&mut Options);

    fn plan(change: impl FnOnce(&mut Options)) -> Result<VerifyPlan> {
        let mut options = Options {
            keys: 1000,
            duration_s: 30,
            ..Options::default()
        };
        change(&mut options);
        VerifyPlan::new(&options, &[0, 1])
    }

    #[test]
    fn a_verification_needs_nothing_said() {
        let plan = plan(|_| ()).unwrap();
        assert_eq!((plan.partitions, plan.group, plan.rate), (8, 4, 10_000));
        assert_eq!((plan.kill_every, plan.churn_every), (None, None));
    }

    #[test]
    fn transactions_are_verified_under_kills_and_churn_without_being_asked() {
        let plan = plan(|it| it.transactions = true).unwrap();
        assert_eq!((plan.producers, plan.group, plan.rate), (4, 3, 2_000));
        assert!(plan.kill_every.is_some() && plan.churn_every.is_some());
    }

    #[test]
    fn the_groups_are_as_large_as_asked_for() {
        assert_eq!(plan(|it| it.group = Some(7)).unwrap().group, 7);
    }

    #[test]
    fn what_cannot_be_verified_is_rejected_by_name() {
        let rejects = |kind: Change, cases: &[(Change, &str)]| {
            for (change, named) in cases {
                let planned = plan(|it| [kind, *change].iter().for_each(|change| change(it)));
                let error = planned.unwrap_err().to_string();
                assert!(error.contains(named), "{named}: {error}");
            }
        };
        rejects(
            |_| (),
            &[
                (|it| (it.keys, it.producers) = (2, Some(3)), "--keys 2"),
                (|it| it.record_size = Some(ByteSize(8)), "--record-size 8"),
                (
                    |it| it.record_size = Some(ByteSize(2 << 20)),
                    "--record-size 2 MiB",
                ),
                (
                    |it| (it.rate, it.duration_s) = (Some(1_000_000), 300),
                    "--rate",
                ),
            ],
        );
        rejects(
            |it| it.of_cluster.cluster = Some(3),
            &[
                (|it| it.churn_every = Some(1), "--churn-every"),
                (|it| it.of_cluster.cut_every = Some(60), "--cut-every 60"),
                (|it| it.partitions = Some(400), "1200 or more"),
            ],
        );
        rejects(
            |it| it.transactions = true,
            &[
                (|it| it.brokers = Some("a:1".into()), "--brokers"),
                (|it| it.kill_every = Some(60), "--kill-every 60"),
                (|it| it.partitions = Some(3), "--partitions 3"),
                (|it| it.producers = Some(101), "--producers 101"),
            ],
        );
    }
}
