//! The fixtures were put together from `protocol/docs/peers.md`, not by this code.

use corelog_protocol::{LeaderEpoch, Offset, ShardId};
use corelog_types::FieldReader;

use super::rig::id;
use crate::partition::{
    Divergence, DivergenceCheck, FollowerOffsets, FollowerPosition, ReplicaBatch,
};
use crate::replication::messages::{
    EndReason, FollowerFrameHeader, FollowerMessage, LeaderMessage, Priority, StreamHandshake,
};

const OPENING: &[u8] = include_bytes!("fixtures/opening.bin");
const REPORTS: &[u8] = include_bytes!("fixtures/reports.bin");
const PUSHES: &[u8] = include_bytes!("fixtures/pushes.bin");

const EPOCH: LeaderEpoch = LeaderEpoch::new(5);
const HEAD: FollowerFrameHeader = FollowerFrameHeader {
    echo: Some(250_000_000),
    credit: 4096,
};

fn reports() -> Vec<(u64, FollowerMessage)> {
    let reached = FollowerOffsets {
        leader_epoch: EPOCH,
        log_start_offset: Offset::new(10),
        log_end_offset: Offset::new(40),
        durable_end_offset: Offset::new(30),
        flushed_end_offset: Offset::new(20),
        is_at_memory: false,
    };
    let position = FollowerPosition {
        reached,
        last_epoch: Some(LeaderEpoch::new(4)),
        dropped_tombstones_end: Offset::new(15),
    };
    let reports = [
        FollowerMessage::Follow(id(3), position),
        FollowerMessage::FollowerOffsets(reached),
        FollowerMessage::Forget(EndReason::Restarting),
        FollowerMessage::Forget(EndReason::Failed),
        FollowerMessage::Forget(EndReason::Corruption(Offset::new(40))),
    ];
    (1..).zip(reports).collect()
}

fn pushes() -> Vec<(u64, LeaderMessage)> {
    let divergence_check = |finding| {
        LeaderMessage::DivergenceCheck(DivergenceCheck {
            leader_epoch: EPOCH,
            asked_end_offset: Offset::new(40),
            log_start_offset: Offset::new(10),
            finding,
        })
    };
    let outdated = |lacks_tombstones| divergence_check(Divergence::Outdated { lacks_tombstones });
    let pushes = [
        divergence_check(Divergence::Agreed),
        divergence_check(Divergence::Diverged {
            epoch: None,
            end: Offset::new(35),
        }),
        outdated(false),
        outdated(true),
        LeaderMessage::ReplicaBatch(ReplicaBatch {
            leader_epoch: EPOCH,
            from: Offset::new(40),
            batches: 700,
            high_watermark: Offset::new(30),
            epoch_start_offset: Offset::new(25),
            is_sync: false,
            is_gapless: false,
            log_start_offset: Offset::new(10),
            settled_start_offset: Offset::new(5),
            dropped_tombstones_end: Offset::new(15),
        }),
        LeaderMessage::Retry,
        LeaderMessage::Move(Priority::Throttled),
    ];
    (1..).zip(pushes).collect()
}

