//! Transaction RPCs between the shards of different brokers.
//!
//! Any call may execute after its caller has timed out. That is safe for each:
//!
//! | call | when delayed |
//! |---|---|
//! | `Verify`, [`OpenIn`] | read-only |
//! | `Enlist` | V2 only, where EndTxn bumps the epoch: joins its own transaction or is fenced |
//! | `Abort` | aborts a whole transaction and fences the producer, like a timeout |
//! | [`WriteMarkers`] | could end the next V1 transaction, so it is fenced by its [`Round`] |

use std::pin::pin;
use std::time::Duration;

use corelog_coordinator::transaction::{Command, Description, Scope};
use corelog_metadata::MetadataImage;
use corelog_peer::{Call, LinkError, Reply, Request};
use corelog_protocol::{ErrorCode, RouteHint};
use corelog_runtime::now;
use corelog_types::{Identity, Marker, Protocol, Refusal, TopicPartition, TransactionalId};
use futures_util::future::{Either, select};
use serde::{Deserialize, Serialize};

use super::rounds::{Round, state_of};
use crate::Router;
use crate::ledger::unavailable;

/// Long enough for an fsync on a busy disk, and well below a client's produce timeout.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// An operation that a partition leader requests of a transaction coordinator.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Wish {
    /// Adds partitions to the transaction (V2).
    #[serde(rename = "Enlist")]
    Enlist(Vec<TopicPartition>),
    Verify(TopicPartition),
    Abort,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AskCoordinator {
    #[serde(rename = "ledger")]
    pub(super) ledger: TopicPartition,
    pub(super) id: TransactionalId,
    pub(super) producer: Identity,
    #[serde(rename = "wish")]
    pub(super) wish: Wish,
}

impl Call for AskCoordinator {
    const KIND: u16 = 40;
    type Answer = Result<(), Refused>;
}

/// Like Kafka's WriteTxnMarkers: sent by the coordinator of `coordinator_log` to the shard that
/// leads the partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WriteMarkers {
    #[serde(rename = "ledger")]
    pub(super) ledger: TopicPartition,
    pub(super) round: Round,
    pub(super) markers: Vec<(TopicPartition, Marker)>,
}

impl Call for WriteMarkers {
    const KIND: u16 = 41;
    /// One result per marker, or one error for all.
    type Answer = Result<Vec<Result<(), Refused>>, Refused>;
}

/// Lists the unfinished transactions of a shard's coordinators that include `partition`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OpenIn {
    pub(super) partition: TopicPartition,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Open {
    /// Their partition lists are left empty.
    pub(super) ids: Vec<Description>,
    /// The `__transaction_state` partitions whose coordinators responded.
    #[serde(rename = "ledgers")]
    pub(super) ledgers: Vec<TopicPartition>,
}

impl Call for OpenIn {
    const KIND: u16 = 42;
    type Answer = Open;
}

/// The wire form of an [`Refusal`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Refused {
    code: ErrorCode,
    message: String,
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self {
            code: refusal.code,
            message: refusal.message.into_owned(),
        }
    }
}

impl From<Refused> for Refusal {
    fn from(refused: Refused) -> Self {
        Self::new(refused.code, refused.message)
    }
}

impl Wish {
    fn command(self, producer: Identity) -> Command {
        match self {
            Self::Enlist(partitions) => Command::Enlist {
                producer,
                partitions,
                protocol: Protocol::V2,
                // Only V1 uses it.
                connected: now(),
            },
            Self::Verify(partition) => Command::Verify {
                producer,
                partition,
            },
            Self::Abort => Command::Abort { producer },
        }
    }
}

impl Router {
    /// Sends an operation to a transactional id's coordinator, on any broker.
    pub(super) async fn ask_coordinator(
        &self,
        id: TransactionalId,
        producer: Identity,
        wish: Wish,
    ) -> Result<(), Refusal> {
        let place = self.transaction_coordinator(&id).await?;
        if place.broker == self.broker_id() {
            let reply = self.transaction_at(place, id, wish.command(producer)).await;
            return reply.result.map(drop);
        }
        let call = AskCoordinator {
            ledger: place.partition,
            id,
            producer,
            wish,
        };
        // Boxed, so that the remote call does not enlarge every verification's future.
        let answer = Box::pin(self.call_leader(place.route(), &[call.ledger], &call)).await;
        let answer = answer.map_err(|error| unreached(place.route(), &error))?;
        answer.map_err(Refusal::from)
    }

