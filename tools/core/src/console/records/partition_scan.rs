//! Reads a range of one partition in either direction, one fetch at a time.
//!
//! A log can only be fetched forwards. To go backwards, the scan fetches from `window` offsets
//! before its position. A response that stops short of the position is discarded, and the window
//! shrinks. Otherwise the window grows towards what one fetch covers, so it nearly doubles with
//! each fetch in a gap that compaction has left.

use std::collections::VecDeque;
use std::error::Error;
use std::ops::Range;

use corelog_client::{ConsumeError, ErrorCode, TopicPartition};
use corelog_protocol::record::BatchView;

use super::cursor::Direction;
use super::filter::Filter;
use super::lines::Line;
use super::row::RecordRow;
use super::topic_reader::{BatchSource, Fetched};

pub(super) const MAX_DECOMPRESSED_BYTES: usize = 32 << 20;
pub(super) const FETCH_BYTES: u32 = 256 << 10;
/// Of a row's key, value and headers, each.
const FIELD_BYTES: usize = 4 << 10;
/// Matches beyond this are read again when their turn comes.
const MAX_BUFFERED_BYTES: usize = 1 << 20;
/// A broker that is short of memory responds without records.
const MAX_EMPTY_FETCHES: u32 = 50;

pub(super) struct PartitionScan {
    pub(super) partition: TopicPartition,
    direction: Direction,
    unread: Range<i64>,
    /// Matches that were not taken yet, by ascending offset.
    rows: VecDeque<Row>,
    row_bytes: usize,
    /// The timestamp that reading has reached.
    reached: Option<i64>,
    window: i64,
    empty_fetches: u32,
    seek: Option<Seek>,
}

/// Moves a scan's position forwards to the first record at or after `timestamp`. ListOffsets may
/// stop earlier: as in Kafka, it also finds aborted records, and markers, which have the time of
/// the commit.
#[derive(Clone, Copy)]
pub(super) struct Seek {
    pub(super) timestamp: i64,
    pub(super) log_end: i64,
}

impl Seek {
    /// A batch that cannot be decoded counts as a match, so that the scan reports it.
    fn first_match(self, batch: &BatchView<'_>, from: i64) -> Option<i64> {
        if batch.max_timestamp().get() < self.timestamp {
            return None;
        }
        let (mut scratch, unreadable) = (Vec::new(), Some(batch.base_offset().get()));
        let Ok(mut records) = batch.records(&mut scratch, MAX_DECOMPRESSED_BYTES) else {
            return unreadable;
        };
        records.find_map(|record| match record {
            Ok(it) if it.offset.get() < from || it.timestamp.get() < self.timestamp => None,
            Ok(it) => Some(it.offset.get()),
            Err(_) => unreadable,
        })
    }
}

struct Row {
    offsets: Range<i64>,
    timestamp: i64,
    bytes: usize,
    line: Line,
}

impl PartitionScan {
    pub(super) fn new(
        partition: TopicPartition,
        range: Range<i64>,
        seek: Option<Seek>,
        direction: Direction,
        limit: usize,
    ) -> Self {
        Self {
            partition,
            direction,
            unread: range,
            rows: VecDeque::new(),
            row_bytes: 0,
            reached: None,
            window: limit as i64,
            empty_fetches: 0,
            seek,
        }
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.remaining().is_empty() && (self.direction == Direction::Forward || !self.is_seeking())
    }

    pub(super) fn is_seeking(&self) -> bool {
        self.seek.is_some()
    }

    /// The offsets that were neither taken nor ruled out.
    pub(super) fn remaining(&self) -> Range<i64> {
        match (self.next_row(), self.direction) {
            (None, _) => self.unread.clone(),
            (Some(row), Direction::Forward) => row.offsets.start..self.unread.end,
            (Some(row), Direction::Backward) => self.unread.start..row.offsets.end,
        }
    }

    /// That of the next row, or else the one that reading has reached.
    pub(super) fn timestamp(&self) -> Option<i64> {
        self.next_row().map(|row| row.timestamp).or(self.reached)
    }

    pub(super) fn has_row(&self) -> bool {
        !self.rows.is_empty()
    }

    fn next_row(&self) -> Option<&Row> {
        match self.direction {
            Direction::Forward => self.rows.front(),
            Direction::Backward => self.rows.back(),
        }
    }

    pub(super) fn take_row(&mut self) -> Option<Line> {
        let row = match self.direction {
            Direction::Forward => self.rows.pop_front()?,
            Direction::Backward => self.rows.pop_back()?,
        };
        self.row_bytes -= row.bytes;
        Some(row.line)
    }

