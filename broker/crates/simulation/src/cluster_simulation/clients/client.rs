//! What every client does: find the broker, ask it, and try again.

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

/// How much longer than its time-out a client waits for an answer before it drops the connection.
const GRACE_MS: u32 = 100;
/// What requests name as their time-out.
pub(super) const TIMEOUT_MS: u32 = 500;
/// For a request that is repeated until it is answered.
pub(crate) const FOR_EVER: u32 = u32::MAX;

/// Whom a request is for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Any,
    /// Whatever it takes itself for.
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

/// The connections of one client that wait for its next request.
pub(crate) type Wires = RefCell<BTreeMap<Node, (Wire, Life)>>;

pub(crate) struct Client {
    pub(super) cluster: Rc<Cluster>,
    /// What its produces name as their time-out.
    pub(crate) timeout_ms: u32,
    /// A request that is not answered by its deadline is a fault, unless it is so large that a broker may delay
    /// reading it.
    pub(crate) insists_on_answers: bool,
    /// It names the rack of each broker that it dials, so that followers serve its reads.
    is_in_every_rack: bool,
    wires: Rc<Wires>,
    /// As some broker told them, which may be behind.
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

    /// Sends a request up to so many times, until its answer has no error that passes. `None`: it has none such,
    /// and may or may not be carried out, now or later.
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
        let answer = asked.await;
        if answer.is_err() && self.insists_on_answers && payload.len() < 1_000 {
            let broker = id_of(node);
            (self.cluster).fail(format!(
                "broker {broker} does not answer a request by its deadline"
            ));
        }
        answer.ok()?
    }

    /// Sends all requests before it reads an answer. Returns the answers that came in time, each in its request's place.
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

    /// The connection that it has, or a new one.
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
                let partition = topic.partitions.iter().find(|it| it.index == index)?;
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

    /// Without the internal ones.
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

    /// A partition that has a leader, of a topic whose name begins so. Waits for one.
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

    /// True for success. An error that does not pass and is not among the `possible` ones is a fault.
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
