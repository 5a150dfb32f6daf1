//! Counts the broker's client connections.

use std::sync::Arc;

use corelog_runtime::Instant;

/// Counts the connections of all shards. The accepting shard owns it; permits migrate with their
/// connections and are released without a message.
#[derive(Debug, Default)]
pub struct ConnectionLimit(Arc<()>);

/// One open connection, on any shard. Released on drop.
#[derive(Debug)]
pub struct ConnectionPermit {
    _counted: Arc<()>,
    accepted_at: Instant,
}

impl ConnectionPermit {
    /// When the connection was accepted. Orders connections across shards.
    pub fn accepted_at(&self) -> Instant {
        self.accepted_at
    }
}

impl ConnectionLimit {
    /// Issues the permit for a newly accepted connection.
    pub fn permit(&self) -> ConnectionPermit {
        ConnectionPermit {
            _counted: Arc::clone(&self.0),
            accepted_at: corelog_runtime::now(),
        }
    }

    /// The number of outstanding permits.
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
