//! Checks that each batch of an idempotent producer is appended exactly once and in order.
//! Randomized producers cover the corner cases: a retry after an epoch bump, a partially appended
//! produce, and sequence wraparound. Canaries prove that the checks can fail.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use corelog_log::Producers;
use corelog_protocol::record::{BatchBuilder, ProducerStamp, split_batches};
use corelog_protocol::{
    Compression, ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp,
};
use corelog_runtime::testing::seeds_for_steps;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Duplicates, check_sequences};
use crate::partition::canary::Canary;

/// Total random steps, unless overridden by `CORELOG_TEST_STEPS`.
const STEPS: u64 = 18_000;
const STEPS_OF_SEED: u64 = 300;
const PRODUCERS: i64 = 3;
/// Batches that a producer may have in flight, and so may retry.
const IN_FLIGHT: usize = 5;

/// A batch as it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Sent {
    id: i64,
    epoch: i16,
    sequence: i32,
    records: i32,
}

impl Sent {
    fn next_sequence(self) -> i32 {
        Sequence::new(self.sequence).advance(self.records).get()
    }

    fn encode(self) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None, 1024);
        for _ in 0..self.records {
            builder
                .append(Timestamp::new(1), None, Some(b"x"), &[])
                .unwrap();
        }
        let stamp = ProducerStamp {
            id: ProducerId::new(self.id),
            epoch: ProducerEpoch::new(self.epoch),
            base_sequence: Sequence::new(self.sequence),
            transactional: false,
        };
        builder.finish(Some(stamp)).to_vec()
    }
}

fn sent(id: i64, epoch: i16, sequence: i32, records: i32) -> Sent {
    Sent {
        id,
        epoch,
        sequence,
        records,
    }
}

fn encode(batches: &[Sent]) -> Vec<u8> {
    batches.iter().flat_map(|batch| batch.encode()).collect()
}

/// The minimal log that sequence validation needs.
#[derive(Default)]
struct Log {
    producers: Producers,
    batches: Vec<(Sent, i64)>,
    end: i64,
}

impl Log {
    /// Validates and appends like a leader. The append stops after `only` batches, as on a full
    /// disk. Returns the base offset or the error.
    fn produce(&mut self, batches: &[Sent], only: usize) -> Result<i64, ErrorCode> {
        let bytes = encode(batches);
        let original =
            check_sequences(&mut self.producers, &bytes).map_err(|rejection| rejection.code)?;
        let (first, from) = match original {
            Duplicates::All(original) => return Ok(original.base_offset.get()),
            Duplicates::Prefix {
                original,
                rest_from,
            } => (Some(original.base_offset.get()), rest_from),
            Duplicates::Nothing => (None, 0),
        };
        let base = first.unwrap_or(self.end);
        let rest: Vec<_> = split_batches(&bytes[from..]).map(Result::unwrap).collect();
        let new = &batches[batches.len() - rest.len()..];
        for (batch, sent) in rest.iter().zip(new).take(only) {
            let base_offset = Offset::new(self.end);
            self.producers.apply_batch(batch.header(), base_offset, 0);
            self.batches.push((*sent, self.end));
            self.end += i64::from(sent.records);
        }
        match rest.len() > only {
            true => Err(ErrorCode::KafkaStorageError),
            false => Ok(base),
        }
    }

    fn holds(&self, batch: Sent) -> bool {
        self.batches.iter().any(|(original, _)| *original == batch)
    }

    fn offset_of(&self, batch: Sent) -> Option<i64> {
        let found = self.batches.iter().find(|(original, _)| *original == batch);
        found.map(|(_, offset)| *offset)
    }

    /// Checks each producer for sequence gaps, duplicates and decreasing epochs.
    fn check(&self) -> Result<(), Fault> {
        let mut last: BTreeMap<i64, Sent> = BTreeMap::new();
        for &(batch, _) in &self.batches {
            if let Some(before) = last.insert(batch.id, batch) {
                if batch.epoch < before.epoch {
                    return Err(Fault::NotFenced(batch));
                }
                let expected = match batch.epoch == before.epoch {
                    true => before.next_sequence(),
                    false => 0,
                };
                let original = self
                    .batches
                    .iter()
                    .filter(|(original, _)| *original == batch);
                if original.count() > 1 {
                    return Err(Fault::Twice(batch));
                }
                if batch.sequence != expected {
                    return Err(Fault::Gap(batch));
                }
            }
        }
        Ok(())
    }
}

/// A violation of idempotence.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Fault {
    Twice(Sent),
    Gap(Sent),
    NotFenced(Sent),
    WrongResponse(Vec<Sent>, Result<i64, ErrorCode>),
}

/// A producer that tracks its own sequence.
#[derive(Clone)]
struct Client {
    id: i64,
    epoch: i16,
    sequence: i32,
    /// The batches appended in this epoch, oldest first.
    taken: Vec<Sent>,
    over: Vec<Sent>,
}

