//! Dispatches native requests to their handlers and queues the responses.

use std::future::Future;
use std::rc::Rc;

use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    ApiVersionsRequest, ConsumerGroupHeartbeatRequest, DescribeClusterRequest, ListGroupsRequest,
    MetadataRequest,
};
use corelog_protocol::native::{ApiKey, DecodeError, Message};
use corelog_types::ApiError;
use futures_util::FutureExt;
use futures_util::future::{Either, LocalBoxFuture};

use super::connection::Connection;
use super::outbox::{Outgoing, Reply};
use super::receiver::Request;
use super::reply_order::Ticket;
use super::server::Server;
use super::{
    alter_topic_configs, api_versions, cluster, create_partitions, create_topics, delete_records,
    delete_topics, describe_configs, describe_replicas, describe_topics, fetch, groups,
    init_producer_id, list_offsets, metadata, produce, reassignments, subscribe, transactions,
};
use crate::close::Close;
use crate::flow::InFlight;
use crate::server::ProtocolConnection;

/// The result of handling a request.
pub(super) enum Response {
    Reply(Reply),
    /// A response that must keep per-partition order.
    Ordered(Order, Ticket, Reply),
    /// The request has no reply.
    Nothing,
    /// Produce with acks=0 that failed.
    Close(Close),
}

/// Which `ReplyOrder` a ticket belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Produce,
    Fetch,
}

/// A completed request.
pub(super) struct Completion {
    api: u16,
    correlation_id: u32,
    in_flight: InFlight,
    answer: Response,
}

impl Completion {
    /// Queues the reply, and those that it held back.
    pub(super) fn settle(self, connection: &Connection) {
        let outgoing = |reply| {
            let frame = (self.api, self.correlation_id);
            let outgoing = Outgoing::new(frame, reply, Some(self.in_flight));
            connection.note_held(&outgoing);
            outgoing
        };
        match self.answer {
            Response::Reply(reply) => connection.outbox.push(outgoing(reply)),
            Response::Ordered(order, ticket, reply) => {
                let order = match order {
                    Order::Produce => &connection.produce_order,
                    Order::Fetch => &connection.fetch_order,
                };
                order
                    .borrow_mut()
                    .complete(ticket, outgoing(reply), |reply| {
                        connection.outbox.push(reply)
                    });
            }
            Response::Nothing => {}
            Response::Close(close) => connection.close(close),
        }
    }
}

impl Request {
    fn complete(self, answer: Response) -> Completion {
        Completion {
            api: self.header.api,
            correlation_id: self.header.correlation_id,
            in_flight: self.in_flight,
            answer,
        }
    }
}

/// Starts a request. Steps that depend on arrival order, such as queueing on a partition, happen
/// before this returns; the future does the rest. `None` if the request is complete and any
/// response is queued.
pub(super) fn start(
    connection: &Rc<Connection>,
    mut request: Request,
) -> Option<impl Future<Output = Completion> + use<>> {
    let answer = match begin(connection, &mut request) {
        Ok(Begun::InProgress(work)) => {
            // The future keeps its own slices of the bytes that it needs.
            request.metadata.clear();
            request.payload.clear();
            return Some(work.map(move |answer| request.complete(answer)));
        }
        Ok(Begun::Done(answer)) => answer,
        Err(rejection) => {
            connection.server.note_error(rejection.code);
            Response::Reply(Reply::error(rejection))
        }
    };
    request.complete(answer).settle(connection);
    connection.flow.sender.wake();
    None
}

enum Begun<F> {
    Done(Response),
    InProgress(F),
}

