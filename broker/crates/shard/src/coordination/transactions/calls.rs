//! Transaction RPCs between the shards of different brokers.
//!
//! Any call may execute after its caller has timed out. That is safe for each:
//!
//! | call | when delayed |
//! |---|---|
//! | `Verify`, [`ListOpenTransactions`] | read-only |
//! | `AddPartitions` | V2 only, where EndTxn bumps the epoch: joins its own transaction or is fenced |
//! | `Abort` | aborts a whole transaction and fences the producer, like a timeout |
//! | [`WriteMarkers`] | could end the next V1 transaction, so it is fenced by its [`MarkerFencingToken`] |

use std::pin::pin;
use std::time::Duration;

use corelog_coordinator::transaction::{Command, ListFilter, TransactionSummary};
use corelog_metadata::MetadataImage;
use corelog_peer::{Call, LinkError, Reply, Request};
use corelog_protocol::{ErrorCode, RouteHint};
use corelog_runtime::now;
use corelog_types::{
    ApiError, Marker, ProducerIdAndEpoch, TopicPartition, TransactionVersion, TransactionalId,
};
use futures_util::future::{Either, join_all, select};
use serde::{Deserialize, Serialize};

use super::marker_fencing::{MarkerFencingToken, partition_image};
use crate::Router;
use crate::coordination::coordinator_log::unavailable;

/// Long enough for an fsync on a busy disk, and well below a client's produce timeout.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// An operation that a partition leader requests of a transaction coordinator.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum CoordinatorOperation {
    /// Adds partitions to the transaction (V2).
    #[serde(rename = "Enlist")]
    AddPartitions(Vec<TopicPartition>),
    Verify(TopicPartition),
    Abort,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CoordinatorRequest {
    #[serde(rename = "ledger")]
    pub(super) coordinator_log: TopicPartition,
    pub(super) id: TransactionalId,
    pub(super) producer: ProducerIdAndEpoch,
    #[serde(rename = "wish")]
    pub(super) operation: CoordinatorOperation,
}

impl Call for CoordinatorRequest {
    const KIND: u16 = 40;
    type Answer = Result<(), RemoteError>;
}

/// Like Kafka's WriteTxnMarkers: sent by the coordinator of `coordinator_log` to the shard that
/// leads the partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct WriteMarkers {
    #[serde(rename = "ledger")]
    pub(super) coordinator_log: TopicPartition,
    #[serde(rename = "round")]
    pub(super) fencing_token: MarkerFencingToken,
    pub(super) markers: Vec<(TopicPartition, Marker)>,
}

impl Call for WriteMarkers {
    const KIND: u16 = 41;
    /// One result per marker, or one error for all.
    type Answer = Result<Vec<Result<(), RemoteError>>, RemoteError>;
}

/// Lists the unfinished transactions of a shard's coordinators that include `partition`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ListOpenTransactions {
    pub(super) partition: TopicPartition,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Open {
    /// Their partition lists are left empty.
    pub(super) ids: Vec<TransactionSummary>,
    /// The `__transaction_state` partitions whose coordinators responded.
    #[serde(rename = "ledgers")]
    pub(super) coordinator_logs: Vec<TopicPartition>,
}

impl Call for ListOpenTransactions {
    const KIND: u16 = 42;
    type Answer = Open;
}

/// The wire form of an [`ApiError`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RemoteError {
    code: ErrorCode,
    message: String,
}

impl From<ApiError> for RemoteError {
    fn from(rejection: ApiError) -> Self {
        Self {
            code: rejection.code,
            message: rejection.message.into_owned(),
        }
    }
}

impl From<RemoteError> for ApiError {
    fn from(rejected: RemoteError) -> Self {
        Self::new(rejected.code, rejected.message)
    }
}

impl CoordinatorOperation {
    fn command(self, producer: ProducerIdAndEpoch) -> Command {
        match self {
            Self::AddPartitions(partitions) => Command::AddPartitions {
                producer,
                partitions,
                transaction_version: TransactionVersion::V2,
                // Only V1 uses it.
                accepted_at: now(),
            },
            Self::Verify(partition) => Command::Verify {
                producer,
                partition,
            },
            Self::Abort => Command::ForceAbort { producer },
        }
    }
}

impl Router {
    /// Sends an operation to a transactional id's coordinator, on any broker.
    pub(super) async fn call_coordinator(
        &self,
        id: TransactionalId,
        producer: ProducerIdAndEpoch,
        operation: CoordinatorOperation,
    ) -> Result<(), ApiError> {
        let results = self.call_coordinator_all(id, producer, vec![operation]);
        results.await.remove(0)
    }

    /// Returns a result for each of the independent `operations`. They share one mesh message.
    pub(super) async fn call_coordinator_all(
        &self,
        id: TransactionalId,
        producer: ProducerIdAndEpoch,
        operations: Vec<CoordinatorOperation>,
    ) -> Vec<Result<(), ApiError>> {
        let location = match self.transaction_coordinator(&id).await {
            Ok(location) => location,
            Err(rejection) => return vec![Err(rejection); operations.len()],
        };
        if location.broker == self.broker_id() {
            let commands = operations.into_iter().map(|it| it.command(producer));
            let results = self.transaction_at(location, id, commands.collect()).await;
            return results.into_iter().map(|it| it.map(drop)).collect();
        }
        let calls = operations.into_iter().map(async |operation| {
            let call = CoordinatorRequest {
                coordinator_log: location.partition,
                id: id.clone(),
                producer,
                operation,
            };
            let response = self
                .call_leader(location.route(), &[call.coordinator_log], &call)
                .await;
            let response =
                response.map_err(|error| unreachable_broker(location.route(), &error))?;
            response.map_err(ApiError::from)
        });
        join_all(calls).await
    }

