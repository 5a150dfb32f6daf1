//! A transaction from its first partition to its last marker.

use corelog_protocol::ErrorCode::{InvalidTxnState, ProducerFenced, TransactionAbortable};
use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::{ErrorCode, TransactionState};
use corelog_types::Marker;
use corelog_types::TransactionVersion::{V1, V2};

use super::fixture::{A0, A1, B0, COORDINATOR_EPOCH, Fixture, identity, partition, the_id};
use crate::transaction::pending_records::COMPLETE_LINGER;
use crate::transaction::{Command, PreparedTransaction, Response};

#[test]
fn partitions_are_recorded_once_and_those_of_one_iteration_together() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    let before = fixture.records;
    fixture.add_partitions(producer, &[A0], V2).unwrap();
    assert_eq!(fixture.records, before);
    for new in [B0, A1] {
        fixture.submit(&the_id(), fixture.add_partitions_of(producer, &[new], V2));
    }
    fixture.run_iteration();
    assert_eq!(fixture.records, before + 1);
    assert_eq!(fixture.describe().partitions, [A0, A1, B0]);
}

#[test]
fn where_one_partition_is_unknown_none_is_added() {
    let mut fixture = Fixture::new();
    let producer = fixture.init(None).unwrap();
    for unknown in [partition(1, 2), partition(9, 0)] {
        let rejected = fixture.add_partitions(producer, &[A0, unknown], V1);
        assert_eq!(rejected, Err(ErrorCode::UnknownTopicOrPartition));
    }
    let described = fixture.describe();
    assert_eq!(described.state, TransactionState::Empty);
    assert_eq!(described.partitions, []);
}

#[test]
fn a_partition_is_verified_only_while_it_is_part_of_an_open_transaction() {
    let mut fixture = Fixture::new();
    let producer = fixture.init(None).unwrap();
    assert_eq!(fixture.verify(producer, A0), Err(TransactionAbortable));
    fixture.add_partitions(producer, &[A0], V1).unwrap();
    assert_eq!(fixture.verify(producer, A0), Ok(()));
    assert_eq!(fixture.verify(producer, A1), Err(TransactionAbortable));
    fixture.end(producer, Abort, V1).unwrap();
    assert_eq!(fixture.verify(producer, A0), Err(TransactionAbortable));
    fixture.write_markers();
    assert_eq!(fixture.verify(producer, A0), Err(TransactionAbortable));
}

#[test]
fn an_end_gets_a_response_before_its_markers_and_again_whenever_it_is_repeated() {
    for (transaction_version, epoch_after) in [(V1, 0), (V2, 1)] {
        for (outcome, other) in [(Commit, Abort), (Abort, Commit)] {
            let (mut fixture, producer) = Fixture::ongoing(transaction_version);
            let after = identity(100, epoch_after);
            assert_eq!(
                fixture.end(producer, outcome, transaction_version),
                Ok(after)
            );
            let ending = PreparedTransaction {
                id: the_id(),
                marker: Marker {
                    producer,
                    epoch_after: after.epoch,
                    outcome,
                    coordinator_epoch: Some(COORDINATOR_EPOCH),
                    leader_epoch: None,
                },
                partitions: vec![A0],
            };
            let rejection = match (transaction_version, other) {
                (V2, Commit) => TransactionAbortable,
                _ => InvalidTxnState,
            };
            for markers in [vec![ending], vec![]] {
                assert_eq!(
                    fixture.end(producer, outcome, transaction_version),
                    Ok(after)
                );
                assert_eq!(
                    fixture.end(producer, other, transaction_version),
                    Err(rejection)
                );
                assert_eq!(fixture.write_markers(), markers);
            }
        }
    }
}

#[test]
fn a_transaction_is_complete_with_its_last_marker() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    fixture.add_partitions(producer, &[B0], V2).unwrap();
    assert_eq!(fixture.machine.open_transactions(), 1);
    fixture.end(producer, Commit, V2).unwrap();
    assert_eq!(fixture.machine.open_transactions(), 0);
    fixture.mark(&the_id(), A0);
    let described = fixture.describe();
    assert_eq!(described.state, TransactionState::PrepareCommit);
    assert_eq!(described.partitions, [B0]);
    assert_eq!(fixture.machine.oldest_prepare_at(), Some(fixture.now));
    fixture.mark(&the_id(), B0);
    assert_eq!(fixture.state(), TransactionState::CompleteCommit);
    assert_eq!(fixture.machine.oldest_prepare_at(), None);
    assert_eq!(fixture.machine.take_stats().commits, 1);
}

#[test]
fn the_next_transaction_waits_for_the_markers_and_for_no_record_of_complete() {
    for transaction_version in [V1, V2] {
        let (mut fixture, producer) = Fixture::ongoing(transaction_version);
        let producer = fixture.end(producer, Commit, transaction_version).unwrap();
        let next = fixture.waits(fixture.add_partitions_of(producer, &[B0], transaction_version));
        let before = fixture.records;
        fixture.write_markers();
        assert_eq!(fixture.responses[&next], Ok(Response::Done));
        assert_eq!(fixture.describe().partitions, [B0]);
        fixture.pass(COMPLETE_LINGER);
        assert_eq!(fixture.records, before + 1);
    }
}

