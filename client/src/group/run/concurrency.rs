//! The options of [`GroupConsumer::run_until`](crate::GroupConsumer::run_until).

use std::time::Duration;

/// How many records a consumer handles at a time, and which of them wait for each other. A limit
/// of 0 counts as 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Concurrency {
    pub(super) limit: usize,
    pub(super) order: Order,
    pub(super) drain_timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Key,
    Partition,
}

impl Concurrency {
    /// A record waits for the earlier ones of its partition that have the same key. Records without
    /// a key wait for nothing.
    #[must_use]
    pub fn in_key_order(limit: usize) -> Self {
        Self::new(limit, Order::Key)
    }

    /// A record waits for all earlier ones of its partition.
    #[must_use]
    pub fn in_partition_order(limit: usize) -> Self {
        Self::new(limit, Order::Partition)
    }

    /// For how long after a stop or before a revocation handlers are still started for the records
    /// that others have overtaken, so that no record is handled twice. The default is 10 seconds,
    /// and the maximum is half of `max.poll.interval.ms`.
    #[must_use]
    pub fn drain_timeout(self, drain_timeout: Duration) -> Self {
        Self {
            drain_timeout,
            ..self
        }
    }

    fn new(limit: usize, order: Order) -> Self {
        Self {
            limit: limit.max(1),
            order,
            drain_timeout: Duration::from_secs(10),
        }
    }
}
