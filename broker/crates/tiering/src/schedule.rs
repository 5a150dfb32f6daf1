//! Which records are due for upload. No I/O; times are milliseconds since 1970.

use std::collections::VecDeque;
use std::time::Duration;

use corelog_config::Threshold;
use corelog_protocol::Offset;

/// Arrivals are noted this many times within `remote.copy.max.lag.ms`.
const MARKS_PER_LAG: u32 = 16;
/// While uploads fail, later records share the last mark.
const MARKS_MAX: usize = 64;

/// Whether a closed segment has reached `remote.copy.lag.*`. Like Kafka, this does not hold back a
/// segment whose time is unknown or in the future.
pub(crate) fn has_reached(lag: Threshold, age_ms: Option<i64>, later_bytes: u64) -> bool {
    let age = age_ms.and_then(|ms| u64::try_from(ms).ok());
    let is_old = |limit| age.is_none_or(|ms| Duration::from_millis(ms) >= limit);
    lag.age.is_some_and(is_old) || lag.bytes.is_some_and(|limit| later_bytes >= limit.get())
}

/// Since when records have been waiting for their upload. Their own timestamps cannot tell: a
/// producer of old ones would cause an object every second.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    /// The records from each offset on arrived at that time or later.
    marks: VecDeque<(Offset, i64)>,
    /// The end of the records that were noted.
    end: Offset,
}

impl Arrivals {
    /// Notes that there are records up to `end`.
    pub(crate) fn note(&mut self, end: Offset, now_ms: i64, max_lag: Duration) {
        let is_spaced = |&(_, at): &(_, i64)| has_passed(at, now_ms, max_lag / MARKS_PER_LAG);
        if end > self.end && self.marks.len() < MARKS_MAX && self.marks.back().is_none_or(is_spaced)
        {
            self.marks.push_back((self.end, now_ms));
        }
        self.end = self.end.max(end);
    }

    /// Forgets the records below `end`.
    pub(crate) fn uploaded(&mut self, end: Offset) {
        while self.marks.get(1).is_some_and(|(first, _)| *first <= end) {
            self.marks.pop_front();
        }
        if end >= self.end {
            self.marks.clear();
            self.end = end;
        }
    }

    pub(crate) fn is_overdue(&self, now_ms: i64, max_lag: Duration) -> bool {
        (self.marks.front()).is_some_and(|&(_, at)| has_passed(at, now_ms, max_lag))
    }
}

fn has_passed(since_ms: i64, now_ms: i64, time: Duration) -> bool {
    u64::try_from(now_ms.saturating_sub(since_ms)).is_ok_and(|ms| Duration::from_millis(ms) >= time)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_config::TopicConfig;

    use super::*;

    #[test]
    fn the_oldest_record_that_is_not_uploaded_sets_the_deadline() {
        let (mut arrivals, lag) = (Arrivals::default(), Duration::from_millis(160));
        arrivals.note(Offset::new(10), 0, lag);
        arrivals.note(Offset::new(20), 100, lag);
        assert!(!arrivals.is_overdue(159, lag));
        assert!(arrivals.is_overdue(160, lag));
        arrivals.uploaded(Offset::new(10));
        assert!(!arrivals.is_overdue(259, lag));
        assert!(arrivals.is_overdue(260, lag));
        arrivals.uploaded(Offset::new(20));
        assert!(!arrivals.is_overdue(1000, lag));
    }

    #[test]
    fn a_closed_segment_waits_for_the_earlier_of_its_lags() {
        let config = TopicConfig {
            remote_storage_enable: true,
            remote_copy_lag_ms: 50,
            remote_copy_lag_bytes: 1000,
            ..TopicConfig::default()
        };
        let lag = config.tiering().unwrap().copy_lag;
        assert!(!has_reached(lag, Some(49), 999));
        assert!(has_reached(lag, Some(50), 0));
        assert!(has_reached(lag, Some(0), 1000));
        assert!(has_reached(lag, Some(-1), 0), "its time is in the future");
    }
}
