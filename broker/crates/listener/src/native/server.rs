//! The native listener of one core.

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

/// What the native connections of a core share.
pub(super) type Server = server::Server<Connection>;

pub(super) struct Shared {
    /// One table builder for all connections: an idle one holds none.
    pub(super) encoder: RefCell<Encoder>,
    /// For the connections of other nodes, on the core that accepts.
    pub(super) door: OnceCell<Door>,
}

/// The native dialect on one core. Cheap to clone.
#[derive(Clone)]
pub struct NativeListener {
    server: Rc<Server>,
    /// They end with the last clone.
    _tasks: Rc<[Task<()>; 2]>,
}

impl NativeListener {
    /// Starts to serve the connections that other cores hand to this one.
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

    /// Serves the clients that wait at the entrance, and those that come until [`NativeListener::stop`]. On one
    /// core of the broker. `limit` counts the connections of all listeners.
    pub fn admit(&self, entrance: &Entrance, limit: Rc<ConnectionLimit>) {
        entrance.admit(Rc::clone(&self.server), limit);
    }

    /// Tells every connection, lets it finish what is under way, and returns when all are closed.
    pub fn stop(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            self.server.stop().await;
        })
    }
}