/// Dispatches by API key. All futures except the produce's are boxed, so that they do not enlarge
/// it.
fn begin(
    connection: &Rc<Connection>,
    request: &mut Request,
) -> Result<Begun<impl Future<Output = Response> + use<>>, ApiError> {
    let Some(api) = request.header.api_key() else {
        return Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            format!(
                "there is no API {}; ApiVersions lists those that there are",
                request.header.api
            ),
        ));
    };
    if api != ApiKey::Produce {
        // Only a produce retains the received bytes.
        request.charge = None;
        if !request.payload.is_empty() {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!(
                    "{api} has no payload, found {} bytes",
                    request.payload.len()
                ),
            ));
        }
    }
    let server = &connection.server;
    let router = server.router.clone();
    let boxed: LocalBoxFuture<'static, Response> = match api {
        ApiKey::Produce => {
            let work = produce::start(connection, request)?;
            return Ok(Begun::InProgress(Either::Left(work)));
        }
        ApiKey::Fetch => fetch::start(connection, request)?.boxed_local(),
        ApiKey::Subscribe => return subscribe::subscribe(connection, request).map(Begun::Done),
        ApiKey::SubscribeCredit => return subscribe::credit(connection, request).map(Begun::Done),
        ApiKey::Unsubscribe => return subscribe::unsubscribe(connection, request).map(Begun::Done),
        ApiKey::ApiVersions => {
            decode::<ApiVersionsRequest>(request)?;
            return Ok(Begun::Done(Response::Reply(Reply::ApiVersions(
                api_versions::answer(),
            ))));
        }
        ApiKey::Metadata => {
            let asked: MetadataRequest = decode(request)?;
            if !metadata::names_unknown_topic(&router, asked.topics.as_deref()) {
                let metadata = metadata::answer(&router, &connection.local_address, asked);
                return Ok(Begun::Done(Response::Reply(Reply::Metadata(metadata))));
            }
            let local_address = connection.local_address.clone();
            let answer = metadata::respond_after_catching_up(router, local_address, asked);
            reply(answer, Reply::Metadata)
        }
        ApiKey::ListOffsets => {
            let answer = list_offsets::answer(Rc::clone(server), decode(request)?);
            reply(answer, Reply::ListOffsets)
        }
        ApiKey::DeleteRecords => {
            let answer = delete_records::answer(Rc::clone(server), decode(request)?);
            reply(answer, Reply::DeleteRecords)
        }
        ApiKey::InitProducerId => {
            let answer = init_producer_id::answer(Rc::clone(server), decode(request)?);
            reply(answer, Reply::InitProducerId)
        }
        ApiKey::DescribeTopics => {
            let answer = describe_topics::answer(router, decode(request)?);
            reply(answer, Reply::DescribeTopics)
        }
        ApiKey::CreateTopics => {
            let answer = create_topics::answer(router, decode(request)?);
            change(server, answer, Reply::CreateTopics)
        }
        ApiKey::DeleteTopics => {
            let answer = delete_topics::answer(router, decode(request)?);
            change(server, answer, Reply::DeleteTopics)
        }
        ApiKey::AlterTopicConfigs => {
            let answer = alter_topic_configs::answer(router, decode(request)?);
            change(server, answer, Reply::AlterTopicConfigs)
        }
        ApiKey::ConsumerGroupHeartbeat => {
            let sender = connection.group_member();
            let heartbeat: ConsumerGroupHeartbeatRequest = decode(request)?;
            // A closing connection does not wait for a long-polling heartbeat.
            let under_way = (heartbeat.wait_ms > 0).then(|| connection.flow.read_in_flight());
            let answer = groups::heartbeat(Rc::clone(server), sender, heartbeat);
            let answer = answer.inspect(move |_| drop(under_way));
            reply(answer, Reply::ConsumerGroupHeartbeat)
        }
        ApiKey::OffsetCommit => {
            let answer = groups::commit(Rc::clone(server), decode(request)?);
            reply(answer, Reply::OffsetCommit)
        }
        ApiKey::OffsetFetch => {
            let answer = groups::fetch(Rc::clone(server), decode(request)?);
            reply(answer, Reply::OffsetFetch)
        }
        ApiKey::OffsetDelete => {
            let answer = groups::delete_offsets(Rc::clone(server), decode(request)?);
            reply(answer, Reply::OffsetDelete)
        }
        ApiKey::FindCoordinator => {
            let answer = groups::find_coordinators(Rc::clone(server), decode(request)?);
            reply(answer, Reply::FindCoordinator)
        }
        ApiKey::ListGroups => {
            decode::<ListGroupsRequest>(request)?;
            reply(groups::list(Rc::clone(server)), Reply::ListGroups)
        }
        ApiKey::DescribeGroups => {
            let answer = groups::describe(Rc::clone(server), decode(request)?);
            reply(answer, Reply::DescribeGroups)
        }
        ApiKey::DeleteGroups => {
            let answer = groups::delete(Rc::clone(server), decode(request)?);
            reply(answer, Reply::DeleteGroups)
        }
        ApiKey::CreatePartitions => {
            let answer = create_partitions::answer(router, decode(request)?);
            change(server, answer, Reply::CreatePartitions)
        }
        ApiKey::DescribeConfigs => {
            let described = describe_configs::answer(&router, &server.config, decode(request)?)?;
            return Ok(Begun::Done(Response::Reply(Reply::DescribeConfigs(
                described,
            ))));
        }
        ApiKey::FindTransactionCoordinator => {
            let answer = transactions::find_coordinators(Rc::clone(server), decode(request)?);
            reply(answer, Reply::FindTransactionCoordinator)
        }
        ApiKey::InitTransactions => {
            let answer =
                transactions::init(Rc::clone(server), connection.accepted, decode(request)?);
            reply(answer, Reply::InitTransactions)
        }
        ApiKey::EndTransaction => {
            let answer =
                transactions::end(Rc::clone(server), connection.accepted, decode(request)?);
            reply(answer, Reply::EndTransaction)
        }
        ApiKey::TransactionOffsetCommit => {
            let answer = groups::commit_in_transaction(
                Rc::clone(server),
                connection.accepted,
                decode(request)?,
            );
            reply(answer, Reply::TransactionOffsetCommit)
        }
        ApiKey::StableOffsetFetch => {
            let answer = groups::fetch_stable(Rc::clone(server), decode(request)?);
            reply(answer, Reply::StableOffsetFetch)
        }
        ApiKey::ListTransactions => {
            let answer = transactions::list(Rc::clone(server), decode(request)?);
            reply(answer, Reply::ListTransactions)
        }
        ApiKey::DescribeTransactions => {
            let answer = transactions::describe(Rc::clone(server), decode(request)?);
            reply(answer, Reply::DescribeTransactions)
        }
        ApiKey::DescribeProducers => {
            let answer = transactions::describe_producers(Rc::clone(server), decode(request)?);
            reply(answer, Reply::DescribeProducers)
        }
        ApiKey::AbortTransaction => {
            let answer = transactions::abort(Rc::clone(server), decode(request)?);
            reply(answer, Reply::AbortTransaction)
        }
        ApiKey::DescribeCluster => {
            decode::<DescribeClusterRequest>(request)?;
            let answer = cluster::describe(router, connection.local_address.clone());
            change(server, answer, Reply::DescribeCluster)
        }
        ApiKey::ChangeVoter => {
            let answer = cluster::change_voter(router, decode(request)?);
            change(server, answer, Reply::ChangeVoter)
        }
        ApiKey::RemoveBroker => {
            let answer = cluster::remove_broker(router, decode(request)?);
            change(server, answer, Reply::RemoveBroker)
        }
        ApiKey::DescribeReplicas => {
            let answer = describe_replicas::answer(router, decode(request)?);
            reply(answer, Reply::DescribeReplicas)
        }
        ApiKey::ElectLeaders => {
            let answer = reassignments::elect_leaders(router, decode(request)?);
            change(server, answer, Reply::ElectLeaders)
        }
        ApiKey::Reassign => {
            let answer = reassignments::reassign(router, decode(request)?);
            change(server, answer, Reply::Reassign)
        }
        ApiKey::DrainBroker => {
            let answer = reassignments::drain(router, decode(request)?);
            change(server, answer, Reply::DrainBroker)
        }
        ApiKey::FinalizeUpgrade => {
            let answer = cluster::finalize_upgrade(router, decode(request)?);
            change(server, answer, Reply::FinalizeUpgrade)
        }
        ApiKey::AlterBrokerConfigs => {
            let answer = cluster::alter_broker_configs(router, decode(request)?);
            change(server, answer, Reply::AlterBrokerConfigs)
        }
        ApiKey::Hello => {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "Hello is the first frame of a connection and comes once",
            ));
        }
        ApiKey::Goodbye => {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "only the broker sends Goodbye; a client closes its connection",
            ));
        }
        // The test `every_api_has_a_handler` fails if an API ends here.
        _ => {
            return Err(ApiError::new(
                ErrorCode::UnsupportedVersion,
                format!("this broker does not serve {api}"),
            ));
        }
    };
    Ok(Begun::InProgress(Either::Right(boxed)))
}

/// Wraps a handler that always returns its API's response.
fn reply<T: 'static>(
    answer: impl Future<Output = T> + 'static,
    reply: fn(T) -> Reply,
) -> LocalBoxFuture<'static, Response> {
    answer
        .map(move |response| Response::Reply(reply(response)))
        .boxed_local()
}

/// Wraps a controller request, which may fail as a whole with an error frame.
fn change<T: 'static>(
    server: &Rc<Server>,
    answer: impl Future<Output = Result<T, ApiError>> + 'static,
    reply: fn(T) -> Reply,
) -> LocalBoxFuture<'static, Response> {
    let server = Rc::clone(server);
    let answer = async move {
        Response::Reply(match answer.await {
            Ok(response) => reply(response),
            Err(rejection) => {
                server.note_error(rejection.code);
                Reply::error(rejection)
            }
        })
    };
    answer.boxed_local()
}

/// Reads a request's table.
pub(super) fn decode<M: Message>(request: &Request) -> Result<M, ApiError> {
    M::decode(&request.metadata).map_err(reject)
}

/// The error for a malformed request.
pub(super) fn reject(error: DecodeError) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, error.to_string())
}
