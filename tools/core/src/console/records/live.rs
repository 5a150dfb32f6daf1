//! Streams new records as they are written.
//!
//! Each poll scans what is new backwards. So a view that cannot show everything shows the newest
//! records, and never fetches those that it skips.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_client::{ConsumeError, OffsetQuery, PartitionIndex, Timestamp};
use tokio::time::{Instant, sleep, sleep_until};

use super::cursor::{Cursor, Direction, Position};
use super::filter::Filter;
use super::lines::{Line, LineSender};
use super::query::RecordsQuery;
use super::scan::Scan;
use super::selection::{Ranges, Selection};
use super::topic_reader::TopicReader;
use crate::rate_limiter::RateLimiter;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const ROWS_PER_POLL: usize = 100;
/// What one poll may send after a quiet one.
const MAX_BURST_ROWS: usize = 2 * ROWS_PER_POLL;
const MAX_BYTES_PER_POLL: usize = 64 << 20;

pub(super) async fn send(
    reader: &TopicReader,
    query: &RecordsQuery,
    selection: &Selection,
    limiter: &RateLimiter,
    lines: &LineSender,
) -> Result<(), ConsumeError> {
    let mut view = LiveView {
        reader,
        filter: &query.filter,
        limiter,
        lines,
        cursor: Cursor {
            direction: Direction::Forward,
            ..selection.cursor.clone()
        },
        started_at: Timestamp::now(),
        unavailable: BTreeSet::new(),
        read_bytes: 0,
        read_at: Instant::now(),
    };
    let topic_id = reader.topic_id().await;
    let shows_history = query.next.is_none() && query.filter.is_empty();
    let mut ranges = match shows_history {
        true => selection.ranges(reader).await,
        false => view.new_ranges().await,
    };
    lines
        .send(&selection.start_line(Direction::Forward, 0))
        .await;
    if shows_history {
        view.poll(ranges, query.limit).await?;
        ranges = view.new_ranges().await;
    }
    let mut limit = MAX_BURST_ROWS;
    loop {
        let interval = sleep(POLL_INTERVAL);
        let (rows, skipped) = view.poll(ranges, limit).await?;
        limit = MAX_BURST_ROWS.min(limit - rows + ROWS_PER_POLL);
        if skipped > 0 {
            let offsets = skipped.to_string();
            lines.send(&Line::Skipped { offsets }).await;
        }
        view.report_progress().await;
        interval.await;
        let current_id;
        (ranges, current_id) = tokio::join!(view.new_ranges(), reader.topic_id());
        if topic_id
            .zip(current_id)
            .is_some_and(|(first, now)| first != now)
        {
            let message = "the topic was deleted and created again: start the view anew";
            lines.send(&Line::Error(message.into())).await;
            return Ok(());
        }
    }
}

struct LiveView<'a> {
    reader: &'a TopicReader,
    filter: &'a Filter,
    limiter: &'a RateLimiter,
    lines: &'a LineSender,
    cursor: Cursor,
    started_at: Timestamp,
    unavailable: BTreeSet<PartitionIndex>,
    read_bytes: usize,
    /// When the rate limit allows the next fetch.
    read_at: Instant,
}

impl LiveView<'_> {
    async fn new_ranges(&self) -> Ranges {
        let positions = &self.cursor.positions;
        let queries = positions
            .keys()
            .map(|it| (*it, OffsetQuery::Latest))
            .collect();
        let ends = self.reader.list_offsets(queries).await;
        let mut times = Vec::new();
        for (index, end) in &ends {
            if let (Position::Time(time), Ok(_)) = (positions[index], end) {
                times.push((*index, OffsetQuery::Timestamp(Timestamp::new(time))));
            }
        }
        let mut at_times = self.reader.list_offsets(times).await;
        let mut ranges = Ranges::new();
        for (index, end) in ends {
            let range = end.and_then(|end| {
                let end = end.map_or(0, |it| it.offset.get());
                let start = match (positions[&index], at_times.remove(&index).transpose()?) {
                    (Position::Offset(offset), _) => offset,
                    (_, Some(Some(at_time))) => at_time.offset.get(),
                    _ => end,
                };
                Ok((start.min(end)..end, None))
            });
            ranges.insert(index, range);
        }
        ranges
    }

    /// Sends the newest `limit` rows of `ranges`, oldest first. Returns how many rows it has sent,
    /// and how many offsets it has skipped.
    async fn poll(&mut self, ranges: Ranges, limit: usize) -> Result<(usize, u64), ConsumeError> {
        let mut scan = Scan::new(Direction::Backward, limit);
        let (mut ends, mut failures) = (BTreeMap::new(), BTreeMap::new());
        for (index, range) in ranges {
            match range {
                Ok((range, seek)) => {
                    ends.insert(index, range.end);
                    scan.add(self.reader.partition(index), range, seek);
                }
                Err(error) => drop(failures.insert(index, error)),
            }
        }
        let (mut rows, max_bytes) = (Vec::new(), self.read_bytes + MAX_BYTES_PER_POLL);
        while !scan.is_done() && self.read_bytes < max_bytes {
            self.throttle().await;
            let round = scan.read(self.reader, self.filter).await;
            self.read_bytes += round.bytes;
            self.read_at = self.limiter.charge(round.bytes, Instant::now());
            failures.extend(round.failures);
            rows.extend(std::iter::from_fn(|| scan.take_row()));
        }
        rows.extend(std::iter::from_fn(|| scan.take_buffered_row()));
        for row in rows.iter().rev() {
            self.lines.send(row).await;
        }
        let mut skipped = 0u64;
        for (index, remaining) in scan.remaining() {
            let is_retried = failures.contains_key(&index) && remaining.end == ends[&index];
            if !is_retried {
                skipped = skipped.saturating_add(remaining.end.abs_diff(remaining.start));
                self.cursor
                    .positions
                    .insert(index, Position::Offset(ends[&index]));
            }
        }
        // A partition whose end is still unknown continues from the time at which the view began.
        for (index, position) in &mut self.cursor.positions {
            if *position == Position::Newest {
                *position = match ends.get(index) {
                    Some(end) => Position::Offset(*end),
                    None => Position::Time(self.started_at.get()),
                };
            }
        }
        self.report_availability(failures).await?;
        Ok((rows.len(), skipped))
    }

    /// Keeps reporting while it waits, since a silent connection is closed.
    async fn throttle(&self) {
        while self.read_at > Instant::now() + POLL_INTERVAL {
            sleep(POLL_INTERVAL).await;
            self.report_progress().await;
        }
        sleep_until(self.read_at).await;
    }

    async fn report_progress(&self) {
        let progress = Line::Progress {
            read_bytes: self.read_bytes,
            left_offsets: "0".to_owned(),
            timestamp: None,
            next: self.cursor.to_string(),
        };
        self.lines.send(&progress).await;
    }

    async fn report_availability(
        &mut self,
        failures: BTreeMap<PartitionIndex, ConsumeError>,
    ) -> Result<(), ConsumeError> {
        let mut before = std::mem::take(&mut self.unavailable);
        for (index, error) in failures {
            let line = Line::unavailable(index, error)?;
            self.unavailable.insert(index);
            if !before.remove(&index) {
                self.lines.send(&line).await;
            }
        }
        for index in before {
            let partition = index.get();
            self.lines.send(&Line::Available { partition }).await;
        }
        Ok(())
    }
}
