use corelog_protocol::PartitionIndex;
use corelog_protocol::TransactionOutcome::{Abort, Commit};
use corelog_protocol::TransactionState::{CompleteCommit, Ongoing, PrepareAbort, PrepareCommit};
use corelog_protocol::kafka::TransactionTopic;

use super::*;

/// Its batch is of time 105; its producer's marker before it, of time 100.
const OPEN: OpenTransaction = OpenTransaction {
    producer_id: ProducerId::new(7),
    producer_epoch: ProducerEpoch::new(3),
    first_offset: Offset::new(20),
    written: Timestamp::new(105),
    previous_marker: Some(Timestamp::new(100)),
};

/// A record of a transaction in `orders-<partition>` that lasts 9 ms.
fn value(state: TransactionState, started: i64, partition: i32) -> TransactionValue {
    let topic = TransactionTopic {
        name: "orders".to_owned(),
        partitions: vec![PartitionIndex::new(partition)],
    };
    TransactionValue {
        producer_id: OPEN.producer_id,
        producer_epoch: OPEN.producer_epoch,
        previous_producer_id: None,
        next_producer_id: None,
        timeout_ms: 1000,
        state,
        topics: Vec::from_iter((state != CompleteCommit).then_some(topic)),
        updated: Timestamp::new(started + if state == Ongoing { 0 } else { 9 }),
        started: Some(Timestamp::new(started)),
        client_version: 0,
    }
}

fn decision(values: &[TransactionValue], follows_gap: bool) -> Decision {
    let mut history = History::default();
    for value in values {
        history.note(&OPEN, "orders-0", value, follows_gap);
    }
    history.decision(&OPEN)
}

#[test]
fn of_the_transactions_of_one_epoch_the_first_after_the_last_marker_counts() {
    for (state, other, outcome) in [
        (PrepareCommit, PrepareAbort, Commit),
        (PrepareAbort, PrepareCommit, Abort),
    ] {
        let ended = [
            (other, 90, 0),
            (other, 100, 1),
            (state, 110, 0),
            (other, 120, 0),
        ];
        let values = ended.map(|(state, started, partition)| {
            [Ongoing, state].map(|state| value(state, started, partition))
        });
        assert_eq!(
            decision(values.as_flattened(), false),
            Decision::Made(outcome)
        );
    }
}

#[test]
fn a_transaction_that_was_aborted_before_the_batch_was_made_does_not_count() {
    let mut empty = value(PrepareAbort, 100, 0);
    empty.updated = Timestamp::new(102);
    let values = [empty, value(PrepareCommit, 106, 0)];
    assert_eq!(decision(&values, false), Decision::Made(Commit));
}

#[test]
fn an_end_that_raised_the_epoch_belongs_to_the_epoch_before() {
    let raised = |state, epoch| TransactionValue {
        producer_epoch: ProducerEpoch::new(epoch),
        client_version: 2,
        ..value(state, 50, 0)
    };
    let values = [raised(PrepareAbort, 3), raised(CompleteCommit, 4)];
    assert_eq!(decision(&values, true), Decision::Made(Commit));
    assert_eq!(decision(&values[..1], true), Decision::Unknown);
}

#[test]
fn a_transaction_that_is_still_ongoing_is_left_to_its_coordinator() {
    let values = [value(PrepareCommit, 90, 0), value(Ongoing, 104, 0)];
    assert_eq!(decision(&values, false), Decision::Pending);
}

#[test]
fn a_later_transaction_that_compaction_left_decides_nothing() {
    let late = [value(CompleteCommit, 5000, 0)];
    assert_eq!(decision(&late, true), Decision::Unknown);
    let own = [value(CompleteCommit, 106, 0)];
    assert_eq!(decision(&own, true), Decision::Made(Commit));
    assert_eq!(decision(&[], false), Decision::Unknown);
}
