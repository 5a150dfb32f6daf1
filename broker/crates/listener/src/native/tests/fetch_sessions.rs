//! A fetch serves some partitions from their tails at once, and plans the reads of the others. Its
//! order, limits and counts must not depend on where one part ends.

use std::time::Duration;

use corelog_protocol::IsolationLevel;
use corelog_replica::partition::FetchOutcome;
use corelog_runtime::{Simulator, Storage, now};
use corelog_shard::{FetchParams, FetchSession, Router};

use super::client::{Client, batch, position};
use super::fixture::Broker;

const MAX_WAIT: Duration = Duration::from_millis(100);

struct Consumer {
    session: FetchSession,
    router: Router,
    is_visiting: bool,
    /// The first outcome makes other readers take all fetch memory, until the fetch ends.
    loses_memory: bool,
    batch_bytes: usize,
    received_bytes: usize,
}

impl Consumer {
    /// The limits are in batches. Returns the slots in the order of the response, each with its
    /// number of batches.
    async fn fetch(&mut self, min: usize, max: usize) -> Vec<(usize, usize)> {
        let params = FetchParams {
            isolation: IsolationLevel::ReadUncommitted,
            min_bytes: min * self.batch_bytes,
            max_bytes: max * self.batch_bytes,
            max_wait: MAX_WAIT,
            only_first_exceeds: true,
        };
        let (mut found, mut permits) = (Vec::new(), Vec::new());
        let mut visit = |slot: usize, outcome: FetchOutcome| {
            let bytes = outcome.result.unwrap().data.len();
            self.received_bytes += bytes;
            if std::mem::take(&mut self.loses_memory) {
                let memory = self.router.fetch_memory();
                permits.push(memory.try_acquire_bytes(memory.limit()).unwrap());
                permits.extend(memory.try_acquire_bytes(memory.limit() - memory.lent()));
            }
            found.push((slot, bytes / self.batch_bytes));
        };
        let rest = match self.is_visiting {
            true => self.session.fetch_visiting(params, Some(&mut visit)).await,
            false => self.session.fetch(params).await,
        };
        for (slot, outcome) in rest {
            visit(slot, outcome);
        }
        found
    }

    fn seek(&mut self, partition: u8, offset: i64) {
        self.session
            .set(partition.into(), position(partition.into(), offset));
    }
}

/// Runs `test` on a session that has heard of one new batch in each of three partitions.
fn with_new_batches(test: impl AsyncFn(&mut Consumer)) {
    for is_visiting in [false, true] {
        let mut simulator = Simulator::new(1);
        let storage = Storage::simulated(simulator.disk());
        simulator.run(async {
            let broker = Broker::start(storage).await;
            let payload = batch(&["value".to_owned()]);
            let mut consumer = Consumer {
                session: FetchSession::new(&broker.router()),
                router: broker.router(),
                is_visiting,
                loses_memory: false,
                batch_bytes: payload.len(),
                received_bytes: 0,
            };
            (0..3).for_each(|partition| consumer.seek(partition, 0));
            assert_eq!(consumer.fetch(0, 9).await, [(0, 0), (1, 0), (2, 0)]);
            let mut producer = Client::connect().await.unwrap();
            for partition in [2, 0, 1] {
                producer.send_produce(partition, &payload).await.unwrap();
                producer.receive().await.unwrap();
            }
            test(&mut consumer).await;
            let counted = broker.router().metrics().fetch_bytes.get();
            assert_eq!(counted, consumer.received_bytes as u64);
            drop((consumer, producer));
            broker.stop("after the fetches").await;
        });
    }
}

#[test]
fn records_are_repeated_until_their_position_moves() {
    with_new_batches(async |consumer| {
        assert_eq!(consumer.fetch(1, 9).await, [(0, 1), (1, 1), (2, 1)]);
        consumer.seek(0, 1);
        consumer.seek(2, 1);
        assert_eq!(consumer.fetch(1, 9).await, [(0, 0), (1, 1), (2, 0)]);
        assert_eq!(consumer.fetch(1, 9).await, [(1, 1)]);
    });
}

#[test]
fn a_partition_that_did_not_fit_is_served_first_next_time() {
    with_new_batches(async |consumer| {
        assert_eq!(consumer.fetch(1, 2).await, [(0, 1), (1, 1), (2, 0)]);
        assert_eq!(consumer.fetch(1, 2).await, [(2, 1), (0, 1), (1, 0)]);
    });
}

#[test]
fn a_seek_keeps_the_order_of_the_partitions() {
    with_new_batches(async |consumer| {
        consumer.seek(1, 1);
        assert_eq!(consumer.fetch(1, 9).await, [(0, 1), (1, 0), (2, 1)]);
    });
}

#[test]
fn a_read_below_min_bytes_is_neither_returned_early_nor_counted() {
    with_new_batches(async |consumer| {
        consumer.seek(2, 1);
        let began = now();
        assert_eq!(consumer.fetch(3, 9).await, [(0, 1), (1, 1), (2, 0)]);
        assert!(began.elapsed() >= MAX_WAIT);
    });
}

#[test]
fn partitions_that_get_no_memory_are_served_first_next_time() {
    with_new_batches(async |consumer| {
        (consumer.is_visiting, consumer.loses_memory) = (true, true);
        assert_eq!(consumer.fetch(1, 9).await, [(0, 1), (1, 0), (2, 0)]);
        assert_eq!(consumer.fetch(1, 9).await, [(1, 1), (2, 1), (0, 1)]);
    });
}
