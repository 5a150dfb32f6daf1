//! Dispatches native requests to their handlers and queues the responses.

use std::future::Future;
use std::rc::Rc;

use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    ApiVersionsRequest, ConsumerGroupHeartbeatRequest, MetadataRequest,
};
use corelog_protocol::native::{ApiKey, DecodeError, Message};
use corelog_security::Operation;
use corelog_shard::UnprovenLeaderships;
use corelog_types::ApiError;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use super::admin::{AdminRequest, Handling};
use super::connection::Connection;
use super::fetch::{self, BegunFetch};
use super::outbox::{Outgoing, Reply};
use super::receiver::Request;
use super::reply_order::ResponseSequence;
use super::{
    api_versions, groups, init_producer_id, list_offsets, metadata, mirror_append, produce, share,
    subscribe, transactions,
};
use crate::close::CloseReason;
use crate::flow::InFlight;
use crate::server::ProtocolConnection;

/// The result of handling a request.
pub(super) enum Response {
    Reply(Reply),
    /// A response that must keep per-partition order.
    Ordered(Order, ResponseSequence, Reply),
    /// The response to a coordinator lookup, which on an outdated broker may end the connection.
    /// For metadata, native clients change brokers by themselves.
    Lookup(Reply),
    /// The request has no reply.
    Nothing,
    /// Produce with acks=0 that failed.
    Close(CloseReason),
}

/// Which `ReplyOrder` a ticket belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Produce,
    Fetch,
}

/// A completed request.
pub(super) struct Completion {
    pub(super) api: u16,
    pub(super) correlation_id: u32,
    pub(super) in_flight: InFlight,
    pub(super) response: Response,
}

impl Completion {
    /// Queues the reply, and those that it held back.
    pub(super) fn enqueue_reply(self, connection: &Connection) {
        let outgoing = |reply| {
            let frame = (self.api, self.correlation_id);
            Outgoing::new(frame, reply, Some(self.in_flight))
        };
        match self.response {
            Response::Reply(reply) => connection.outbox.push(outgoing(reply)),
            Response::Ordered(order, response_sequence, reply) => {
                let order = match order {
                    Order::Produce => &connection.produce_order,
                    Order::Fetch => &connection.fetch_order,
                };
                order
                    .borrow_mut()
                    .complete(response_sequence, outgoing(reply), |reply| {
                        connection.outbox.push(reply)
                    });
            }
            Response::Lookup(reply) => {
                connection.outbox.push(outgoing(reply));
                let is_outdated = connection.server.router.is_outdated();
                // Never at once, because the connection carries other requests concurrently.
                if connection.outdated_lookups.is_last(is_outdated, false) {
                    connection.close(CloseReason::OutdatedMetadata);
                }
            }
            Response::Nothing => {}
            Response::Close(close) => connection.close(close),
        }
    }
}

impl Request {
    fn complete(self, response: Response) -> Completion {
        Completion {
            api: self.header.api,
            correlation_id: self.header.correlation_id,
            in_flight: self.in_flight,
            response,
        }
    }
}