    /// Fetches once, and buffers up to `limit` matches. Returns the bytes fetched.
    pub(super) async fn read(
        &mut self,
        source: &impl BatchSource,
        filter: &Filter,
        limit: usize,
    ) -> Result<usize, ConsumeError> {
        assert!(self.rows.is_empty());
        let Range { start, end } = self.unread;
        let from = match self.direction {
            Direction::Forward => start,
            Direction::Backward if self.is_seeking() => end,
            Direction::Backward => start.max(end - self.window),
        };
        let (batches, next_offset, bytes) =
            match source.fetch(&self.partition, from, FETCH_BYTES).await? {
                Fetched::Batches {
                    batches,
                    next_offset,
                    bytes,
                } => (batches, next_offset, bytes),
                Fetched::Deleted { log_start_offset } => {
                    self.unread.start = log_start_offset.min(end);
                    self.seek_to(log_start_offset);
                    return Ok(0);
                }
            };
        self.check_progress(from, next_offset)?;
        if let Some(seek) = self.seek {
            let mut found = None;
            for batch in &batches {
                found = found.or_else(|| seek.first_match(&view(batch), from));
                tokio::task::consume_budget().await;
            }
            self.seek_to(found.unwrap_or(next_offset).max(from));
            self.seek.take_if(|_| found.is_some());
            if found.is_none() || self.direction == Direction::Backward {
                return Ok(bytes);
            }
        }
        let first = batches
            .first()
            .map_or(from, |it| view(it).base_offset().get().min(from));
        // Somewhat less than this fetch has covered, since records differ in size.
        let fitting = (next_offset - first) - (next_offset - first) / 8;
        if self.direction == Direction::Backward && next_offset < end {
            self.window = fitting.clamp(1, end - next_offset);
            return Ok(bytes);
        }
        self.window = fitting.min((end - first).saturating_mul(2));
        let mut range = first.max(self.unread.start)..next_offset.min(end);
        self.reached = None;
        for batch in &batches {
            self.search(&view(batch), filter, limit, &mut range);
            // Other streams share the thread, and a small batch may decompress to a large one.
            tokio::task::consume_budget().await;
        }
        match self.direction {
            Direction::Forward => self.unread.start = range.end,
            Direction::Backward => self.unread.end = range.start,
        }
        let records = self.rows.iter_mut().filter_map(|row| match &mut row.line {
            Line::Record(record) => Some(&mut **record),
            _ => None,
        });
        let records = Vec::from_iter(records);
        Ok(bytes + source.add_outcomes(&self.partition, records).await)
    }

    /// Advances a seek that is under way. At the log's end, a backward scan begins.
    fn seek_to(&mut self, offset: i64) {
        let Some(Seek { log_end, .. }) = self.seek else {
            return;
        };
        match self.direction {
            Direction::Forward => self.unread.start = offset.min(log_end),
            Direction::Backward => self.unread.end = offset.min(log_end),
        }
        self.seek
            .take_if(|_| self.direction == Direction::Backward && offset >= log_end);
    }

    fn check_progress(&mut self, from: i64, next_offset: i64) -> Result<(), ConsumeError> {
        self.empty_fetches = if next_offset > from {
            0
        } else {
            self.empty_fetches + 1
        };
        if self.empty_fetches < MAX_EMPTY_FETCHES {
            return Ok(());
        }
        Err(ConsumeError::Broker {
            partition: self.partition.clone(),
            code: ErrorCode::OffsetNotAvailable,
            message: format!("the leader sends no records at offset {from}; try again"),
        })
    }

    /// Buffers the matches within `range`. Narrows `range` to exclude those that do not fit.
    fn search(
        &mut self,
        batch: &BatchView<'_>,
        filter: &Filter,
        limit: usize,
        range: &mut Range<i64>,
    ) {
        let (base_offset, next_offset) = (batch.base_offset().get(), batch.next_offset().get());
        if base_offset >= range.end {
            return;
        }
        let mut decoded_until = base_offset;
        let mut decode = || -> Result<(), Box<dyn Error>> {
            for record in batch.records(&mut Vec::new(), MAX_DECOMPRESSED_BYTES)? {
                let record = record?;
                let (offset, timestamp) = (record.offset.get(), record.timestamp.get());
                decoded_until = offset + 1;
                if !range.contains(&offset) {
                    continue;
                }
                if self.direction == Direction::Forward || self.reached.is_none() {
                    self.reached = Some(timestamp);
                }
                if filter.matches(&record) {
                    let record =
                        Box::new(RecordRow::new(&self.partition, batch, &record, FIELD_BYTES));
                    let row = Row {
                        offsets: offset..offset + 1,
                        timestamp,
                        bytes: record.bytes(),
                        line: Line::Record(record),
                    };
                    self.push(row, limit, range);
                }
            }
            Ok(())
        };
        let Err(error) = decode() else { return };
        let offsets = decoded_until.max(range.start)..next_offset.min(range.end);
        if !offsets.is_empty() {
            let line = Line::Unreadable {
                partition: self.partition.partition.get(),
                offset: offsets.start.to_string(),
                last_offset: (offsets.end - 1).to_string(),
                bytes: batch.size_in_bytes(),
                error: error.to_string(),
            };
            let row = Row {
                offsets,
                timestamp: batch.max_timestamp().get(),
                bytes: 0,
                line,
            };
            self.push(row, limit, range);
        }
    }

    /// Adds a row. If there are too many, drops those that would be taken last.
    fn push(&mut self, row: Row, limit: usize, range: &mut Range<i64>) {
        self.row_bytes += row.bytes;
        self.rows.push_back(row);
        while self.rows.len() > limit || self.row_bytes > MAX_BUFFERED_BYTES {
            let dropped = match self.direction {
                Direction::Forward => self
                    .rows
                    .pop_back()
                    .inspect(|it| range.end = it.offsets.start),
                Direction::Backward => self
                    .rows
                    .pop_front()
                    .inspect(|it| range.start = it.offsets.end),
            };
            let dropped = dropped.expect("there are too many");
            self.row_bytes -= dropped.bytes;
            self.reached = Some(dropped.timestamp);
        }
    }
}

pub(super) fn view(batch: &[u8]) -> BatchView<'_> {
    BatchView::parse(batch)
        .expect("it was parsed when it was fetched")
        .0
}