    /// Calls the leader of `partitions`. Stops waiting once the metadata shows that it leads none
    /// of them.
    pub(crate) async fn call_leader<C: Call>(
        &self,
        to: RouteHint,
        partitions: &[TopicPartition],
        call: &C,
    ) -> Result<C::Answer, LinkError> {
        let is_replaced = |image: &MetadataImage| {
            let mut states = partitions.iter().map(|id| partition_image(*id, image));
            states.all(|state| state.is_some_and(|it| it.leader != Some(to.broker)))
        };
        let response = pin!(self.shard.call(to, call, self.call_timeout()));
        let replaced = pin!(self.wait_for_image(is_replaced));
        match select(response, replaced).await {
            Either::Left((response, _)) => response,
            Either::Right(_) => Err(LinkError::Closed(
                "the called broker is no longer the leader".to_owned(),
            )),
        }
    }

    pub(crate) fn call_timeout(&self) -> Duration {
        CALL_TIMEOUT + self.shard.peers.replication().disk_allowance()
    }

    /// Calls another broker, mapping transport failures to a retriable error.
    pub(super) async fn call_remote_broker<C: Call>(
        &self,
        to: RouteHint,
        call: &C,
    ) -> Result<C::Answer, ApiError> {
        let response = self.shard.call(to, call, self.call_timeout()).await;
        response.map_err(|error| unreachable_broker(to, &error))
    }
}

pub(crate) fn unreachable_broker(to: RouteHint, error: &LinkError) -> ApiError {
    unavailable(&format!("broker {} cannot be reached: {error}", to.broker))
}

/// Handles a call from another broker's shard.
pub(crate) async fn handle_call(router: Router, request: Request) -> Reply {
    let shard = &router.shard;
    match request.kind {
        CoordinatorRequest::KIND => {
            let handler = async |call: CoordinatorRequest| {
                let command = call.operation.command(call.producer);
                let response = shard.coordinate_transaction(call.coordinator_log, call.id, command);
                response.await.map(drop).map_err(RemoteError::from)
            };
            request.answer(handler).await
        }
        WriteMarkers::KIND => {
            let handler = async |call: WriteMarkers| {
                let marker_fencing = &shard.coordinators.transactions().marker_fencing;
                let _writing = marker_fencing.admit(
                    call.coordinator_log,
                    call.fencing_token,
                    &shard.image(),
                )?;
                let written = shard.write_markers(call.markers).await.into_iter();
                Ok(written.map(|it| it.map_err(RemoteError::from)).collect())
            };
            request.answer(handler).await
        }
        ListOpenTransactions::KIND => {
            let handler = async |call: ListOpenTransactions| {
                let mut listing = shard.list_transactions(ListFilter::Open).await;
                let ids = &mut listing.ids;
                ids.retain_mut(|it| std::mem::take(&mut it.partitions).contains(&call.partition));
                Open {
                    ids: listing.ids,
                    coordinator_logs: listing.coordinator_logs,
                }
            };
            request.answer(handler).await
        }
        _ => request.unknown(),
    }
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    #[track_caller]
    pub(crate) fn assert_kept<T: Serialize + DeserializeOwned>(sent: Value) {
        let read: T = corelog_peer::decode(&rmp_serde::to_vec(&sent).unwrap()).unwrap();
        let written: Value =
            corelog_peer::decode(&rmp_serde::to_vec_named(&read).unwrap()).unwrap();
        assert_eq!(written, sent);
    }

    /// A failure here means that brokers of different versions can no longer interoperate.
    #[test]
    fn calls_and_responses_keep_their_wire_names() {
        let partition = json!({"topic_id": [1, 2], "partition": 3});
        let producer = json!({"id": 4, "epoch": 5});
        for operation in [
            json!({"Enlist": [partition]}),
            json!({"Verify": partition}),
            json!("Abort"),
        ] {
            let call =
                json!({"ledger": partition, "id": "a", "producer": producer, "wish": operation});
            assert_kept::<CoordinatorRequest>(call);
        }
        let marker =
            json!({"producer": producer, "epoch_after": 6, "outcome": 1, "coordinator_epoch": 7});
        assert_kept::<Marker>(json!({
            "producer": producer, "epoch_after": 6, "outcome": 1,
            "coordinator_epoch": 7, "leader_epoch": 8
        }));
        let fencing_token = json!({"epoch": 7, "number": 8});
        assert_kept::<WriteMarkers>(
            json!({"ledger": partition, "round": fencing_token, "markers": [[partition, marker]]}),
        );
        let rejected = json!({"Err": {"code": 6, "message": "words"}});
        assert_kept::<<WriteMarkers as Call>::Answer>(json!({"Ok": [{"Ok": null}, rejected]}));
        assert_kept::<ListOpenTransactions>(json!({"partition": partition}));
        let open = json!({
            "transactional_id": "a", "producer": producer, "state": 1,
            "timeout_ms": 9, "started_ms": 10, "partitions": []
        });
        assert_kept::<Open>(json!({"ids": [open], "ledgers": [partition]}));
    }
}
