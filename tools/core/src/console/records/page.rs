//! Streams one page of records. A search is a page with a filter.

use std::time::Duration;

use corelog_client::ConsumeError;
use tokio::time::{Instant, sleep_until};

use super::cursor::{Cursor, Direction, Position};
use super::lines::{EndReason, Line, LineSender};
use super::query::RecordsQuery;
use super::scan::Scan;
use super::selection::Selection;
use super::topic_reader::TopicReader;
use crate::rate_limiter::RateLimiter;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// Beyond this, a page without a filter ends. Until it has a row, it is throttled like a search.
const MAX_PAGE_BYTES: usize = 256 << 20;

pub(super) async fn send(
    reader: &TopicReader,
    query: &RecordsQuery,
    selection: &Selection,
    limiter: &RateLimiter,
    lines: &LineSender,
) -> Result<(), ConsumeError> {
    let direction = selection.cursor.direction;
    let mut scan = Scan::new(direction, query.limit);
    let mut unavailable = Vec::new();
    for (index, range) in selection.ranges(reader).await {
        let is_newest = selection.cursor.positions[&index] == Position::Newest;
        match range {
            // The cursor keeps an offset or a time that the log has not reached yet.
            Ok((range, _)) if range.is_empty() && direction == Direction::Forward && !is_newest => {
            }
            Ok((range, seek)) => scan.add(reader.partition(index), range, seek),
            Err(error) => unavailable.push(Line::unavailable(index, error)?),
        }
    }
    lines
        .send(&selection.start_line(direction, scan.remaining_offsets()))
        .await;
    for line in &unavailable {
        lines.send(line).await;
    }
    let progress = |scan: &Scan, read_bytes| Line::Progress {
        read_bytes,
        left_offsets: scan.remaining_offsets().to_string(),
        timestamp: scan.timestamp(),
        next: advanced(&selection.cursor, scan),
    };
    let (mut read_bytes, mut read_at) = (0, Instant::now());
    let mut report_at = read_at + PROGRESS_INTERVAL;
    let mut has_rows = false;
    while !scan.is_done() {
        let now = Instant::now();
        if let Some(row) = scan.take_row() {
            lines.send(&row).await;
            has_rows = true;
        } else if has_rows && query.filter.is_empty() && read_bytes > MAX_PAGE_BYTES {
            break;
        } else if now >= report_at {
            lines.send(&progress(&scan, read_bytes)).await;
            report_at = Instant::now() + PROGRESS_INTERVAL;
        } else if now < read_at {
            sleep_until(read_at.min(report_at)).await;
        } else {
            let round = scan.read(reader, &query.filter).await;
            read_bytes += round.bytes;
            if !query.filter.is_empty() || read_bytes > MAX_PAGE_BYTES {
                read_at = limiter.charge(round.bytes, now);
            }
            for (index, error) in round.failures {
                lines.send(&Line::unavailable(index, error)?).await;
            }
        }
    }
    lines.send(&progress(&scan, read_bytes)).await;
    let reason = match scan.is_exhausted() {
        true => EndReason::End,
        false => EndReason::Limit,
    };
    let may_have_more =
        direction == Direction::Forward || !scan.is_complete() || !unavailable.is_empty();
    let next = may_have_more.then(|| advanced(&selection.cursor, &scan));
    lines.send(&Line::End { reason, next }).await;
    Ok(())
}

/// Unavailable partitions keep their positions, so the next page tries them again.
fn advanced(start: &Cursor, scan: &Scan) -> String {
    let mut cursor = start.clone();
    for (index, remaining) in scan.remaining() {
        let offset = match cursor.direction {
            Direction::Forward => remaining.start,
            Direction::Backward => remaining.end,
        };
        if !scan.is_seeking(index) {
            cursor.positions.insert(index, Position::Offset(offset));
        }
    }
    cursor.to_string()
}
