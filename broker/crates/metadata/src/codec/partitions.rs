//! Encodes partitions and partition changes. Each version appends fields to the previous one, and
//! is written only when those fields are in use. Version N therefore never appears below feature
//! level N.

use corelog_protocol::{BrokerId, LeaderEpoch, Offset};
use corelog_types::{Field, put_count, put_list};

use super::RecordError;
use super::reader::Reader;
use crate::{
    BalanceRule, DrainMove, LogReport, LogSummary, PartitionChange, PartitionImage, Placement, Slot,
};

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
const RELEASED: u16 = 1 << 14;
const PLACEMENT: u16 = 1 << 15;

const FIELDS_OF_VERSION_1: u16 = LEADER | REPLICAS | IN_SYNC;
const FIELDS_OF_VERSION_2: u16 = (LEADER_TRANSFERRED << 1) - 1;
const FIELDS_OF_VERSION_3: u16 = (COMPARED << 1) - 1;
const FIELDS_OF_VERSION_4: u16 = (RELEASED << 1) - 1;
const FIELDS_OF_VERSION_5: u16 = FIELDS_OF_VERSION_4 | PLACEMENT;

/// In place of a rule.
const NOT_MOVED_BY_RULE: u8 = 0;
const NO_SLOT: i32 = -1;

