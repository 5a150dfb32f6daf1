//! A transaction from its first partition to its last marker.

use corelog_protocol::ErrorCode::{InvalidTxnState, ProducerFenced, TransactionAbortable};
use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::{ErrorCode, TransactionState};
use corelog_types::Marker;
use corelog_types::Protocol::{V1, V2};

use super::rig::{A0, A1, B0, COORDINATOR_EPOCH, Rig, identity, partition, the_id};
use crate::transaction::unrecorded::COMPLETE_LINGERS;
use crate::transaction::{Answer, Command, Ending};

#[test]
fn partitions_are_recorded_once_and_those_of_one_turn_together() {
    let (mut rig, producer) = Rig::ongoing(V2);
    let before = rig.records;
    rig.enlist(producer, &[A0], V2).unwrap();
    assert_eq!(rig.records, before);
    for new in [B0, A1] {
        rig.hand(&the_id(), rig.enlist_of(producer, &[new], V2));
    }
    rig.turn();
    assert_eq!(rig.records, before + 1);
    assert_eq!(rig.describe().partitions, [A0, A1, B0]);
}

#[test]
fn where_one_partition_is_unknown_none_is_enlisted() {
    let mut rig = Rig::new();
    let producer = rig.init(None).unwrap();
    for unknown in [partition(1, 2), partition(9, 0)] {
        let refused = rig.enlist(producer, &[A0, unknown], V1);
        assert_eq!(refused, Err(ErrorCode::UnknownTopicOrPartition));
    }
    let described = rig.describe();
    assert_eq!(described.state, TransactionState::Empty);
    assert_eq!(described.partitions, []);
}

#[test]
fn a_partition_is_verified_only_while_it_is_part_of_an_open_transaction() {
    let mut rig = Rig::new();
    let producer = rig.init(None).unwrap();
    assert_eq!(rig.verify(producer, A0), Err(TransactionAbortable));
    rig.enlist(producer, &[A0], V1).unwrap();
    assert_eq!(rig.verify(producer, A0), Ok(()));
    assert_eq!(rig.verify(producer, A1), Err(TransactionAbortable));
    rig.end(producer, Abort, V1).unwrap();
    assert_eq!(rig.verify(producer, A0), Err(TransactionAbortable));
    rig.write_markers();
    assert_eq!(rig.verify(producer, A0), Err(TransactionAbortable));
}

