//! Broker discovery, requests and retries for all simulated clients.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_protocol::ErrorCode;
use corelog_protocol::native::{
    EncodeMessage, FindCoordinatorRequest, FindCoordinatorResponse,
    FindTransactionCoordinatorRequest, FindTransactionCoordinatorResponse, Message,
    MetadataRequest, MetadataResponse, TopicMetadata,
};
use corelog_runtime::timeout;
use futures_util::future::LocalBoxFuture;

use super::super::cluster::Cluster;
use super::super::model::{PartitionId, ProcessRun};
use super::super::plan::{Node, id_of, node_of, rack_of};
use super::super::random::{any, pause};
use super::connection::{ClientConnection, Request};

/// How long past the request timeout a client waits before it drops the connection.
const GRACE_MS: u32 = 100;
/// The default request timeout.
pub(super) const TIMEOUT_MS: u32 = 500;
pub(crate) const UNLIMITED_TRIES: u32 = u32::MAX;

/// The destination of a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Any,
    /// This node, whatever its role.
    Node(Node),
    Leader(PartitionId),
    Group(&'static str),
    Transaction(&'static str),
}

pub(super) struct Response<A> {
    pub(super) message: A,
    pub(super) payload: Bytes,
    pub(super) by: ProcessRun,
}

/// A client's idle connections.
pub(crate) type ConnectionPool = RefCell<BTreeMap<Node, (ClientConnection, ProcessRun)>>;

pub(crate) struct Client {
    pub(super) cluster: Rc<Cluster>,
    /// The timeout of its produce requests.
    pub(crate) timeout_ms: u32,
    /// A request without a response by its deadline is a fault.
    pub(crate) requires_responses: bool,
    /// See [`Client::persistent`].
    pub(super) is_persistent: bool,
    /// Where a persistent client looks up leaders and coordinators.
    known_broker: Option<Node>,
    /// Claim the rack of whichever broker it connects to, so that followers serve its fetches.
    is_in_every_rack: bool,
    idle_connections: Rc<ConnectionPool>,
    /// Cached metadata, which may be stale.
    topics: Option<Vec<TopicMetadata>>,
    coordinators: BTreeMap<Target, Node>,
}

impl Client {
    pub(crate) fn new(cluster: &Rc<Cluster>) -> Self {
        let idle_connections = Rc::default();
        cluster
            .idle_connections
            .borrow_mut()
            .push(Rc::downgrade(&idle_connections));
        Self {
            cluster: Rc::clone(cluster),
            timeout_ms: TIMEOUT_MS,
            requires_responses: false,
            is_persistent: false,
            known_broker: None,
            is_in_every_rack: false,
            idle_connections,
            topics: None,
            coordinators: BTreeMap::new(),
        }
    }

    /// Like Kafka's clients, it looks up leaders and coordinators at the broker that last responded,
    /// until that names none; then it tries each in turn. Its transactions retry without limit, and
    /// accept no fatal error.
    pub(crate) fn persistent(cluster: &Rc<Cluster>, timeout_ms: u32) -> Self {
        Self {
            is_persistent: true,
            known_broker: any(cluster.brokers()),
            timeout_ms,
            ..Self::new(cluster)
        }
    }

    /// How often to send a request that other clients give up after `usual` tries.
    pub(super) fn tries(&self, usual: u32) -> u32 {
        if self.is_persistent {
            UNLIMITED_TRIES
        } else {
            usual
        }
    }

    pub(crate) fn in_every_rack(cluster: &Rc<Cluster>) -> Self {
        Self {
            is_in_every_rack: true,
            ..Self::new(cluster)
        }
    }

    /// Sends a request up to `tries` times, retrying transient errors. `None` means that the
    /// outcome is unknown: the request may have taken effect, or may do so later.
    pub(super) async fn call<A: Message>(
        &mut self,
        tries: u32,
        (target, request, payload): (Target, &impl EncodeMessage, &[u8]),
        error_of: impl Fn(&A) -> ErrorCode,
    ) -> Option<Response<A>> {
        let mut decoded: Option<A> = None;
        let mut decode = |encoded: &[u8]| {
            let message = A::decode(encoded).unwrap();
            let error = error_of(&message);
            decoded = Some(message);
            error
        };
        let response = self
            .retry(tries, target, request, payload, &mut decode)
            .await?;
        Some(Response {
            message: decoded?,
            payload: response.payload,
            by: response.by,
        })
    }

    /// Boxed and not generic, so that it is compiled once for all callers.
    fn retry<'a>(
        &'a mut self,
        tries: u32,
        target: Target,
        request: &'a dyn Request,
        payload: &'a [u8],
        error_of: &'a mut dyn FnMut(&[u8]) -> ErrorCode,
    ) -> LocalBoxFuture<'a, Option<Response<Bytes>>> {
        Box::pin(async move {
            let mut turn = self.known_broker;
            let mut has_timed_out = false;
            for tried in 0..tries {
                let found = self.find(target).await;
                if let Some(node) = found
                    && let Some(response) = self.call_node(node, request, payload).await
                {
                    self.known_broker = self.known_broker.and(found);
                    let error = error_of(&response.message);
                    if has_timed_out && error == ErrorCode::None && !payload.is_empty() {
                        self.cluster
                            .model()
                            .count("acknowledgements after a timeout");
                    }
                    if !is_transient(error) {
                        return Some(response);
                    }
                    has_timed_out |= error == ErrorCode::RequestTimedOut;
                } else if self.is_persistent {
                    self.coordinators.retain(|_, node| Some(*node) != found);
                    if found.is_none() || found == self.known_broker {
                        let next =
                            |known: Node| self.cluster.brokers().min_by_key(|it| *it <= known);
                        turn = turn.and_then(next);
                        self.known_broker = turn;
                    }
                }
                self.coordinators.remove(&target);
                self.forget_topics();
                let backs_off = self.is_persistent && tried > 4;
                pause(if backs_off { 200..600 } else { 10..150 }).await;
            }
            None
        })
    }

    /// Sends a request once. The response's message is still encoded.
    async fn call_node(
        &mut self,
        node: Node,
        request: &dyn Request,
        payload: &[u8],
    ) -> Option<Response<Bytes>> {
        if self.requires_responses {
            return self.call_by_deadline(node, request, payload).await;
        }
        let exchange = timeout(self.response_timeout(), async {
            let (mut connection, by) = self.take_connection(node).await?;
            let (message, payload) = connection.call(request, payload).await?;
            self.idle_connections
                .borrow_mut()
                .insert(node, (connection, by));
            Some(Response {
                message,
                payload,
                by,
            })
        });
        exchange.await.ok()?
    }

    /// As in Kafka, a produce's timeout runs from when the broker has read it, which back-pressure
    /// may delay. A small request must be read at once.
    async fn call_by_deadline(
        &mut self,
        node: Node,
        request: &dyn Request,
        payload: &[u8],
    ) -> Option<Response<Bytes>> {
        let allowed = self.response_timeout();
        let Ok(connected) = timeout(allowed, self.take_connection(node)).await else {
            return self.miss_deadline(node);
        };
        let (mut connection, by) = connected?;
        connection.send(request, payload).await?;
        let (_, message, payload) = loop {
            let is_due = payload.len() < 1_000 || connection.is_read_by_broker();
            let wait = if is_due {
                allowed
            } else {
                Duration::from_millis(20)
            };
            match timeout(wait, connection.receive()).await {
                Ok(response) => break response?,
                Err(_) if is_due => return self.miss_deadline(node),
                Err(_) => {}
            }
        };
        self.idle_connections
            .borrow_mut()
            .insert(node, (connection, by));
        Some(Response {
            message,
            payload,
            by,
        })
    }

    fn miss_deadline<T>(&self, node: Node) -> Option<T> {
        let broker = id_of(node);
        self.cluster.fail(format!(
            "broker {broker} does not respond to a request by its deadline"
        ));
        None
    }

    /// Sends a request that has no response.
    pub(super) async fn send_one_way(&mut self, node: Node, request: &dyn Request, payload: &[u8]) {
        let sending = timeout(self.response_timeout(), async {
            let (mut connection, by) = self.take_connection(node).await?;
            connection.send(request, payload).await?;
            self.idle_connections
                .borrow_mut()
                .insert(node, (connection, by));
            Some(())
        });
        let _ = sending.await;
    }

    /// Whether the broker responds to a Metadata request.
    pub(crate) async fn ping(&mut self, node: Node) -> bool {
        let request = MetadataRequest {
            topics: Some(Vec::new()),
        };
        let response = self.call_node(node, &request, &[]).await;
        response.is_some_and(|it| MetadataResponse::decode(&it.message).is_ok())
    }

    /// Sends all requests before reading any response. Returns the responses in request order, with
    /// `None` for missing ones.
    pub(super) async fn call_pipelined<A: Message>(
        &mut self,
        target: Target,
        requests: &[(impl EncodeMessage, &[u8])],
    ) -> Vec<Option<Response<A>>> {
        let mut responses: Vec<_> = requests.iter().map(|_| None).collect();
        let Some(node) = self.find(target).await else {
            return responses;
        };
        let exchange = timeout(self.response_timeout(), async {
            let (mut connection, by) = self.take_connection(node).await?;
            let mut ids = Vec::new();
            for (request, payload) in requests {
                ids.push(connection.send(request, payload).await?);
            }
            for _ in requests {
                let (id, message, payload) = connection.receive().await?;
                let index = ids.iter().position(|it| *it == id).unwrap();
                responses[index] = Some(Response {
                    message: A::decode(&message).unwrap(),
                    payload,
                    by,
                });
            }
            self.idle_connections
                .borrow_mut()
                .insert(node, (connection, by));
            Some(())
        });
        let _ = exchange.await;
        responses
    }

    fn response_timeout(&self) -> Duration {
        Duration::from_millis((self.timeout_ms + GRACE_MS).into())
    }

    /// Reuses an idle connection, or opens one.
    async fn take_connection(&mut self, node: Node) -> Option<(ClientConnection, ProcessRun)> {
        if let Some(connected) = self.idle_connections.borrow_mut().remove(&node) {
            return Some(connected);
        }
        let mut connection = ClientConnection::dial(self.cluster.address(node)).await?;
        let process_run = self.cluster.model().process_runs.now(node);
        connection
            .handshake(self.is_in_every_rack.then(|| rack_of(node)))
            .await?;
        Some((connection, process_run))
    }

    async fn call_any<A: Message>(&mut self, request: &dyn Request) -> Option<A> {
        let node = self.known_broker.or_else(|| any(self.cluster.brokers()))?;
        let response = self.call_node(node, request, &[]).await?;
        Some(A::decode(&response.message).unwrap())
    }

    /// Looks the node up once, for a connection of Kafka's protocol.
    pub(crate) async fn find_anew(&mut self, target: Target) -> Option<Node> {
        self.coordinators.remove(&target);
        self.forget_topics();
        self.find(target).await
    }

    async fn find(&mut self, target: Target) -> Option<Node> {
        if let Some(node) = self.coordinators.get(&target) {
            return Some(*node);
        }
        let (error, broker) = match target {
            Target::Any => return any(self.cluster.brokers()),
            Target::Node(node) => return Some(node),
            Target::Leader((id, index)) => {
                let topic = self.topics().await?.iter().find(|it| it.id == id)?;
                let partition = topic.partitions.get(index.get() as usize)?;
                return partition.leader.map(node_of);
            }
            Target::Group(group) => {
                let groups = vec![group.to_owned()];
                let found: FindCoordinatorResponse =
                    self.call_any(&FindCoordinatorRequest { groups }).await?;
                (found.coordinators[0].error, found.coordinators[0].broker)
            }
            Target::Transaction(id) => {
                let transactional_ids = vec![id.to_owned()];
                let request = FindTransactionCoordinatorRequest { transactional_ids };
                let found: FindTransactionCoordinatorResponse = self.call_any(&request).await?;
                (found.coordinators[0].error, found.coordinators[0].broker)
            }
        };
        if error != ErrorCode::None {
            self.expect("the search for a coordinator", error, &[]);
            return None;
        }
        self.coordinators.insert(target, node_of(broker));
        Some(node_of(broker))
    }

    /// Topic metadata, excluding internal topics.
    async fn topics(&mut self) -> Option<&[TopicMetadata]> {
        if self.topics.is_none() {
            let mut result: MetadataResponse =
                self.call_any(&MetadataRequest { topics: None }).await?;
            result.topics.retain(|topic| !topic.internal);
            self.topics = Some(result.topics);
        }
        self.topics.as_deref()
    }

    pub(super) fn forget_topics(&mut self) {
        self.topics = None;
    }

    /// Waits for and picks a partition that has a leader, among the topics whose name starts with
    /// `prefix`.
    pub(super) async fn any_partition(&mut self, prefix: &str) -> PartitionId {
        loop {
            let topics = self.topics().await.into_iter().flatten();
            let partition_ids = topics
                .filter(|it| it.name.starts_with(prefix))
                .flat_map(|topic| {
                    let led = topic.partitions.iter().filter(|it| it.leader.is_some());
                    led.map(|partition| (topic.id, partition.index))
                });
            if let Some(partition_id) = any(partition_ids) {
                return partition_id;
            }
            self.forget_topics();
            pause(30..200).await;
        }
    }

    /// Returns true on success. Fails the run on an error that is neither transient nor in
    /// `possible`.
    pub(super) fn expect(&self, what: &str, error: ErrorCode, possible: &[ErrorCode]) -> bool {
        if error != ErrorCode::None && !is_transient(error) && !possible.contains(&error) {
            self.cluster.fail(format!("{what} fails with {error:?}"));
        }
        error == ErrorCode::None
    }
}

fn is_transient(error: ErrorCode) -> bool {
    error.is_retriable() || [ErrorCode::NotCoordinator, ErrorCode::NotController].contains(&error)
}
