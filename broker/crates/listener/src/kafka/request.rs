//! Dispatches Kafka requests to their handlers.

use std::rc::Rc;

use bytes::Bytes;
use corelog_protocol::kafka::KafkaApi;
use corelog_replica::partition::Batches;
use corelog_runtime::Instant;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use super::connection::Connection;
use super::context::{RequestContext, RequestHead, Response};
use super::fetch::{self, BegunFetch};
use super::responses::{Answered, Running};
use super::{
    api_versions, groups, list_offsets, metadata, offset_for_leader_epoch, produce, share,
    transactions,
};
use crate::close::CloseReason;
use crate::flow::InFlight;
use crate::receive_budget::ReceiveCharge;

/// A request after its header.
pub(super) struct Body<'a> {
    pub(super) bytes: &'a [u8],
    /// The request that `bytes` end. `None` if they lie in the receive buffer.
    pub(super) request: Option<&'a Bytes>,
    /// See [`Frame::partition_batches`](super::large_produce::Frame::partition_batches).
    pub(super) partition_batches: Vec<Batches>,
}

pub(super) enum Started {
    Answered(Answered),
    Fetch(BegunFetch),
    Running(LocalBoxFuture<'static, Answered>),
}

/// What a request holds once it may run.
pub(super) struct Admitted {
    pub(super) charge: ReceiveCharge,
    pub(super) in_flight: InFlight,
    /// Where a produce's timeout starts.
    pub(super) arrived_at: Instant,
}

/// Starts a request. A produce is submitted to its partitions before this returns.
#[inline]
pub(super) fn start(
    connection: &Rc<Connection>,
    head: &RequestHead,
    body: Body<'_>,
    Admitted {
        charge,
        in_flight,
        arrived_at,
    }: Admitted,
    running: &Running<'_, impl Future<Output = Answered>>,
) {
    if head.api == KafkaApi::Produce {
        let response = produce::start(connection, head.reply_to, body, charge, arrived_at);
        return connection.responses.add(
            head.api,
            Answered {
                response,
                in_flight,
            },
        );
    }
    let context = RequestContext::new(connection, head, charge);
    running.add(head.api, begin(context, body, in_flight));
}

#[inline]
fn begin(mut context: RequestContext, body: Body<'_>, in_flight: InFlight) -> Started {
    match context.api {
        KafkaApi::Fetch => fetch::begin(context, body.bytes, in_flight),
        _ => {
            context.body = match body.request {
                Some(request) => request.slice_ref(body.bytes),
                None => Bytes::copy_from_slice(body.bytes),
            };
            Started::Running(run(context, in_flight))
        }
    }
}

fn run(context: RequestContext, in_flight: InFlight) -> LocalBoxFuture<'static, Answered> {
    async move { answered(execute(context).await, in_flight) }.boxed_local()
}

pub(super) fn answered(response: Result<Response, CloseReason>, in_flight: InFlight) -> Answered {
    Answered {
        response: response.unwrap_or_else(Response::close),
        in_flight,
    }
}

async fn execute(context: RequestContext) -> Result<Response, CloseReason> {
    match context.api {
        KafkaApi::ApiVersions => api_versions::handle(&context),
        KafkaApi::Metadata => metadata::handle(&context).await,
        KafkaApi::ListOffsets => list_offsets::handle(&context).await,
        KafkaApi::OffsetForLeaderEpoch => offset_for_leader_epoch::handle(&context).await,
        KafkaApi::InitProducerId => transactions::init_producer_id(&context).await,
        KafkaApi::AddPartitionsToTxn => transactions::add_partitions(&context).await,
        KafkaApi::AddOffsetsToTxn => transactions::add_offsets(&context).await,
        KafkaApi::TxnOffsetCommit => transactions::commit_offsets(&context).await,
        KafkaApi::EndTxn => transactions::end(&context).await,
        KafkaApi::FindCoordinator => groups::find_coordinator(&context).await,
        KafkaApi::JoinGroup => groups::join(context).await,
        KafkaApi::SyncGroup => groups::sync(context).await,
        KafkaApi::Heartbeat => groups::heartbeat(&context).await,
        KafkaApi::LeaveGroup => groups::leave(&context).await,
        KafkaApi::OffsetCommit => groups::commit(&context).await,
        KafkaApi::OffsetFetch => groups::fetch(&context).await,
        KafkaApi::ConsumerGroupHeartbeat => groups::consumer_heartbeat(&context).await,
        KafkaApi::ShareGroupHeartbeat => Box::pin(share::heartbeat(&context)).await,
        KafkaApi::ShareFetch | KafkaApi::ShareAcknowledge => {
            Box::pin(share::fetch_or_acknowledge(context)).await
        }
        KafkaApi::SaslHandshake | KafkaApi::SaslAuthenticate => {
            unreachable!("handled by the connection")
        }
        KafkaApi::Produce | KafkaApi::Fetch => unreachable!("dispatched by `start`"),
        _ => context.server().shared.admin.handle_kafka(&context).await,
    }
}
