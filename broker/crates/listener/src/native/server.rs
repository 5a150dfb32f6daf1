//! One shard's native listener.

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use corelog_config::BrokerConfig;
use corelog_peer::PeerAcceptor;
use corelog_protocol::native::Encoder;
use corelog_runtime::Task;
use corelog_shard::{ConnectionLimit, Router};
use futures_util::future::LocalBoxFuture;

use super::acceptor::Acceptor;
use super::connection::Connection;
use super::fetch::FetchReply;
use super::produce::PendingProduce;
use crate::options::ListenerOptions;
use crate::server::{self, adopt, enforce_timeouts};
use crate::spares::Spares;
use crate::{Admin, ReceiveBudget};

/// State shared by a shard's native connections.
pub(super) type Server = server::Server<Connection>;

pub(super) struct Shared {
    /// Shared, so that idle connections hold no table builder.
    pub(super) encoder: RefCell<Encoder>,
    pub(super) produces: Spares<PendingProduce>,
    pub(super) fetch_replies: Spares<FetchReply>,
    /// Takes inter-broker connections.
    pub(super) peer_acceptor: OnceCell<PeerAcceptor>,
    pub(super) admin: Rc<dyn Admin>,
}

/// A handle to one shard's native listener. Cheap to clone.
#[derive(Clone)]
pub struct NativeListener {
    server: Rc<Server>,
    /// Cancelled when the last clone is dropped.
    _tasks: Rc<[Task<()>; 2]>,
}

impl NativeListener {
    /// Starts serving connections that migrate here from other shards.
    pub fn start(
        router: Router,
        options: ListenerOptions,
        config: Arc<BrokerConfig>,
        receive_budget: Rc<ReceiveBudget>,
        admin: Rc<dyn Admin>,
    ) -> Self {
        let shared = Shared {
            encoder: RefCell::new(Encoder::new(options.frame_limits.for_replies())),
            produces: Spares::default(),
            fetch_replies: Spares::default(),
            peer_acceptor: OnceCell::new(),
            admin,
        };
        let server = Rc::new(Server::new(router, options, config, receive_budget, shared));
        let tasks = [
            corelog_runtime::spawn(enforce_timeouts(Rc::clone(&server))),
            corelog_runtime::spawn(adopt(Rc::clone(&server))),
        ];
        Self {
            server,
            _tasks: Rc::new(tasks),
        }
    }

    /// A node's TLS connection shows its first frame to whichever shard made the handshake.
    pub fn pass_nodes_to(&self, peer_acceptor: PeerAcceptor) {
        self.server
            .shared
            .peer_acceptor
            .get_or_init(|| peer_acceptor);
    }

    /// Serves the acceptor's waiting and future clients until [`NativeListener::stop`]. Called on
    /// one shard. `limit` is shared by all listeners.
    pub fn admit(&self, acceptor: &Acceptor, limit: Rc<ConnectionLimit>) {
        acceptor.admit(Rc::clone(&self.server), limit);
    }

    /// Before a stop, gives acks=0 producers a few seconds to find their new leaders.
    pub fn redirect_producers(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.server.redirect_producers())
    }

    /// Sends Goodbye on all connections, drains them and waits until they are closed.
    pub fn stop(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            self.server.stop().await;
        })
    }
}
