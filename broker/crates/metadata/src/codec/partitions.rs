//! Encodes partitions and partition changes. Each version appends fields to the previous one, and
//! is written only when those fields are in use. Version N therefore never appears below feature
//! level N.

use corelog_protocol::{BrokerId, LeaderEpoch, Offset, PartitionIndex};

use super::RecordError;
use crate::fields::{Reader, Writer};
use crate::{LogReport, LogSummary, PartitionChange, PartitionImage};

/// Bits that say which fields a change holds.
const LEADER: u16 = 1;
const REPLICAS: u16 = 1 << 1;
const IN_SYNC: u16 = 1 << 2;
const ELIGIBLE: u16 = 1 << 3;
const ADDING: u16 = 1 << 4;
const REMOVING: u16 = 1 << 5;
const LAST_KNOWN_LEADER: u16 = 1 << 6;
const SUCCESSOR: u16 = 1 << 7;
const RECOVERING: u16 = 1 << 8;
/// A flag without a field.
const LEADER_TRANSFERRED: u16 = 1 << 9;
const UNVERIFIED: u16 = 1 << 10;
const LAST_KNOWN_ELIGIBLE: u16 = 1 << 11;
const LOG_ENDS: u16 = 1 << 12;
const COMPARED: u16 = 1 << 13;

const FIELDS_OF_VERSION_1: u16 = LEADER | REPLICAS | IN_SYNC;
const FIELDS_OF_VERSION_2: u16 = (LEADER_TRANSFERRED << 1) - 1;
const FIELDS_OF_VERSION_3: u16 = (COMPARED << 1) - 1;

/// The oldest version that can encode all `partitions`.
pub(super) fn version_of_partitions(partitions: &[PartitionImage]) -> u8 {
    let needs_3 = |it: &PartitionImage| {
        !it.unverified.is_empty()
            || !it.last_known_eligible.is_empty()
            || !it.log_ends.is_empty()
            || it.compared_since.is_some()
    };
    if partitions.iter().any(needs_3) {
        return 3;
    }
    let needs_2 = |it: &PartitionImage| {
        !it.eligible.is_empty()
            || it.is_reassigning()
            || it.last_known_leader.or(it.successor).is_some()
            || it.recovering_since.is_some()
            || it.is_leader_transferred
    };
    if partitions.iter().any(needs_2) { 2 } else { 1 }
}

/// As [`version_of_partitions`].
pub(super) fn version_of_changes(changes: &[PartitionChange]) -> u8 {
    match changes.iter().fold(0, |all, it| all | fields(it)) {
        all if all & !FIELDS_OF_VERSION_1 == 0 => 1,
        all if all & !FIELDS_OF_VERSION_2 == 0 => 2,
        _ => 3,
    }
}

pub(super) fn write_partitions(partitions: &[PartitionImage], out: &mut Writer<'_>) {
    let version = version_of_partitions(partitions);
    out.count(partitions.len());
    for partition in partitions {
        out.i32(BrokerId::to_sentinel(partition.leader));
        out.i32(partition.leader_epoch.get());
        out.i32(partition.partition_epoch);
        out.brokers(&partition.replicas);
        out.brokers(&partition.in_sync_replicas);
        if version == 1 {
            continue;
        }
        out.brokers(&partition.eligible);
        out.brokers(&partition.adding);
        out.brokers(&partition.removing);
        out.i32(BrokerId::to_sentinel(partition.last_known_leader));
        out.i32(BrokerId::to_sentinel(partition.successor));
        out.i32(LeaderEpoch::to_sentinel(partition.recovering_since));
        out.u8(partition.is_leader_transferred.into());
        if version == 2 {
            continue;
        }
        out.brokers(&partition.unverified);
        out.brokers(&partition.last_known_eligible);
        write_reports(&partition.log_ends, out);
        out.i32(LeaderEpoch::to_sentinel(partition.compared_since));
    }
}

pub(super) fn read_partitions(
    version: u8,
    body: &mut Reader<'_>,
) -> Result<Vec<PartitionImage>, RecordError> {
    // A partition takes at least its three numbers and two counts.
    let count = body.count("number of partitions", 20)?;
    let mut partitions = Vec::with_capacity(count);
    for _ in 0..count {
        partitions.push(read_partition(version, body)?);
    }
    Ok(partitions)
}

