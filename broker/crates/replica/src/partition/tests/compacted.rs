//! A compacted topic accepts only batches that its compaction can read.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::*;

const MIB: usize = 1 << 20;

/// Produces one record, and compacts the log. The pool has 64 MiB.
fn produce_and_compact(sent_as: Compression, stored_as: &str, value: &[u8]) -> ErrorCode {
    let settings = [
        ("cleanup.policy", "compact"),
        ("compression.type", stored_as),
        ("max.message.bytes", "33554432"),
        ("min.cleanable.dirty.ratio", "0"),
        ("segment.ms", "1000"),
    ];
    let explicit = BTreeMap::from(settings.map(|(name, it)| (name.to_owned(), it.to_owned())));
    let config = TopicConfig::default().with_explicit(&explicit).unwrap();
    let mut simulator = Simulator::new(0);
    let disk = simulator.disk();
    simulator.run(async {
        let rig = Rig::new(disk, "sync").await;
        rig.partition.update(LeaderEpoch::new(3), &config);
        let produce = async |value: &[u8]| {
            let mut builder = BatchBuilder::new(sent_as, 1024);
            let time = Timestamp::new(corelog_runtime::unix_millis());
            builder
                .append(time, Some(b"key"), Some(value), &[])
                .unwrap();
            let command = produce_bytes(builder.finish(None));
            rig.partition.produce(command).await.error_code()
        };
        let code = produce(value).await;
        // Each of these closes a segment.
        for _ in 0..2 {
            sleep(Duration::from_secs(2)).await;
            assert_eq!(produce(b"small").await, ErrorCode::None);
        }
        rig.log.checkpoint_now().await.unwrap();
        let end = Offset::new(rig.high_watermark());
        rig.log.compact_next(&|_| Some(end)).await.unwrap();
        let stats = rig.log.stats();
        assert_eq!((stats.compactions, stats.uncleanable_partitions), (1, 0));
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
