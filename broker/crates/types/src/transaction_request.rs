//! What a partition is told about transactions. All of it may cross the mesh, and what has serde's traits the
//! network: there the names of its fields are a part of the format.

use std::fmt;
use std::sync::Arc;

use corelog_protocol::{ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId, TransactionOutcome};
use corelog_runtime::Instant;
use serde::{Deserialize, Serialize};

use crate::Refusal;

/// The longest transactional id, in bytes: that of a group's id.
const ID_BYTES_MAX: usize = 1024;

/// The name under which one producer after the other writes transactions. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TransactionalId(Arc<str>);

impl TransactionalId {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<&str> for TransactionalId {
    type Error = Refusal;

    fn try_from(id: &str) -> Result<Self, Refusal> {
        match id.len() {
            1..=ID_BYTES_MAX => Ok(Self(Arc::from(id))),
            length => Err(Refusal::new(
                ErrorCode::InvalidRequest,
                format!(
                    "a transactional id has 1 to {ID_BYTES_MAX} bytes, not {length}: give \
                     transactional.id another value"
                ),
            )),
        }
    }
}

impl fmt::Display for TransactionalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// A producer in one of its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Identity {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "producer {} (epoch {})", self.id, self.epoch)
    }
}

/// Which of Kafka's two protocols of transactions a producer speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// KIP-98: the producer enlists its partitions itself, and keeps its epoch from one transaction
    /// to the next.
    V1,
    /// KIP-890: a partition is enlisted by the first batch, and every end raises the epoch.
    V2,
}

/// Who sent batches or offsets that belong to a transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Sender {
    pub transactional_id: TransactionalId,
    pub protocol: Protocol,
    /// When its connection was accepted.
    pub connected: Instant,
}

/// The end of a transaction, for one of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    /// Whose transaction it ends: one of exactly this epoch, and no other.
    pub producer: Identity,
    /// The epoch that it leaves behind: the same, or the next.
    pub epoch_after: ProducerEpoch,
    pub outcome: TransactionOutcome,
    /// Absent where no coordinator has decided: the transaction was hanging.
    pub coordinator_epoch: Option<LeaderEpoch>,
    /// Of its partition, when it was sent. A later leader may have had its repetition, and the next transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_epoch: Option<LeaderEpoch>,
}
