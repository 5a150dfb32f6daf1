//! Fetches on a single-replica partition.

use super::*;

#[test]
fn reads_end_at_the_high_watermark_not_at_the_log_end() {
    let mut bench = Fixture::new(Durability::Sync);
    bench.append(1, 20, Acks::All);
    bench.written = 120;
    bench.advance();
    assert_eq!(bench.readable_end(), 100);
    bench.synced_to(107);
    assert_eq!(bench.readable_end(), 107);
    let Ok(ReadDecision::Read { until, .. }) = bench.read(120) else {
        panic!("up to the log end a reader waits");
    };
    assert_eq!(until.get(), 120, "there is nothing for it yet");
    let behind = bench.read(121).unwrap_err();
    assert_eq!(behind.code, ErrorCode::OffsetOutOfRange);
    let below = bench.read(9).unwrap_err();
    assert_eq!(below.code, ErrorCode::OffsetOutOfRange);
    assert_eq!(
        below.message,
        "offset 9 is outside the readable range 10 to 107"
    );
}

#[test]
fn records_are_deleted_up_to_the_high_watermark_at_most() {
    let mut bench = Fixture::new(Durability::Sync);
    let high_watermark = bench.readable_end();
    let check = |bench: &Fixture, until| bench.replica.check_deletion(None, until);
    assert_eq!(
        check(&bench, DeleteUntil::HighWatermark).unwrap(),
        Offset::new(high_watermark)
    );
    let at = |offset| DeleteUntil::Offset(Offset::new(offset));
    assert!(check(&bench, at(0)).is_ok(), "nothing is left to delete");
    assert!(check(&bench, at(high_watermark)).is_ok());
    let rejected = check(&bench, at(high_watermark + 1)).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::OffsetOutOfRange);
    let range = format!("from 10 up to the high watermark {high_watermark}");
    assert!(rejected.message.contains(&range), "{}", rejected.message);

    bench.replica.configure(ReplicaConfig {
        deletes: false,
        ..config(Durability::Sync)
    });
    let rejected = check(&bench, DeleteUntil::HighWatermark).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::PolicyViolation);
}

#[test]
fn a_reader_whose_log_parted_learns_where() {
    let bench = Fixture::new(Durability::Sync);
    let read = |last_fetched: i32, offset: i64, leader_has: (i32, i64)| {
        let request = ReadRequest {
            last_fetched_epoch: Some(LeaderEpoch::new(last_fetched)),
            ..read_at(offset)
        };
        let has = (LeaderEpoch::new(leader_has.0), Offset::new(leader_has.1));
        bench.replica.check_read(request, |_| Some(has)).unwrap()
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
        let rejected = bench.replica.check_read(request, |_| found);
        rejected.unwrap_err().code
    };
    assert_eq!(read(50, None), ErrorCode::OffsetOutOfRange);
    let disconnected = Some((LeaderEpoch::new(3), Offset::new(10)));
    assert_eq!(read(0, disconnected), ErrorCode::OffsetOutOfRange);
}

#[test]
fn a_fetch_waits_for_its_bytes_to_become_readable() {
    let mut bench = Fixture::new(Durability::Sync);
    let more = bench.more();
    let deadline = bench.after(500);
    let mut wait = |bytes, who| {
        bench
            .replica
            .wait_for(more.bytes(bytes), deadline, who)
            .unwrap()
    };
    wait(1, 1);
    wait(300, 2);
    let third = wait(300, 3);
    bench.append(9, 2, Acks::All);
    assert_eq!(bench.advance().fetches, [0u32; 0], "appended, not readable");
    assert_eq!(bench.synced_to(102).fetches, [1], "200 bytes are readable");
    bench.append(9, 1, Acks::All);
    bench.replica.forget_fetch(third);
    assert_eq!(bench.synced_to(103).fetches, [2], "3 has gone away");
}

#[test]
fn a_fetch_too_many_does_not_wait() {
    let mut bench = Fixture::new(Durability::Sync);
    let deadline = bench.after(500);
    for who in 0..MAX_WAITING_FETCHES {
        let waits = bench
            .replica
            .wait_for(bench.more().bytes(1), deadline, who as u32);
        assert!(waits.is_some());
    }
    assert!(
        bench
            .replica
            .wait_for(bench.more().bytes(1), deadline, 0)
            .is_none()
    );
}