/// `None` if an item is truncated or invalid.
fn items<T>(bytes: &[u8], read: impl Fn(&mut FieldReader<'_>) -> Option<T>) -> Option<Vec<T>> {
    let (mut fields, mut items) = (FieldReader::new(bytes), Vec::new());
    while !fields.rest().is_empty() {
        items.push(read(&mut fields)?);
    }
    Some(items)
}

#[test]
fn an_opening_is_its_fixture_and_of_one_version() {
    let opening = StreamHandshake {
        priority: Priority::CatchUp,
        broker_epoch: 77,
        credit: 4 << 20,
    };
    assert_eq!(opening.encode(), OPENING);
    assert_eq!(StreamHandshake::decode(OPENING), Some(opening));
    assert_eq!(
        StreamHandshake::decode(&[&[2], &OPENING[1..]].concat()),
        None
    );
}

#[test]
fn reports_are_their_fixture() {
    let mut bytes = Vec::new();
    HEAD.put(&mut bytes);
    reports()
        .iter()
        .for_each(|(session, it)| it.put(*session, &mut bytes));
    assert_eq!(bytes, REPORTS);
    let mut fields = FieldReader::new(REPORTS);
    assert_eq!(FollowerFrameHeader::read(&mut fields), Some(HEAD));
    assert_eq!(items(fields.rest(), FollowerMessage::read), Some(reports()));
}

#[test]
fn another_shard_has_its_specified_bytes() {
    let (push, mut bytes) = (LeaderMessage::OtherShard(ShardId::new(258)), Vec::new());
    push.put(3, &mut bytes);
    assert_eq!(bytes, [8, 3, 0, 0, 0, 0, 0, 0, 0, 2, 1]);
    assert_eq!(items(&bytes, LeaderMessage::read), Some(vec![(3, push)]));
}

#[test]
fn pushes_are_their_fixture() {
    let mut bytes = Vec::new();
    pushes()
        .iter()
        .for_each(|(session, it)| it.put(*session, &mut bytes));
    assert_eq!(bytes, PUSHES);
    assert_eq!(items(PUSHES, LeaderMessage::read), Some(pushes()));
}

#[test]
fn a_replica_batch_at_sync_or_without_gaps_differs_in_its_kind_alone() {
    let (session, LeaderMessage::ReplicaBatch(replica_batch)) = pushes().remove(4) else {
        unreachable!()
    };
    for (is_sync, is_gapless, kind) in [(true, false, 5), (false, true, 6), (true, true, 7)] {
        let marked = LeaderMessage::ReplicaBatch(ReplicaBatch {
            is_sync,
            is_gapless,
            ..replica_batch
        });
        let (mut plain, mut bytes) = (Vec::new(), Vec::new());
        LeaderMessage::ReplicaBatch(replica_batch).put(session, &mut plain);
        marked.put(session, &mut bytes);
        assert_eq!(bytes, [&[kind], &plain[1..]].concat());
        assert_eq!(
            items(&bytes, LeaderMessage::read),
            Some(vec![(session, marked)])
        );
    }
}

#[test]
fn a_report_at_memory_differs_in_its_kind_alone() {
    for ((session, mut report), kind) in reports().into_iter().zip([6, 7]) {
        let (mut durable, mut bytes) = (Vec::new(), Vec::new());
        report.put(session, &mut durable);
        let (FollowerMessage::Follow(_, FollowerPosition { reached, .. })
        | FollowerMessage::FollowerOffsets(reached)) = &mut report
        else {
            unreachable!()
        };
        reached.is_at_memory = true;
        report.put(session, &mut bytes);
        assert_eq!(bytes, [&[kind], &durable[1..]].concat());
        assert_eq!(
            items(&bytes, FollowerMessage::read),
            Some(vec![(session, report)])
        );
    }
}

#[test]
fn items_that_are_cut_short_are_rejected() {
    let whole =
        (0..=PUSHES.len()).filter(|end| items(&PUSHES[..*end], LeaderMessage::read).is_some());
    assert_eq!(whole.count(), pushes().len() + 1);
    let bytes = &REPORTS[12..];
    let whole =
        (0..=bytes.len()).filter(|end| items(&bytes[..*end], FollowerMessage::read).is_some());
    assert_eq!(whole.count(), reports().len() + 1);
}

#[test]
fn a_log_is_not_durable_beyond_its_end() {
    let (session, FollowerMessage::FollowerOffsets(mut reached)) = reports()[1] else {
        unreachable!()
    };
    reached.durable_end_offset = Offset::new(41);
    let mut bytes = Vec::new();
    FollowerMessage::FollowerOffsets(reached).put(session, &mut bytes);
    assert_eq!(items(&bytes, FollowerMessage::read), None);
}
