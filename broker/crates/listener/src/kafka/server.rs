//! One shard's Kafka listener.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use corelog_config::BrokerConfig;
use corelog_protocol::ShardId;
use corelog_protocol::kafka::messages::fetch::FetchPartition;
use corelog_runtime::{AcceptedSocket, Listener, Task};
use corelog_shard::{ConnectionLimit, ConnectionPermit, ListenerKind, MigratedConnection, Router};
use futures_util::future::LocalBoxFuture;

use super::connection::Connection;
use super::fetch_reply::FetchReply;
use super::nodes::Nodes;
use super::produce::PendingProduce;
use super::topic_list::TopicList;
use crate::options::ListenerOptions;
use crate::server::{self, Origin, adopt, enforce_timeouts};
use crate::spares::Spares;
use crate::{Admin, ReceiveBudget};

/// State shared by a shard's Kafka connections.
pub(super) type Server = server::Server<Connection>;

pub(super) struct Shared {
    pub(super) nodes: Arc<Nodes>,
    /// The last fetch session's id.
    pub(super) last_session: Cell<i32>,
    pub(super) admin: Rc<dyn Admin>,
    pub(super) produces: Spares<PendingProduce>,
    pub(super) fetch_requests: Spares<TopicList<FetchPartition>>,
    pub(super) fetch_replies: Spares<FetchReply>,
}

/// A handle to one shard's Kafka listener. Cheap to clone.
#[derive(Clone)]
pub struct KafkaListener {
    server: Rc<Server>,
    /// Cancelled when the last clone is dropped.
    _tasks: Rc<[Task<()>; 2]>,
}

impl KafkaListener {
    /// Starts serving connections that migrate here from other shards.
    pub fn start(
        router: Router,
        options: ListenerOptions,
        config: Arc<BrokerConfig>,
        receive_budget: Rc<ReceiveBudget>,
        nodes: Arc<Nodes>,
        admin: Rc<dyn Admin>,
    ) -> Self {
        let shared = Shared {
            nodes,
            produces: Spares::default(),
            fetch_requests: Spares::default(),
            fetch_replies: Spares::default(),
            last_session: Cell::new(0),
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

    /// Accepts a node's connections until [`KafkaListener::stop`], and distributes them round-robin
    /// over the node's shards. Runs on one shard. `limit` is shared by all listeners.
    pub fn accept(
        &self,
        node: usize,
        listener: Listener,
        limit: Rc<ConnectionLimit>,
    ) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.accept_unboxed(node, listener, limit))
    }

    async fn accept_unboxed(&self, node: usize, listener: Listener, limit: Rc<ConnectionLimit>) {
        let server = &self.server;
        let shards: Vec<_> = server
            .shared
            .nodes
            .shards_of(node, server.router.shards())
            .collect();
        let mut round_robin = shards.iter().copied().cycle();
        let on_accept = |socket| {
            if let Some((permit, rejection)) = server.admit(&limit, &socket) {
                let shard = round_robin.next().expect("a node has shards");
                match rejection {
                    None if shard != server.router.shard_id() => {
                        corelog_runtime::spawn(migrate_connection(
                            Rc::clone(server),
                            shard,
                            socket,
                            permit,
                        ))
                        .detach();
                    }
                    rejection => {
                        server.serve(socket, BytesMut::new(), permit, Origin::Accepted, rejection);
                    }
                }
            }
        };
        server.accept(listener, &limit, on_accept).await;
    }

    /// Before a stop, gives acks=0 producers a few seconds to find their new leaders.
    pub fn redirect_producers(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.server.redirect_producers())
    }

    /// Drains all connections and waits until they are closed.
    pub fn stop(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            self.server.stop().await;
        })
    }
}

async fn migrate_connection(
    server: Rc<Server>,
    shard: ShardId,
    socket: AcceptedSocket,
    permit: ConnectionPermit,
) {
    let router = &server.router;
    router.metrics().connections_handed_off.increment();
    let migrated = MigratedConnection {
        listener_kind: ListenerKind::Kafka,
        socket,
        bytes_read: BytesMut::new(),
        permit,
        state: None,
    };
    router.migrate_connection(shard, migrated).await;
}
