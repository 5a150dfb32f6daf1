//! The last epoch of a producer id, and the next id (KAFKA-18660, 19367, 20090, 20310, 20357).

use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::{ErrorCode, ProducerEpoch, TransactionState};
use corelog_types::Identity;
use corelog_types::Protocol::{V1, V2};

use super::rig::{A0, Rig, TIMEOUT, identity};
use crate::transaction::Answer;
use crate::transaction::waiting::PATIENCE;

/// With a producer that has epoch 32,766. The next producer id is 101.
fn at_the_last_epoch() -> (Rig, Identity) {
    let mut rig = Rig::new();
    rig.init(None).unwrap();
    for value in rig.log.values_mut() {
        value.producer_epoch = ProducerEpoch::new(32_765);
    }
    rig.restart();
    let producer = rig.init(None).unwrap();
    assert_eq!(producer, identity(100, 32_766));
    (rig, producer)
}

#[test]
fn the_last_end_marks_with_the_epoch_behind_and_gives_a_new_id_also_after_a_restart() {
    let (mut rig, producer) = at_the_last_epoch();
    rig.enlist(producer, &[A0], V2).unwrap();
    let next = identity(101, 0);
    assert_eq!(rig.end(producer, Commit, V2), Ok(next));
    rig.restart();
    assert_eq!(rig.end(producer, Commit, V2), Ok(next));
    assert_eq!(rig.describe().producer, identity(100, 32_767));
    let marker = rig.write_markers()[0].marker;
    assert_eq!(
        (marker.producer, marker.epoch_after),
        (producer, ProducerEpoch::MAX)
    );
    rig.pass(TIMEOUT);
    rig.restart();
    assert_eq!(rig.end(producer, Commit, V2), Ok(next));
    assert_eq!(rig.enlist(next, &[A0], V2), Ok(()));
}

#[test]
fn nobody_acts_with_the_epoch_of_the_last_marker() {
    let (mut rig, producer) = at_the_last_epoch();
    rig.enlist(producer, &[A0], V2).unwrap();
    rig.end(producer, Abort, V2).unwrap();
    let refused = rig.enlist(identity(100, 32_767), &[A0], V2);
    assert_eq!(refused, Err(ErrorCode::ProducerFenced));
}

#[test]
fn an_init_at_the_last_epoch_gives_a_new_id_also_when_repeated_after_a_restart() {
    let (mut rig, producer) = at_the_last_epoch();
    assert_eq!(rig.init(Some(producer)), Ok(identity(101, 0)));
    rig.restart();
    assert_eq!(rig.init(Some(producer)), Ok(identity(101, 0)));
}

#[test]
fn a_fence_at_the_last_epoch_gives_the_heir_a_new_id() {
    let (mut rig, producer) = at_the_last_epoch();
    rig.enlist(producer, &[A0], V1).unwrap();
    let heir = rig.waits(rig.init_of(None));
    assert_eq!(
        rig.write_markers()[0].marker.epoch_after,
        ProducerEpoch::MAX
    );
    assert_eq!(rig.answers[&heir], Ok(Answer::Producer(identity(101, 0))));
}

#[test]
fn a_time_out_at_the_last_epoch_waits_for_a_producer_id_without_a_timer() {
    let (mut rig, producer) = at_the_last_epoch();
    rig.enlist(producer, &[A0], V2).unwrap();
    rig.has_producer_ids = false;
    rig.pass(TIMEOUT);
    assert_eq!(rig.state(), TransactionState::Ongoing);
    assert_eq!(rig.machine.next_deadline(), None);
    rig.has_producer_ids = true;
    rig.turn();
    assert_eq!(rig.end(producer, Abort, V2), Ok(identity(101, 0)));
}

#[test]
fn a_command_waits_for_a_producer_id_but_not_for_ever() {
    let mut rig = Rig::new();
    rig.has_producer_ids = false;
    let first = rig.waits(rig.init_of(None));
    rig.pass(PATIENCE);
    assert_eq!(rig.answers[&first], Err(ErrorCode::CoordinatorNotAvailable));
    assert!(!rig.machine.wants_producer_id());
    let second = rig.waits(rig.init_of(None));
    rig.has_producer_ids = true;
    rig.turn();
    assert_eq!(rig.answers[&second], Ok(Answer::Producer(identity(100, 0))));
}
