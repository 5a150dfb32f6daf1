//! Keeps a marker that comes late over the network from ending the next transaction.
//!
//! By the first protocol all transactions of a producer have one epoch, so a marker does not say which it ends. On one
//! broker none is under way once its transaction is complete. Between brokers, one whose answer was lost may be.
//!
//! So markers travel in rounds. A sender begins a new round whenever it may have lost track of a call, and repeats
//! its markers in that one. A receiver takes none of a coordinator's earlier rounds once it has seen a later one, and
//! none of the later one while it still writes the earlier. When the repetition is acknowledged, which a transaction
//! needs to be complete, the first attempt has therefore had its effect, or will never have one.
//!
//! None of it is on disk, or on other replicas. A marker names the leader epoch of its partition, and so dies with the
//! leader that it was sent to; the next coordinator has a higher epoch of its own. Decisions 24 and 26 have the reasons.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_coordinator::transaction::canary::{Canary, is_planted};
use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_protocol::{ErrorCode, LeaderEpoch};
use corelog_types::{Refusal, TopicPartition};
use serde::{Deserialize, Serialize};

/// Ordered by its epoch first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Round {
    /// Of the coordinator's ledger.
    epoch: LeaderEpoch,
    number: u64,
}

/// The rounds of one shard.
#[derive(Default)]
pub(super) struct Rounds {
    /// In which its own coordinators send.
    number: Cell<u64>,
    /// The latest that it has seen, for each partition of `__transaction_state` at most.
    seen: RefCell<BTreeMap<TopicPartition, Seen>>,
}

struct Seen {
    latest: Round,
    /// The calls that are being carried out hold it too, and are all of this round.
    writing: Rc<Round>,
}

impl Rounds {
    /// For a call of a coordinator that was loaded in this epoch.
    pub(super) fn present(&self, epoch: LeaderEpoch) -> Round {
        let number = self.number.get();
        Round { epoch, number }
    }

    /// To be called before a marker is sent again of which nobody knows what became of it.
    pub(super) fn begin_next(&self) {
        self.number.set(self.number.get() + 1);
    }

    /// Whether the markers of a call may be written. What it returns is to be held until they are.
    pub(super) fn admit(
        &self,
        ledger: TopicPartition,
        round: Round,
        image: &MetadataImage,
    ) -> Result<Rc<Round>, Refusal> {
        let refuse = |code, words| Err(Refusal::new(code, words));
        // An image that lags does no harm: it is never behind a coordinator that an earlier process has heard of.
        match state_of(ledger, image).map(|it| it.leader_epoch) {
            Some(epoch) if epoch <= round.epoch => self.admit_in_order(ledger, round),
            Some(_) => refuse(
                ErrorCode::TransactionCoordinatorFenced,
                "the coordinator has a later epoch by now",
            ),
            None => refuse(
                ErrorCode::UnknownTopicId,
                "the partition's broker does not know the coordinator yet",
            ),
        }
    }

    fn admit_in_order(&self, ledger: TopicPartition, round: Round) -> Result<Rc<Round>, Refusal> {
        let mut seen = self.seen.borrow_mut();
        let seen = seen.entry(ledger).or_insert_with(|| Seen {
            latest: round,
            writing: Rc::new(round),
        });
        if round < seen.latest && !is_planted(Canary::LateMarkerTaken) {
            let late = "the coordinator has sent later markers meanwhile";
            return Err(Refusal::new(ErrorCode::TransactionCoordinatorFenced, late));
        }
        seen.latest = round;
        if *seen.writing != round {
            if Rc::strong_count(&seen.writing) > 1 {
                let busy = "the partition's broker still writes markers that were sent before";
                return Err(Refusal::new(ErrorCode::ConcurrentTransactions, busy));
            }
            seen.writing = Rc::new(round);
        }
        Ok(Rc::clone(&seen.writing))
    }
}

pub(super) fn state_of(id: TopicPartition, image: &MetadataImage) -> Option<&PartitionImage> {
    image.topic_by_id(id.topic_id)?.partition(id.partition)
}

#[cfg(test)]
mod tests {
    use corelog_protocol::{PartitionIndex, TopicId};

    use super::*;

    fn admit(
        rounds: &Rounds,
        ledger: i32,
        (epoch, number): (i32, u64),
    ) -> Result<Rc<Round>, ErrorCode> {
        let ledger = TopicPartition {
            topic_id: TopicId::ZERO,
            partition: PartitionIndex::new(ledger),
        };
        let epoch = LeaderEpoch::new(epoch);
        let admitted = rounds.admit_in_order(ledger, Round { epoch, number });
        admitted.map_err(|refusal| refusal.code)
    }

    const LATE: Result<Rc<Round>, ErrorCode> = Err(ErrorCode::TransactionCoordinatorFenced);

    #[test]
    fn an_earlier_round_of_the_same_coordinator_is_refused() {
        let rounds = Rounds::default();
        assert!(admit(&rounds, 0, (3, 8)).is_ok());
        assert_eq!(admit(&rounds, 0, (3, 7)), LATE);
        assert!(admit(&rounds, 1, (3, 7)).is_ok(), "another coordinator");
        assert!(admit(&rounds, 0, (4, 0)).is_ok(), "its next process");
        assert_eq!(admit(&rounds, 0, (3, 9)), LATE);
    }

    #[test]
    fn a_later_round_closes_the_earlier_and_begins_when_that_is_written() {
        let rounds = Rounds::default();
        let writing = [admit(&rounds, 0, (0, 1)), admit(&rounds, 0, (0, 1))];
        assert!(writing.iter().all(Result::is_ok));
        assert_eq!(
            admit(&rounds, 0, (0, 2)),
            Err(ErrorCode::ConcurrentTransactions)
        );
        assert_eq!(admit(&rounds, 0, (0, 1)), LATE);
        drop(writing);
        assert!(admit(&rounds, 0, (0, 2)).is_ok());
    }
}