pub(super) fn read_partition_index(
    what: &'static str,
    body: &mut Reader<'_>,
) -> Result<PartitionIndex, RecordError> {
    let index = body.i32(what)?;
    let out_of_range = |_| RecordError::OutOfRange {
        what,
        found: index.into(),
    };
    PartitionIndex::try_from(index).map_err(out_of_range)
}

pub(super) fn read_leader_epoch(body: &mut Reader<'_>) -> Result<LeaderEpoch, RecordError> {
    let epoch = body.i32("leader epoch")?;
    let out_of_range = |_| RecordError::OutOfRange {
        what: "leader epoch",
        found: epoch.into(),
    };
    LeaderEpoch::try_from(epoch).map_err(out_of_range)
}

fn read_partition(version: u8, body: &mut Reader<'_>) -> Result<PartitionImage, RecordError> {
    let mut partition = PartitionImage {
        leader: BrokerId::from_sentinel(body.i32("leader")?),
        leader_epoch: read_leader_epoch(body)?,
        partition_epoch: body.i32("partition epoch")?,
        replicas: body.brokers("replicas")?,
        in_sync_replicas: body.brokers("in-sync replicas")?,
        ..PartitionImage::on(&[])
    };
    if version == 1 {
        return Ok(partition);
    }
    partition.eligible = body.brokers("eligible replicas")?;
    partition.adding = body.brokers("replicas to be added")?;
    partition.removing = body.brokers("replicas to be removed")?;
    partition.last_known_leader = BrokerId::from_sentinel(body.i32("last known leader")?);
    partition.successor = BrokerId::from_sentinel(body.i32("successor")?);
    partition.recovering_since = LeaderEpoch::from_sentinel(body.i32("epoch of the recovery")?);
    partition.is_leader_transferred = body.flag("flag for a hand-over")?;
    if version == 2 {
        return Ok(partition);
    }
    partition.unverified = body.brokers("unverified replicas")?;
    partition.last_known_eligible = body.brokers("last known eligible replicas")?;
    partition.log_ends = read_reports(body)?;
    partition.compared_since = LeaderEpoch::from_sentinel(body.i32("epoch of the comparison")?);
    Ok(partition)
}

fn write_reports(reports: &[LogReport], out: &mut Writer<'_>) {
    out.count(reports.len());
    for report in reports {
        out.i32(report.broker.get());
        out.u8(report.log.is_some().into());
        let Some(log) = &report.log else { continue };
        out.i64(log.log_start_offset.get());
        out.i64(log.log_end_offset.get());
        out.count(log.epochs.len());
        for (epoch, start) in &log.epochs {
            out.i32(epoch.get());
            out.i64(start.get());
        }
    }
}

fn read_reports(body: &mut Reader<'_>) -> Result<Vec<LogReport>, RecordError> {
    let count = body.count("number of log reports", 5)?;
    let reports = (0..count).map(|_| {
        let broker = body.broker("broker of a log report")?;
        let has_log = body.flag("flag for a usable log")?;
        let log = has_log.then(|| read_summary(body)).transpose()?;
        Ok(LogReport { broker, log })
    });
    reports.collect()
}

fn read_summary(body: &mut Reader<'_>) -> Result<LogSummary, RecordError> {
    let log_start_offset = read_offset("log start offset", body)?;
    let log_end_offset = read_offset("log end offset", body)?;
    let count = body.count("number of leader epochs", 12)?;
    let epochs = (0..count).map(|_| {
        let epoch = read_leader_epoch(body)?;
        Ok((epoch, read_offset("start offset of an epoch", body)?))
    });
    Ok(LogSummary {
        log_start_offset,
        log_end_offset,
        epochs: epochs.collect::<Result<_, RecordError>>()?,
    })
}

fn read_offset(what: &'static str, body: &mut Reader<'_>) -> Result<Offset, RecordError> {
    let found = body.i64(what)?;
    Offset::try_from(found).map_err(|_| RecordError::OutOfRange { what, found })
}

