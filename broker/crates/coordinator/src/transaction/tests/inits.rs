//! InitProducerId and fencing.

use corelog_protocol::ErrorCode::{InvalidProducerIdMapping, ProducerFenced};
use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::{ErrorCode, TransactionState};
use corelog_types::Protocol::{V1, V2};

use super::rig::{A0, Rig, identity};
use crate::transaction::{Answer, Command};

#[test]
fn each_new_producer_gets_the_next_epoch_and_fences_the_one_before() {
    let mut rig = Rig::new();
    let first = rig.init(None).unwrap();
    assert_eq!(first, identity(100, 0));
    assert_eq!(rig.init(None), Ok(identity(100, 1)));
    assert_eq!(rig.state(), TransactionState::Empty);
    assert_eq!(rig.init(Some(first)), Err(ProducerFenced));
    for protocol in [V1, V2] {
        assert_eq!(rig.enlist(first, &[A0], protocol), Err(ProducerFenced));
        assert_eq!(rig.end(first, Abort, protocol), Err(ProducerFenced));
    }
    assert_eq!(rig.verify(first, A0), Err(ProducerFenced));
}

#[test]
fn an_epoch_to_come_is_fenced_and_another_producer_id_does_not_belong() {
    let (mut rig, _) = Rig::ongoing(V2);
    let (ahead, other) = (identity(100, 1), identity(7, 0));
    assert_eq!(rig.end(ahead, Commit, V2), Err(ProducerFenced));
    assert_eq!(rig.end(other, Commit, V2), Err(InvalidProducerIdMapping));
    assert_eq!(rig.enlist(other, &[A0], V1), Err(InvalidProducerIdMapping));
    assert_eq!(rig.init(Some(other)), Err(ProducerFenced));
    assert_eq!(rig.state(), TransactionState::Ongoing);
}

#[test]
fn only_an_init_makes_an_id_known() {
    let mut rig = Rig::new();
    let nobody = identity(0, 0);
    assert_eq!(rig.enlist(nobody, &[A0], V2), Err(InvalidProducerIdMapping));
    assert_eq!(rig.verify(nobody, A0), Err(InvalidProducerIdMapping));
    assert_eq!(rig.end(nobody, Abort, V2), Err(InvalidProducerIdMapping));
    let described = rig.ask(Command::Describe);
    assert_eq!(described, Err(ErrorCode::TransactionalIdNotFound));
    assert_eq!((rig.machine.ids(), rig.records), (0, 0));
    assert_eq!(rig.init(Some(nobody)), Ok(identity(100, 0)));
}

#[test]
fn a_new_producer_aborts_what_is_open_and_is_answered_when_the_markers_are_written() {
    for protocol in [V1, V2] {
        let (mut rig, zombie) = Rig::ongoing(protocol);
        let heir = rig.waits(rig.init_of(None));
        assert_eq!(rig.state(), TransactionState::PrepareAbort);
        assert_eq!(rig.end(zombie, Commit, protocol), Err(ProducerFenced));
        assert_eq!(rig.end(zombie, Abort, protocol), Err(ProducerFenced));
        assert_eq!(rig.init(Some(zombie)), Err(ProducerFenced));

        let marker = rig.write_markers()[0].marker;
        assert_eq!((marker.producer, marker.outcome), (zombie, Abort));
        // KAFKA-19367: the fence and the Init raise the epoch once, not twice.
        assert_eq!(marker.epoch_after.get(), 1);
        assert_eq!(rig.answers[&heir], Ok(Answer::Producer(identity(100, 1))));
        assert_eq!(rig.state(), TransactionState::Empty);
        let tally = rig.machine.take_tally();
        assert_eq!((tally.aborts, tally.fenced, tally.timeouts), (1, 1, 0));
    }
}

#[test]
fn of_two_new_producers_that_wait_the_later_one_wins() {
    let (mut rig, _) = Rig::ongoing(V2);
    let tickets = [rig.waits(rig.init_of(None)), rig.waits(rig.init_of(None))];
    rig.write_markers();
    let told = [1, 2].map(|epoch| Ok(Answer::Producer(identity(100, epoch))));
    assert_eq!(tickets.map(|ticket| rig.answers[&ticket].clone()), told);
}

#[test]
fn a_new_producer_waits_for_a_commit_and_does_not_get_the_epoch_that_the_commit_gave() {
    let (mut rig, old) = Rig::ongoing(V2);
    assert_eq!(rig.end(old, Commit, V2), Ok(identity(100, 1)));
    let heir = rig.waits(rig.init_of(None));
    assert_eq!(rig.write_markers()[0].marker.outcome, Commit);
    assert_eq!(rig.answers[&heir], Ok(Answer::Producer(identity(100, 2))));
}

#[test]
fn a_producer_that_asks_for_a_new_epoch_twice_gets_the_same_one() {
    let mut rig = Rig::new();
    let first = rig.init(None).unwrap();
    let second = rig.init(Some(first)).unwrap();
    assert_eq!(second, identity(100, 1));
    assert_eq!(rig.init(Some(first)), Ok(second));
    // A late retry does not affect the next transaction.
    rig.enlist(second, &[A0], V1).unwrap();
    assert_eq!(rig.init(Some(first)), Ok(second));
    assert_eq!(rig.state(), TransactionState::Ongoing);
}

#[test]
fn a_producer_that_asks_for_a_new_epoch_aborts_its_own_transaction() {
    let (mut rig, producer) = Rig::ongoing(V1);
    let asked = rig.waits(rig.init_of(Some(producer)));
    let repeated = rig.waits(rig.init_of(Some(producer)));
    assert_eq!(rig.write_markers()[0].marker.outcome, Abort);
    assert_eq!(rig.answers[&asked], Ok(Answer::Producer(identity(100, 1))));
    assert_eq!(rig.answers[&repeated], rig.answers[&asked]);
    assert_eq!(rig.machine.take_tally().fenced, 0);
}

#[test]
fn a_time_out_must_be_positive_and_at_most_the_brokers() {
    let mut rig = Rig::new();
    let mut init = |timeout_ms| {
        let connected = rig.connected;
        let current = None;
        rig.ask(Command::Init {
            current,
            timeout_ms,
            connected,
        })
    };
    for epoch in 0..2 {
        for refused in [i32::MIN, -1, 0, 900_001, i32::MAX] {
            assert_eq!(init(refused), Err(ErrorCode::InvalidTransactionTimeout));
        }
        assert_eq!(init(900_000), Ok(Answer::Producer(identity(100, epoch))));
    }
}
