//! Divides a store into tables by time bucket, so that expiry drops whole tables.

use std::fmt;

use crate::topology::Layout;

/// Keeps tables few when history is processed with short windows.
const MIN_BUCKET_MS: i64 = 10_000;

/// A table of a store. It is displayed as its name in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TableId {
    pub(super) kind: TableKind,
    pub(super) bucket: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TableKind {
    Entries,
    /// Its keys are an entry's time (8 bytes, big-endian), then that entry's key. Values are empty.
    ByTime,
}

impl TableId {
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (kind, bucket) = name.split_once('-')?;
        let kind = match kind {
            "entries" => TableKind::Entries,
            "times" => TableKind::ByTime,
            _ => return None,
        };
        Some(kind.of(bucket.parse().ok()?))
    }
}

impl fmt::Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            TableKind::Entries => write!(f, "entries-{}", self.bucket),
            TableKind::ByTime => write!(f, "times-{}", self.bucket),
        }
    }
}

impl TableKind {
    pub(super) fn of(self, bucket: i64) -> TableId {
        TableId { kind: self, bucket }
    }
}

/// The bucket of a time, or 0 for an entry without one.
pub(super) fn bucket_of(layout: Layout, time: Option<i64>) -> i64 {
    time.map_or(0, |time| time.max(0) / bucket_ms(layout))
}

fn bucket_ms(layout: Layout) -> i64 {
    match layout {
        Layout::KeyValue => i64::MAX,
        Layout::TimeFirst { retention_ms } | Layout::TimeLast { retention_ms, .. } => {
            (retention_ms / 4).max(MIN_BUCKET_MS)
        }
    }
}

/// Names all that decides where a file keeps an entry.
pub(super) fn format_of(layout: Layout) -> String {
    let keys = match layout {
        Layout::KeyValue => return "1 key-value".to_owned(),
        Layout::TimeFirst { .. } => "time-first",
        Layout::TimeLast { indexed: false, .. } => "time-last",
        Layout::TimeLast { indexed: true, .. } => "time-last-indexed",
    };
    format!("1 {keys} {}", bucket_ms(layout))
}
