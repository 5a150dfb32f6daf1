//! The fixtures were put together from `protocol/docs/peers.md`, not by this code.

use corelog_protocol::{LeaderEpoch, Offset};
use corelog_types::FieldReader;

use super::rig::id;
use crate::partition::{Finding, Position, Reached, Share, Verdict};
use crate::replication::messages::{Cause, Lane, Opening, Push, Report, ReportHead};

const OPENING: &[u8] = include_bytes!("fixtures/opening.bin");
const REPORTS: &[u8] = include_bytes!("fixtures/reports.bin");
const PUSHES: &[u8] = include_bytes!("fixtures/pushes.bin");

const EPOCH: LeaderEpoch = LeaderEpoch::new(5);
const HEAD: ReportHead = ReportHead {
    echo: Some(250_000_000),
    credit: 4096,
};

fn reports() -> Vec<(u64, Report)> {
    let reached = Reached {
        leader_epoch: EPOCH,
        log_start_offset: Offset::new(10),
        log_end_offset: Offset::new(40),
        durable_end_offset: Offset::new(30),
        flushed_end_offset: Offset::new(20),
        is_at_memory: false,
    };
    let position = Position {
        reached,
        last_epoch: Some(LeaderEpoch::new(4)),
        dropped_tombstones_end: Offset::new(15),
    };
    let reports = [
        Report::Follow(id(3), position),
        Report::Reached(reached),
        Report::Forget(Cause::MovesOn),
        Report::Forget(Cause::GivesUp),
        Report::Forget(Cause::Damage(Offset::new(40))),
    ];
    (1..).zip(reports).collect()
}

fn pushes() -> Vec<(u64, Push)> {
    let verdict = |finding| {
        Push::Verdict(Verdict {
            leader_epoch: EPOCH,
            asked_end_offset: Offset::new(40),
            log_start_offset: Offset::new(10),
            finding,
        })
    };
    let outdated = |lacks_tombstones| verdict(Finding::Outdated { lacks_tombstones });
    let pushes = [
        verdict(Finding::Agreed),
        verdict(Finding::Diverged {
            epoch: None,
            end: Offset::new(35),
        }),
        outdated(false),
        outdated(true),
        Push::Share(Share {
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
        Push::Again,
        Push::Move(Lane::Throttled),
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
    let opening = Opening {
        lane: Lane::Far,
        broker_epoch: 77,
        credit: 4 << 20,
    };
    assert_eq!(opening.encode(), OPENING);
    assert_eq!(Opening::decode(OPENING), Some(opening));
    assert_eq!(Opening::decode(&[&[2], &OPENING[1..]].concat()), None);
}

#[test]
fn reports_are_their_fixture() {
    let mut bytes = Vec::new();
    HEAD.put(&mut bytes);
    reports()
        .iter()
        .for_each(|(attempt, it)| it.put(*attempt, &mut bytes));
    assert_eq!(bytes, REPORTS);
    let mut fields = FieldReader::new(REPORTS);
    assert_eq!(ReportHead::read(&mut fields), Some(HEAD));
    assert_eq!(items(fields.rest(), Report::read), Some(reports()));
}

#[test]
fn pushes_are_their_fixture() {
    let mut bytes = Vec::new();
    pushes()
        .iter()
        .for_each(|(attempt, it)| it.put(*attempt, &mut bytes));
    assert_eq!(bytes, PUSHES);
    assert_eq!(items(PUSHES, Push::read), Some(pushes()));
}

#[test]
fn a_share_at_sync_or_without_gaps_differs_in_its_kind_alone() {
    let (attempt, Push::Share(share)) = pushes().remove(4) else {
        unreachable!()
    };
    for (is_sync, is_gapless, kind) in [(true, false, 5), (false, true, 6), (true, true, 7)] {
        let marked = Push::Share(Share {
            is_sync,
            is_gapless,
            ..share
        });
        let (mut plain, mut bytes) = (Vec::new(), Vec::new());
        Push::Share(share).put(attempt, &mut plain);
        marked.put(attempt, &mut bytes);
        assert_eq!(bytes, [&[kind], &plain[1..]].concat());
        assert_eq!(items(&bytes, Push::read), Some(vec![(attempt, marked)]));
    }
}

#[test]
fn a_report_at_memory_differs_in_its_kind_alone() {
    for ((attempt, mut report), kind) in reports().into_iter().zip([6, 7]) {
        let (mut durable, mut bytes) = (Vec::new(), Vec::new());
        report.put(attempt, &mut durable);
        let (Report::Follow(_, Position { reached, .. }) | Report::Reached(reached)) = &mut report
        else {
            unreachable!()
        };
        reached.is_at_memory = true;
        report.put(attempt, &mut bytes);
        assert_eq!(bytes, [&[kind], &durable[1..]].concat());
        assert_eq!(items(&bytes, Report::read), Some(vec![(attempt, report)]));
    }
}

#[test]
fn items_that_are_cut_short_are_refused() {
    let whole = (0..=PUSHES.len()).filter(|end| items(&PUSHES[..*end], Push::read).is_some());
    assert_eq!(whole.count(), pushes().len() + 1);
    let bytes = &REPORTS[12..];
    let whole = (0..=bytes.len()).filter(|end| items(&bytes[..*end], Report::read).is_some());
    assert_eq!(whole.count(), reports().len() + 1);
}

#[test]
fn a_log_is_not_durable_beyond_its_end() {
    let (attempt, Report::Reached(mut reached)) = reports()[1] else {
        unreachable!()
    };
    reached.durable_end_offset = Offset::new(41);
    let mut bytes = Vec::new();
    Report::Reached(reached).put(attempt, &mut bytes);
    assert_eq!(items(&bytes, Report::read), None);
}
