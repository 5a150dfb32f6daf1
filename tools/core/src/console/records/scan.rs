//! Merges the matching records of several partitions by timestamp.
//!
//! Each partition keeps its offset order. A row is released once all other partitions have been
//! read up to its timestamp, so a rare match does not wait for the end of the search.

#[cfg(test)]
mod tests;

use std::ops::Range;

use corelog_client::{ConsumeError, PartitionIndex, TopicPartition};
use futures_util::future::join_all;

use super::cursor::Direction;
use super::filter::Filter;
use super::lines::Line;
use super::partition_scan::{PartitionScan, Seek};
use super::topic_reader::BatchSource;

const CONCURRENT_FETCHES: usize = 8;
/// Batches come whole, so fewer fetches run at once where they are large.
const ROUND_BYTES: usize = 16 << 20;

pub(super) struct Scan {
    direction: Direction,
    /// The rows that may still be taken.
    limit: usize,
    /// The partition whose turn it is comes first.
    active: Vec<PartitionScan>,
    /// Those that are exhausted, have failed, or were given up.
    stopped: Vec<PartitionScan>,
    /// In bytes; zero before the first.
    largest_fetch: usize,
}

/// The outcome of one round of fetches.
#[derive(Default)]
pub(super) struct Round {
    pub(super) bytes: usize,
    pub(super) failures: Vec<(PartitionIndex, ConsumeError)>,
}

impl Scan {
    pub(super) fn new(direction: Direction, limit: usize) -> Self {
        Self {
            direction,
            limit,
            active: Vec::new(),
            stopped: Vec::new(),
            largest_fetch: 0,
        }
    }

    pub(super) fn add(&mut self, partition: TopicPartition, range: Range<i64>, seek: Option<Seek>) {
        self.active.push(PartitionScan::new(
            partition,
            range,
            seek,
            self.direction,
            self.limit,
        ));
        self.reorder();
    }

    /// Whether no partition has more to give, whatever the limit.
    pub(super) fn is_exhausted(&self) -> bool {
        self.active.is_empty()
    }

    pub(super) fn is_done(&self) -> bool {
        self.limit == 0 || self.is_exhausted()
    }

    /// The next row, unless the scan is done or must [`read`](Self::read) first.
    pub(super) fn take_row(&mut self) -> Option<Line> {
        let limit = self.limit.checked_sub(1)?;
        let row = self.active.first_mut()?.take_row()?;
        self.limit = limit;
        self.reorder();
        Some(row)
    }

    /// Like [`take_row`](Self::take_row), but gives up the partitions that would have to be read.
    pub(super) fn take_buffered_row(&mut self) -> Option<Line> {
        self.stop(|it| !it.has_row());
        self.take_row()
    }

    /// Fetches from the partitions that the next row waits for.
    pub(super) async fn read(&mut self, source: &impl BatchSource, filter: &Filter) -> Round {
        let awaited = self.active.iter().take_while(|it| !it.has_row()).count();
        let fitting = ROUND_BYTES.checked_div(self.largest_fetch).unwrap_or(1);
        let mut reads = Vec::new();
        for scan in &mut self.active[..awaited.min(fitting.clamp(1, CONCURRENT_FETCHES))] {
            reads.push(scan.read(source, filter, self.limit));
        }
        let results = join_all(reads).await;
        let mut round = Round::default();
        for (scan, result) in self.active.iter().zip(results) {
            match result {
                Ok(bytes) => {
                    round.bytes += bytes;
                    self.largest_fetch = self.largest_fetch.max(bytes);
                }
                Err(error) => round.failures.push((scan.partition.partition, error)),
            }
        }
        for (failed, _) in &round.failures {
            self.stop(|it| it.partition.partition == *failed);
        }
        self.reorder();
        round
    }

    /// The timestamp that all partitions have reached.
    pub(super) fn timestamp(&self) -> Option<i64> {
        self.active.first()?.timestamp().filter(|it| *it >= 0)
    }

    /// The offsets that were neither taken nor ruled out.
    pub(super) fn remaining(&self) -> Vec<(PartitionIndex, Range<i64>)> {
        let scans = self.active.iter().chain(&self.stopped);
        scans
            .map(|it| (it.partition.partition, it.remaining()))
            .collect()
    }

    /// Unlike [`is_exhausted`](Self::is_exhausted), this is false if a partition has failed.
    pub(super) fn is_complete(&self) -> bool {
        self.is_exhausted() && self.stopped.iter().all(PartitionScan::is_exhausted)
    }

    pub(super) fn is_seeking(&self, index: PartitionIndex) -> bool {
        let mut scans = self.active.iter().chain(&self.stopped);
        scans.any(|it| it.partition.partition == index && it.is_seeking())
    }

    pub(super) fn remaining_offsets(&self) -> u128 {
        self.remaining()
            .iter()
            .map(|(_, it)| u128::from(it.end.abs_diff(it.start)))
            .sum()
    }

    fn stop(&mut self, which: impl FnMut(&mut PartitionScan) -> bool) {
        self.stopped.extend(self.active.extract_if(.., which));
    }

    fn reorder(&mut self) {
        self.stop(|it| it.is_exhausted());
        let sign = match self.direction {
            Direction::Forward => 1,
            Direction::Backward => -1,
        };
        // An unknown timestamp sorts first. Among equal ones, a row does not wait for a fetch.
        self.active.sort_by_key(|scan| {
            let timestamp = scan.timestamp().map(|it| it.saturating_mul(sign));
            (timestamp, !scan.has_row(), scan.partition.partition)
        });
    }
}