impl Client {
    fn next(&self, random: &mut StdRng) -> Sent {
        sent(
            self.id,
            self.epoch,
            self.sequence,
            random.random_range(1..4),
        )
    }

    fn took(&mut self, batch: Sent) {
        self.sequence = batch.next_sequence();
        self.taken.push(batch);
    }

    fn raise_epoch(&mut self) {
        self.over.append(&mut self.taken);
        (self.epoch, self.sequence) = (self.epoch + 1, 0);
    }
}

fn run_seed(seed: u64) -> Result<(), Fault> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut log = Log::default();
    let mut clients: Vec<Client> = (0..PRODUCERS)
        .map(|id| Client {
            id,
            epoch: 0,
            // Some start near the maximum sequence, to cover wraparound.
            sequence: *[0, i32::MAX - 20].get(random.random_range(0..2)).unwrap(),
            taken: Vec::new(),
            over: Vec::new(),
        })
        .collect();
    for _ in 0..STEPS_OF_SEED {
        let client = &mut clients[random.random_range(0..PRODUCERS as usize)];
        step(&mut log, client, &mut random)?;
        log.check()?;
    }
    Ok(())
}

fn step(log: &mut Log, client: &mut Client, random: &mut StdRng) -> Result<(), Fault> {
    let wrong_response =
        |batches: &[Sent], response| Err(Fault::WrongResponse(batches.to_vec(), response));
    match random.random_range(0..100) {
        // One or more new batches. A full disk may take only some, and then the whole produce is
        // retried.
        0..45 => {
            let mut ahead = client.clone();
            let count = random.random_range(1..4);
            let mut batches = Vec::new();
            for _ in 0..count {
                let batch = ahead.next(random);
                ahead.took(batch);
                batches.push(batch);
            }
            let end = log.end;
            let only = match random.random_bool(0.3) {
                true => random.random_range(0..count),
                false => count,
            };
            let mut response = log.produce(&batches, only);
            if only < count && response == Err(ErrorCode::KafkaStorageError) {
                response = log.produce(&batches, count);
            }
            if response != Ok(end) {
                return wrong_response(&batches, response);
            }
            *client = ahead;
        }
        // A retry of a batch that may be in flight.
        45..70 => {
            let retriable = client.taken.len().min(IN_FLIGHT);
            if retriable == 0 {
                return Ok(());
            }
            let back = random.random_range(1..=retriable);
            let batch = client.taken[client.taken.len() - back];
            let response = log.produce(&[batch], 1);
            // If it was treated as new, `check` finds the duplicate in the log.
            if response != log.offset_of(batch).ok_or(ErrorCode::None) {
                log.check()?;
                return wrong_response(&[batch], response);
            }
        }
        // A sequence gap.
        70..80 => {
            let mut batch = client.next(random);
            let gap = random.random_range(1..100);
            batch.sequence = Sequence::new(batch.sequence).advance(gap).get();
            let response = log.produce(&[batch], 1);
            // An unknown producer may start at any sequence.
            if log.holds(batch) && client.taken.is_empty() && client.over.is_empty() {
                client.took(batch);
                return Ok(());
            }
            log.check()?;
            if response != Err(ErrorCode::OutOfOrderSequenceNumber) {
                return wrong_response(&[batch], response);
            }
        }
        // An overlapping batch with a different record count is not a duplicate.
        80..85 => {
            if let Some(batch) = client.taken.last() {
                let longer = sent(batch.id, batch.epoch, batch.sequence, batch.records + 1);
                let response = log.produce(&[longer], 1);
                if response != Err(ErrorCode::OutOfOrderSequenceNumber) {
                    return wrong_response(&[longer], response);
                }
            }
        }
        // A zombie producer sends an old batch, or the next one of its fenced epoch.
        85..93 => {
            if let Some(batch) = client.over.last().copied() {
                // The old epoch is fenced only once the new one has a batch in the log.
                if client.taken.is_empty() {
                    return Ok(());
                }
                let next = sent(batch.id, batch.epoch, batch.next_sequence(), 1);
                let batch = *[batch, next].get(random.random_range(0..2)).unwrap();
                let response = log.produce(&[batch], 1);
                log.check()?;
                if response != Err(ErrorCode::InvalidProducerEpoch) {
                    return wrong_response(&[batch], response);
                }
            }
        }
        _ => {
            if !client.taken.is_empty() {
                client.raise_epoch();
            }
        }
    }
    Ok(())
}

#[test]
fn every_batch_stands_in_the_log_once_and_in_order_however_often_it_is_sent() {
    for seed in seeds_for_steps(STEPS, STEPS_OF_SEED) {
        run_seed(seed).unwrap_or_else(|fault| panic!("seed {seed}: {fault:?}"));
    }
}

#[test]
fn a_leader_that_accepts_a_gap_is_caught() {
    Canary::SequenceGapAccepted.assert_is_caught(100, run_seed, |f| matches!(f, Fault::Gap(_)));
}

