//! Fences markers delayed in the network, so that they cannot end the producer's next transaction.
//!
//! Under V1 all of a producer's transactions share one epoch, so a marker does not identify its
//! transaction. Within a broker no marker is in flight once its transaction is complete. Between
//! brokers, one whose call timed out may be.
//!
//! Each call therefore carries a fencing token (`round` on the wire). The sender takes a new token
//! whenever a call's outcome is unknown, and resends the markers with it. The receiver rejects a
//! coordinator's older tokens once it has seen a newer one, and rejects the newer one while it is
//! still writing an older one. A transaction completes only when the retry is acknowledged, and by
//! then the first attempt has either taken effect or never will.
//!
//! Tokens are neither persisted nor replicated. A marker carries its partition's leader epoch, so a
//! leader change fences it, and a new coordinator has a higher epoch. A partition that moves to
//! another shard takes the tokens along. Decisions 24 and 26 have the
//! rationale.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_coordinator::transaction::canary::{Canary, is_planted};
use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_protocol::{ErrorCode, LeaderEpoch};
use corelog_types::{ApiError, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::state::ShardState;

/// A fencing token for markers, ordered by epoch and then by number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MarkerFencingToken {
    /// The coordinator epoch.
    epoch: LeaderEpoch,
    number: u64,
}

/// The tokens of one shard.
#[derive(Default)]
pub(super) struct MarkerFencing {
    /// The token number with which this shard's coordinators send.
    number: Cell<u64>,
    /// The latest token received, at most one per `__transaction_state` partition.
    seen: RefCell<BTreeMap<TopicPartition, ReceivedTokens>>,
}

struct ReceivedTokens {
    latest: MarkerFencingToken,
    /// The token being written under. Each call in progress holds a clone.
    writing: Rc<MarkerFencingToken>,
}

impl MarkerFencing {
    /// The current token for a coordinator in `epoch`.
    pub(super) fn current(&self, epoch: LeaderEpoch) -> MarkerFencingToken {
        let number = self.number.get();
        MarkerFencingToken { epoch, number }
    }

    /// Must be called before resending a marker whose outcome is unknown.
    pub(super) fn begin_next(&self) {
        self.number.set(self.number.get() + 1);
    }

    /// Admits a call's markers. The caller must hold the returned guard until they are written.
    pub(super) fn admit(
        &self,
        coordinator_log: TopicPartition,
        fencing_token: MarkerFencingToken,
        image: &MetadataImage,
    ) -> Result<Rc<MarkerFencingToken>, ApiError> {
        let reject = |code, text| Err(ApiError::new(code, text));
        // A lagging image is harmless: it is never older than any coordinator epoch that this
        // broker saw before a restart.
        match partition_image(coordinator_log, image).map(|it| it.leader_epoch) {
            Some(epoch) if epoch <= fencing_token.epoch => {
                self.admit_in_order(coordinator_log, fencing_token)
            }
            Some(_) => reject(
                ErrorCode::TransactionCoordinatorFenced,
                "the coordinator has a later epoch by now",
            ),
            None => reject(
                ErrorCode::UnknownTopicId,
                "the partition's broker does not know the coordinator yet",
            ),
        }
    }

    fn admit_in_order(
        &self,
        coordinator_log: TopicPartition,
        fencing_token: MarkerFencingToken,
    ) -> Result<Rc<MarkerFencingToken>, ApiError> {
        let mut seen = self.seen.borrow_mut();
        let seen = seen
            .entry(coordinator_log)
            .or_insert_with(|| ReceivedTokens {
                latest: fencing_token,
                writing: Rc::new(fencing_token),
            });
        if fencing_token < seen.latest && !is_planted(Canary::LateMarkerTaken) {
            let late = "the coordinator has sent later markers meanwhile";
            return Err(ApiError::new(ErrorCode::TransactionCoordinatorFenced, late));
        }
        seen.latest = fencing_token;
        if *seen.writing != fencing_token {
            if Rc::strong_count(&seen.writing) > 1 {
                let busy = "the partition's broker still writes markers that were sent before";
                return Err(ApiError::new(ErrorCode::ConcurrentTransactions, busy));
            }
            seen.writing = Rc::new(fencing_token);
        }
        Ok(Rc::clone(&seen.writing))
    }
}

/// The latest tokens that a shard has received, by their coordinators' partitions.
#[derive(Debug)]
pub(crate) struct SeenTokens(Vec<(TopicPartition, MarkerFencingToken)>);

impl ShardState {
    pub(crate) fn seen_marker_tokens(&self) -> SeenTokens {
        let seen = self
            .coordinators
            .transactions()
            .marker_fencing
            .seen
            .borrow();
        SeenTokens(seen.iter().map(|(id, it)| (*id, it.latest)).collect())
    }

    /// Makes this shard reject what another one would.
    pub(crate) fn add_marker_tokens(&self, tokens: SeenTokens) {
        let fencing = &self.coordinators.transactions().marker_fencing;
        for (coordinator_log, token) in tokens.0 {
            // It notes a later token even while it rejects it as busy.
            let _ = fencing.admit_in_order(coordinator_log, token);
        }
    }
}

pub(super) fn partition_image(
    id: TopicPartition,
    image: &MetadataImage,
) -> Option<&PartitionImage> {
    image.topic_by_id(id.topic_id)?.partition(id.partition)
}

#[cfg(test)]
mod tests {
    use corelog_protocol::{PartitionIndex, TopicId};

    use super::*;

    fn admit(
        marker_fencing: &MarkerFencing,
        coordinator_log: i32,
        (epoch, number): (i32, u64),
    ) -> Result<Rc<MarkerFencingToken>, ErrorCode> {
        let coordinator_log = TopicPartition {
            topic_id: TopicId::ZERO,
            partition: PartitionIndex::new(coordinator_log),
        };
        let epoch = LeaderEpoch::new(epoch);
        let admitted =
            marker_fencing.admit_in_order(coordinator_log, MarkerFencingToken { epoch, number });
        admitted.map_err(|rejection| rejection.code)
    }

    const LATE: Result<Rc<MarkerFencingToken>, ErrorCode> =
        Err(ErrorCode::TransactionCoordinatorFenced);

    #[test]
    fn an_earlier_round_of_the_same_coordinator_is_rejected() {
        let marker_fencing = MarkerFencing::default();
        assert!(admit(&marker_fencing, 0, (3, 8)).is_ok());
        assert_eq!(admit(&marker_fencing, 0, (3, 7)), LATE);
        assert!(
            admit(&marker_fencing, 1, (3, 7)).is_ok(),
            "another coordinator"
        );
        assert!(
            admit(&marker_fencing, 0, (4, 0)).is_ok(),
            "its next process"
        );
        assert_eq!(admit(&marker_fencing, 0, (3, 9)), LATE);
    }

    #[test]
    fn a_later_round_closes_the_earlier_and_begins_when_that_is_written() {
        let marker_fencing = MarkerFencing::default();
        let writing = [
            admit(&marker_fencing, 0, (0, 1)),
            admit(&marker_fencing, 0, (0, 1)),
        ];
        assert!(writing.iter().all(Result::is_ok));
        assert_eq!(
            admit(&marker_fencing, 0, (0, 2)),
            Err(ErrorCode::ConcurrentTransactions)
        );
        assert_eq!(admit(&marker_fencing, 0, (0, 1)), LATE);
        drop(writing);
        assert!(admit(&marker_fencing, 0, (0, 2)).is_ok());
    }
}
