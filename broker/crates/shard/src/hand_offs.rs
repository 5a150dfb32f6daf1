//! Queues connections migrated from other shards until this shard's listeners adopt them.

use std::cell::RefCell;
use std::collections::VecDeque;

use corelog_runtime::Notify;

use super::message::{HandedOff, Listening};

/// Queue limit per listener. Further connections are closed, and their clients reconnect.
const MAX_WAITING: usize = 1024;

#[derive(Default)]
pub(super) struct HandOffs {
    native: Line,
    kafka: Line,
}

#[derive(Default)]
struct Line {
    waiting: RefCell<VecDeque<HandedOff>>,
    arrived: Notify,
}

impl HandOffs {
    /// Returns the connection as the error if the queue is full.
    pub(super) fn push(&self, connection: HandedOff) -> Result<(), HandedOff> {
        let line = self.line(connection.listening);
        let mut waiting = line.waiting.borrow_mut();
        if waiting.len() >= MAX_WAITING {
            return Err(connection);
        }
        waiting.push_back(connection);
        drop(waiting);
        line.arrived.notify_waiters();
        Ok(())
    }

    pub(super) async fn next(&self, listening: Listening) -> HandedOff {
        let line = self.line(listening);
        loop {
            let connection = line.waiting.borrow_mut().pop_front();
            if let Some(connection) = connection {
                return connection;
            }
            line.arrived.notified().await;
        }
    }

    fn line(&self, listening: Listening) -> &Line {
        match listening {
            Listening::Native => &self.native,
            Listening::Kafka => &self.kafka,
        }
    }
}
