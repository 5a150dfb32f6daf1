//! Compressed batches are validated, because a malformed one blocks the partition's consumers.

use corelog_protocol::record::{BATCH_PREFIX_BYTES, BatchBuilder, patch_max_timestamp};
use corelog_protocol::{Compression, ErrorCode, Timestamp};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tempfile::TempDir;

use super::KafkaClient;
use crate::harness::BrokerProcess;

/// A batch that does not compress and lacks its last `missing` bytes, with the right CRC.
fn batch(codec: Compression, value_bytes: usize, missing: usize) -> Vec<u8> {
    let (time, mut value) = (Timestamp::new(1), vec![0; value_bytes]);
    StdRng::seed_from_u64(1).fill_bytes(&mut value);
    let mut builder = BatchBuilder::new(codec, 256);
    builder.append(time, None, Some(&value), &[]).unwrap();
    let mut batch = builder.finish(None).to_vec();
    batch.truncate(batch.len() - missing);
    let length = i32::try_from(batch.len() - BATCH_PREFIX_BYTES).unwrap();
    batch[8..BATCH_PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    patch_max_timestamp(&mut batch, time);
    batch
}

#[test]
fn small_and_large_malformed_batches_are_rejected_on_every_shard() {
    let dir = TempDir::new().unwrap();
    let broker = BrokerProcess::start(dir.path(), 2);
    let mut client = KafkaClient::connect(broker.kafka());
    let codecs = Compression::ALL
        .iter()
        .filter(|it| **it != Compression::None);
    for &codec in codecs {
        let topic = &format!("{codec:?}");
        client.topic(topic);
        for (offset, bytes) in (0..).zip([100, 40_000, 40_000]) {
            let rejected = client.produce(-1, topic, &batch(codec, bytes, 1));
            assert_eq!(rejected.error, ErrorCode::InvalidRecord, "{topic}");
            let message = rejected.message.unwrap();
            assert!(message.contains(&topic.to_lowercase()), "{message}");
            let produced = client.produce(-1, topic, &batch(codec, bytes, 0));
            assert_eq!(produced.base_offset, offset, "{topic}");
        }
    }
}

#[test]
fn a_setting_turns_the_validation_off() {
    let dir = TempDir::new().unwrap();
    let broker =
        BrokerProcess::start_with(dir.path(), 1, "kafka.validate.compressed.batches=false");
    let mut client = KafkaClient::connect(broker.kafka());
    client.topic("orders");
    let produced = client.produce(-1, "orders", &batch(Compression::Lz4, 100, 1));
    assert_eq!(produced.error, ErrorCode::None);
}
