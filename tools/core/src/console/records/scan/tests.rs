#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use corelog_client::{Compression, LeaderEpoch, Offset, Timestamp};
use corelog_protocol::record::{BatchBuilder, patch_base_offset};
use futures_util::FutureExt;
use proptest::prelude::*;
use serde_json::json;

use super::super::partition_scan::view;
use super::super::row::RecordRow;
use super::super::topic_reader::Fetched;
use super::*;

/// Three partitions in memory. Timestamps count the records of all of them.
#[derive(Default)]
struct Logs {
    batches: [Vec<Bytes>; 3],
    ends: [i64; 3],
    /// A scan learns of it only by fetching.
    log_start_offset: i64,
    /// The offset and the value, by timestamp.
    records: Vec<(i64, u8)>,
    batches_per_fetch: usize,
    fetches: AtomicUsize,
    /// What each fetch claims to have read.
    fetch_bytes: usize,
}

impl BatchSource for Logs {
    async fn add_outcomes(&self, _: &TopicPartition, _: Vec<&mut RecordRow>) -> usize {
        0
    }

    async fn fetch(
        &self,
        partition: &TopicPartition,
        offset: i64,
        _: u32,
    ) -> Result<Fetched, ConsumeError> {
        self.fetches.fetch_add(1, Ordering::Relaxed);
        let log_start_offset = self.log_start_offset;
        if offset < log_start_offset {
            return Ok(Fetched::Deleted { log_start_offset });
        }
        let log = &self.batches[partition.partition.get() as usize];
        let first = log.partition_point(|it| view(it).next_offset().get() <= offset);
        let batches = Vec::from_iter(log[first..].iter().take(self.batches_per_fetch).cloned());
        let next_offset = view(batches.last().unwrap()).next_offset().get();
        Ok(Fetched::Batches {
            batches,
            next_offset,
            bytes: self.fetch_bytes,
        })
    }
}

impl Logs {
    fn new(batches_per_fetch: usize) -> Self {
        Self {
            batches_per_fetch,
            fetch_bytes: 1,
            ..Self::default()
        }
    }

    fn append(&mut self, partition: usize, gap: i64, values: &[u8], value_bytes: usize) {
        let base_offset = self.ends[partition] + gap;
        let mut builder = BatchBuilder::new(Compression::None, 0);
        for (offset, &value) in (base_offset..).zip(values) {
            let timestamp = Timestamp::new(self.records.len() as i64);
            builder
                .append(timestamp, None, Some(&vec![value; value_bytes]), &[])
                .unwrap();
            self.records.push((offset, value));
            self.ends[partition] = offset + 1;
        }
        let mut batch = builder.finish(None).to_vec();
        patch_base_offset(&mut batch, Offset::new(base_offset), LeaderEpoch::ZERO);
        self.batches[partition].push(batch.into());
    }

    /// Reads page after page, and expects each match once, in the order of time.
    fn check(&self, direction: Direction, limit: usize, wanted: Option<u8>) {
        let mut filter = Filter::default();
        if let Some(wanted) = wanted {
            filter.add("text", &char::from(wanted).to_string()).unwrap();
        }
        let indexes = (0..3).map(PartitionIndex::new);
        let mut ranges = Vec::from_iter(indexes.zip(self.ends.map(|end| 0..end)));
        let mut found = Vec::new();
        while ranges.iter().any(|(_, range)| !range.is_empty()) {
            let (mut scan, before) = (Scan::new(direction, limit), found.len());
            for (index, range) in ranges {
                scan.add(TopicPartition::new("t", index), range, None);
            }
            while !scan.is_done() {
                match scan.take_row() {
                    Some(row) => found.push(json!(row)["record"].take()),
                    None => drop(scan.read(self, &filter).now_or_never().unwrap()),
                }
            }
            assert!(found.len() - before == limit || scan.is_exhausted());
            ranges = scan.remaining();
        }
        if direction == Direction::Backward {
            found.reverse();
        }
        let found = found
            .iter()
            .map(|it| json!([it["timestamp"], it["offset"]]));
        let expected = self
            .records
            .iter()
            .enumerate()
            .filter_map(|(time, &(offset, value))| {
                let matches =
                    offset >= self.log_start_offset && wanted.is_none_or(|it| it == value);
                matches.then(|| json!([time, offset.to_string()]))
            });
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
    }
}

proptest! {
    #[test]
    fn pages_add_up_to_the_matches_of_the_log(
        appends in prop::collection::vec(
            (
                0..3usize,
                prop_oneof![20 => Just(0), 10 => 0..50i64, 1 => Just(1 << 54)],
                prop::collection::vec(b'a'..b'e', 1..6),
            ),
            0..20,
        ),
        batches_per_fetch in 1..5usize,
        limit in 1..20usize,
        wanted in prop::option::of(b'a'..b'f'),
    ) {
        let mut logs = Logs::new(batches_per_fetch);
        for (partition, gap, values) in appends {
            logs.append(partition, gap, &values, 1);
        }
        logs.check(Direction::Forward, limit, wanted);
        logs.check(Direction::Backward, limit, wanted);
    }
}

#[test]
fn a_scan_survives_retention_and_more_matches_than_it_buffers() {
    let mut logs = Logs::new(2);
    logs.append(0, 0, &[b'a'; 10], 1);
    logs.append(0, 0, &[b'a'; 300], 4000);
    logs.log_start_offset = 10;
    logs.check(Direction::Forward, 1000, None);
    logs.check(Direction::Backward, 1000, None);
}

#[test]
fn large_batches_are_fetched_one_at_a_time() {
    for (fetch_bytes, fetches) in [(1000, [1, 2]), (100_000_000, [1, 1])] {
        let mut logs = Logs {
            fetch_bytes,
            ..Logs::new(1)
        };
        let mut scan = Scan::new(Direction::Forward, 3);
        for index in 0..3 {
            logs.append(index as usize, 0, b"a", 1);
            scan.add(
                TopicPartition::new("t", PartitionIndex::new(index)),
                0..1,
                None,
            );
        }
        for count in fetches {
            let round = scan.read(&logs, &Filter::default()).now_or_never().unwrap();
            assert_eq!(round.bytes, count * fetch_bytes);
        }
    }
}

#[test]
fn searching_backwards_wastes_few_fetches() {
    for (gap, max_fetches) in [(0, 125), (1_000_000_000, 400)] {
        let mut logs = Logs::new(10);
        for index in 0..1000 {
            logs.append(0, if index == 500 { gap } else { 0 }, &[b'a'; 10], 1);
        }
        logs.check(Direction::Backward, 1, Some(b'b'));
        let fetches = logs.fetches.into_inner();
        assert!(fetches <= max_fetches, "{fetches} with a gap of {gap}");
    }
}