    /// Calls the leader of `partitions`. Stops waiting once the metadata shows that it leads none
    /// of them.
    pub(super) async fn call_leader<C: Call>(
        &self,
        to: RouteHint,
        partitions: &[TopicPartition],
        call: &C,
    ) -> Result<C::Answer, LinkError> {
        let is_replaced = |image: &MetadataImage| {
            let mut states = partitions.iter().map(|id| state_of(*id, image));
            states.all(|state| state.is_some_and(|it| it.leader != Some(to.broker)))
        };
        let answer = pin!(self.shard.call(to, call, CALL_TIMEOUT));
        let replaced = pin!(self.image_in_which(is_replaced));
        match select(answer, replaced).await {
            Either::Left((answer, _)) => answer,
            Either::Right(_) => Err(LinkError::Closed("it is no longer the leader".to_owned())),
        }
    }

    /// Calls another broker, mapping transport failures to a retriable error.
    pub(super) async fn ask_another_broker<C: Call>(
        &self,
        to: RouteHint,
        call: &C,
    ) -> Result<C::Answer, Refusal> {
        let answer = self.shard.call(to, call, CALL_TIMEOUT).await;
        answer.map_err(|error| unreached(to, &error))
    }
}

fn unreached(to: RouteHint, error: &LinkError) -> Refusal {
    unavailable(&format!("broker {} cannot be reached: {error}", to.broker))
}

/// Handles a call from another broker's shard.
pub(crate) async fn answer_call(router: Router, request: Request) -> Reply {
    let shard = &router.shard;
    match request.kind {
        AskCoordinator::KIND => {
            let answer = async |call: AskCoordinator| {
                let command = call.wish.command(call.producer);
                let answer = shard.coordinate_transaction(call.ledger, call.id, command);
                answer.await.map(drop).map_err(Refused::from)
            };
            request.answer(answer).await
        }
        WriteMarkers::KIND => {
            let answer = async |call: WriteMarkers| {
                let rounds = &shard.transactions.rounds;
                let _writing = rounds.admit(call.ledger, call.round, &shard.image())?;
                let written = shard.write_markers(call.markers).await.into_iter();
                Ok(written.map(|it| it.map_err(Refused::from)).collect())
            };
            request.answer(answer).await
        }
        OpenIn::KIND => {
            let answer = async |call: OpenIn| {
                let mut listing = shard.list_transactions(Scope::Open).await;
                let ids = &mut listing.ids;
                ids.retain_mut(|it| std::mem::take(&mut it.partitions).contains(&call.partition));
                Open {
                    ids: listing.ids,
                    ledgers: listing.ledgers,
                }
            };
            request.answer(answer).await
        }
        _ => request.unknown(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    #[track_caller]
    fn assert_kept<T: Serialize + DeserializeOwned>(sent: Value) {
        let read: T = rmp_serde::from_slice(&rmp_serde::to_vec(&sent).unwrap()).unwrap();
        let written: Value =
            rmp_serde::from_slice(&rmp_serde::to_vec_named(&read).unwrap()).unwrap();
        assert_eq!(written, sent);
    }

    /// A failure here means that brokers of different versions can no longer interoperate.
    #[test]
    fn calls_and_answers_keep_their_names() {
        let partition = json!({"topic_id": [1, 2], "partition": 3});
        let producer = json!({"id": 4, "epoch": 5});
        for wish in [
            json!({"Enlist": [partition]}),
            json!({"Verify": partition}),
            json!("Abort"),
        ] {
            let call = json!({"ledger": partition, "id": "a", "producer": producer, "wish": wish});
            assert_kept::<AskCoordinator>(call);
        }
        let marker =
            json!({"producer": producer, "epoch_after": 6, "outcome": 1, "coordinator_epoch": 7});
        assert_kept::<Marker>(json!({
            "producer": producer, "epoch_after": 6, "outcome": 1,
            "coordinator_epoch": 7, "leader_epoch": 8
        }));
        let round = json!({"epoch": 7, "number": 8});
        assert_kept::<WriteMarkers>(
            json!({"ledger": partition, "round": round, "markers": [[partition, marker]]}),
        );
        let refused = json!({"Err": {"code": 6, "message": "words"}});
        assert_kept::<<WriteMarkers as Call>::Answer>(json!({"Ok": [{"Ok": null}, refused]}));
        assert_kept::<OpenIn>(json!({"partition": partition}));
        let open = json!({
            "transactional_id": "a", "producer": producer, "state": 1,
            "timeout_ms": 9, "started_ms": 10, "partitions": []
        });
        assert_kept::<Open>(json!({"ids": [open], "ledgers": [partition]}));
    }
}
