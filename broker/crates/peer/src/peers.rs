//! The per-thread entry point for RPCs and streams to other nodes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_config::{BrokerConfig, ListenAddress};
use corelog_protocol::{BrokerId, ShardId};
use corelog_runtime::tls::TlsContext;
use futures_util::future::LocalBoxFuture;

use super::call::{self, Call, Endpoint, LinkError};
use super::decoder::{DecodeError, decode};
use super::dial::Dialer;
use super::link::Link;
use super::node::Node;
use super::resolver::Resolver;
use super::serve::InboundLimits;
use super::stream::Stream;

/// One thread's links to other nodes, and its limits on their incoming connections.
pub struct Peers {
    pub(super) node: Rc<Node>,
    pub(super) inbound: InboundLimits,
    links: RefCell<BTreeMap<(BrokerId, Endpoint), Rc<Link>>>,
}

impl Peers {
    /// Starts with the addresses in `cluster.nodes`, and connects lazily.
    pub fn new(config: &BrokerConfig) -> Rc<Self> {
        Self::with_tls(config, None)
    }

    /// `tls` is required if `config` has TLS between nodes.
    pub fn with_tls(config: &BrokerConfig, tls: Option<TlsContext>) -> Rc<Self> {
        Self::with_resolver(config, tls, Resolver::system())
    }

    pub(super) fn with_resolver(
        config: &BrokerConfig,
        tls: Option<TlsContext>,
        resolver: Resolver,
    ) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::new(Node::new(config, tls, resolver)),
            inbound: InboundLimits::default(),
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

    /// Looks up the names in `cluster.nodes`, for a few seconds at most, so that the first calls do
    /// not spend their timeouts on it.
    #[inline(never)]
    pub fn resolve_listed(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.node.addresses.resolve_listed())
    }

    /// Whether the last lookup of the node's [address](Self::address) failed.
    pub fn is_unresolved(&self, broker: BrokerId) -> bool {
        self.node.addresses.is_unresolved(broker)
    }

    /// Sends a request to a node's endpoint. `timeout` includes the time to connect.
    pub async fn call<C: Call>(
        &self,
        broker: BrokerId,
        endpoint: Endpoint,
        call: &C,
        timeout: Duration,
    ) -> Result<C::Answer, LinkError> {
        ask(self.link(broker, endpoint)?, call, timeout).await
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
        let link = Link::new(Dialer {
            node: Rc::clone(&self.node),
            to: broker,
            endpoint: Endpoint::Metadata,
            addresses: vec![address.clone()],
        });
        link.retire();
        ask(link, call, timeout).await
    }

    /// Opens a stream to a broker's shard. The caller must send the first frame.
    #[inline(never)]
    pub fn open_stream(
        &self,
        broker: BrokerId,
        shard: ShardId,
    ) -> LocalBoxFuture<'_, Result<Stream, LinkError>> {
        Box::pin(async move {
            let (halves, round_trip) = self.dialer(broker, Endpoint::Shard(shard))?.dial().await?;
            Ok(Stream {
                round_trip,
                ..Stream::new(broker, halves, true)
            })
        })
    }

    fn link(&self, broker: BrokerId, endpoint: Endpoint) -> Result<Rc<Link>, LinkError> {
        let mut links = self.links.borrow_mut();
        if let Some(link) = links.get(&(broker, endpoint)) {
            return Ok(Rc::clone(link));
        }
        let link = Link::new(self.dialer(broker, endpoint)?);
        links.insert((broker, endpoint), Rc::clone(&link));
        Ok(link)
    }

    fn dialer(&self, broker: BrokerId, endpoint: Endpoint) -> Result<Dialer, LinkError> {
        let addresses = self.node.addresses.of(broker);
        if addresses.is_empty() {
            return Err(LinkError::NotSent(format!(
                "node {broker} is neither in `cluster.nodes` nor registered"
            )));
        }
        Ok(Dialer {
            node: Rc::clone(&self.node),
            to: Some(broker),
            endpoint,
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
    let response = link.call(C::KIND, body, timeout).await?;
    decode(&response).map_err(unreadable)
}

fn unreadable(error: DecodeError) -> LinkError {
    LinkError::Closed(format!("it cannot be read: {error}"))
}