#[test]
fn the_complete_record_joins_the_next_batch_or_gets_its_own_soon() {
    for has_other_records in [true, false] {
        let (mut fixture, producer) = Fixture::ongoing(V2);
        fixture.end(producer, Commit, V2).unwrap();
        fixture.write_markers();
        assert_eq!(
            fixture.log[&the_id()].state,
            TransactionState::PrepareCommit
        );
        let soon = fixture.now + COMPLETE_LINGER;
        assert_eq!(fixture.machine.next_deadline(), Some(soon));
        if has_other_records {
            fixture.submit(&"another".try_into().unwrap(), fixture.init_of(None));
            fixture.run_iteration();
        } else {
            fixture.pass(COMPLETE_LINGER);
        }
        assert_eq!(
            fixture.log[&the_id()].state,
            TransactionState::CompleteCommit
        );
        assert!(fixture.machine.next_deadline() > Some(soon));
    }
}

#[test]
fn in_v1_there_is_nothing_to_end_before_a_transaction() {
    let mut fixture = Fixture::new();
    let producer = fixture.init(None).unwrap();
    assert_eq!(fixture.end(producer, Commit, V1), Err(InvalidTxnState));
    assert_eq!(fixture.end(producer, Abort, V1), Err(InvalidTxnState));
}

/// KAFKA-18401 and KAFKA-18464: an abort without partitions follows on a commit whose markers are under way.
#[test]
fn in_v2_an_empty_transaction_can_be_aborted_and_not_committed() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    let producer = fixture.end(producer, Commit, V2).unwrap();
    let empty = fixture.waits(fixture.end_of(producer, Abort, V2));
    fixture.write_markers();
    let after = identity(100, 2);
    assert_eq!(fixture.responses[&empty], Ok(Response::Producer(after)));
    assert_eq!(fixture.prepared_transactions, []);
    assert_eq!(fixture.end(producer, Abort, V2), Ok(after));
    assert_eq!(fixture.end(after, Commit, V2), Err(InvalidTxnState));

    let fresh = fixture.init(Some(after)).unwrap();
    assert_eq!(fixture.end(after, Abort, V2), Err(ProducerFenced));
    assert_eq!(fixture.end(fresh, Commit, V2), Err(InvalidTxnState));
    assert_eq!(fixture.end(fresh, Abort, V2), Ok(identity(100, 4)));
}

#[test]
fn in_v2_nothing_of_an_ended_transaction_touches_the_next() {
    let (mut fixture, before) = Fixture::ongoing(V2);
    let producer = fixture.end(before, Commit, V2).unwrap();
    fixture.write_markers();
    assert_eq!(
        fixture.add_partitions(before, &[A1], V2),
        Err(ProducerFenced)
    );
    fixture.add_partitions(producer, &[B0], V2).unwrap();
    assert_eq!(fixture.end(before, Commit, V2), Err(ProducerFenced));
    assert_eq!(
        fixture.add_partitions(before, &[A1], V2),
        Err(ProducerFenced)
    );
    assert_eq!(fixture.describe().partitions, [B0]);
}

#[test]
fn an_operator_aborts_exactly_the_open_transaction_and_its_producer_may_go_on() {
    let (mut fixture, producer) = Fixture::ongoing(V2);
    let abort = |producer| Command::ForceAbort { producer };
    assert_eq!(fixture.ask(abort(identity(100, 1))), Err(ProducerFenced));
    let tickets = [
        fixture.waits(abort(producer)),
        fixture.waits(abort(producer)),
    ];
    assert_eq!(fixture.write_markers()[0].marker.outcome, Abort);
    assert!(
        tickets
            .iter()
            .all(|it| fixture.responses[it] == Ok(Response::Done))
    );
    assert_eq!(fixture.ask(abort(producer)), Ok(Response::Done));
    assert_eq!(fixture.end(producer, Commit, V2), Err(TransactionAbortable));
    assert_eq!(fixture.end(producer, Abort, V2), Ok(identity(100, 1)));
}

#[test]
fn an_operator_aborts_neither_a_commit_nor_the_transaction_after_an_abort() {
    let (mut fixture, producer) = Fixture::ongoing(V1);
    fixture.end(producer, Commit, V1).unwrap();
    assert_eq!(
        fixture.ask(Command::ForceAbort { producer }),
        Err(InvalidTxnState)
    );

    let (mut fixture, producer) = Fixture::ongoing(V1);
    fixture.end(producer, Abort, V1).unwrap();
    fixture.waits(fixture.add_partitions_of(producer, &[B0], V1));
    let abort = fixture.waits(Command::ForceAbort { producer });
    fixture.write_markers();
    assert_eq!(fixture.responses[&abort], Ok(Response::Done));
    assert_eq!(fixture.state(), TransactionState::Ongoing);
}
