#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use corelog_log::testing::rig;
use corelog_protocol::record::{
    BATCH_HEADER_BYTES, BatchBuilder, ProducerStamp, patch_max_timestamp, split_batches,
};
use corelog_protocol::{Compression, ErrorCode, Timestamp, TimestampType};
use corelog_runtime::Simulator;
use corelog_types::ApiError;

use super::{AppendOrigin, LogValidator};
use crate::partition::rewriting::{Codec, rewritten};

pub(crate) const NOW: Timestamp = Timestamp::new(1_700_000_000_000);

pub(crate) fn rules() -> LogValidator {
    LogValidator {
        max_batch_bytes: 1000,
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: 3_600_000,
        compacted: false,
        codec: None,
        max_record_bytes: 1 << 20,
    }
}

fn batch_at(timestamp: Timestamp, key: Option<&[u8]>) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None, 256);
    builder.append(timestamp, key, Some(b"value"), &[]).unwrap();
    builder.append(timestamp, key, Some(b"other"), &[]).unwrap();
    builder.finish(None).to_vec()
}

pub(crate) fn batch() -> Vec<u8> {
    batch_at(NOW, Some(b"key"))
}

fn rejected(rules: &LogValidator, batches: &[u8]) -> ErrorCode {
    rules
        .check(AppendOrigin::Client, batches, NOW)
        .unwrap_err()
        .code
}

#[test]
fn good_batches_are_counted_and_keep_their_timestamps() {
    let two = [batch(), batch()].concat();
    let checked = rules().check(AppendOrigin::Client, &two, NOW).unwrap();
    assert_eq!(checked.records, 4);
    assert_eq!(checked.append_time, None);
    let stamping = LogValidator {
        timestamp_type: TimestampType::LogAppendTime,
        ..rules()
    };
    let future = batch_at(NOW.saturating_add(i64::MAX / 2), Some(b"key"));
    let checked = stamping.check(AppendOrigin::Client, &future, NOW).unwrap();
    assert_eq!(checked.append_time, Some(NOW));
}

#[test]
fn bad_batches_are_rejected_for_what_they_are() {
    let rules = rules();
    assert_eq!(rejected(&rules, &[]), ErrorCode::InvalidRecord);
    let mut flipped = batch();
    *flipped.last_mut().unwrap() ^= 1;
    assert_eq!(rejected(&rules, &flipped), ErrorCode::CorruptMessage);
    let cut = &batch()[..80];
    assert_eq!(rejected(&rules, cut), ErrorCode::CorruptMessage);
    let second_bad = [batch(), flipped].concat();
    assert_eq!(rejected(&rules, &second_bad), ErrorCode::CorruptMessage);
    let small = LogValidator {
        max_batch_bytes: batch().len() - 1,
        ..rules.clone()
    };
    assert_eq!(rejected(&small, &batch()), ErrorCode::MessageTooLarge);
    let exact = LogValidator {
        max_batch_bytes: batch().len(),
        ..rules
    };
    assert!(exact.check(AppendOrigin::Client, &batch(), NOW).is_ok());
}

#[test]
fn transactions_and_sequences_are_reported() {
    let stamped = |transactional| {
        let mut builder = BatchBuilder::new(Compression::None, 256);
        builder.append(NOW, None, Some(b"value"), &[]).unwrap();
        let stamp = ProducerStamp {
            id: corelog_protocol::ProducerId::new(7),
            epoch: corelog_protocol::ProducerEpoch::new(0),
            base_sequence: corelog_protocol::Sequence::new(0),
            transactional,
        };
        builder.finish(Some(stamp)).to_vec()
    };
    let checked = rules()
        .check(AppendOrigin::Client, &stamped(true), NOW)
        .unwrap();
    assert!(checked.has_transactional);
    let checked = rules()
        .check(AppendOrigin::Client, &stamped(false), NOW)
        .unwrap();
    assert!(checked.has_sequences);
    assert!(
        !rules()
            .check(AppendOrigin::Client, &batch(), NOW)
            .unwrap()
            .has_sequences
    );
}

#[test]
fn timestamps_outside_the_topics_range_are_rejected() {
    let rules = LogValidator {
        timestamp_before_max_ms: 1000,
        timestamp_after_max_ms: 2000,
        ..rules()
    };
    let at = |milliseconds| batch_at(NOW.saturating_add(milliseconds), Some(b"key"));
    assert!(rules.check(AppendOrigin::Client, &at(-1000), NOW).is_ok());
    assert!(rules.check(AppendOrigin::Client, &at(2000), NOW).is_ok());
    assert_eq!(rejected(&rules, &at(-1001)), ErrorCode::InvalidTimestamp);
    assert_eq!(rejected(&rules, &at(2001)), ErrorCode::InvalidTimestamp);
    let without = batch_at(Timestamp::NONE, Some(b"key"));
    assert!(rules.check(AppendOrigin::Client, &without, NOW).is_ok());
}

