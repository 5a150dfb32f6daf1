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

use super::super::chance::{any, pause};
use super::super::cluster::Cluster;
use super::super::model::{Life, Place};
use super::super::plan::{Node, id_of, node_of, rack_of};
use super::wire::Wire;

/// How long past the request timeout a client waits before it drops the connection.
const GRACE_MS: u32 = 100;
/// The default request timeout.
pub(super) const TIMEOUT_MS: u32 = 500;
pub(crate) const FOR_EVER: u32 = u32::MAX;

/// The destination of a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Any,
    /// This node, whatever its role.
    Node(Node),
    Leader(Place),
    Group(&'static str),
    Transaction(&'static str),
}

pub(super) struct Answer<A> {
    pub(super) message: A,
    pub(super) payload: Bytes,
    pub(super) by: Life,
}

/// A client's idle connections.
pub(crate) type Wires = RefCell<BTreeMap<Node, (Wire, Life)>>;

pub(crate) struct Client {
    pub(super) cluster: Rc<Cluster>,
    /// The timeout of its produce requests.
    pub(crate) timeout_ms: u32,
    /// A request without a response by its deadline is a fault.
    pub(crate) insists_on_answers: bool,
    /// Claim the rack of whichever broker it connects to, so that followers serve its fetches.
    is_in_every_rack: bool,
    wires: Rc<Wires>,
    /// Cached metadata, which may be stale.
    topics: Option<Vec<TopicMetadata>>,
    coordinators: BTreeMap<Target, Node>,
}

impl Client {
    pub(crate) fn new(cluster: &Rc<Cluster>) -> Self {
        let wires = Rc::default();
        cluster.wires.borrow_mut().push(Rc::downgrade(&wires));
        Self {
            cluster: Rc::clone(cluster),
            timeout_ms: TIMEOUT_MS,
            insists_on_answers: false,
            is_in_every_rack: false,
            wires,
            topics: None,
            coordinators: BTreeMap::new(),
        }
    }

    pub(super) fn in_every_rack(cluster: &Rc<Cluster>) -> Self {
        Self {
            is_in_every_rack: true,
            ..Self::new(cluster)
        }
    }

    /// Sends a request up to `tries` times, retrying transient errors. `None` means that the
    /// outcome is unknown: the request may have taken effect, or may do so later.
    pub(super) async fn ask<A: Message>(
        &mut self,
        tries: u32,
        (target, request, payload): (Target, &impl EncodeMessage, &[u8]),
        error_of: impl Fn(&A) -> ErrorCode,
    ) -> Option<Answer<A>> {
        for _ in 0..tries {
            if let Some(node) = self.find(target).await
                && let Some(answer) = self.ask_node::<A>(node, request, payload).await
                && !passes(error_of(&answer.message))
            {
                return Some(answer);
            }
            self.coordinators.remove(&target);
            self.forget_topics();
            pause(10..150).await;
        }
        None
    }

    async fn ask_node<A: Message>(
        &mut self,
        node: Node,
        request: &impl EncodeMessage,
        payload: &[u8],
    ) -> Option<Answer<A>> {
        if self.insists_on_answers {
            return self.ask_by_deadline(node, request, payload).await;
        }
        let asked = timeout(self.patience(), async {
            let (mut wire, by) = self.take_wire(node).await?;
            let (message, payload) = wire.ask(request, payload).await?;
            self.wires.borrow_mut().insert(node, (wire, by));
            Some(Answer {
                message,
                payload,
                by,
            })
        });
        asked.await.ok()?
    }

    /// As in Kafka, a produce's timeout runs from when the broker has read it, which back-pressure
    /// may delay. A small request must be read at once.
    async fn ask_by_deadline<A: Message>(
        &mut self,
        node: Node,
        request: &impl EncodeMessage,
        payload: &[u8],
    ) -> Option<Answer<A>> {
        let allowed = self.patience();
        let Ok(connected) = timeout(allowed, self.take_wire(node)).await else {
            return self.miss_deadline(node);
        };
        let (mut wire, by) = connected?;
        wire.send(request, payload).await?;
        let (_, message, payload) = loop {
            let is_due = payload.len() < 1_000 || wire.is_read_by_broker();
            let wait = if is_due {
                allowed
            } else {
                Duration::from_millis(20)
            };
            match timeout(wait, wire.receive()).await {
                Ok(response) => break response?,
                Err(_) if is_due => return self.miss_deadline(node),
                Err(_) => {}
            }
        };
        self.wires.borrow_mut().insert(node, (wire, by));
        Some(Answer {
            message,
            payload,
            by,
        })
    }

    fn miss_deadline<T>(&self, node: Node) -> Option<T> {
        let broker = id_of(node);
        self.cluster.fail(format!(
            "broker {broker} does not answer a request by its deadline"
        ));
        None
    }

    /// Whether the broker responds to a Metadata request.
    pub(crate) async fn ping(&mut self, node: Node) -> bool {
        let request = MetadataRequest {
            topics: Some(Vec::new()),
        };
        self.ask_node::<MetadataResponse>(node, &request, &[])
            .await
            .is_some()
    }

    /// Sends all requests before reading any response. Returns the responses in request order, with
    /// `None` for missing ones.
    pub(super) async fn ask_at_once<A: Message>(
        &mut self,
        target: Target,
        requests: &[(impl EncodeMessage, &[u8])],
    ) -> Vec<Option<Answer<A>>> {
        let mut answers: Vec<_> = requests.iter().map(|_| None).collect();
        let Some(node) = self.find(target).await else {
            return answers;
        };
        let asked = timeout(self.patience(), async {
            let (mut wire, by) = self.take_wire(node).await?;
            let mut ids = Vec::new();
            for (request, payload) in requests {
                ids.push(wire.send(request, payload).await?);
            }
            for _ in requests {
                let (id, message, payload) = wire.receive().await?;
                let place = ids.iter().position(|it| *it == id).unwrap();
                answers[place] = Some(Answer {
                    message,
                    payload,
                    by,
                });
            }
            self.wires.borrow_mut().insert(node, (wire, by));
            Some(())
        });
        let _ = asked.await;
        answers
    }

    fn patience(&self) -> Duration {
        Duration::from_millis((self.timeout_ms + GRACE_MS).into())
    }

    /// Reuses an idle connection, or opens one.
    async fn take_wire(&mut self, node: Node) -> Option<(Wire, Life)> {
        if let Some(connected) = self.wires.borrow_mut().remove(&node) {
            return Some(connected);
        }
        let mut wire = Wire::dial(self.cluster.address(node)).await?;
        let life = self.cluster.model().lives.now(node);
        wire.greet(self.is_in_every_rack.then(|| rack_of(node)))
            .await?;
        Some((wire, life))
    }

    async fn ask_any<A: Message>(&mut self, request: &impl EncodeMessage) -> Option<A> {
        let node = any(self.cluster.brokers())?;
        Some(self.ask_node(node, request, &[]).await?.message)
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
                    self.ask_any(&FindCoordinatorRequest { groups }).await?;
                (found.coordinators[0].error, found.coordinators[0].broker)
            }
            Target::Transaction(id) => {
                let transactional_ids = vec![id.to_owned()];
                let request = FindTransactionCoordinatorRequest { transactional_ids };
                let found: FindTransactionCoordinatorResponse = self.ask_any(&request).await?;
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
            let mut told: MetadataResponse =
                self.ask_any(&MetadataRequest { topics: None }).await?;
            told.topics.retain(|topic| !topic.internal);
            self.topics = Some(told.topics);
        }
        self.topics.as_deref()
    }

    pub(super) fn forget_topics(&mut self) {
        self.topics = None;
    }

    /// Waits for and picks a partition that has a leader, among the topics whose name starts with
    /// `prefix`.
    pub(super) async fn any_place(&mut self, prefix: &str) -> Place {
        loop {
            let topics = self.topics().await.into_iter().flatten();
            let places = topics
                .filter(|it| it.name.starts_with(prefix))
                .flat_map(|topic| {
                    let led = topic.partitions.iter().filter(|it| it.leader.is_some());
                    led.map(|partition| (topic.id, partition.index))
                });
            if let Some(place) = any(places) {
                return place;
            }
            self.forget_topics();
            pause(30..200).await;
        }
    }

    /// Returns true on success. Fails the run on an error that is neither transient nor in
    /// `possible`.
    pub(super) fn expect(&self, what: &str, error: ErrorCode, possible: &[ErrorCode]) -> bool {
        if error != ErrorCode::None && !passes(error) && !possible.contains(&error) {
            self.cluster
                .fail(format!("{what} is answered with {error:?}"));
        }
        error == ErrorCode::None
    }
}

fn passes(error: ErrorCode) -> bool {
    error.is_retriable() || [ErrorCode::NotCoordinator, ErrorCode::NotController].contains(&error)
}
