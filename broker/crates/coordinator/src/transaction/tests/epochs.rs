//! The last epoch of a producer id, and the next id (KAFKA-18660, 19367, 20090, 20310, 20357).

use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::{ErrorCode, ProducerEpoch, TransactionState};
use corelog_types::ProducerIdAndEpoch;
use corelog_types::TransactionVersion::{V1, V2};

use super::fixture::{A0, Fixture, TIMEOUT, identity};
use crate::transaction::Response;
use crate::transaction::purgatory::MAX_DELAY;

/// With a producer that has epoch 32,766. The next producer id is 101.
fn at_the_last_epoch() -> (Fixture, ProducerIdAndEpoch) {
    let mut fixture = Fixture::new();
    fixture.init(None).unwrap();
    for value in fixture.log.values_mut() {
        value.producer_epoch = ProducerEpoch::new(32_765);
    }
    fixture.restart();
    let producer = fixture.init(None).unwrap();
    assert_eq!(producer, identity(100, 32_766));
    (fixture, producer)
}

#[test]
fn the_last_end_marks_with_the_epoch_behind_and_gives_a_new_id_also_after_a_restart() {
    let (mut fixture, producer) = at_the_last_epoch();
    fixture.add_partitions(producer, &[A0], V2).unwrap();
    let next = identity(101, 0);
    assert_eq!(fixture.end(producer, Commit, V2), Ok(next));
    fixture.restart();
    assert_eq!(fixture.end(producer, Commit, V2), Ok(next));
    assert_eq!(fixture.describe().producer, identity(100, 32_767));
    let marker = fixture.write_markers()[0].marker;
    assert_eq!(
        (marker.producer, marker.epoch_after),
        (producer, ProducerEpoch::MAX)
    );
    fixture.pass(TIMEOUT);
    fixture.restart();
    assert_eq!(fixture.end(producer, Commit, V2), Ok(next));
    assert_eq!(fixture.add_partitions(next, &[A0], V2), Ok(()));
}

#[test]
fn nobody_acts_with_the_epoch_of_the_last_marker() {
    let (mut fixture, producer) = at_the_last_epoch();
    fixture.add_partitions(producer, &[A0], V2).unwrap();
    fixture.end(producer, Abort, V2).unwrap();
    let rejected = fixture.add_partitions(identity(100, 32_767), &[A0], V2);
    assert_eq!(rejected, Err(ErrorCode::ProducerFenced));
}

#[test]
fn an_init_at_the_last_epoch_gives_a_new_id_also_when_repeated_after_a_restart() {
    let (mut fixture, producer) = at_the_last_epoch();
    assert_eq!(fixture.init(Some(producer)), Ok(identity(101, 0)));
    fixture.restart();
    assert_eq!(fixture.init(Some(producer)), Ok(identity(101, 0)));
}

#[test]
fn a_fence_at_the_last_epoch_gives_the_next_producer_a_new_id() {
    let (mut fixture, producer) = at_the_last_epoch();
    fixture.add_partitions(producer, &[A0], V1).unwrap();
    let new_owner = fixture.waits(fixture.init_of(None));
    assert_eq!(
        fixture.write_markers()[0].marker.epoch_after,
        ProducerEpoch::MAX
    );
    assert_eq!(
        fixture.responses[&new_owner],
        Ok(Response::Producer(identity(101, 0)))
    );
}

#[test]
fn a_timeout_at_the_last_epoch_waits_for_a_producer_id_without_a_timer() {
    let (mut fixture, producer) = at_the_last_epoch();
    fixture.add_partitions(producer, &[A0], V2).unwrap();
    fixture.has_producer_ids = false;
    fixture.pass(TIMEOUT);
    assert_eq!(fixture.state(), TransactionState::Ongoing);
    assert_eq!(fixture.machine.next_deadline(), None);
    fixture.has_producer_ids = true;
    fixture.run_iteration();
    assert_eq!(fixture.end(producer, Abort, V2), Ok(identity(101, 0)));
}

#[test]
fn a_command_waits_for_a_producer_id_but_not_for_ever() {
    let mut fixture = Fixture::new();
    fixture.has_producer_ids = false;
    let first = fixture.waits(fixture.init_of(None));
    fixture.pass(MAX_DELAY);
    assert_eq!(
        fixture.responses[&first],
        Err(ErrorCode::CoordinatorNotAvailable)
    );
    assert!(!fixture.machine.wants_producer_id());
    let second = fixture.waits(fixture.init_of(None));
    fixture.has_producer_ids = true;
    fixture.run_iteration();
    assert_eq!(
        fixture.responses[&second],
        Ok(Response::Producer(identity(100, 0)))
    );
}
