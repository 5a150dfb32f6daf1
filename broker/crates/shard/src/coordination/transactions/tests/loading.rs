//! How a coordinator's load shares its shard.

use std::future::poll_fn;
use std::pin::pin;

use super::*;

const BATCHES: usize = 1_000;

/// Loads batches of one record each. Returns how many were applied between two yields.
fn batches_between_yields(compression: Compression, value: &[u8]) -> Vec<usize> {
    let mut counts = Vec::new();
    simulate(async |disk| {
        let broker = Broker::start(&disk, 0).await;
        for _ in 0..BATCHES {
            let mut batch = BatchBuilder::new(compression, 128);
            let appended =
                batch.append(Timestamp::new(unix_millis()), Some(b"k"), Some(value), &[]);
            appended.unwrap();
            let append = append_of(BOTH[0], None, batch.finish(None));
            broker.router.produce(append, None).await.result.unwrap();
        }
        let partition = local_partition(&broker.shard.0, BOTH[0]).unwrap();
        let applied = Cell::new(0);
        let mut load = pin!(replay(BOTH[0], &partition, |_| {
            applied.set(applied.get() + 1);
            Ok::<(), Infallible>(())
        }));
        let counted = poll_fn(|context| {
            let polled = load.as_mut().poll(context);
            counts.extend(Some(applied.take()).filter(|&it| it > 0));
            polled
        });
        counted.await.unwrap();
    });
    assert_eq!(counts.iter().sum::<usize>(), BATCHES);
    counts
}

#[test]
fn a_load_yields_after_many_small_batches() {
    let counts = batches_between_yields(Compression::None, &[0; 30]);
    assert!((3..20).contains(&counts.len()), "{counts:?}");
}

#[test]
fn a_load_counts_the_decompressed_bytes_of_a_batch() {
    let counts = batches_between_yields(Compression::Zstd, &[0; 8 << 10]);
    assert!(counts.iter().all(|&it| it <= 2), "{counts:?}");
}
