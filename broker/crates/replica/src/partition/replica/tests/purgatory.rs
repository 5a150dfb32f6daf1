//! Produce acknowledgements on a single-replica partition.

use super::*;

#[test]
fn a_produce_gets_a_response_when_the_topics_durability_is_reached() {
    let mut fixture = Fixture::new(Durability::Sync);
    assert_eq!(completed(&fixture.append(1, 10, Acks::All)), []);
    fixture.written = 110;
    assert_eq!(completed(&fixture.advance()), [], "written is not synced");
    assert_eq!(
        completed(&fixture.synced_to(109)),
        [],
        "one record is missing"
    );
    let completions = fixture.synced_to(110);
    assert_eq!(completed(&completions), [(1, ErrorCode::None)]);
    let outcome = &completions.produces[0].1;
    let produced = outcome.result.as_ref().unwrap();
    assert_eq!(produced.base_offset.get(), 100);
    assert_eq!(produced.last_offset.get(), 109);
    assert_eq!(outcome.marks.unwrap().high_watermark.get(), 110);
    assert_eq!(outcome.marks.unwrap().durability, Durability::Sync);
}

#[test]
fn one_advance_completes_all_that_it_satisfies_in_order() {
    let mut fixture = Fixture::new(Durability::Sync);
    for waiter in 1..=4 {
        assert_eq!(completed(&fixture.append(waiter, 5, Acks::Leader)), []);
    }
    assert_eq!(
        completed(&fixture.synced_to(115)),
        [
            (1, ErrorCode::None),
            (2, ErrorCode::None),
            (3, ErrorCode::None)
        ]
    );
    assert_eq!(completed(&fixture.synced_to(120)), [(4, ErrorCode::None)]);
}

#[test]
fn without_acks_the_append_is_the_response() {
    let mut fixture = Fixture::new(Durability::Sync);
    assert_eq!(
        completed(&fixture.append(1, 5, Acks::None)),
        [(1, ErrorCode::None)]
    );
    assert_eq!(completed(&fixture.synced_to(105)), []);
}

#[test]
fn raising_the_durability_holds_back_responses_but_takes_nothing_from_readers() {
    let mut fixture = Fixture::new(Durability::Written);
    fixture.append(1, 10, Acks::All);
    fixture.written = 110;
    assert_eq!(completed(&fixture.advance()), [(1, ErrorCode::None)]);
    fixture.append(2, 10, Acks::All);
    fixture.replica.configure(config(Durability::Sync));
    fixture.written = 120;
    assert_eq!(
        completed(&fixture.advance()),
        [],
        "2 waits for the sync now"
    );
    assert_eq!(fixture.readable_end(), 110, "what was shown stays readable");
    assert_eq!(
        completed(&fixture.synced_to(110)),
        [],
        "all before 2 is synced, 2 is not"
    );
    let completions = fixture.synced_to(120);
    assert_eq!(completed(&completions), [(2, ErrorCode::None)]);
    assert_eq!(
        completions.produces[0].1.marks.unwrap().durability,
        Durability::Sync
    );
}

#[test]
fn lowering_the_durability_completes_the_produces_that_have_reached_it() {
    let mut fixture = Fixture::new(Durability::Sync);
    fixture.append(1, 10, Acks::All);
    fixture.append(2, 10, Acks::All);
    fixture.written = 110;
    assert_eq!(completed(&fixture.advance()), []);
    fixture.replica.configure(config(Durability::Written));
    assert_eq!(completed(&fixture.advance()), [(1, ErrorCode::None)]);
}

