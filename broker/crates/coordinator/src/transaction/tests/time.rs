//! Transaction timeouts, id expiration and the deadline of delayed commands.

use std::time::Duration;

use corelog_protocol::ErrorCode::{InvalidProducerIdMapping, ProducerFenced, TransactionAbortable};
use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::{ErrorCode, TransactionState};
use corelog_types::Protocol::{V1, V2};

use super::rig::{A0, B0, Rig, TIMEOUT, identity};
use crate::transaction::waiting::PATIENCE;

const MOMENT: Duration = Duration::from_millis(1);

#[test]
fn a_transaction_times_out_from_its_first_partition_on() {
    let (mut rig, producer) = Rig::ongoing(V2);
    assert_eq!(rig.machine.next_deadline(), Some(rig.now + TIMEOUT));
    rig.pass(TIMEOUT - MOMENT);
    rig.enlist(producer, &[B0], V2).unwrap();
    rig.pass(MOMENT);
    let ending = rig.write_markers().remove(0);
    assert_eq!(ending.partitions, [A0, B0]);
    assert_eq!(
        (ending.marker.producer, ending.marker.outcome),
        (producer, Abort)
    );
    assert_eq!(ending.marker.epoch_after.get(), 1);
    assert_eq!(rig.machine.take_tally().timeouts, 1);
}

#[test]
fn after_a_time_out_a_producer_of_the_second_protocol_aborts_and_goes_on() {
    let (mut rig, producer) = Rig::ongoing(V2);
    rig.pass(TIMEOUT);
    for _before_and_after_the_markers in 0..2 {
        assert_eq!(rig.enlist(producer, &[B0], V2), Err(TransactionAbortable));
        assert_eq!(rig.end(producer, Commit, V2), Err(TransactionAbortable));
        assert_eq!(rig.end(producer, Abort, V2), Ok(identity(100, 1)));
        rig.write_markers();
    }
    assert_eq!(rig.enlist(identity(100, 1), &[B0], V2), Ok(()));
}

#[test]
fn after_a_time_out_a_producer_of_the_first_protocol_is_fenced_until_it_asks_for_an_epoch() {
    let (mut rig, producer) = Rig::ongoing(V1);
    rig.pass(TIMEOUT);
    rig.write_markers();
    assert_eq!(rig.verify(producer, A0), Err(ProducerFenced));
    assert_eq!(rig.enlist(producer, &[B0], V1), Err(ProducerFenced));
    assert_eq!(rig.end(producer, Commit, V1), Err(ProducerFenced));
    assert_eq!(rig.init(Some(producer)), Ok(identity(100, 1)));
}

#[test]
fn a_producer_that_timed_out_cannot_come_back_once_another_has_the_id() {
    let (mut rig, producer) = Rig::ongoing(V2);
    rig.pass(TIMEOUT);
    rig.write_markers();
    rig.init(None).unwrap();
    assert_eq!(rig.end(producer, Abort, V2), Err(ProducerFenced));
    assert_eq!(rig.init(Some(producer)), Err(ProducerFenced));
}

#[test]
fn a_decided_transaction_neither_times_out_nor_expires() {
    let (mut rig, producer) = Rig::ongoing(V2);
    rig.end(producer, Commit, V2).unwrap();
    assert_eq!(rig.machine.next_deadline(), None);
    rig.pass(rig.config.id_expiration * 2);
    assert_eq!(rig.state(), TransactionState::PrepareCommit);
}

/// KAFKA-18019.
#[test]
fn an_id_expires_between_two_transactions_and_its_producer_is_refused() {
    let (mut rig, producer) = Rig::ongoing(V2);
    let producer = rig.end(producer, Commit, V2).unwrap();
    rig.write_markers();
    rig.pass(rig.config.id_expiration - MOMENT);
    assert_eq!(rig.machine.ids(), 1);
    rig.pass(MOMENT);
    assert!(rig.log.is_empty());
    assert_eq!(rig.machine.next_deadline(), None);
    assert_eq!(
        rig.enlist(producer, &[A0], V2),
        Err(InvalidProducerIdMapping)
    );
    assert_eq!(rig.init(None), Ok(identity(101, 0)));
    assert_eq!(
        rig.enlist(producer, &[A0], V2),
        Err(InvalidProducerIdMapping)
    );
}

#[test]
fn a_command_that_has_waited_in_vain_is_told_to_try_again_and_has_no_effect() {
    let (mut rig, producer) = Rig::ongoing(V1);
    rig.end(producer, Commit, V1).unwrap();
    let next = rig.waits(rig.enlist_of(producer, &[B0], V1));
    assert_eq!(rig.machine.next_deadline(), Some(rig.now + PATIENCE));
    rig.pass(PATIENCE);
    assert_eq!(rig.answers[&next], Err(ErrorCode::ConcurrentTransactions));
    rig.write_markers();
    assert_eq!(rig.state(), TransactionState::CompleteCommit);
}