/// A batch's header holds its first and its largest timestamp: an old record between two young ones
/// shows in neither.
#[test]
fn the_timestamp_of_every_record_counts() {
    let rules = LogValidator {
        timestamp_before_max_ms: 1000,
        ..rules()
    };
    for compression in [Compression::None, Compression::Zstd] {
        let batch = |timestamps: &[i64]| {
            let mut builder = BatchBuilder::new(compression, 256);
            for timestamp in timestamps {
                let timestamp = Timestamp::new(*timestamp);
                builder
                    .append(timestamp, None, Some(b"value"), &[])
                    .unwrap();
            }
            builder.finish(None).to_vec()
        };
        let now = NOW.get();
        assert!(stored(&rules, &batch(&[now, now - 1000, now])).is_ok());
        assert!(stored(&rules, &batch(&[now, Timestamp::NONE.get(), now])).is_ok());
        let rejection = stored(&rules, &batch(&[now, now - 1001, now])).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::InvalidTimestamp);
        assert_eq!(
            rejection.message,
            format!(
                "record 1: timestamp {} is more than message.timestamp.before.max.ms=1000 before \
                 the broker's {now}",
                now - 1001
            )
        );
    }
}

#[test]
fn a_compacted_topic_wants_a_key_on_every_record() {
    let compacted = LogValidator {
        compacted: true,
        ..rules()
    };
    assert!(compacted.check(AppendOrigin::Client, &batch(), NOW).is_ok());
    let keyless = batch_at(NOW, None);
    let rejection = compacted
        .check(AppendOrigin::Client, &keyless, NOW)
        .unwrap_err();
    assert_eq!(rejection.code, ErrorCode::InvalidRecord);
    assert_eq!(rejection.records.unwrap()[0].index, 0);
    assert!(rules().check(AppendOrigin::Client, &keyless, NOW).is_ok());
}

/// Such a batch would block consumers at its offset forever.
#[test]
fn records_that_do_not_fill_their_batch_are_rejected_under_a_right_crc() {
    const FIRST_LENGTH: usize = BATCH_HEADER_BYTES;
    let right = batch();
    for length in [right[FIRST_LENGTH] + 2, right[FIRST_LENGTH] - 2, 1, 0xff] {
        let mut wrong = right.clone();
        wrong[FIRST_LENGTH] = length;
        patch_max_timestamp(&mut wrong, NOW);
        let rejection = rules()
            .check(AppendOrigin::Client, &wrong, NOW)
            .unwrap_err();
        assert_eq!(rejection.code, ErrorCode::InvalidRecord);
        let record_errors = rejection.records.unwrap();
        assert!(record_errors[0].index <= 2, "{record_errors:?}");
        assert!(record_errors[0].reason.starts_with("it cannot be read: "));
    }
}

/// The batches as a topic with these rules stores them.
fn stored(rules: &LogValidator, batches: &[u8]) -> Result<Vec<u8>, ApiError> {
    stored_from(AppendOrigin::Client, rules, batches)
}

fn stored_from(
    origin: AppendOrigin,
    rules: &LogValidator,
    batches: &[u8],
) -> Result<Vec<u8>, ApiError> {
    let mut corrected = None;
    if rules.check(origin, batches, NOW)?.needs_scan {
        let mut simulator = Simulator::new(1);
        let storage = rig::storage(&simulator);
        corrected = simulator.run(async {
            let rig = rig::start(storage, rig::small_options(), &[]).await;
            rules.scan(&rig.shard, origin, batches, NOW).await
        })?;
    }
    rewritten(rules, corrected.as_deref().unwrap_or(batches), usize::MAX)
}

const KAFKA: AppendOrigin = AppendOrigin::KafkaClient {
    validates_compressed: true,
};

