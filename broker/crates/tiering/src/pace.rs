//! Which uploads the disk scheduler may slow down. No I/O and no clock.
//!
//! Uploads may always read twice what is appended to the broker's tiered partitions, so they keep
//! up. The sum counts, because all partitions share the upload slots.

use std::time::Duration;

use corelog_runtime::Instant;

/// As for a follower that catches up.
const KEEP_UP_FACTOR: u64 = 2;
/// The disk pressure from which uploads are not slowed down at all.
const URGENT_PRESSURE: f64 = 0.5;

/// The bytes that uploads may read without a wait. They expire after one to two periods, so that a
/// segment's worth is not read in one burst when it closes.
#[derive(Debug)]
pub(crate) struct UploadCredit {
    period: Duration,
    period_began: Option<Instant>,
    newer: u64,
    older: u64,
}

impl UploadCredit {
    pub(crate) fn new(period: Duration) -> Self {
        Self {
            period,
            period_began: None,
            newer: 0,
            older: 0,
        }
    }

    pub(crate) fn appended(&mut self, bytes: u64, now: Instant) {
        self.expire(now);
        self.newer += KEEP_UP_FACTOR * bytes;
    }

    pub(crate) fn spend(&mut self, bytes: u64) {
        let from_older = bytes.min(self.older);
        self.older -= from_older;
        self.newer = self.newer.saturating_sub(bytes - from_older);
    }

    /// The backlog of the next read, for the disk scheduler.
    pub(crate) fn backlog(&mut self, disk_pressure: f64, now: Instant) -> f64 {
        self.expire(now);
        match self.newer + self.older {
            0 => (disk_pressure / URGENT_PRESSURE).min(1.0),
            _ => 1.0,
        }
    }

    fn expire(&mut self, now: Instant) {
        let age = now - *self.period_began.get_or_insert(now);
        if age >= self.period {
            let newer = std::mem::take(&mut self.newer);
            self.older = if age < 2 * self.period { newer } else { 0 };
            self.period_began = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::now;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn twice_the_recent_appends_are_not_slowed_down() {
        let (mut credit, began) = (UploadCredit::new(SECOND), now());
        credit.appended(100, began);
        credit.appended(50, began + SECOND);
        credit.spend(299);
        assert_eq!(credit.backlog(0.0, began + SECOND), 1.0);
        credit.spend(1);
        assert_eq!(credit.backlog(0.0, began + SECOND), 0.0);
        credit.appended(100, began + SECOND);
        assert_eq!(credit.backlog(0.0, began + 3 * SECOND), 0.0);
    }

    #[test]
    fn pacing_ends_long_before_the_disk_is_full() {
        let mut credit = UploadCredit::new(SECOND);
        let backlogs = [0.0, 0.25, 0.5, 1.0].map(|it| credit.backlog(it, now()));
        assert_eq!(backlogs, [0.0, 0.5, 1.0, 1.0]);
    }
}
