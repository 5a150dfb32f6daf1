//! How many client connections the broker has.

use std::sync::Arc;

use corelog_runtime::Instant;

/// Counts the connections of all shards. Kept by the shard that accepts; the permits travel with
/// the connections, and giving one back needs no message.
#[derive(Debug, Default)]
pub struct ConnectionLimit(Arc<()>);

/// One open connection, wherever it is served. Given back on drop.
#[derive(Debug)]
pub struct ConnectionPermit {
    _counted: Arc<()>,
    accepted: Instant,
}

impl ConnectionPermit {
    /// When the connection was accepted, on whichever core: what tells the newer of two connections.
    pub fn accepted(&self) -> Instant {
        self.accepted
    }
}

impl ConnectionLimit {
    /// For a connection that has just been accepted.
    pub fn permit(&self) -> ConnectionPermit {
        ConnectionPermit {
            _counted: Arc::clone(&self.0),
            accepted: corelog_runtime::now(),
        }
    }

    /// Permits that are out.
    pub fn open(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_counted_on_every_thread_and_come_back_on_drop() {
        let limit = ConnectionLimit::default();
        let (first, second) = (limit.permit(), limit.permit());
        assert_eq!(limit.open(), 2);
        drop(first);
        std::thread::spawn(move || drop(second))
            .join()
            .expect("the thread only drops");
        assert_eq!(limit.open(), 0);
    }
}
