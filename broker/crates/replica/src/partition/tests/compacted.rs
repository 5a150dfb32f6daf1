//! A compacted topic accepts only batches that its compaction can read.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;

const MIB: usize = 1 << 20;

/// A compacted partition. Its pool has 64 MiB.
fn with_compacted<T>(stored_as: &str, test: impl AsyncFnOnce(&Rig) -> T) -> T {
    let settings = [
        ("cleanup.policy", "compact"),
        ("compression.type", stored_as),
        ("max.message.bytes", "33554432"),
        ("min.cleanable.dirty.ratio", "0"),
        ("segment.ms", "60000"),
    ];
    let explicit = BTreeMap::from(settings.map(|(name, it)| (name.to_owned(), it.to_owned())));
    let config = TopicConfig::default().with_explicit(&explicit).unwrap();
    let mut simulator = Simulator::new(0);
    let disk = simulator.disk();
    simulator.run(async {
        let rig = Rig::new(disk, "sync").await;
        rig.partition.update(LeaderEpoch::new(3), &config);
        test(&rig).await
    })
}

fn keyed<'a>(
    sent_as: Compression,
    records: impl IntoIterator<Item = (usize, Option<&'a [u8]>)>,
) -> ProduceCommand {
    let mut builder = BatchBuilder::new(sent_as, 1024);
    let time = Timestamp::new(corelog_runtime::unix_millis());
    for (key, value) in records {
        let key = key.to_be_bytes();
        builder.append(time, Some(&key), value, &[]).unwrap();
    }
    produce_bytes(builder.finish(None))
}

async fn send(rig: &Rig, command: ProduceCommand) -> ErrorCode {
    rig.partition.produce(command).await.error_code()
}

/// Closes the active segment, and compacts the log.
async fn compact(rig: &Rig) {
    sleep(Duration::from_secs(61)).await;
    let small = keyed(Compression::None, [(usize::MAX, Some(&b"small"[..]))]);
    assert_eq!(send(rig, small).await, ErrorCode::None);
    rig.log.checkpoint_now().await.unwrap();
    let (end, before) = (Offset::new(rig.high_watermark()), rig.log.stats());
    rig.log.compact_next(|_| Some(end)).await.unwrap();
    let stats = rig.log.stats();
    assert_eq!(stats.uncleanable_partitions, 0);
    assert_eq!(stats.compactions, before.compactions + 1);
}

fn produce_and_compact(sent_as: Compression, stored_as: &str, value: &[u8]) -> ErrorCode {
    with_compacted(stored_as, async |rig| {
        let code = send(rig, keyed(sent_as, [(0, Some(value))])).await;
        if code == ErrorCode::None {
            compact(rig).await;
        }
        code
    })
}

#[test]
fn a_compressed_batch_may_decompress_to_a_fifth_of_the_pool() {
    let mut noise = vec![0; 12 * MIB];
    StdRng::seed_from_u64(0).fill_bytes(&mut noise);
    let produce = |value: &[u8]| produce_and_compact(Compression::Lz4, "producer", value);
    assert_eq!(produce(&vec![0; 13 * MIB]), ErrorCode::InvalidRecord);
    assert_eq!(produce(&noise), ErrorCode::None);
}

#[test]
fn a_batch_that_the_broker_compresses_may_have_a_fifth_of_the_pool() {
    let produce = |bytes| produce_and_compact(Compression::None, "lz4", &vec![0; bytes]);
    assert_eq!(produce(13 * MIB), ErrorCode::MessageTooLarge);
    assert_eq!(produce(12 * MIB), ErrorCode::None);
}

#[test]
fn an_uncompressed_batch_may_have_a_quarter_of_the_pool() {
    let produce = |bytes| produce_and_compact(Compression::None, "producer", &vec![0; bytes]);
    assert_eq!(produce(16 * MIB), ErrorCode::MessageTooLarge);
    assert_eq!(produce(16 * MIB - 1024), ErrorCode::None);
}

#[test]
fn a_batch_that_the_broker_decompresses_may_have_a_quarter_of_the_pool() {
    let produce = |bytes| produce_and_compact(Compression::Lz4, "uncompressed", &vec![0; bytes]);
    assert_eq!(produce(16 * MIB), ErrorCode::InvalidRecord);
    assert_eq!(produce(16 * MIB - 1024), ErrorCode::None);
}

/// The first batch is unchanged, and is copied while the second is held. The many keys enlarge the map.
#[test]
fn two_of_the_largest_batches_in_one_segment_are_compacted() {
    with_compacted("producer", async |rig| {
        let large = vec![0; 16 * MIB - 1024];
        for key in [0, 1] {
            let command = keyed(Compression::None, [(key, Some(&large[..]))]);
            assert_eq!(send(rig, command).await, ErrorCode::None);
        }
        for keys in [1..400_000, 400_000..800_000] {
            let small = keyed(Compression::None, keys.map(|key| (key, Some(&[][..]))));
            assert_eq!(send(rig, small).await, ErrorCode::None);
        }
        compact(rig).await;
    });
}

#[test]
fn the_largest_batch_is_read_again_after_it_has_got_a_delete_horizon() {
    with_compacted("producer", async |rig| {
        let value = [0; 1000];
        // The most records that are accepted, the first of them a tombstone.
        for count in (0..16 * MIB / 1016).rev().step_by(20) {
            let records = (0..count).map(|key| (key, (key > 0).then_some(&value[..])));
            if send(rig, keyed(Compression::None, records)).await == ErrorCode::None {
                break;
            }
        }
        compact(rig).await;
        compact(rig).await;
    });
}

#[test]
fn a_coordinators_batch_is_accepted_beyond_the_limit() {
    with_compacted("producer", async |rig| {
        let command = keyed(Compression::None, [(0, Some(&vec![0; 16 * MIB][..]))]);
        let produced = rig.partition.produce_coordinator_records(command).await;
        assert_eq!(produced.error_code(), ErrorCode::None);
    });
}