/// What is left to do for a request.
pub(super) enum Started {
    /// Its response is queued, or will be when its partitions have answered.
    Queued,
    Fetch(BegunFetch),
    Running(LocalBoxFuture<'static, Completion>),
}

/// Starts a request. Steps that depend on arrival order, such as queueing on a partition, happen
/// before this returns.
pub(super) fn start(connection: &Rc<Connection>, mut request: Request) -> Started {
    let (api, id) = (request.header.api, request.header.correlation_id);
    match request.header.api_key() {
        Some(ApiKey::Produce) => {
            let frame = produce::ProduceFrame {
                correlation_id: id,
                metadata: &request.metadata,
                payload: &request.payload,
                shared_payload: Some(&request.payload),
                partition_batches: request.partition_batches,
                arrived_at: request.arrived_at,
            };
            return produce::start(connection, frame, request.charge, request.in_flight);
        }
        Some(ApiKey::Fetch) if request.payload.is_empty() => {
            return fetch::begin(connection, id, &request.metadata, request.in_flight);
        }
        _ => {}
    }
    match begin(connection, &mut request) {
        Ok(Dispatched::InProgress(work)) => {
            // The future keeps its own slices of the bytes that it needs.
            request.metadata.clear();
            request.payload.clear();
            Started::Running(Box::pin(work.map(move |it| request.complete(it))))
        }
        Ok(Dispatched::Done(response)) => {
            request.complete(response).enqueue_reply(connection);
            Started::Queued
        }
        Err(rejection) => rejected(connection, (api, id), request.in_flight, rejection),
    }
}

/// Queues the error frame for a request that fails as a whole.
#[cold]
pub(super) fn rejected(
    connection: &Connection,
    frame: (u16, u32),
    in_flight: InFlight,
    rejection: ApiError,
) -> Started {
    connection.access.record_error(rejection.code);
    let error = Outgoing::new(frame, Reply::error(rejection), Some(in_flight));
    connection.outbox.push(error);
    Started::Queued
}

enum Dispatched {
    Done(Response),
    InProgress(LocalBoxFuture<'static, Response>),
}

/// Dispatches all but produces and fetches by API key.
fn begin(connection: &Rc<Connection>, request: &mut Request) -> Result<Dispatched, ApiError> {
    let Some(api) = request.header.api_key() else {
        return Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            format!(
                "there is no API {}; ApiVersions lists those that there are",
                request.header.api
            ),
        ));
    };
    if api == ApiKey::MirrorAppend {
        return mirror_append::begin(connection, request).map(Dispatched::InProgress);
    }
    // Only appends retain the received bytes.
    request.charge = None;
    if !request.payload.is_empty() {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!(
                "{api} must have no payload, but has {} bytes",
                request.payload.len()
            ),
        ));
    }
    let server = &connection.server;
    let access = Rc::clone(&connection.access);
    let boxed: LocalBoxFuture<'static, Response> = match api {
        ApiKey::Produce | ApiKey::Fetch => unreachable!("dispatched by `start`"),
        ApiKey::Subscribe => {
            return subscribe::subscribe(connection, request).map(Dispatched::Done);
        }
        ApiKey::SubscribeCredit => {
            return subscribe::credit(connection, request).map(Dispatched::Done);
        }
        ApiKey::Unsubscribe => {
            return subscribe::unsubscribe(connection, request).map(Dispatched::Done);
        }
        ApiKey::ApiVersions => {
            decode::<ApiVersionsRequest>(request)?;
            return Ok(Dispatched::Done(Response::Reply(Reply::ApiVersions(
                api_versions::handle(),
            ))));
        }
        ApiKey::Metadata => {
            let asked: MetadataRequest = decode(request)?;
            if !metadata::names_unknown_topic(&access, asked.topics.as_deref())
                && !server.router.is_outdated()
            {
                let unproven = UnprovenLeaderships::default();
                let metadata =
                    metadata::handle(&access, &connection.local_address, asked, &unproven);
                return Ok(Dispatched::Done(Response::Reply(Reply::Metadata(
                    Box::new(metadata),
                ))));
            }
            let local_address = connection.local_address.clone();
            let response = metadata::respond_after_catching_up(access, local_address, asked);
            reply(response, |it| Reply::Metadata(Box::new(it)))
        }
        ApiKey::ListOffsets => {
            let response = list_offsets::handle(Rc::clone(server), access, decode(request)?);
            reply(response, Reply::ListOffsets)
        }
        ApiKey::InitProducerId => {
            let response = init_producer_id::handle(Rc::clone(server), access, decode(request)?);
            reply(response, Reply::InitProducerId)
        }
        ApiKey::ConsumerGroupHeartbeat => {
            let sender = connection.group_member();
            let heartbeat: ConsumerGroupHeartbeatRequest = decode(request)?;
            // A closing connection does not wait for a long-polling heartbeat.
            let read_guard = (heartbeat.wait_ms > 0).then(|| connection.flow.read_in_flight());
            let response = groups::heartbeat(access, sender, heartbeat);
            let response = response.inspect(move |_| drop(read_guard));
            reply(response, |it| Reply::ConsumerGroupHeartbeat(Box::new(it)))
        }
        ApiKey::ShareGroupHeartbeat => {
            let response = share::heartbeat(Rc::clone(connection), decode(request)?);
            reply(response, |it| Reply::Admin(Box::new(it)))
        }
        ApiKey::ShareFetch => share::begin_fetch(connection, request)?,
        ApiKey::OffsetCommit => {
            let response = groups::commit(Rc::clone(server), access, decode(request)?);
            reply(response, Reply::OffsetCommit)
        }
        ApiKey::MirrorOffsetCommit => {
            let asked = decode(request)?;
            access.check_cluster(Operation::Alter)?;
            let response = groups::commit_copies(Rc::clone(server), access, asked);
            reply(response, |it| Reply::Admin(Box::new(it)))
        }
        ApiKey::OffsetFetch => {
            let response = groups::fetch(Rc::clone(server), access, decode(request)?);
            reply(response, Reply::OffsetFetch)
        }
        ApiKey::FindCoordinator => {
            let response = groups::find_coordinators(Rc::clone(server), access, decode(request)?);
            let reply = response.map(Reply::FindCoordinator);
            reply.map(Response::Lookup).boxed_local()
        }
        ApiKey::FindTransactionCoordinator => {
            let response =
                transactions::find_coordinators(Rc::clone(server), access, decode(request)?);
            let reply = response.map(Reply::FindTransactionCoordinator);
            reply.map(Response::Lookup).boxed_local()
        }
        ApiKey::InitTransactions => {
            let response = transactions::init(access, connection.accepted_at, decode(request)?);
            reply(response, Reply::InitTransactions)
        }
        ApiKey::EndTransaction => {
            let response = transactions::end(access, connection.accepted_at, decode(request)?);
            reply(response, Reply::EndTransaction)
        }
        ApiKey::TransactionOffsetCommit => {
            let response = groups::commit_in_transaction(
                Rc::clone(server),
                access,
                connection.accepted_at,
                decode(request)?,
            );
            reply(response, Reply::TransactionOffsetCommit)
        }
        ApiKey::StableOffsetFetch => {
            let response = groups::fetch_stable(Rc::clone(server), access, decode(request)?);
            reply(response, Reply::StableOffsetFetch)
        }
        ApiKey::Hello => {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "the Hello handshake may be sent only once, as the first frame of a connection",
            ));
        }
        ApiKey::Goodbye => {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "only the broker sends Goodbye; a client closes its connection",
            ));
        }
        _ => return pass_to_admin(connection, api, request),
    };
    Ok(Dispatched::InProgress(boxed))
}

