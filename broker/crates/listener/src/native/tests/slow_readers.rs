//! What a response costs while it waits for its reader.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::IsolationLevel;
use corelog_protocol::native::FetchRequest;
use corelog_runtime::sim::{NetworkFaults, Operation, SimulatedDisk};
use corelog_runtime::{Listener, Progress, Simulator, Storage, now, sleep};

use super::client::{Client, batch, position, records};
use super::fixture::{Broker, address};
use crate::{Acceptor, ListenerOptions};

/// More than all fetch memory, and than a tail keeps.
const LARGE: usize = 900_000;
const SECOND: Duration = Duration::from_secs(1);

/// Runs `test` with the default timeouts. Partition 0 has a large batch, and partition 1 a small one.
fn with_batches(test: impl AsyncFnOnce(&Broker, SimulatedDisk)) {
    let mut simulator = Simulator::new(1);
    let (disk, window) = (simulator.disk(), 32 << 10);
    simulator.network().set_weather(NetworkFaults {
        window,
        ..NetworkFaults::FAIR
    });
    simulator.run(async {
        let (socket, options) = (
            Listener::bind(address()).unwrap(),
            ListenerOptions::default(),
        );
        let peers = corelog_peer::peer_acceptor(1).0;
        let acceptor = Acceptor::open([socket], peers, &options, Progress::default());
        let broker =
            Broker::start_behind(Storage::simulated(disk.clone()), acceptor, options).await;
        let mut producer = Client::connect().await.unwrap();
        for (partition, bytes) in [(0, LARGE), (1, 10)] {
            producer
                .send_produce(partition, &batch(&[value(bytes)]))
                .await
                .unwrap();
            producer.receive().await.unwrap();
        }
        drop(producer);
        sleep(SECOND).await;
        test(&broker, disk).await;
        broker.stop("after the test").await;
    });
}

fn value(bytes: usize) -> String {
    "0123456789".repeat(bytes / 10)
}

/// Connects, and sends a fetch of partition 0 for each offset.
async fn fetching(offsets: &[i64]) -> Client {
    let mut client = Client::connect().await.unwrap();
    for &offset in offsets {
        let request = FetchRequest {
            max_wait_ms: 3_000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            isolation: IsolationLevel::ReadUncommitted,
            partitions: vec![position(0, offset)],
        };
        client.send(&request, &[]).await.unwrap();
    }
    client
}

async fn expect_large_batch(client: &mut Client) {
    let frame = client.receive().await.unwrap();
    assert!(records(&frame.payload) == [(0, value(LARGE))]);
}

fn reread_bytes(broker: &Broker) -> usize {
    let mut counters = broker.router().snapshot().counters.into_iter();
    counters.find(|it| it.0 == "fetch_reread_bytes").unwrap().2 as usize
}

#[test]
fn nothing_is_read_again_for_a_fast_reader() {
    with_batches(async |broker, _| {
        expect_large_batch(&mut fetching(&[0]).await).await;
        assert_eq!(reread_bytes(broker), 0);
    });
}

#[test]
fn readers_that_are_busy_for_minutes_hold_no_memory_and_delay_no_small_read() {
    with_batches(async |broker, _| {
        let mut busy = Vec::new();
        for _ in 0..4 {
            busy.push(fetching(&[0, 0]).await);
        }
        let mut other = Client::connect().await.unwrap();
        sleep(Duration::from_millis(10)).await;
        let began = now();
        assert_eq!(other.fetch(1, 0, SECOND).await.unwrap().0.len(), 1);
        assert!(began.elapsed() < Duration::from_millis(5));
        assert!(broker.router().fetch_memory().is_awaited());
        sleep(SECOND).await;
        assert_eq!(broker.fetch_memory_in_use(), 0);
        sleep(300 * SECOND).await;
        for client in &mut busy {
            expect_large_batch(client).await;
            expect_large_batch(client).await;
        }
    });
}

#[test]
fn the_reads_for_a_trickling_reader_are_proportional_to_what_it_takes() {
    with_batches(async |broker, disk| {
        let (before, mut client) = (disk.bytes_read(), fetching(&[0]).await);
        for taken in (0..LARGE).step_by(50_000) {
            while client.read().await.unwrap() < taken {}
            sleep(SECOND).await;
            assert_eq!(broker.fetch_memory_in_use(), 0);
        }
        expect_large_batch(&mut client).await;
        let (reread, from_disk) = (reread_bytes(broker), (disk.bytes_read() - before) as usize);
        assert!((LARGE / 2..5 * LARGE / 2).contains(&reread), "{reread}");
        assert!(from_disk < 4 * LARGE, "{from_disk}");
    });
}

#[test]
fn a_part_of_a_large_batch_takes_one_disk_read() {
    with_batches(async |_, disk| {
        let (mut client, mut producer) = (fetching(&[0]).await, Client::connect().await.unwrap());
        // These evict the batch from memory.
        for _ in 0..6 {
            producer
                .send_produce(0, &batch(&[value(LARGE)]))
                .await
                .unwrap();
            producer.receive().await.unwrap();
        }
        sleep(SECOND).await;
        let reads = Rc::new(Cell::new(0));
        let counted = Rc::clone(&reads);
        disk.fail_reads(move |operation, _| {
            counted.update(|it| it + usize::from(operation == Operation::Read));
            None
        });
        expect_large_batch(&mut client).await;
        let parts = LARGE.div_ceil(64 << 10);
        assert!((1..=parts + 4).contains(&reads.get()), "{reads:?}");
    });
}

#[test]
fn a_response_behind_a_long_poll_holds_no_memory() {
    with_batches(async |broker, _| {
        let mut client = fetching(&[1, 0]).await;
        sleep(SECOND).await;
        assert_eq!(broker.fetch_memory_in_use(), 0);
        assert!(client.receive().await.unwrap().payload.is_empty());
        expect_large_batch(&mut client).await;
        assert!(reread_bytes(broker) >= LARGE);
    });
}

#[test]
fn a_reader_that_never_returns_is_closed_as_an_idle_one_is() {
    with_batches(async |broker, _| {
        let _client = fetching(&[0]).await;
        sleep(ListenerOptions::default().idle_timeout + 3 * SECOND).await;
        assert_eq!(broker.router().metrics().connections.get(), 0);
    });
}
