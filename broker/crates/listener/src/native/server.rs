//! One shard's native listener.

use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use corelog_config::BrokerConfig;
use corelog_peer::Door;
use corelog_protocol::native::Encoder;
use corelog_runtime::Task;
use corelog_shard::{ConnectionLimit, Listening, Router};
use futures_util::future::LocalBoxFuture;

use super::connection::Connection;
use super::entrance::Entrance;
use crate::ReceiveBudget;
use crate::options::ListenerOptions;
use crate::server::{self, adopt, sweep};

/// State shared by a shard's native connections.
pub(super) type Server = server::Server<Connection>;

pub(super) struct Shared {
    /// Shared, so that idle connections hold no table builder.
    pub(super) encoder: RefCell<Encoder>,
    /// Takes inter-broker connections. Set only on the accepting shard.
    pub(super) door: OnceCell<Door>,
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
    ) -> Self {
        let shared = Shared {
            encoder: RefCell::new(Encoder::new(options.frame_limits.for_replies())),
            door: OnceCell::new(),
        };
        let server = Rc::new(Server::new(router, options, config, receive_budget, shared));
        let tasks = [
            corelog_runtime::spawn(sweep(Rc::clone(&server))),
            corelog_runtime::spawn(adopt(Rc::clone(&server), Listening::Native)),
        ];
        Self {
            server,
            _tasks: Rc::new(tasks),
        }
    }

    /// Serves the acceptor's waiting and future clients until [`NativeListener::stop`]. Called on
    /// one shard. `limit` is shared by all listeners.
    pub fn admit(&self, entrance: &Entrance, limit: Rc<ConnectionLimit>) {
        entrance.admit(Rc::clone(&self.server), limit);
    }

    /// Sends Goodbye on all connections, drains them and waits until they are closed.
    pub fn stop(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            self.server.stop().await;
        })
    }
}
