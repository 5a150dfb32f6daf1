//! The problems that the console shows: those that `corelog cluster describe` finds, and those that
//! appear only over several samples. No I/O.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::Duration;

use corelog_client::{BrokerId, GroupState, ShardId};
use corelog_collections::DynSort;
use corelog_telemetry::{Impact, TroubleKind};
use indicatif::{HumanCount, HumanDuration};
use serde::{Serialize, Serializer};

use super::commands::Commands;
use super::history::{Figure, History, Subject};
use super::sample::groups::Group;
use super::sample::reassignments::Reassignments;
use super::sample::stall::Stalls;
use super::sample::{DiskUsage, Sample, disk_of};

/// Per kind of finding. The screen that it links to lists all.
const MAX_PER_KIND: usize = 5;
const FULL_DISK_PERCENT: f64 = 90.0;
/// How long a transaction must stay open, or a reassignment stall.
const LASTING_MS: i64 = 60_000;
const SLOW_FLUSH_MS: f32 = 100.0;
const SLOW_FLUSH_SAMPLES: usize = 3;
/// Fewer offsets at the end of a partition may all be markers and aborted records.
const STALLED_RECORDS: u64 = 10;

#[derive(Serialize)]
pub(super) struct Finding {
    #[serde(serialize_with = "kind_name")]
    pub(super) kind: TroubleKind,
    severity: Severity,
    what: String,
    /// The page shows what is in backticks as a command, so no name that a client chose goes here.
    remedy: String,
    command: Option<String>,
    /// The path of the finding's entry in the manual.
    manual: &'static str,
    /// The screen with the details, and the group or broker on it.
    screen: &'static str,
    subject: Option<String>,
}