#[test]
fn an_end_is_answered_before_its_markers_and_again_whenever_it_is_repeated() {
    for (protocol, epoch_after) in [(V1, 0), (V2, 1)] {
        for (outcome, other) in [(Commit, Abort), (Abort, Commit)] {
            let (mut rig, producer) = Rig::ongoing(protocol);
            let after = identity(100, epoch_after);
            assert_eq!(rig.end(producer, outcome, protocol), Ok(after));
            let ending = Ending {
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
            let refusal = match (protocol, other) {
                (V2, Commit) => TransactionAbortable,
                _ => InvalidTxnState,
            };
            for markers in [vec![ending], vec![]] {
                assert_eq!(rig.end(producer, outcome, protocol), Ok(after));
                assert_eq!(rig.end(producer, other, protocol), Err(refusal));
                assert_eq!(rig.write_markers(), markers);
            }
        }
    }
}

#[test]
fn a_transaction_is_complete_with_its_last_marker() {
    let (mut rig, producer) = Rig::ongoing(V2);
    rig.enlist(producer, &[B0], V2).unwrap();
    assert_eq!(rig.machine.open_transactions(), 1);
    rig.end(producer, Commit, V2).unwrap();
    assert_eq!(rig.machine.open_transactions(), 0);
    rig.mark(&the_id(), A0);
    let described = rig.describe();
    assert_eq!(described.state, TransactionState::PrepareCommit);
    assert_eq!(described.partitions, [B0]);
    assert_eq!(rig.machine.ending_since(), Some(rig.now));
    rig.mark(&the_id(), B0);
    assert_eq!(rig.state(), TransactionState::CompleteCommit);
    assert_eq!(rig.machine.ending_since(), None);
    assert_eq!(rig.machine.take_tally().commits, 1);
}

#[test]
fn the_next_transaction_waits_for_the_markers_and_for_no_record_of_complete() {
    for protocol in [V1, V2] {
        let (mut rig, producer) = Rig::ongoing(protocol);
        let producer = rig.end(producer, Commit, protocol).unwrap();
        let next = rig.waits(rig.enlist_of(producer, &[B0], protocol));
        let before = rig.records;
        rig.write_markers();
        assert_eq!(rig.answers[&next], Ok(Answer::Done));
        assert_eq!(rig.describe().partitions, [B0]);
        rig.pass(COMPLETE_LINGERS);
        assert_eq!(rig.records, before + 1);
    }
}

#[test]
fn complete_rides_with_the_next_batch_or_gets_its_own_soon() {
    for has_company in [true, false] {
        let (mut rig, producer) = Rig::ongoing(V2);
        rig.end(producer, Commit, V2).unwrap();
        rig.write_markers();
        assert_eq!(rig.log[&the_id()].state, TransactionState::PrepareCommit);
        let soon = rig.now + COMPLETE_LINGERS;
        assert_eq!(rig.machine.next_deadline(), Some(soon));
        if has_company {
            rig.hand(&"another".try_into().unwrap(), rig.init_of(None));
            rig.turn();
        } else {
            rig.pass(COMPLETE_LINGERS);
        }
        assert_eq!(rig.log[&the_id()].state, TransactionState::CompleteCommit);
        assert!(rig.machine.next_deadline() > Some(soon));
    }
}

#[test]
fn by_the_first_protocol_there_is_nothing_to_end_before_a_transaction() {
    let mut rig = Rig::new();
    let producer = rig.init(None).unwrap();
    assert_eq!(rig.end(producer, Commit, V1), Err(InvalidTxnState));
    assert_eq!(rig.end(producer, Abort, V1), Err(InvalidTxnState));
}

/// KAFKA-18401 and KAFKA-18464: an abort without partitions follows on a commit whose markers are under way.
#[test]
fn by_the_second_protocol_an_empty_transaction_can_be_aborted_and_not_committed() {
    let (mut rig, producer) = Rig::ongoing(V2);
    let producer = rig.end(producer, Commit, V2).unwrap();
    let empty = rig.waits(rig.end_of(producer, Abort, V2));
    rig.write_markers();
    let after = identity(100, 2);
    assert_eq!(rig.answers[&empty], Ok(Answer::Producer(after)));
    assert_eq!(rig.endings, []);
    assert_eq!(rig.end(producer, Abort, V2), Ok(after));
    assert_eq!(rig.end(after, Commit, V2), Err(InvalidTxnState));

    let fresh = rig.init(Some(after)).unwrap();
    assert_eq!(rig.end(after, Abort, V2), Err(ProducerFenced));
    assert_eq!(rig.end(fresh, Commit, V2), Err(InvalidTxnState));
    assert_eq!(rig.end(fresh, Abort, V2), Ok(identity(100, 4)));
}

#[test]
fn by_the_second_protocol_nothing_of_an_ended_transaction_touches_the_next() {
    let (mut rig, before) = Rig::ongoing(V2);
    let producer = rig.end(before, Commit, V2).unwrap();
    rig.write_markers();
    assert_eq!(rig.enlist(before, &[A1], V2), Err(ProducerFenced));
    rig.enlist(producer, &[B0], V2).unwrap();
    assert_eq!(rig.end(before, Commit, V2), Err(ProducerFenced));
    assert_eq!(rig.enlist(before, &[A1], V2), Err(ProducerFenced));
    assert_eq!(rig.describe().partitions, [B0]);
}

#[test]
fn an_operator_aborts_exactly_the_open_transaction_and_its_producer_may_go_on() {
    let (mut rig, producer) = Rig::ongoing(V2);
    let abort = |producer| Command::Abort { producer };
    assert_eq!(rig.ask(abort(identity(100, 1))), Err(ProducerFenced));
    let tickets = [rig.waits(abort(producer)), rig.waits(abort(producer))];
    assert_eq!(rig.write_markers()[0].marker.outcome, Abort);
    assert!(tickets.iter().all(|it| rig.answers[it] == Ok(Answer::Done)));
    assert_eq!(rig.ask(abort(producer)), Ok(Answer::Done));
    assert_eq!(rig.end(producer, Commit, V2), Err(TransactionAbortable));
    assert_eq!(rig.end(producer, Abort, V2), Ok(identity(100, 1)));
}

#[test]
fn an_operator_aborts_neither_a_commit_nor_the_transaction_after_an_abort() {
    let (mut rig, producer) = Rig::ongoing(V1);
    rig.end(producer, Commit, V1).unwrap();
    assert_eq!(rig.ask(Command::Abort { producer }), Err(InvalidTxnState));

    let (mut rig, producer) = Rig::ongoing(V1);
    rig.end(producer, Abort, V1).unwrap();
    rig.waits(rig.enlist_of(producer, &[B0], V1));
    let abort = rig.waits(Command::Abort { producer });
    rig.write_markers();
    assert_eq!(rig.answers[&abort], Ok(Answer::Done));
    assert_eq!(rig.state(), TransactionState::Ongoing);
}
