//! Checks every message and version against the `kafka-protocol` crate. It must re-encode our bytes
//! identically, and we must decode its output to the original value.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use bytes::{Buf, BytesMut};
use kafka_protocol::messages as oracle;
use kafka_protocol::protocol::{Decodable, Encodable, Message};

use crate::kafka::message::Field;
use crate::kafka::message::sample::{Random, Sample};
use crate::kafka::{ReadProblem, Records, Writer};

use super::*;

const SAMPLES: u64 = 60;

/// # Panics
/// The two disagree.
fn compare<'a, M, O>(name: &str)
where
    M: KafkaMessage<'a> + Sample + Field<'a> + std::fmt::Debug,
    O: Decodable + Encodable + Message + std::fmt::Debug,
{
    // Kafka's newest versions are not known to the crate yet.
    let newest = O::VERSIONS.max.min(*M::VERSIONS.end());
    for version in *M::VERSIONS.start()..=newest {
        for seed in 0..SAMPLES {
            let what = format!("{name} version {version} seed {seed}");
            let mut random = Random::new(seed);
            let ours = M::sample(&mut random, version);
            let bytes = ours.to_bytes(version).unwrap();
            let mut rest = bytes.clone();
            let theirs = O::decode(&mut rest, version)
                .unwrap_or_else(|error| panic!("{what}: {error}: {ours:?}"));
            assert!(!rest.has_remaining(), "{what}: {ours:?}");
            let mut again = BytesMut::new();
            theirs.encode(&mut again, version).unwrap();
            assert_eq!(again, bytes, "{what}: {ours:?}: {theirs:?}");
            let again: &'a [u8] = Vec::leak(again.to_vec());
            let back = M::decode(again, version).unwrap();
            assert_eq!(format!("{back:?}"), format!("{ours:?}"), "{what}");
        }
    }
}

/// Checks that corrupt input never causes a panic.
fn damage<'a, M>(name: &str)
where
    M: KafkaMessage<'a> + Sample,
{
    for version in M::VERSIONS {
        for seed in 0..SAMPLES {
            let mut random = Random::new(seed);
            let bytes = M::sample(&mut random, version).to_bytes(version).unwrap();
            let mut damaged: Vec<u8> = bytes.to_vec();
            random.damage(&mut damaged);
            let damaged: &'a [u8] = Vec::leak(damaged);
            // Any result is fine, as long as it does not panic.
            let _ = M::decode(damaged, version);
            for end in 0..bytes.len().min(64) {
                let cut: &'a [u8] = Vec::leak(bytes[..end].to_vec());
                assert!(
                    M::decode(cut, version).is_err(),
                    "{name} version {version} seed {seed}: {end} bytes are no message"
                );
            }
        }
    }
}

/// A type-erased decoder of one message.
pub(super) struct Decoder {
    pub(super) name: &'static str,
    pub(super) versions: std::ops::RangeInclusive<i16>,
    /// A message of random contents.
    pub(super) sample: fn(&mut Random, i16) -> bytes::Bytes,
    pub(super) decode: fn(&[u8], i16) -> Option<String>,
}

macro_rules! messages {
    ($($message:ident)*) => {
        #[test]
        fn both_codecs_say_the_same_in_every_version() {
            $(compare::<$message, oracle::$message>(stringify!($message));)*
        }

        /// All decoders. Each returns its error message, if any.
        pub(super) const DECODERS: &[Decoder] = &[$(Decoder {
            name: stringify!($message),
            versions: <$message as KafkaMessage<'_>>::VERSIONS,
            sample: |random, version| $message::sample(random, version).to_bytes(version).unwrap(),
            decode: |bytes, version| match $message::decode(bytes, version) {
                Ok(_) => None,
                Err(error) => Some(error.to_string()),
            },
        },)*];

        #[test]
        fn damaged_messages_are_errors() {
            $(damage::<$message>(stringify!($message));)*
        }
    };
}

with_messages!(messages);

#[test]
fn apis_are_found_by_their_keys() {
    for api in KafkaApi::ALL {
        assert_eq!(KafkaApi::from_key(api.key()), Some(*api));
        let theirs = oracle::ApiKey::try_from(api.key()).unwrap();
        assert_eq!(format!("{theirs:?}"), api.name());
        let range = theirs.valid_versions();
        assert!(range.min <= *api.versions().start(), "{}", api.name());
        // Kafka's newest versions are not known to the crate yet.
        for version in *api.versions().start()..=range.max.min(*api.versions().end()) {
            let flexible = theirs.request_header_version(version) == 2;
            assert_eq!(
                api.is_flexible(version),
                flexible,
                "{} {version}",
                api.name()
            );
        }
    }
    assert_eq!(KafkaApi::from_key(4), None);
}

#[test]
fn elements_take_memory_in_proportion_to_the_message() {
    let elements = 4 * 1024 * 1024;
    let mut bytes = FetchRequest::default().to_bytes(12).unwrap().to_vec();
    // Behind the numbers comes the array of topics, empty: its length is one byte, and 0x01.
    let topics = 4 + 4 + 4 + 4 + 1 + 4 + 4;
    assert_eq!(bytes[topics], 1);
    let mut message = bytes.drain(..topics).collect::<Vec<u8>>();
    let mut count = Writer::new();
    count.unsigned_varint(elements + 1);
    message.extend(count.finish());
    // Each topic without a name, without partitions, without tagged fields.
    message.extend([1, 1, 0].repeat(elements as usize));
    message.extend(&bytes[1..]);
    let error = FetchRequest::decode(&message, 12).unwrap_err();
    let problem = ReadProblem::MemoryBeyondBytes {
        count: elements as usize,
    };
    assert_eq!((error.field, error.problem), ("topics", problem));
}

#[test]
fn records_kept_apart_stand_where_they_would_be() {
    let response = |records: [Records<'static>; 2]| {
        let mut response = FetchResponse::default();
        let partitions = records.map(|records| fetch::PartitionData {
            records,
            ..Default::default()
        });
        response.responses.push(fetch::FetchableTopicResponse {
            topic: "orders",
            partitions: partitions.into(),
            ..Default::default()
        });
        response
    };
    for version in FetchResponse::VERSIONS {
        let mut here = Writer::frame();
        let (first, second) = (&[1; 200][..], &[2; 5][..]);
        let whole = response([Records::Here(first), Records::Here(second)]);
        whole.encode(&mut here, version).unwrap();
        let whole = here.finish_frame().unwrap();
        let mut apart = Writer::frame();
        let pieces = response([Records::Apart(200), Records::Apart(5)]);
        pieces.encode(&mut apart, version).unwrap();
        let pieces = apart.finish_frame().unwrap();
        let together = [&pieces[0], first, &pieces[1], second, &pieces[2]].concat();
        assert_eq!(together, whole[0], "{version}");
        let length = i32::from_be_bytes(together[..4].try_into().unwrap());
        assert_eq!(length as usize, together.len() - 4);
    }
}
