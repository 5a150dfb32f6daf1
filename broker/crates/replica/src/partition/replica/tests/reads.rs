//! Fetches on a single-replica partition.

use super::*;

#[test]
fn reads_end_at_the_high_watermark_not_at_the_log_end() {
    let mut fixture = Fixture::new(Durability::Sync);
    fixture.append(1, 20, Acks::All);
    fixture.written = 120;
    fixture.advance();
    assert_eq!(fixture.readable_end(), 100);
    fixture.synced_to(107);
    assert_eq!(fixture.readable_end(), 107);
    let Ok(ReadDecision::Read { until, .. }) = fixture.read(120) else {
        panic!("up to the log end a reader waits");
    };
    assert_eq!(until.get(), 120, "there is nothing for it yet");
    let behind = fixture.read(121).unwrap_err();
    assert_eq!(behind.code, ErrorCode::OffsetOutOfRange);
    let below = fixture.read(9).unwrap_err();
    assert_eq!(below.code, ErrorCode::OffsetOutOfRange);
    assert_eq!(
        below.message,
        "offset 9 is outside the readable range 10 to 107"
    );
}

#[test]
fn records_are_deleted_up_to_the_high_watermark_at_most() {
    let mut fixture = Fixture::new(Durability::Sync);
    let high_watermark = fixture.readable_end();
    let check = |fixture: &Fixture, until| fixture.replica.check_deletion(None, until);
    assert_eq!(
        check(&fixture, DeleteUntil::HighWatermark).unwrap(),
        Offset::new(high_watermark)
    );
    let at = |offset| DeleteUntil::Offset(Offset::new(offset));
    assert!(check(&fixture, at(0)).is_ok(), "nothing is left to delete");
    assert!(check(&fixture, at(high_watermark)).is_ok());
    let rejected = check(&fixture, at(high_watermark + 1)).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::OffsetOutOfRange);
    let range = format!("from 10 up to the high watermark {high_watermark}");
    assert!(rejected.message.contains(&range), "{}", rejected.message);

    fixture.replica.configure(ReplicaConfig {
        deletes: false,
        ..config(Durability::Sync)
    });
    let rejected = check(&fixture, DeleteUntil::HighWatermark).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::PolicyViolation);
}

#[test]
fn a_reader_whose_log_diverged_learns_where() {
    let fixture = Fixture::new(Durability::Sync);
    let read = |last_fetched: i32, offset: i64, leader_has: (i32, i64)| {
        let request = ReadRequest {
            last_fetched_epoch: Some(LeaderEpoch::new(last_fetched)),
            ..read_at(offset)
        };
        let has = (LeaderEpoch::new(leader_has.0), Offset::new(leader_has.1));
        fixture.replica.check_read(request, |_| Some(has)).unwrap()
    };
    let diverged = |epoch, end| ReadDecision::Diverged {
        epoch: LeaderEpoch::new(epoch),
        end: Offset::new(end),
    };
    assert_eq!(
        read(4, 50, (3, 40)),
        diverged(3, 40),
        "the leader never saw epoch 4"
    );
    assert_eq!(
        read(4, 50, (4, 45)),
        diverged(4, 45),
        "the leader's epoch 4 ended before"
    );
    assert!(matches!(read(4, 50, (4, 50)), ReadDecision::Read { .. }));
    // The epoch is unknown, or the log starts later, so there is no divergence point to report.
    let read = |offset, found: Option<(LeaderEpoch, Offset)>| {
        let request = ReadRequest {
            last_fetched_epoch: Some(LeaderEpoch::new(9)),
            ..read_at(offset)
        };
        let rejected = fixture.replica.check_read(request, |_| found);
        rejected.unwrap_err().code
    };
    assert_eq!(read(50, None), ErrorCode::OffsetOutOfRange);
    let disconnected = Some((LeaderEpoch::new(3), Offset::new(10)));
    assert_eq!(read(0, disconnected), ErrorCode::OffsetOutOfRange);
}

#[test]
fn bytes_count_for_a_fetch_once_they_are_readable() {
    let mut fixture = Fixture::new(Durability::Sync);
    let before = fixture.replica.readable_state();
    fixture.append(9, 2, Acks::All);
    fixture.append(9, 1, Acks::All);
    fixture.advance();
    assert_eq!(fixture.replica.readable_state(), before);
    for (offset, bytes) in [(102, 200), (103, 300)] {
        fixture.synced_to(offset);
        let state = fixture.replica.readable_state();
        assert!(state.extends(&before));
        assert_eq!(
            state.bytes_since(&before, IsolationLevel::ReadUncommitted),
            Some(bytes)
        );
    }
}