fn kind_name<S: Serializer>(kind: &TroubleKind, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(kind.name())
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Severity {
    Problem,
    Notice,
}

/// Returns the findings, most severe first.
pub(super) fn of(sample: &Sample, history: &History, commands: &Commands) -> Vec<Finding> {
    let described = sample.cluster.iter().flat_map(|it| &it.findings);
    let described =
        described.map(|it| Finding::new(it.kind, "brokers", it.what.clone(), &it.remedy));
    let shards = sample.shards.iter().flatten();
    let slow = shards.filter_map(|(id, _)| slow_flushes(*id, history));
    let disks = sample
        .brokers()
        .filter_map(|it| nearly_full_disk(BrokerId::new(it.id), disk_of(it)?));
    let mirrors = sample.mirrors.iter().flat_map(|it| &it.mirrors);
    let mirrors = HashSet::from_iter(
        mirrors
            .filter(|it| it.promoted_epoch.is_none())
            .map(|it| it.name.as_str()),
    );
    let mut groups = Vec::from_iter(&sample.groups.by_name);
    groups.retain(|(_, it)| !awaits_promotion(it, &mirrors));
    groups.dyn_sort_by_key(|(_, it)| (it.state == Some(GroupState::Empty), Reverse(it.lag)));
    let mut groups = Vec::from_iter(groups.into_iter().filter_map(|(name, it)| {
        let found = [
            growing_lag(name, it, sample.at),
            stalled_group(name, &it.stalls, sample.at).filter(|_| it.error.is_none()),
        ];
        found.into_iter().flatten().min_by_key(|it| it.severity)
    }));
    groups.dyn_sort_by_key(|it| it.severity);
    let transactions = sample.transactions.described.iter();
    let transactions = transactions.filter_map(|it| {
        long_transaction(
            &it.transactional_id,
            sample.at - it.started?.get(),
            commands,
        )
    });
    let mirrors = sample.mirrors.iter().flat_map(|it| it.findings());
    let mirrors = mirrors.map(|it| Finding::new(it.kind, "topics", it.what, &it.remedy));
    let mut findings: Vec<Finding> = described
        .chain(mirrors.take(MAX_PER_KIND))
        .chain(disks.take(MAX_PER_KIND))
        .chain(stalled_reassignments(&sample.reassignments, sample.at))
        .chain(slow.take(MAX_PER_KIND))
        .chain(transactions.take(MAX_PER_KIND))
        .chain(groups.into_iter().take(MAX_PER_KIND))
        .collect();
    findings.dyn_sort_by_key(|it| it.severity);
    findings
}

impl Finding {
    fn new(kind: TroubleKind, screen: &'static str, what: String, remedy: &str) -> Self {
        Self {
            kind,
            severity: match kind.impact() {
                Impact::Failed | Impact::Degraded => Severity::Problem,
                Impact::Notice => Severity::Notice,
            },
            what,
            remedy: remedy.to_owned(),
            command: None,
            manual: kind.manual_entry(),
            screen,
            subject: None,
        }
    }

    fn about(self, subject: impl ToString) -> Self {
        let subject = Some(subject.to_string());
        Self { subject, ..self }
    }
}

fn duration(millis: u64) -> HumanDuration {
    HumanDuration(Duration::from_millis(millis))
}

const FREE_SPACE: &str = "lower `retention.bytes` or `retention.ms` of the largest topics, enlarge \
    the disk, or move replicas away with `corelog topic reassign`";

fn slow_flushes((broker, id): (BrokerId, ShardId), history: &History) -> Option<Finding> {
    let subject = Subject::Shard(broker, id);
    let recent = history.recent(&subject, Figure::FlushP99Ms, SLOW_FLUSH_SAMPLES);
    let mut slow = recent
        .iter()
        .filter_map(|it| it.1)
        .filter(|it| *it >= SLOW_FLUSH_MS);
    let p99 = slow.nth(SLOW_FLUSH_SAMPLES - 1)?;
    let what = format!("core {id} of broker {broker} has slow fsyncs: p99 is {p99:.0} ms");
    let remedy = "produces at durability sync wait for these fsyncs: look for other load on its \
        disk, and for a limit on the volume's IOPS";
    Some(Finding::new(TroubleKind::SlowFsyncs, "shards", what, remedy).about(broker))
}

/// The cluster's findings say when a disk will be full.
fn nearly_full_disk(broker: BrokerId, disk: DiskUsage) -> Option<Finding> {
    let percent = disk.percent();
    let what = format!("the disk of broker {broker} is {percent:.0} % full");
    (percent >= FULL_DISK_PERCENT)
        .then(|| Finding::new(TroubleKind::DiskFilling, "brokers", what, FREE_SPACE).about(broker))
}

fn stalled_reassignments(reassignments: &Reassignments, now: i64) -> Option<Finding> {
    let mut stalled = reassignments
        .iter()
        .filter(|(_, it)| now - it.progressed_at >= LASTING_MS);
    let (first, _) = stalled.next()?;
    let more = match stalled.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let what = format!("reassignments without progress for over a minute: {first}{more}");
    let remedy = "check that the new replicas' brokers run, and that the throttle is above the \
        produce rate; `corelog topic reassign --cancel` gives up";
    Some(Finding::new(
        TroubleKind::StalledReassignment,
        "brokers",
        what,
        remedy,
    ))
}

fn long_transaction(id: &str, age_ms: i64, commands: &Commands) -> Option<Finding> {
    let age = (age_ms >= LASTING_MS).then(|| duration(age_ms.unsigned_abs()))?;
    let what = format!("transaction {id} has been open for {age}");
    let remedy = "it blocks read_committed consumers until it ends or times out; if its producer \
        is gone, abort it";
    Some(Finding {
        command: commands.abort_transaction(id),
        ..Finding::new(TroubleKind::LongTransaction, "transactions", what, remedy)
    })
}

/// A group without members in a mirror has the offsets with which it will continue after a failover.
fn awaits_promotion(group: &Group, mirrors: &HashSet<&str>) -> bool {
    let mut topics = group.positions.iter().map(|it| &*it.partition.topic);
    group.state == Some(GroupState::Empty) && topics.any(|it| mirrors.contains(it))
}

const NO_MEMBERS: &str =
    "it has no members: start its consumers, or remove it with `corelog group delete`";

fn stalled_group(name: &str, stalls: &Stalls, now: i64) -> Option<Finding> {
    let (partition, worst) = stalls
        .stalled()
        .max_by_key(|(_, it)| (it.committed.is_some(), it.records))?;
    let more = match stalls.stalled().count() - 1 {
        0 => String::new(),
        more => format!("; likewise in {more} more"),
    };
    let what = format!(
        "group {name} stands still: for at least {} it has committed nothing in {partition}, where {} records wait{more}",
        duration(now.abs_diff(worst.since)),
        HumanCount(worst.records)
    );
    let hangs = "check whether that partition's member hangs, fails on the next record, or waits \
        for an open transaction";
    let (kind, remedy) = match worst.committed {
        _ if !stalls.has_members => (TroubleKind::GroupIdle, NO_MEMBERS),
        None => (
            TroubleKind::GroupIdle,
            "it has no offset there: its member hangs, has started at the end, or never commits",
        ),
        Some(_) if worst.records < STALLED_RECORDS => (TroubleKind::GroupIdle, hangs),
        Some(_) => (TroubleKind::GroupBehind, hangs),
    };
    Some(Finding::new(kind, "group", what, remedy).about(name))
}

fn growing_lag(name: &str, group: &Group, now: i64) -> Option<Finding> {
    let age = duration(now.abs_diff(group.trend.growing_since()?));
    let lag = HumanCount(group.lag?);
    let what =
        format!("group {name} falls behind: its lag is {lag}, and has grown for at least {age}");
    let (kind, remedy) = match group.state {
        Some(GroupState::Empty) => (TroubleKind::GroupIdle, NO_MEMBERS),
        _ => (
            TroubleKind::GroupBehind,
            "if a few partitions lag, check their members; if all do, add members",
        ),
    };
    Some(Finding::new(kind, "group", what, remedy).about(name))
}

#[cfg(test)]
mod tests {
    use corelog_client::{Offset, PartitionIndex, TopicPartition};

    use super::*;

    const BROKER: BrokerId = BrokerId::new(2);
    const SHARD: (BrokerId, ShardId) = (BROKER, ShardId::new(0));

    /// One value a minute.
    fn history(subject: &Subject, figure: Figure, values: &[f64]) -> History {
        let mut history = History::default();
        for (minute, value) in (0..).zip(values) {
            let point = (subject.clone(), vec![(figure, Some(*value))]);
            history.record(minute * 60_000, vec![point]);
        }
        history
    }

    fn what(finding: Option<Finding>) -> String {
        finding.map(|it| it.what).unwrap_or_default()
    }

    #[test]
    fn a_disk_is_reported_if_it_is_nearly_full() {
        let found = |used| what(nearly_full_disk(BROKER, DiskUsage { used, total: 1e3 }));
        assert_eq!(found(500.0), "");
        assert!(found(920.0).ends_with("92 % full"));
    }

    #[test]
    fn only_lasting_slow_flushes_are_reported() {
        let subject = Subject::Shard(SHARD.0, SHARD.1);
        let found =
            |p99s: [f64; 3]| slow_flushes(SHARD, &history(&subject, Figure::FlushP99Ms, &p99s));
        assert_eq!(what(found([300.0, 2.0, 300.0])), "");
        assert!(what(found([300.0, 200.0, 150.0])).ends_with("150 ms"));
    }

    #[test]
    fn transactions_and_stalled_reassignments_are_reported_after_a_minute() {
        let partition = TopicPartition::new("orders", PartitionIndex::ZERO);
        let moves = Reassignments::from([(partition, Default::default())]);
        for (age, is_reported) in [(-70_000, false), (59_000, false), (60_000, true)] {
            let transaction = long_transaction("a", age, &Commands::default());
            assert_eq!(transaction.is_some(), is_reported);
            assert_eq!(stalled_reassignments(&moves, age).is_some(), is_reported);
        }
    }

    #[test]
    fn a_group_is_reported_until_it_catches_up() {
        let mut group = Group::default();
        (0..=12).for_each(|it| {
            group
                .trend
                .record(it * 10_000, it.unsigned_abs() * 100, true)
        });
        group.lag = Some(1200);
        let found = what(growing_lag("billing", &group, 120_000));
        assert!(found.ends_with("1,200, and has grown for at least 2 minutes"));
        group.trend.record(130_000, 0, false);
        assert_eq!(what(growing_lag("billing", &group, 130_000)), "");
    }

    #[test]
    fn a_partition_is_reported_after_its_records_have_waited_a_minute_without_a_commit() {
        let [stuck, moving] =
            [0, 1].map(|it| TopicPartition::new("orders", PartitionIndex::new(it)));
        let (notice, problem) = (Some(Severity::Notice), Some(Severity::Problem));
        let mut stalls = Stalls::default();
        for (second, has_members, committed, records, expected) in [
            (0, true, None, 500, None),
            (60, true, None, 500, notice),
            (61, true, Some(10), 1, None),
            (200, true, Some(10), 1, None),
            (201, true, Some(10), 500, None),
            (260, true, Some(10), 500, None),
            (261, true, Some(10), 500, problem),
            (262, false, Some(10), 500, notice),
            (263, true, Some(10), 500, None),
            (400, true, Some(11), 3, None),
            (460, true, Some(11), 3, notice),
        ] {
            let partitions = [
                (stuck.clone(), committed.map(Offset::new), records),
                (moving.clone(), Some(Offset::new(second)), 9000),
            ];
            stalls.record(second * 1000, has_members, partitions);
            let found = stalled_group("billing", &stalls, second * 1000);
            assert!(found.as_ref().map(|it| it.severity) == expected, "{second}");
            assert!(found.is_none_or(|it| it.what.contains("in orders-0, where")));
        }
    }
}
