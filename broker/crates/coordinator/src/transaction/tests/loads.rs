//! Loading after a crash. The fixture also checks after every batch that replay reproduces the
//! state.

use std::time::Duration;

use corelog_protocol::TransactionOutcome::Commit;
use corelog_protocol::{Timestamp, TransactionState};
use corelog_types::TransactionVersion::{V1, V2};

use super::fixture::{A0, B0, Fixture, TIMEOUT, image_of, partition, the_id};
use crate::transaction::ListFilter;
use crate::transaction::coordinator::{RELOAD_BACKOFF, TIMEOUT_GRACE};

/// The broker is killed when a commit is durable and one of its two markers is written.
#[test]
fn a_decided_transaction_gets_all_its_markers_again_and_its_end_the_same_response() {
    for transaction_version in [V1, V2] {
        let (mut fixture, producer) = Fixture::ongoing(transaction_version);
        fixture
            .add_partitions(producer, &[B0], transaction_version)
            .unwrap();
        let response = fixture.end(producer, Commit, transaction_version);
        let prepared_transactions = fixture.prepared_transactions.clone();
        fixture.mark(&the_id(), A0);
        fixture.restart();
        assert_eq!(fixture.prepared_transactions, prepared_transactions);
        assert_eq!(fixture.end(producer, Commit, transaction_version), response);
    }
}

/// The broker is killed when a commit has arrived and is not durable.
#[test]
fn an_end_that_was_not_recorded_is_decided_when_it_is_repeated() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    fixture.submit(&the_id(), fixture.end_of(producer, Commit, V2));
    fixture.restart();
    assert_eq!(fixture.state(), TransactionState::Ongoing);
    assert_eq!(fixture.prepared_transactions, []);
    assert!(fixture.end(producer, Commit, V2).is_ok());
}

#[test]
fn an_open_transaction_keeps_its_timeout_but_outlives_a_long_stop() {
    let second = Duration::from_secs(1);
    for (stop, left) in [(second, TIMEOUT - second), (TIMEOUT * 9, TIMEOUT_GRACE)] {
        let (mut fixture, _) = Fixture::ongoing(V2);
        fixture.now += stop;
        fixture.restart();
        assert_eq!(fixture.machine.next_deadline(), Some(fixture.now + left));
    }
}

#[test]
fn a_move_of_the_coordinator_does_not_extend_a_transaction() {
    let (mut fixture, _) = Fixture::ongoing(V2);
    let due = fixture.now + TIMEOUT;
    fixture.pass(TIMEOUT - Duration::from_secs(1));
    fixture.change_leader();
    assert_eq!(fixture.machine.next_deadline(), Some(due));
    fixture.now = due;
    fixture.change_leader();
    assert_eq!(fixture.state(), TransactionState::PrepareAbort);
}

#[test]
fn a_clock_that_was_set_back_gives_a_transaction_no_more_than_its_timeout() {
    let (mut fixture, _) = Fixture::ongoing(V2);
    fixture.log.get_mut(&the_id()).unwrap().started = Some(Timestamp::new(i64::MAX));
    fixture.restart();
    assert_eq!(fixture.machine.next_deadline(), Some(fixture.now + TIMEOUT));
}

#[test]
fn an_id_expires_by_its_last_record_however_often_the_broker_starts() {
    let mut fixture = Fixture::new();
    fixture.init(None).unwrap();
    for ids in [1, 0] {
        fixture.now += fixture.config.id_expiration / 2;
        fixture.restart();
        assert_eq!(fixture.log.len(), ids);
    }
}

#[test]
fn topics_that_are_gone_need_no_markers() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    fixture.add_partitions(producer, &[B0], V2).unwrap();
    fixture.end(producer, Commit, V2).unwrap();
    fixture.image = image_of(&[(3, "b", 1)]);
    fixture.restart();
    assert_eq!(
        fixture.prepared_transactions[0].partitions,
        [partition(3, 0)]
    );
    fixture.image = image_of(&[]);
    fixture.restart();
    assert_eq!(fixture.state(), TransactionState::CompleteCommit);
}

#[test]
fn after_a_reload_an_expiry_waits_for_the_grace_period() {
    let mut fixture = Fixture::new();
    fixture.init(None).unwrap();
    fixture.now += fixture.config.id_expiration;
    fixture.replace(true);
    assert_eq!(
        fixture.machine.next_deadline(),
        Some(fixture.now + RELOAD_BACKOFF)
    );
    fixture.pass(RELOAD_BACKOFF);
    assert!(fixture.log.is_empty());
}

#[test]
fn after_a_reload_the_record_of_complete_waits_for_the_grace_period() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    fixture.end(producer, Commit, V2).unwrap();
    fixture.replace(true);
    assert_eq!(fixture.machine.list(ListFilter::Open).len(), 1);
    fixture.write_markers();
    assert_eq!(fixture.machine.list(ListFilter::Open), []);
    assert_eq!(
        fixture.machine.next_deadline(),
        Some(fixture.now + RELOAD_BACKOFF)
    );
    fixture.pass(RELOAD_BACKOFF);
    assert_eq!(
        fixture.log[&the_id()].state,
        TransactionState::CompleteCommit
    );
}