/// Records of 200 bytes at `first` and after it, under any max timestamp.
fn timed(compression: Compression, first: i64, deltas: &[i64], max: i64) -> Vec<u8> {
    const BASE_TIMESTAMP: std::ops::Range<usize> = 27..35;
    let mut builder = BatchBuilder::new(compression, 256);
    for delta in [0].iter().chain(deltas) {
        builder
            .append(NOW.saturating_add(*delta), None, Some(&[7; 200]), &[])
            .unwrap();
    }
    let mut batch = builder.finish(None).to_vec();
    batch[BASE_TIMESTAMP].copy_from_slice(&first.to_be_bytes());
    patch_max_timestamp(&mut batch, Timestamp::new(max));
    batch
}

#[test]
fn a_wrong_max_timestamp_is_corrected_and_times_before_1970_count_as_none() {
    let now = NOW.get();
    for &codec in Compression::ALL {
        for (first, claimed, right) in [
            (now, now + 10, now + 50),
            (now, i64::MAX, now + 50),
            (-900, -850, -1),
            (-20, 30, 30),
        ] {
            let batch = |max| timed(codec, first, &[50, 10], max);
            assert_eq!(
                stored_from(KAFKA, &rules(), &batch(claimed)),
                Ok(batch(right))
            );
        }
        let hidden = timed(codec, now, &[3_600_001, 0], now);
        let rejection = stored_from(KAFKA, &rules(), &hidden).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::InvalidTimestamp);
        assert_eq!(rejection.records.unwrap()[0].index, 1);
    }
}

#[test]
fn the_limit_on_decompressed_bytes_applies_to_each_record() {
    let batch = timed(Compression::Zstd, 5, &[0; 9], 5);
    let stored = |max_record_bytes| {
        stored_from(
            KAFKA,
            &LogValidator {
                max_record_bytes,
                ..rules()
            },
            &batch,
        )
    };
    assert!(stored(207).is_ok());
    assert_eq!(
        stored(206).unwrap_err().message,
        "record 0 decompresses to 207 bytes, more than max.decompressed.message.bytes=206"
    );
}

/// Timestamp lookups need the max timestamp, so the leader computes it if the producer omitted it.
#[test]
fn a_batch_without_its_largest_timestamp_gets_it() {
    for compression in [Compression::None, Compression::Lz4] {
        let mut builder = BatchBuilder::new(compression, 256);
        for age in [2000, 0, 1000] {
            let timestamp = NOW.saturating_add(-age);
            builder
                .append(timestamp, None, Some(b"value"), &[])
                .unwrap();
        }
        let right = builder.finish(None).to_vec();
        let mut wrong = right.clone();
        patch_max_timestamp(&mut wrong, Timestamp::NONE);
        let both = [right.clone(), wrong.clone()].concat();
        assert_eq!(
            stored(&rules(), &both),
            Ok([right.clone(), right.clone()].concat())
        );
        assert!(
            !rules()
                .check(AppendOrigin::Client, &right, NOW)
                .unwrap()
                .needs_scan
        );
        // The computed timestamp is validated like one that the producer sent.
        let strict = LogValidator {
            timestamp_after_max_ms: -1,
            timestamp_before_max_ms: 5000,
            ..rules()
        };
        let rejected = stored(&strict, &wrong).unwrap_err();
        assert_eq!(rejected.code, ErrorCode::InvalidTimestamp);
        let stamping = LogValidator {
            timestamp_type: TimestampType::LogAppendTime,
            ..rules()
        };
        assert!(
            !stamping
                .check(AppendOrigin::Client, &wrong, NOW)
                .unwrap()
                .needs_scan
        );
    }
}

#[test]
fn a_topic_with_a_codec_stores_every_batch_in_it() {
    let of = |compression| {
        let mut builder = BatchBuilder::new(compression, 256);
        builder.append(NOW, None, Some(&[7; 500]), &[]).unwrap();
        builder.finish(None).to_vec()
    };
    for &compression in Compression::ALL {
        let level = None;
        let rules = LogValidator {
            codec: Some(Codec { compression, level }),
            ..rules()
        };
        for &other in Compression::ALL {
            let both = [of(other), of(compression)].concat();
            let checked = rules.check(AppendOrigin::Client, &both, NOW).unwrap();
            assert_eq!(checked.needs_recompression, other != compression);
            for batch in split_batches(&stored(&rules, &both).unwrap()) {
                let batch = batch.unwrap();
                batch.validate().unwrap();
                assert_eq!(batch.compression(), Some(compression));
            }
        }
        // Recompression can push a batch over the size limit.
        let small = LogValidator {
            max_batch_bytes: 400,
            ..rules
        };
        let is_too_large = compression == Compression::None;
        let stored = stored(&small, &of(Compression::Zstd));
        assert_eq!(stored.is_err(), is_too_large);
    }
}