/// The oldest version that can encode all `partitions`.
pub(super) fn version_of_partitions(partitions: &[PartitionImage]) -> u8 {
    if partitions.iter().any(|it| it.slot().is_some()) {
        return 7;
    }
    if partitions
        .iter()
        .any(|it| !it.placement.drain_moves.is_empty())
    {
        return 6;
    }
    if (partitions.iter()).any(|it| it.placement != Placement::default()) {
        return 5;
    }
    if partitions.iter().any(|it| !it.released.is_empty()) {
        return 4;
    }
    let needs_3 = |it: &PartitionImage| {
        !it.unverified.is_empty()
            || !it.last_known_eligible.is_empty()
            || !it.log_reports.is_empty()
            || it.log_comparison_epoch.is_some()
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
    let mut placements = changes.iter().filter_map(|it| it.placement.as_ref());
    if (placements.clone()).any(|it| it.first_slot.or(it.moved_slot).is_some()) {
        return 7;
    }
    if placements.any(|it| !it.drain_moves.is_empty()) {
        return 6;
    }
    match changes.iter().fold(0, |all, it| all | fields(it)) {
        all if all & !FIELDS_OF_VERSION_1 == 0 => 1,
        all if all & !FIELDS_OF_VERSION_2 == 0 => 2,
        all if all & !FIELDS_OF_VERSION_3 == 0 => 3,
        all if all & !FIELDS_OF_VERSION_4 == 0 => 4,
        _ => 5,
    }
}

pub(super) fn write_partitions(partitions: &[PartitionImage], out: &mut Vec<u8>) {
    let version = version_of_partitions(partitions);
    put_count(partitions.len(), out);
    for partition in partitions {
        BrokerId::to_sentinel(partition.leader).put(out);
        partition.leader_epoch.put(out);
        partition.partition_epoch.put(out);
        put_list(&partition.replicas, out);
        put_list(&partition.in_sync_replicas, out);
        if version == 1 {
            continue;
        }
        put_list(&partition.eligible, out);
        put_list(&partition.adding, out);
        put_list(&partition.removing, out);
        BrokerId::to_sentinel(partition.last_known_leader).put(out);
        BrokerId::to_sentinel(partition.successor).put(out);
        LeaderEpoch::to_sentinel(partition.recovering_since).put(out);
        partition.is_leader_transferred.put(out);
        if version == 2 {
            continue;
        }
        put_list(&partition.unverified, out);
        put_list(&partition.last_known_eligible, out);
        write_reports(&partition.log_reports, out);
        LeaderEpoch::to_sentinel(partition.log_comparison_epoch).put(out);
        if version > 3 {
            put_list(&partition.released, out);
        }
        if version > 4 {
            write_placement(version, &partition.placement, out);
        }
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

fn read_partition(version: u8, body: &mut Reader<'_>) -> Result<PartitionImage, RecordError> {
    let mut partition = PartitionImage {
        leader: BrokerId::from_sentinel(body.get::<i32>("leader")?),
        leader_epoch: body.get("leader epoch")?,
        partition_epoch: body.get::<i32>("partition epoch")?,
        replicas: body.brokers("replicas")?,
        in_sync_replicas: body.brokers("in-sync replicas")?,
        ..PartitionImage::with_replicas(&[])
    };
    if version == 1 {
        return Ok(partition);
    }
    partition.eligible = body.brokers("eligible replicas")?;
    partition.adding = body.brokers("replicas to be added")?;
    partition.removing = body.brokers("replicas to be removed")?;
    partition.last_known_leader = BrokerId::from_sentinel(body.get::<i32>("last known leader")?);
    partition.successor = BrokerId::from_sentinel(body.get::<i32>("successor")?);
    partition.recovering_since =
        LeaderEpoch::from_sentinel(body.get::<i32>("epoch of the recovery")?);
    partition.is_leader_transferred = body.get("flag for a hand-over")?;
    if version == 2 {
        return Ok(partition);
    }
    partition.unverified = body.brokers("unverified replicas")?;
    partition.last_known_eligible = body.brokers("last known eligible replicas")?;
    partition.log_reports = read_reports(body)?;
    partition.log_comparison_epoch =
        LeaderEpoch::from_sentinel(body.get::<i32>("epoch of the comparison")?);
    if version > 3 {
        partition.released = body.brokers("released replicas")?;
    }
    if version > 4 {
        partition.placement = read_placement(version, body)?;
    }
    Ok(partition)
}

fn write_placement(version: u8, placement: &Placement, out: &mut Vec<u8>) {
    placement.is_pinned.put(out);
    out.push(placement.moved_by.map_or(NOT_MOVED_BY_RULE, |it| it as u8));
    put_list(&placement.original_order, out);
    if version > 5 {
        put_count(placement.drain_moves.len(), out);
        for it in &placement.drain_moves {
            it.from.put(out);
            it.to.put(out);
        }
    }
    if version > 6 {
        for slot in [placement.first_slot, placement.moved_slot] {
            slot.map_or(NO_SLOT, |it| it.0.into()).put(out);
        }
    }
}

fn read_placement(version: u8, body: &mut Reader<'_>) -> Result<Placement, RecordError> {
    let is_pinned = body.get("flag for a pin")?;
    let what = "rule of the last move";
    let number = body.get::<u8>(what)?;
    let moved_by = BalanceRule::ALL.into_iter().find(|it| *it as u8 == number);
    if moved_by.is_none() && number != NOT_MOVED_BY_RULE {
        let found = number.into();
        return Err(RecordError::OutOfRange { what, found });
    }
    let original_order = body.brokers("original order of the replicas")?;
    let (what, mut drain_moves) = ("moves of drains", Vec::new());
    if version > 5 {
        for _ in 0..body.count(what, 8)? {
            let (from, to) = (body.get(what)?, body.get(what)?);
            drain_moves.push(DrainMove { from, to });
        }
    }
    let mut read_slot = |what| match version > 6 {
        true => read_slot(body, what),
        false => Ok(None),
    };
    Ok(Placement {
        is_pinned,
        moved_by,
        original_order,
        drain_moves,
        first_slot: read_slot("first slot")?,
        moved_slot: read_slot("slot of the last move")?,
    })
}

fn read_slot(body: &mut Reader<'_>, what: &'static str) -> Result<Option<Slot>, RecordError> {
    match body.get::<i32>(what)? {
        NO_SLOT => Ok(None),
        number => match u16::try_from(number) {
            Ok(slot) => Ok(Some(Slot(slot))),
            Err(_) => Err(RecordError::OutOfRange {
                what,
                found: number.into(),
            }),
        },
    }
}

fn write_reports(reports: &[LogReport], out: &mut Vec<u8>) {
    put_count(reports.len(), out);
    for report in reports {
        report.broker.put(out);
        report.log.is_some().put(out);
        let Some(log) = &report.log else { continue };
        log.log_start_offset.put(out);
        log.log_end_offset.put(out);
        put_count(log.epochs.len(), out);
        for (epoch, start) in &log.epochs {
            epoch.put(out);
            start.put(out);
        }
    }
}

fn read_reports(body: &mut Reader<'_>) -> Result<Vec<LogReport>, RecordError> {
    let count = body.count("number of log reports", 5)?;
    let reports = (0..count).map(|_| {
        let broker = body.get("broker of a log report")?;
        let has_log: bool = body.get("flag for a usable log")?;
        let log = has_log.then(|| read_summary(body)).transpose()?;
        Ok(LogReport { broker, log })
    });
    reports.collect()
}

fn read_summary(body: &mut Reader<'_>) -> Result<LogSummary, RecordError> {
    let log_start_offset = body.get("log start offset")?;
    let log_end_offset = body.get("log end offset")?;
    let count = body.count("number of leader epochs", 12)?;
    let epochs = (0..count).map(|_| {
        let epoch: LeaderEpoch = body.get("leader epoch")?;
        Ok((epoch, body.get::<Offset>("start offset of an epoch")?))
    });
    Ok(LogSummary {
        log_start_offset,
        log_end_offset,
        epochs: epochs.collect::<Result<_, RecordError>>()?,
    })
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
        (LOG_ENDS, change.log_reports.is_some()),
        (COMPARED, change.is_compared.is_some()),
        (RELEASED, change.released.is_some()),
        (PLACEMENT, change.placement.is_some()),
    ];
    let there = bits.into_iter().filter(|(_, is_there)| *is_there);
    there.map(|(bit, _)| bit).sum()
}

pub(super) fn write_changes(changes: &[PartitionChange], out: &mut Vec<u8>) {
    let version = version_of_changes(changes);
    put_count(changes.len(), out);
    for change in changes {
        change.partition.put(out);
        out.extend_from_slice(&fields(change).to_le_bytes()[..version.min(2).into()]);
        if let Some(leader) = change.leader {
            BrokerId::to_sentinel(leader).put(out);
        }
        let lists = [
            &change.replicas,
            &change.in_sync_replicas,
            &change.eligible,
            &change.adding,
            &change.removing,
        ];
        for brokers in lists.into_iter().flatten() {
            put_list(brokers, out);
        }
        for broker in change.last_known_leader.into_iter().chain(change.successor) {
            BrokerId::to_sentinel(broker).put(out);
        }
        if let Some(is_recovering) = change.is_recovering {
            is_recovering.put(out);
        }
        for brokers in change.unverified.iter().chain(&change.last_known_eligible) {
            put_list(brokers, out);
        }
        if let Some(reports) = &change.log_reports {
            write_reports(reports, out);
        }
        if let Some(is_compared) = change.is_compared {
            is_compared.put(out);
        }
        if let Some(released) = &change.released {
            put_list(released, out);
        }
        if let Some(placement) = &change.placement {
            write_placement(version, placement, out);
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
    let partition = body.get("partition")?;
    let (fields, known) = match version {
        1 => (
            body.get::<u8>("list of fields")?.into(),
            FIELDS_OF_VERSION_1,
        ),
        2 => (body.get::<u16>("list of fields")?, FIELDS_OF_VERSION_2),
        3 => (body.get::<u16>("list of fields")?, FIELDS_OF_VERSION_3),
        4 => (body.get::<u16>("list of fields")?, FIELDS_OF_VERSION_4),
        _ => (body.get::<u16>("list of fields")?, FIELDS_OF_VERSION_5),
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
        let read = has(bit).then(|| body.get::<i32>(what).map(BrokerId::from_sentinel));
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
        is_recovering: (has(RECOVERING).then(|| body.get("flag for a recovery"))).transpose()?,
        is_leader_transferred: has(LEADER_TRANSFERRED),
        unverified: list(body, UNVERIFIED, "unverified replicas")?,
        last_known_eligible: list(body, LAST_KNOWN_ELIGIBLE, "last known eligible replicas")?,
        log_reports: has(LOG_ENDS).then(|| read_reports(body)).transpose()?,
        is_compared: (has(COMPARED).then(|| body.get("flag for a comparison"))).transpose()?,
        released: list(body, RELEASED, "released replicas")?,
        placement: has(PLACEMENT)
            .then(|| read_placement(version, body))
            .transpose()?,
    })
}
