//! Compares the plain codec with flatc's code, on random messages and on damaged ones.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fmt::Debug;

use flatbuffers::FlatBufferBuilder;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::{PlainBuilder, PlainMessage};
use crate::native::message::root;
use crate::native::messages::{
    FetchPartitionResponse, FetchRequest, FetchResponse, ProducePartition,
    ProducePartitionResponse, ProduceRequest, ProduceResponse,
};
use crate::native::table::{self, Table};
use crate::native::{EncodeMessage, tables};
use crate::{
    Acks, BrokerId, Durability, ErrorCode, FetchPartition, IsolationLevel, LeaderEpoch, Offset,
    PartitionIndex, Timestamp, TopicId,
};

const MESSAGES: u64 = 300;
const DAMAGED_COPIES: usize = 30;

struct Random(StdRng);

impl Random {
    /// Often zero, which is left out of a table.
    fn number(&mut self) -> i32 {
        (self.0.next_u32() >> 1) as i32 * self.pick(&[0, 1])
    }

    fn pick<T: Copy>(&mut self, among: &[T]) -> T {
        among[self.0.next_u32() as usize % among.len()]
    }

    fn optional<T>(&mut self, make: fn(i32) -> T) -> Option<T> {
        self.pick(&[false, true]).then(|| make(self.number()))
    }

    fn offset(&mut self) -> Offset {
        Offset::new(i64::from(self.number()) << 20)
    }

    fn partitions<T>(&mut self, make: fn(&mut Self, TopicId, PartitionIndex) -> T) -> Vec<T> {
        let partitions = 0..self.pick(&[0, 1, 1, 2, 3, 20]);
        let partition = |_| {
            let id = TopicId::from_bytes([self.number() as u8; 16]);
            let index = PartitionIndex::new(self.number());
            make(self, id, index)
        };
        partitions.map(partition).collect()
    }

    fn error(&mut self) -> ErrorCode {
        self.pick(&[ErrorCode::None, ErrorCode::RequestTimedOut])
    }

    fn damaged(&mut self, bytes: &[u8]) -> Vec<u8> {
        let (mut damaged, at) = (bytes.to_vec(), self.0.next_u32() as usize % bytes.len());
        match self.pick(&[0, 1, 2, 4, 8, 16, 128, 255]) {
            0 => damaged.truncate(at),
            bits => damaged[at] ^= bits,
        }
        damaged
    }
}

/// Checks that both builders write the same, and returns it.
fn encoded(message: &impl EncodeMessage, plain: &mut PlainBuilder, seed: u64) -> Vec<u8> {
    let mut builder = FlatBufferBuilder::new();
    message.encode(&mut builder);
    assert!(message.encode_plain(plain), "seed {seed}");
    assert_eq!(plain.bytes(), builder.finished_data(), "seed {seed}");
    plain.bytes().to_vec()
}

fn agrees<M: PlainMessage + EncodeMessage + Table + PartialEq + Debug>(make: fn(&mut Random) -> M) {
    let mut plain = PlainBuilder::default();
    for seed in 0..MESSAGES {
        let mut random = Random(StdRng::seed_from_u64(seed));
        let message = make(&mut random);
        let bytes = encoded(&message, &mut plain, seed);
        assert_eq!(
            <M as PlainMessage>::read(&bytes),
            Some(message),
            "seed {seed}"
        );
        for _ in 0..DAMAGED_COPIES {
            let damaged = random.damaged(&bytes);
            if let Some(read) = <M as PlainMessage>::read(&damaged) {
                assert_eq!(table::decode(&damaged), Ok(read), "seed {seed}");
            }
        }
    }
}

#[test]
fn produce_requests_agree() {
    let mut plain = PlainBuilder::default();
    for seed in 0..MESSAGES {
        let mut random = Random(StdRng::seed_from_u64(seed));
        let request = ProduceRequest {
            acks: random.pick(Acks::ALL),
            timeout_ms: random.number() as u32,
            transactional_id: random.pick(&[None, Some(""), Some("abc"), Some("äbcd")]),
            partitions: &random.partitions(|random, topic_id, partition| ProducePartition {
                topic_id,
                partition,
                leader_epoch: random.optional(LeaderEpoch::new),
                length: random.number() as u32,
            }),
        };
        let bytes = encoded(&request, &mut plain, seed);
        let view = ProduceRequest::decode(&bytes).unwrap();
        assert!(
            view.partitions().eq(request.partitions.iter().copied()),
            "seed {seed}"
        );
        for _ in 0..DAMAGED_COPIES {
            let damaged = random.damaged(&bytes);
            let Ok(view) = ProduceRequest::decode(&damaged) else {
                continue;
            };
            let table = root::<tables::ProduceRequest<'_>>(&damaged).unwrap();
            assert_eq!(
                (view.acks.id(), view.timeout_ms, view.transactional_id),
                (table.acks(), table.timeout_ms(), table.transactional_id()),
                "seed {seed}"
            );
            let partitions = table.partitions().iter().map(ProducePartition::read);
            assert!(view.partitions().map(Ok).eq(partitions), "seed {seed}");
        }
    }
}

#[test]
fn produce_responses_agree() {
    agrees(|random| ProduceResponse {
        partitions: random.partitions(|random, id, index| ProducePartitionResponse {
            base_offset: random.offset(),
            last_offset: random.offset(),
            log_append_time: random.optional(|it| Timestamp::new(it.into())),
            log_start_offset: random.offset(),
            high_watermark: random.offset(),
            leader_epoch: LeaderEpoch::new(random.number()),
            durability: random.pick(Durability::ALL),
            ..ProducePartitionResponse::refused(id, index, random.error(), None)
        }),
    });
}

#[test]
fn fetch_requests_agree() {
    agrees(|random| FetchRequest {
        max_wait_ms: random.number() as u32,
        min_bytes: random.number() as u32,
        max_bytes: random.number() as u32,
        isolation: random.pick(IsolationLevel::ALL),
        partitions: random.partitions(|random, topic_id, partition| FetchPartition {
            topic_id,
            partition,
            leader_epoch: random.optional(LeaderEpoch::new),
            last_fetched_epoch: random.optional(LeaderEpoch::new),
            fetch_offset: random.offset(),
            max_bytes: random.number() as u32,
        }),
    });
}

#[test]
fn fetch_responses_agree() {
    agrees(|random| FetchResponse {
        partitions: random.partitions(|random, id, index| FetchPartitionResponse {
            high_watermark: random.offset(),
            last_stable_offset: random.offset(),
            log_start_offset: random.offset(),
            leader_epoch: LeaderEpoch::new(random.number()),
            preferred_replica: random.optional(BrokerId::new),
            length: random.number() as u32,
            ..FetchPartitionResponse::refused(id, index, random.error(), None)
        }),
    });
}
