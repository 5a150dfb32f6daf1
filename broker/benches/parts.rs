//! Microbenchmarks: an index lookup, a journal group, and a cross-shard hop.
//!
//! `cargo bench -p corelog-broker --bench parts [-- NAME]`. Those of the codecs:
//! `corelog-protocol`'s `codec`.

#![allow(clippy::unwrap_used, reason = "a bench fails by panicking")]

use std::time::Duration;

use corelog_broker::log::parts::{Index, JournalGroup};
use corelog_broker::runtime::{ExecutorOptions, Mesh, MeshPort, launch_shard};
use corelog_protocol::Offset;
use divan::counter::BytesCount;
use divan::{Bencher, black_box};

fn main() {
    divan::main();
}

/// Kafka's default, and ours.
const INDEX_INTERVAL: u64 = 4096;

/// Lookups in a 1 GiB segment of 64-record batches; the argument is the batch size. Offsets are
/// spread over the segment for realistic cache behaviour.
#[divan::bench(args = [4 << 10, 64 << 10, 1 << 20])]
fn index_lookup(bencher: Bencher<'_, '_>, batch_bytes: usize) {
    const RECORDS: u32 = 64;
    let batches = u32::try_from((1 << 30) / batch_bytes).unwrap();
    let index = Index::new(batches, batch_bytes, RECORDS, INDEX_INTERVAL);
    let end = i64::from(batches * RECORDS);
    let mut offset = 0;
    bencher.bench_local(|| {
        // A prime, so that lookups do not follow each other.
        offset = (offset + 1_000_003) % end;
        index.position_before(black_box(Offset::new(offset)))
    });
}

/// Bytes of each append, and appends in the group.
#[divan::bench(args = [(1 << 10, 1), (1 << 10, 100), (16 << 10, 16)])]
fn encode_journal_group(bencher: Bencher<'_, '_>, (bytes, appends): (usize, usize)) {
    let append = vec![7; bytes];
    let appends = vec![append.as_slice(); appends];
    let mut group = JournalGroup::new();
    let length = group.encode(&appends).len();
    bencher
        .counter(BytesCount::new(length))
        .bench_local(|| group.encode(black_box(&appends)).len());
}

/// How a shard waits for messages.
#[derive(Debug)]
enum Shard {
    /// Looks for work all the time.
    Spins,
    /// Sleeps in the kernel, the default.
    Sleeps,
}

/// Long enough for a shard without work to fall asleep.
const PAUSE: Duration = Duration::from_millis(1);

/// A message to another core and the response, after a pause: two hops and, of a shard that sleeps,
/// its waking.
#[divan::bench(args = [Shard::Spins, Shard::Sleeps], sample_size = 1, sample_count = 1000)]
fn mesh_round_trip(bencher: Bencher<'_, '_>, shard: &Shard) {
    let mut ports = Mesh::new::<u64>(2, 64).into_iter();
    let (here, there) = (ports.next().unwrap(), ports.next().unwrap());
    let options = ExecutorOptions {
        cpu: Some(0),
        spin_before_park: match shard {
            Shard::Spins => Duration::from_secs(60),
            Shard::Sleeps => Duration::ZERO,
        },
        ..ExecutorOptions::default()
    };
    let echo = launch_shard(options, move || echo_messages(there)).unwrap();
    bencher
        .with_inputs(|| std::thread::sleep(PAUSE))
        .bench_local_values(|()| round_trip(&here, 1));
    round_trip(&here, LAST);
    echo.join().unwrap();
}

/// Ends the shard that answers it.
const LAST: u64 = 0;

async fn echo_messages(port: MeshPort<u64>) {
    loop {
        let (from, message) = port.recv().await;
        port.send(from, message).await;
        if message == LAST {
            return;
        }
    }
}

fn round_trip(port: &MeshPort<u64>, message: u64) -> u64 {
    port.try_send(1, message).unwrap();
    loop {
        if let Some((_, answer)) = port.try_recv() {
            return answer;
        }
        std::hint::spin_loop();
    }
}