#[test]
fn produces_and_fetches_of_another_epoch_are_fenced() {
    let mut fixture = Fixture::new(Durability::Sync);
    let produce = |fixture: &Fixture, epoch| {
        let epoch = Some(LeaderEpoch::new(epoch));
        fixture
            .replica
            .check_append(epoch, AppendOrigin::Client, Acks::All, &batch(), NOW)
    };
    let fetch = |fixture: &Fixture, epoch| {
        let request = ReadRequest {
            leader_epoch: Some(LeaderEpoch::new(epoch)),
            ..read_at(50)
        };
        fixture.replica.check_read(request, |_| None)
    };
    assert_eq!(
        produce(&fixture, 4).unwrap_err().code,
        ErrorCode::FencedLeaderEpoch
    );
    assert_eq!(
        produce(&fixture, 6).unwrap_err().code,
        ErrorCode::UnknownLeaderEpoch
    );
    assert_eq!(
        fetch(&fixture, 4).unwrap_err().code,
        ErrorCode::FencedLeaderEpoch
    );
    assert_eq!(
        fetch(&fixture, 6).unwrap_err().code,
        ErrorCode::UnknownLeaderEpoch
    );
    assert!(produce(&fixture, 5).is_ok());
    fixture.assign(&Assignment::alone(LeaderEpoch::new(6)));
    assert!(produce(&fixture, 6).is_ok());
    assert!(fetch(&fixture, 6).is_ok());
    assert_eq!(
        produce(&fixture, 5).unwrap_err().code,
        ErrorCode::FencedLeaderEpoch
    );
}

#[test]
fn waits_end_at_their_deadlines() {
    let mut fixture = Fixture::new(Durability::Sync);
    fixture.append(1, 10, Acks::All);
    let expire = |fixture: &mut Fixture, milliseconds| {
        let mut completions = Completions::default();
        let time = fixture.after(milliseconds);
        fixture.replica.expire(time, &mut completions);
        completions
    };
    let completions = expire(&mut fixture, 999);
    assert!(completions.produces.is_empty());
    assert_eq!(
        fixture.replica.earliest_deadline(),
        Some(fixture.after(1000))
    );
    assert_eq!(
        completed(&expire(&mut fixture, 1000)),
        [(1, ErrorCode::RequestTimedOut)]
    );
    assert_eq!(fixture.replica.earliest_deadline(), None);
    // The records are in the log all the same.
    assert_eq!(completed(&fixture.synced_to(110)), []);
    assert_eq!(fixture.readable_end(), 110);
}

#[test]
fn a_failed_log_rejects_waiting_produces_and_leaves_readers_alone() {
    let mut fixture = Fixture::new(Durability::Sync);
    fixture.append(1, 10, Acks::All);
    let before = fixture.replica.readable_state();
    let mut completions = Completions::default();
    let rejection = ApiError::new(ErrorCode::KafkaStorageError, "sync failed");
    fixture
        .replica
        .reject_waiting_produces(&rejection, &mut completions);
    assert_eq!(completed(&completions), [(1, ErrorCode::KafkaStorageError)]);
    assert_eq!(fixture.replica.readable_state(), before);
    assert_eq!(fixture.readable_end(), 100);
}

#[test]
fn deletion_rejects_pending_and_new_requests() {
    let mut fixture = Fixture::new(Durability::Sync);
    fixture.append(1, 10, Acks::All);
    let before = fixture.replica.readable_state();
    let mut completions = Completions::default();
    let rejection = ApiError::new(ErrorCode::UnknownTopicOrPartition, "the topic was deleted");
    fixture.replica.close(rejection, &mut completions);
    assert_eq!(
        completed(&completions),
        [(1, ErrorCode::UnknownTopicOrPartition)]
    );
    assert!(!fixture.replica.readable_state().extends(&before));
    assert_eq!(
        fixture.read(50).unwrap_err().code,
        ErrorCode::UnknownTopicOrPartition
    );
    let produce =
        fixture
            .replica
            .check_append(None, AppendOrigin::Client, Acks::All, &batch(), NOW);
    assert_eq!(
        produce.unwrap_err().code,
        ErrorCode::UnknownTopicOrPartition
    );
    // An append that was in flight when the topic was deleted.
    assert_eq!(
        completed(&fixture.append(2, 1, Acks::All)),
        [(2, ErrorCode::UnknownTopicOrPartition)]
    );
}