#[test]
fn a_leader_that_forgets_the_fence_is_caught() {
    Canary::FenceForgotten.assert_is_caught(100, run_seed, |f| matches!(f, Fault::NotFenced(_)));
}

#[test]
fn a_leader_that_appends_a_retry_is_caught() {
    Canary::DuplicateAppended.assert_is_caught(100, run_seed, |f| matches!(f, Fault::Twice(_)));
}

#[test]
fn a_producer_without_a_past_may_begin_anywhere() {
    let mut log = Log::default();
    assert_eq!(log.produce(&[sent(1, 7, 500, 2)], 1), Ok(0));
    assert_eq!(log.produce(&[sent(1, 7, 502, 1)], 1), Ok(2));
}

#[test]
fn a_new_epoch_begins_at_sequence_zero() {
    let mut log = Log::default();
    log.produce(&[sent(1, 0, 0, 3)], 1).unwrap();
    let rejected = log.produce(&[sent(1, 1, 3, 1)], 1);
    assert_eq!(rejected, Err(ErrorCode::OutOfOrderSequenceNumber));
    assert_eq!(log.produce(&[sent(1, 1, 0, 1)], 1), Ok(3));
    assert_eq!(
        log.produce(&[sent(1, 4, 0, 1)], 1),
        Ok(4),
        "epochs may be skipped"
    );
}

#[test]
fn a_batch_older_than_the_last_five_runs_is_out_of_order() {
    let mut log = Log::default();
    for number in 0..6 {
        // The other producer's records end the runs.
        let both = [sent(1, 0, number, 1), sent(2, 0, number, 1)];
        log.produce(&both, 2).unwrap();
    }
    assert_eq!(log.produce(&[sent(1, 0, 1, 1)], 1), Ok(2));
    let rejected = log.produce(&[sent(1, 0, 0, 1)], 1);
    assert_eq!(rejected, Err(ErrorCode::OutOfOrderSequenceNumber));
}

#[test]
fn what_was_sent_in_one_produce_is_recognised_in_others() {
    let mut log = Log::default();
    let batches: Vec<Sent> = (0..20).map(|number| sent(1, 0, number * 2, 2)).collect();
    assert_eq!(log.produce(&batches, 20), Ok(0));
    assert_eq!(log.produce(&batches[3..5], 2), Ok(6));
    let ahead = [batches[19], sent(1, 0, 40, 1)];
    assert_eq!(
        log.produce(&ahead, 2),
        Ok(38),
        "the first is there, the second is new"
    );
    assert_eq!(log.end, 41);
}

#[test]
fn a_rejection_names_the_producer_and_what_was_to_come() {
    let mut log = Log::default();
    log.produce(&[sent(9, 2, 0, 3)], 1).unwrap();
    let rejected = check_sequences(&mut log.producers, &encode(&[sent(9, 2, 5, 1)])).unwrap_err();
    assert_eq!(
        rejected.message,
        "the batch of producer 9 (epoch 2) begins at sequence 5 and 3 is to come next in this \
         partition: records before it are missing, or it is older than what is remembered"
    );
    let rejected = check_sequences(&mut log.producers, &encode(&[sent(9, 1, 3, 1)])).unwrap_err();
    assert_eq!(
        rejected.message,
        "epoch 1 of producer 9 is fenced: epoch 2 has taken its place in this partition"
    );
}

#[test]
fn a_gap_within_a_produce_rejects_all_of_it() {
    let mut log = Log::default();
    let rejected = log.produce(&[sent(1, 0, 0, 2), sent(1, 0, 3, 1)], 2);
    assert_eq!(rejected, Err(ErrorCode::OutOfOrderSequenceNumber));
    let twice = log.produce(&[sent(1, 0, 0, 2), sent(1, 0, 0, 2)], 2);
    assert_eq!(twice, Err(ErrorCode::OutOfOrderSequenceNumber));
    let fenced = log.produce(&[sent(1, 1, 0, 2), sent(1, 0, 0, 2)], 2);
    assert_eq!(fenced, Err(ErrorCode::InvalidProducerEpoch));
    assert_eq!(log.end, 0);
    let both = [sent(1, 0, 0, 2), sent(2, 0, 0, 1), sent(1, 0, 2, 1)];
    assert_eq!(log.produce(&both, 3), Ok(0));
}

#[test]
fn a_retry_behind_what_is_new_is_rejected() {
    let mut log = Log::default();
    log.produce(&[sent(1, 0, 0, 2)], 1).unwrap();
    let rejected = log.produce(&[sent(2, 0, 0, 1), sent(1, 0, 0, 2)], 2);
    assert_eq!(rejected, Err(ErrorCode::InvalidRecord));
    let whole = [sent(1, 0, 0, 2), sent(2, 0, 0, 1)];
    assert_eq!(log.produce(&whole, 2), Ok(0), "the first part is there");
    assert_eq!(log.end, 3);
}