fn fields(change: &PartitionChange) -> u16 {
    let bits = [
        (LEADER, change.leader.is_some()),
        (REPLICAS, change.replicas.is_some()),
        (IN_SYNC, change.in_sync_replicas.is_some()),
        (ELIGIBLE, change.eligible.is_some()),
        (ADDING, change.adding.is_some()),
        (REMOVING, change.removing.is_some()),
        (LAST_KNOWN_LEADER, change.last_known_leader.is_some()),
        (SUCCESSOR, change.successor.is_some()),
        (RECOVERING, change.is_recovering.is_some()),
        (LEADER_TRANSFERRED, change.is_leader_transferred),
        (UNVERIFIED, change.unverified.is_some()),
        (LAST_KNOWN_ELIGIBLE, change.last_known_eligible.is_some()),
        (LOG_ENDS, change.log_ends.is_some()),
        (COMPARED, change.is_compared.is_some()),
    ];
    let there = bits.into_iter().filter(|(_, is_there)| *is_there);
    there.map(|(bit, _)| bit).sum()
}

pub(super) fn write_changes(changes: &[PartitionChange], out: &mut Writer<'_>) {
    let version = version_of_changes(changes);
    out.count(changes.len());
    for change in changes {
        out.i32(change.partition.get());
        out.bytes(&fields(change).to_le_bytes()[..version.min(2).into()]);
        if let Some(leader) = change.leader {
            out.i32(BrokerId::to_sentinel(leader));
        }
        let lists = [
            &change.replicas,
            &change.in_sync_replicas,
            &change.eligible,
            &change.adding,
            &change.removing,
        ];
        for brokers in lists.into_iter().flatten() {
            out.brokers(brokers);
        }
        for broker in change.last_known_leader.into_iter().chain(change.successor) {
            out.i32(BrokerId::to_sentinel(broker));
        }
        if let Some(is_recovering) = change.is_recovering {
            out.u8(is_recovering.into());
        }
        for brokers in change.unverified.iter().chain(&change.last_known_eligible) {
            out.brokers(brokers);
        }
        if let Some(reports) = &change.log_ends {
            write_reports(reports, out);
        }
        if let Some(is_compared) = change.is_compared {
            out.u8(is_compared.into());
        }
    }
}

pub(super) fn read_changes(
    version: u8,
    body: &mut Reader<'_>,
) -> Result<Vec<PartitionChange>, RecordError> {
    let count = body.count("number of partitions", 5)?;
    (0..count).map(|_| read_change(version, body)).collect()
}

fn read_change(version: u8, body: &mut Reader<'_>) -> Result<PartitionChange, RecordError> {
    let partition = read_partition_index("partition", body)?;
    let (fields, known) = match version {
        1 => (body.u8("list of fields")?.into(), FIELDS_OF_VERSION_1),
        2 => (body.u16("list of fields")?, FIELDS_OF_VERSION_2),
        _ => (body.u16("list of fields")?, FIELDS_OF_VERSION_3),
    };
    if fields & !known != 0 {
        return Err(RecordError::OutOfRange {
            what: "list of fields",
            found: fields.into(),
        });
    }
    let has = |bit| fields & bit != 0;
    let list = |body: &mut Reader<'_>, bit, what| has(bit).then(|| body.brokers(what)).transpose();
    let broker = |body: &mut Reader<'_>, bit, what| {
        let read = has(bit).then(|| body.i32(what).map(BrokerId::from_sentinel));
        read.transpose()
    };
    Ok(PartitionChange {
        partition,
        leader: broker(body, LEADER, "leader")?,
        replicas: list(body, REPLICAS, "replicas")?,
        in_sync_replicas: list(body, IN_SYNC, "in-sync replicas")?,
        eligible: list(body, ELIGIBLE, "eligible replicas")?,
        adding: list(body, ADDING, "replicas to be added")?,
        removing: list(body, REMOVING, "replicas to be removed")?,
        last_known_leader: broker(body, LAST_KNOWN_LEADER, "last known leader")?,
        successor: broker(body, SUCCESSOR, "successor")?,
        is_recovering: (has(RECOVERING).then(|| body.flag("flag for a recovery"))).transpose()?,
        is_leader_transferred: has(LEADER_TRANSFERRED),
        unverified: list(body, UNVERIFIED, "unverified replicas")?,
        last_known_eligible: list(body, LAST_KNOWN_ELIGIBLE, "last known eligible replicas")?,
        log_ends: has(LOG_ENDS).then(|| read_reports(body)).transpose()?,
        is_compared: (has(COMPARED).then(|| body.flag("flag for a comparison"))).transpose()?,
    })
}