pub(super) fn retry_of(
    base: i64,
    last: i64,
    durable_end: i64,
    acks: Acks,
    deadline: Instant,
) -> DuplicateProduce {
    DuplicateProduce {
        original: Produced {
            base_offset: Offset::new(base),
            last_offset: Offset::new(last),
            log_append_time: None,
        },
        durable_end: Offset::new(durable_end),
        acks,
        deadline,
    }
}

#[test]
fn retries_get_a_response_when_what_they_repeat_is_durable() {
    let mut fixture = Fixture::new(Durability::Sync);
    fixture.append(1, 5, Acks::All);
    fixture.append(2, 5, Acks::All);
    let deadline = fixture.after(1000);
    let mut completions = Completions::default();
    for (waiter, base) in [(11, 100), (12, 105), (13, 100)] {
        let retry = retry_of(base, base + 4, 100, Acks::All, deadline);
        fixture
            .replica
            .acknowledge_duplicate(retry, waiter, &mut completions);
    }
    assert_eq!(completed(&completions), []);
    assert!(fixture.replica.has_waiting_produces());
    let first = fixture.synced_to(105);
    let codes = [
        (1, ErrorCode::None),
        (11, ErrorCode::None),
        (13, ErrorCode::None),
    ];
    assert_eq!(completed(&first), codes);
    let offsets: Vec<i64> = first
        .produces
        .iter()
        .map(|(_, outcome)| outcome.result.as_ref().unwrap().base_offset.get())
        .collect();
    assert_eq!(offsets, [100; 3]);
    assert_eq!(
        completed(&fixture.synced_to(110)),
        [(2, ErrorCode::None), (12, ErrorCode::None)]
    );
    assert!(!fixture.replica.has_waiting_produces());
}

#[test]
fn a_retry_waits_until_its_own_deadline() {
    let mut fixture = Fixture::new(Durability::Sync);
    fixture.append(1, 5, Acks::All);
    let mut completions = Completions::default();
    let retry = retry_of(100, 104, 100, Acks::All, fixture.after(10));
    fixture
        .replica
        .acknowledge_duplicate(retry, 11, &mut completions);
    assert_eq!(fixture.replica.earliest_deadline(), Some(fixture.after(10)));
    fixture.replica.expire(fixture.after(9), &mut completions);
    assert_eq!(completed(&completions), []);
    fixture.replica.expire(fixture.after(10), &mut completions);
    assert_eq!(completed(&completions), [(11, ErrorCode::RequestTimedOut)]);
    assert_eq!(completed(&fixture.synced_to(105)), [(1, ErrorCode::None)]);
}

#[test]
fn as_many_retries_wait_as_may_and_a_closing_replica_rejects_them() {
    let mut fixture = Fixture::new(Durability::Sync);
    fixture.append(1, 5, Acks::All);
    let retry = retry_of(100, 104, 100, Acks::All, fixture.after(1000));
    let mut completions = Completions::default();
    for waiter in 0..MAX_WAITING_RETRIES {
        let waiter = u32::try_from(waiter).unwrap();
        fixture
            .replica
            .acknowledge_duplicate(retry, waiter, &mut completions);
    }
    assert_eq!(completed(&completions), []);
    fixture
        .replica
        .acknowledge_duplicate(retry, 77_777, &mut completions);
    assert_eq!(
        completed(&completions),
        [(77_777, ErrorCode::RequestTimedOut)]
    );
    let gone = ApiError::new(ErrorCode::UnknownTopicOrPartition, "gone");
    let mut rejected = Completions::default();
    fixture.replica.close(gone, &mut rejected);
    assert_eq!(rejected.produces.len(), 1 + MAX_WAITING_RETRIES);
    let mut late = Completions::default();
    fixture.replica.acknowledge_duplicate(retry, 5, &mut late);
    assert_eq!(completed(&late), [(5, ErrorCode::UnknownTopicOrPartition)]);
}
