//! The kinds of windows, and windowed results.

use std::time::Duration;

use corelog_protocol::Timestamp;
use serde::{Deserialize, Serialize};

use super::millis;

/// The bounds of a window. It serializes them as milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "WindowMillis", into = "WindowMillis")]
#[non_exhaustive]
pub struct Window {
    /// The start, inclusive.
    pub start: Timestamp,
    /// The end. As in Kafka, it is exclusive for [`TimeWindows`], and inclusive for the others.
    pub end: Timestamp,
}

impl Window {
    /// The window with these bounds.
    pub const fn new(start: Timestamp, end: Timestamp) -> Self {
        Self { start, end }
    }

    pub(crate) const fn of_millis(start: i64, end: i64) -> Self {
        Self::new(Timestamp::new(start), Timestamp::new(end))
    }
}

#[derive(Serialize, Deserialize)]
struct WindowMillis {
    start: i64,
    end: i64,
}

impl From<WindowMillis> for Window {
    fn from(window: WindowMillis) -> Self {
        Self::of_millis(window.start, window.end)
    }
}

impl From<Window> for WindowMillis {
    fn from(window: Window) -> Self {
        Self {
            start: window.start.get(),
            end: window.end.get(),
        }
    }
}

/// A window's result. Unlike in Kafka the window is in the value, so the key keeps its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Windowed<V> {
    /// The window.
    pub window: Window,
    /// Its result.
    pub value: V,
}

impl<V> Windowed<V> {
    /// Pairs a window with its result.
    pub const fn new(window: Window, value: V) -> Self {
        Self { window, value }
    }
}

/// Windows `[start, start + size)`, aligned to 1970-01-01 UTC or to an [offset](Self::offset) from it.
///
/// A window closes when stream time reaches its end plus the grace period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct TimeWindows {
    pub(crate) size: i64,
    pub(crate) advance: i64,
    /// Less than `advance`.
    pub(crate) offset: i64,
    pub(crate) grace: i64,
}

impl TimeWindows {
    /// Windows that do not overlap, of at least a millisecond.
    pub fn tumbling(size: Duration) -> Self {
        Self::hopping(size, size)
    }

    /// Windows of which one starts every `advance`: at least a millisecond, and at most `size`.
    pub fn hopping(size: Duration, advance: Duration) -> Self {
        Self {
            size: millis(size),
            advance: millis(advance),
            offset: 0,
            grace: 0,
        }
    }

    /// How long a window accepts records after its end. Zero by default.
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace: millis(grace),
            ..self
        }
    }

    /// Starts every window this much later. Days in UTC-5 have an offset of 5 hours, those in UTC+8
    /// one of 16, and weeks from Monday one of 4 days.
    ///
    /// No window starts before 1970, so with an offset the very first one is shorter.
    pub fn offset(self, offset: Duration) -> Self {
        Self {
            offset: millis(offset) % self.advance.max(1),
            ..self
        }
    }

    /// The start of the first window that ends after `time`.
    #[inline]
    pub(crate) fn first_ending_after(&self, time: i64) -> i64 {
        match time - self.size + self.advance - self.offset {
            ..0 => 0,
            shifted => shifted / self.advance * self.advance + self.offset,
        }
    }

    #[inline]
    pub(crate) fn start_after(&self, start: i64) -> i64 {
        self.uncut(start) + self.advance
    }

    #[inline]
    pub(crate) fn starting_at(&self, start: i64) -> Window {
        Window::of_millis(start, self.uncut(start) + self.size)
    }

    /// Where a window would start if times could be negative.
    #[inline]
    fn uncut(&self, start: i64) -> i64 {
        match start < self.offset {
            true => self.offset - self.advance,
            false => start,
        }
    }
}

/// Windows `[end - difference, end]`, one for each distinct set of a key's records (KIP-450).
///
/// A window ends at each record, and another starts a millisecond after it, unless it would be
/// empty. A window closes when stream time passes its end plus the grace period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct SlidingWindows {
    pub(crate) difference: i64,
    pub(crate) grace: i64,
}

impl SlidingWindows {
    /// Windows whose records are at most `difference` apart.
    pub fn with_difference(difference: Duration) -> Self {
        Self {
            difference: millis(difference),
            grace: 0,
        }
    }

    /// How long a window accepts records after its end. Zero by default.
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace: millis(grace),
            ..self
        }
    }
}

/// Periods of a key's activity, from the first record to the last.
///
/// A session closes when stream time passes its end plus gap and grace. A record is late if the
/// session that it would form is closed. Unlike in Kafka, no record reopens a closed session, so
/// no record is in two final results. One within its gap is late, until one more gap has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct SessionWindows {
    pub(crate) gap: i64,
    pub(crate) grace: i64,
}

impl SessionWindows {
    /// Sessions in which neighbouring records are at most `gap` apart.
    pub fn with_gap(gap: Duration) -> Self {
        Self {
            gap: millis(gap),
            grace: 0,
        }
    }

    /// How long a session accepts records after its end plus the gap. Zero by default.
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace: millis(grace),
            ..self
        }
    }
}

/// Pairs the records of two streams whose times have `left - before <= right <= left + after`.
///
/// A record is kept until stream time passes its own by `before + after + grace`, and is late from
/// then on. In left and outer joins, a record without a partner leaves when stream time passes the
/// latest possible partner's time plus the grace period. Unlike in Kafka, it finds none afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct JoinWindows {
    pub(crate) before: i64,
    pub(crate) after: i64,
    pub(crate) grace: i64,
}

impl JoinWindows {
    /// Pairs records at most `difference` apart, in either order.
    pub fn within(difference: Duration) -> Self {
        Self {
            before: millis(difference),
            after: millis(difference),
            grace: 0,
        }
    }

    /// How much earlier than the left record the right one may be.
    pub fn before(self, before: Duration) -> Self {
        Self {
            before: millis(before),
            ..self
        }
    }

    /// How much later than the left record the right one may be.
    pub fn after(self, after: Duration) -> Self {
        Self {
            after: millis(after),
            ..self
        }
    }

    /// How much longer a record waits for partners that come out of order. Zero by default.
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace: millis(grace),
            ..self
        }
    }
}
