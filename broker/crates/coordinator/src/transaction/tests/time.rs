//! Transaction timeouts, id expiration and the deadline of delayed commands.

use std::time::Duration;

use corelog_protocol::ErrorCode::{InvalidProducerIdMapping, ProducerFenced, TransactionAbortable};
use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::{ErrorCode, TransactionState};
use corelog_types::TransactionVersion::{V1, V2};

use super::fixture::{A0, B0, Fixture, TIMEOUT, identity};
use crate::transaction::purgatory::MAX_DELAY;

const MOMENT: Duration = Duration::from_millis(1);

#[test]
fn a_transaction_times_out_from_its_first_partition_on() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    assert_eq!(fixture.machine.next_deadline(), Some(fixture.now + TIMEOUT));
    fixture.pass(TIMEOUT - MOMENT);
    fixture.add_partitions(producer, &[B0], V2).unwrap();
    fixture.pass(MOMENT);
    let ending = fixture.write_markers().remove(0);
    assert_eq!(ending.partitions, [A0, B0]);
    assert_eq!(
        (ending.marker.producer, ending.marker.outcome),
        (producer, Abort)
    );
    assert_eq!(ending.marker.epoch_after.get(), 1);
    assert_eq!(fixture.machine.take_stats().timeouts, 1);
}

#[test]
fn after_a_timeout_a_v2_producer_aborts_and_goes_on() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    fixture.pass(TIMEOUT);
    for _before_and_after_the_markers in 0..2 {
        assert_eq!(
            fixture.add_partitions(producer, &[B0], V2),
            Err(TransactionAbortable)
        );
        assert_eq!(fixture.end(producer, Commit, V2), Err(TransactionAbortable));
        assert_eq!(fixture.end(producer, Abort, V2), Ok(identity(100, 1)));
        fixture.write_markers();
    }
    assert_eq!(fixture.add_partitions(identity(100, 1), &[B0], V2), Ok(()));
}

#[test]
fn after_a_timeout_a_v1_producer_is_fenced_until_it_asks_for_an_epoch() {
    let (mut fixture, producer) = Fixture::ongoing(V1);
    fixture.pass(TIMEOUT);
    fixture.write_markers();
    assert_eq!(fixture.verify(producer, A0), Err(ProducerFenced));
    assert_eq!(
        fixture.add_partitions(producer, &[B0], V1),
        Err(ProducerFenced)
    );
    assert_eq!(fixture.end(producer, Commit, V1), Err(ProducerFenced));
    assert_eq!(fixture.init(Some(producer)), Ok(identity(100, 1)));
}

#[test]
fn a_producer_that_timed_out_cannot_come_back_once_another_has_the_id() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    fixture.pass(TIMEOUT);
    fixture.write_markers();
    fixture.init(None).unwrap();
    assert_eq!(fixture.end(producer, Abort, V2), Err(ProducerFenced));
    assert_eq!(fixture.init(Some(producer)), Err(ProducerFenced));
}

#[test]
fn a_decided_transaction_neither_times_out_nor_expires() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    fixture.end(producer, Commit, V2).unwrap();
    assert_eq!(fixture.machine.next_deadline(), None);
    fixture.pass(fixture.config.id_expiration * 2);
    assert_eq!(fixture.state(), TransactionState::PrepareCommit);
}

/// KAFKA-18019.
#[test]
fn an_id_expires_between_two_transactions_and_its_producer_is_rejected() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    let producer = fixture.end(producer, Commit, V2).unwrap();
    fixture.write_markers();
    fixture.pass(fixture.config.id_expiration - MOMENT);
    assert_eq!(fixture.machine.transactional_id_count(), 1);
    fixture.pass(MOMENT);
    assert!(fixture.log.is_empty());
    assert_eq!(fixture.machine.next_deadline(), None);
    assert_eq!(
        fixture.add_partitions(producer, &[A0], V2),
        Err(InvalidProducerIdMapping)
    );
    assert_eq!(fixture.init(None), Ok(identity(101, 0)));
    assert_eq!(
        fixture.add_partitions(producer, &[A0], V2),
        Err(InvalidProducerIdMapping)
    );
}

#[test]
fn a_command_that_times_out_gets_a_retriable_error_and_has_no_effect() {
    let (mut fixture, producer) = Fixture::ongoing(V1);
    fixture.end(producer, Commit, V1).unwrap();
    let next = fixture.waits(fixture.add_partitions_of(producer, &[B0], V1));
    assert_eq!(
        fixture.machine.next_deadline(),
        Some(fixture.now + MAX_DELAY)
    );
    fixture.pass(MAX_DELAY);
    assert_eq!(
        fixture.responses[&next],
        Err(ErrorCode::ConcurrentTransactions)
    );
    fixture.write_markers();
    assert_eq!(fixture.state(), TransactionState::CompleteCommit);
}
