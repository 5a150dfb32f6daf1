//! InitProducerId and fencing.

use corelog_protocol::ErrorCode::{InvalidProducerIdMapping, ProducerFenced};
use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::{ErrorCode, TransactionState};
use corelog_types::TransactionVersion::{V1, V2};

use super::fixture::{A0, Fixture, identity};
use crate::transaction::{Command, Response};

#[test]
fn each_new_producer_gets_the_next_epoch_and_fences_the_one_before() {
    let mut fixture = Fixture::new();
    let first = fixture.init(None).unwrap();
    assert_eq!(first, identity(100, 0));
    assert_eq!(fixture.init(None), Ok(identity(100, 1)));
    assert_eq!(fixture.state(), TransactionState::Empty);
    assert_eq!(fixture.init(Some(first)), Err(ProducerFenced));
    for transaction_version in [V1, V2] {
        assert_eq!(
            fixture.add_partitions(first, &[A0], transaction_version),
            Err(ProducerFenced)
        );
        assert_eq!(
            fixture.end(first, Abort, transaction_version),
            Err(ProducerFenced)
        );
    }
    assert_eq!(fixture.verify(first, A0), Err(ProducerFenced));
}

#[test]
fn an_epoch_to_come_is_fenced_and_another_producer_id_does_not_belong() {
    let (mut fixture, _) = Fixture::ongoing(V2);
    let (ahead, other) = (identity(100, 1), identity(7, 0));
    assert_eq!(fixture.end(ahead, Commit, V2), Err(ProducerFenced));
    assert_eq!(
        fixture.end(other, Commit, V2),
        Err(InvalidProducerIdMapping)
    );
    assert_eq!(
        fixture.add_partitions(other, &[A0], V1),
        Err(InvalidProducerIdMapping)
    );
    assert_eq!(fixture.init(Some(other)), Err(ProducerFenced));
    assert_eq!(fixture.state(), TransactionState::Ongoing);
}

#[test]
fn only_an_init_makes_an_id_known() {
    let mut fixture = Fixture::new();
    let nobody = identity(0, 0);
    assert_eq!(
        fixture.add_partitions(nobody, &[A0], V2),
        Err(InvalidProducerIdMapping)
    );
    assert_eq!(fixture.verify(nobody, A0), Err(InvalidProducerIdMapping));
    assert_eq!(
        fixture.end(nobody, Abort, V2),
        Err(InvalidProducerIdMapping)
    );
    let described = fixture.ask(Command::Describe);
    assert_eq!(described, Err(ErrorCode::TransactionalIdNotFound));
    assert_eq!(
        (fixture.machine.transactional_id_count(), fixture.records),
        (0, 0)
    );
    assert_eq!(fixture.init(Some(nobody)), Ok(identity(100, 0)));
}

#[test]
fn a_new_producer_aborts_what_is_open_and_gets_a_response_when_the_markers_are_written() {
    for transaction_version in [V1, V2] {
        let (mut fixture, zombie) = Fixture::ongoing(transaction_version);
        let new_owner = fixture.waits(fixture.init_of(None));
        assert_eq!(fixture.state(), TransactionState::PrepareAbort);
        assert_eq!(
            fixture.end(zombie, Commit, transaction_version),
            Err(ProducerFenced)
        );
        assert_eq!(
            fixture.end(zombie, Abort, transaction_version),
            Err(ProducerFenced)
        );
        assert_eq!(fixture.init(Some(zombie)), Err(ProducerFenced));

        let marker = fixture.write_markers()[0].marker;
        assert_eq!((marker.producer, marker.outcome), (zombie, Abort));
        // KAFKA-19367: the fence and the Init raise the epoch once, not twice.
        assert_eq!(marker.epoch_after.get(), 1);
        assert_eq!(
            fixture.responses[&new_owner],
            Ok(Response::Producer(identity(100, 1)))
        );
        assert_eq!(fixture.state(), TransactionState::Empty);
        let stats = fixture.machine.take_stats();
        assert_eq!((stats.aborts, stats.fenced, stats.timeouts), (1, 1, 0));
    }
}

#[test]
fn of_two_new_producers_that_wait_the_later_one_wins() {
    let (mut fixture, _) = Fixture::ongoing(V2);
    let tickets = [
        fixture.waits(fixture.init_of(None)),
        fixture.waits(fixture.init_of(None)),
    ];
    fixture.write_markers();
    let expected = [1, 2].map(|epoch| Ok(Response::Producer(identity(100, epoch))));
    assert_eq!(
        tickets.map(|ticket| fixture.responses[&ticket].clone()),
        expected
    );
}

#[test]
fn a_new_producer_waits_for_a_commit_and_does_not_get_the_epoch_that_the_commit_gave() {
    let (mut fixture, old) = Fixture::ongoing(V2);
    assert_eq!(fixture.end(old, Commit, V2), Ok(identity(100, 1)));
    let new_owner = fixture.waits(fixture.init_of(None));
    assert_eq!(fixture.write_markers()[0].marker.outcome, Commit);
    assert_eq!(
        fixture.responses[&new_owner],
        Ok(Response::Producer(identity(100, 2)))
    );
}

#[test]
fn a_producer_that_asks_for_a_new_epoch_twice_gets_the_same_one() {
    let mut fixture = Fixture::new();
    let first = fixture.init(None).unwrap();
    let second = fixture.init(Some(first)).unwrap();
    assert_eq!(second, identity(100, 1));
    assert_eq!(fixture.init(Some(first)), Ok(second));
    // A late retry does not affect the next transaction.
    fixture.add_partitions(second, &[A0], V1).unwrap();
    assert_eq!(fixture.init(Some(first)), Ok(second));
    assert_eq!(fixture.state(), TransactionState::Ongoing);
}

#[test]
fn a_producer_that_asks_for_a_new_epoch_aborts_its_own_transaction() {
    let (mut fixture, producer) = Fixture::ongoing(V1);
    let asked = fixture.waits(fixture.init_of(Some(producer)));
    let repeated = fixture.waits(fixture.init_of(Some(producer)));
    assert_eq!(fixture.write_markers()[0].marker.outcome, Abort);
    assert_eq!(
        fixture.responses[&asked],
        Ok(Response::Producer(identity(100, 1)))
    );
    assert_eq!(fixture.responses[&repeated], fixture.responses[&asked]);
    assert_eq!(fixture.machine.take_stats().fenced, 0);
}

#[test]
fn a_timeout_must_be_positive_and_at_most_the_brokers() {
    let mut fixture = Fixture::new();
    let mut init = |timeout_ms| {
        let accepted_at = fixture.accepted_at;
        let current = None;
        fixture.ask(Command::Init {
            current,
            timeout_ms,
            accepted_at,
        })
    };
    for epoch in 0..2 {
        for rejected in [i32::MIN, -1, 0, 900_001, i32::MAX] {
            assert_eq!(init(rejected), Err(ErrorCode::InvalidTransactionTimeout));
        }
        assert_eq!(init(900_000), Ok(Response::Producer(identity(100, epoch))));
    }
}