/// Wraps a handler that always returns its API's response.
fn reply<T: 'static>(
    response: impl Future<Output = T> + 'static,
    reply: fn(T) -> Reply,
) -> LocalBoxFuture<'static, Response> {
    response
        .map(move |response| Response::Reply(reply(response)))
        .boxed_local()
}

fn pass_to_admin(
    connection: &Rc<Connection>,
    api: ApiKey,
    request: &Request,
) -> Result<Dispatched, ApiError> {
    let access = Rc::clone(&connection.access);
    let handling = connection.server.shared.admin.handle_native(AdminRequest {
        api,
        connection: Rc::<Connection>::clone(connection),
        arrived_at: request.arrived_at,
        metadata: &request.metadata,
    })?;
    Ok(match handling {
        Handling::Done(response) => Dispatched::Done(Response::Reply(Reply::Admin(response))),
        Handling::InProgress(response) => Dispatched::InProgress(Box::pin(async move {
            let response = response
                .await
                .inspect_err(|it| access.record_error(it.code));
            Response::Reply(response.map_or_else(Reply::error, Reply::Admin))
        })),
    })
}

/// Reads a request's table.
pub(super) fn decode<M: Message>(request: &Request) -> Result<M, ApiError> {
    M::decode(&request.metadata).map_err(reject)
}

/// The error for a malformed request.
pub(super) fn reject(error: DecodeError) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, error.to_string())
}
