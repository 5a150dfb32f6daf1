//! The per-thread entry point for RPCs and streams to other nodes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_config::{BrokerConfig, ListenAddress};
use corelog_protocol::{BrokerId, ShardId};
use futures_util::future::LocalBoxFuture;

use super::call::{self, Call, LinkError, Seat};
use super::dial::Callee;
use super::link::Link;
use super::node::Node;
use super::serve::Guests;
use super::stream::Stream;

/// One thread's links to other nodes, and its limits on their incoming connections.
pub struct Peers {
    pub(super) node: Rc<Node>,
    pub(super) guests: Guests,
    links: RefCell<BTreeMap<(BrokerId, Seat), Rc<Link>>>,
}

impl Peers {
    /// Starts with the addresses in `cluster.nodes`, and connects lazily.
    pub fn new(config: &BrokerConfig) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::new(Node::new(config)),
            guests: Guests::default(),
            links: RefCell::default(),
        })
    }

    /// From now on, rejects nodes of other clusters, even on established connections.
    pub fn set_cluster_id(&self, cluster_id: &str) {
        self.node.cluster_id.replace(Some(cluster_id.to_owned()));
    }

    /// Records a node's advertised address, which is tried before the one in `cluster.nodes`.
    pub fn learn(&self, broker: BrokerId, address: ListenAddress) {
        self.set_address(broker, Some(address));
    }

    /// Forgets a node's advertised address. The one in `cluster.nodes` stays.
    pub fn forget(&self, broker: BrokerId) {
        self.set_address(broker, None);
    }

    pub fn address(&self, broker: BrokerId) -> Option<ListenAddress> {
        self.node.addresses.of(broker).into_iter().next()
    }

    /// Sends a request to a node's endpoint. `timeout` includes the time to connect.
    pub async fn call<C: Call>(
        &self,
        broker: BrokerId,
        seat: Seat,
        call: &C,
        timeout: Duration,
    ) -> Result<C::Answer, LinkError> {
        ask(self.link(broker, seat)?, call, timeout).await
    }

    /// Sends a request to the metadata thread at `address`, over a one-off connection. Without
    /// `broker`, any node may respond, only [`IDENTIFY`](super::IDENTIFY) is allowed, and the
    /// responder's identity is not authenticated.
    pub async fn call_at<C: Call>(
        &self,
        broker: Option<BrokerId>,
        address: &ListenAddress,
        call: &C,
        timeout: Duration,
    ) -> Result<C::Answer, LinkError> {
        let link = Link::new(Callee {
            node: Rc::clone(&self.node),
            to: broker,
            seat: Seat::Metadata,
            addresses: vec![address.clone()],
        });
        link.retire();
        ask(link, call, timeout).await
    }

    /// Opens a stream to a broker's shard. The caller must send the first frame.
    pub fn open_stream(
        &self,
        broker: BrokerId,
        shard: ShardId,
    ) -> LocalBoxFuture<'_, Result<Stream, LinkError>> {
        Box::pin(async move {
            let halves = self.callee(broker, Seat::Shard(shard))?.dial().await?;
            Ok(Stream::new(broker, halves, true))
        })
    }

    fn link(&self, broker: BrokerId, seat: Seat) -> Result<Rc<Link>, LinkError> {
        let mut links = self.links.borrow_mut();
        if let Some(link) = links.get(&(broker, seat)) {
            return Ok(Rc::clone(link));
        }
        let link = Link::new(self.callee(broker, seat)?);
        links.insert((broker, seat), Rc::clone(&link));
        Ok(link)
    }

    fn callee(&self, broker: BrokerId, seat: Seat) -> Result<Callee, LinkError> {
        let addresses = self.node.addresses.of(broker);
        if addresses.is_empty() {
            return Err(LinkError::NotSent(format!(
                "node {broker} is neither in `cluster.nodes` nor registered"
            )));
        }
        Ok(Callee {
            node: Rc::clone(&self.node),
            to: Some(broker),
            seat,
            addresses,
        })
    }

    fn set_address(&self, broker: BrokerId, address: Option<ListenAddress>) {
        if self.node.addresses.set(broker, address) {
            self.links.borrow_mut().retain(|(to, _), link| {
                if *to == broker {
                    link.retire();
                }
                *to != broker
            });
        }
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.links.get_mut().values().for_each(|link| link.retire());
    }
}

async fn ask<C: Call>(link: Rc<Link>, call: &C, timeout: Duration) -> Result<C::Answer, LinkError> {
    let body = call::encode(call).map_err(LinkError::NotSent)?;
    let answer = link.call(C::KIND, body, timeout).await?;
    call::decode(&answer).map_err(|error| LinkError::Closed(format!("it cannot be read: {error}")))
}
