//! Queues connections migrated from other shards until this shard's listeners adopt them.

use std::cell::RefCell;
use std::collections::VecDeque;

use corelog_runtime::Notify;

use crate::threads::message::{ListenerKind, MigratedConnection};

/// Queue limit per listener. Further new connections are closed, and their clients reconnect.
/// Established ones may carry unread produces, and only the connection limit bounds them.
const MAX_WAITING: usize = 1024;

#[derive(Default)]
pub(crate) struct MigrationQueues {
    native: ListenerQueue,
    kafka: ListenerQueue,
}

#[derive(Default)]
struct ListenerQueue {
    waiting: RefCell<VecDeque<MigratedConnection>>,
    arrived: Notify,
}

impl MigrationQueues {
    /// Closes the connection and returns false if the queue is full.
    pub(crate) fn push(&self, connection: MigratedConnection) -> bool {
        let queue = self.queue(connection.listener_kind);
        let mut waiting = queue.waiting.borrow_mut();
        if waiting.len() >= MAX_WAITING && connection.state.is_none() {
            return false;
        }
        waiting.push_back(connection);
        drop(waiting);
        queue.arrived.notify_waiters();
        true
    }

    pub(crate) async fn next(&self, listener_kind: ListenerKind) -> MigratedConnection {
        let queue = self.queue(listener_kind);
        loop {
            let connection = queue.waiting.borrow_mut().pop_front();
            if let Some(connection) = connection {
                return connection;
            }
            queue.arrived.notified().await;
        }
    }

    fn queue(&self, listener_kind: ListenerKind) -> &ListenerQueue {
        match listener_kind {
            ListenerKind::Native => &self.native,
            ListenerKind::Kafka => &self.kafka,
        }
    }
}
