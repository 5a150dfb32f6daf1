//! When a processor's punctuations are due.

use super::NO_TIME;

/// The time that drives a punctuation. Intervals that were missed are not made up for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum PunctuationType {
    /// Due after the task's first record, and whenever its stream time reaches another multiple of
    /// the interval. A restart neither repeats nor skips one.
    StreamTime,
    /// Due once per interval from the creation of the processor, with or without records.
    WallClockTime,
}

/// Tells a processor's punctuations apart. See [`InitContext::schedule`](crate::InitContext::schedule).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Schedule(pub(crate) usize);

pub(crate) struct Timer {
    pub(crate) kind: PunctuationType,
    interval: i64,
    due: i64,
}

impl Timer {
    pub(crate) fn new(kind: PunctuationType, interval: i64, stream_time: i64, now: i64) -> Self {
        let due = match kind {
            PunctuationType::StreamTime if stream_time == NO_TIME => 0,
            PunctuationType::StreamTime => (stream_time / interval + 1) * interval,
            PunctuationType::WallClockTime => now + interval,
        };
        Self {
            kind,
            interval,
            due,
        }
    }

    /// Whether it is due at `time`; if so, it is set for the next interval.
    #[inline]
    pub(crate) fn fire(&mut self, time: i64) -> bool {
        let is_due = time >= self.due;
        if is_due {
            self.due += ((time - self.due) / self.interval + 1) * self.interval;
        }
        is_due
    }
}
