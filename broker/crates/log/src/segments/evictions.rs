//! Which parts of a segment the cache has evicted after a consumer had read them. A read of such a
//! part shows that a larger cache would have spared the disk.

use std::ops::Range;

use corelog_runtime::{Instant, now};

use crate::resources::RANGE_EXPIRY_INTERVAL;

/// A bit stands for this many bytes, so a GiB takes 512 bytes.
const PART_BYTES: u64 = 256 << 10;

#[derive(Default)]
pub(super) struct Evictions {
    parts: Vec<u64>,
    /// The end and the time of the last eviction.
    last: Option<(u64, Instant)>,
}

impl Evictions {
    pub(super) fn add(&mut self, bytes: Range<u64>) {
        if !self.is_recent() {
            self.parts.clear();
        }
        self.last = Some((bytes.end, now()));
        for part in bytes.start / PART_BYTES..bytes.end.div_ceil(PART_BYTES) {
            let word = (part / 64) as usize;
            self.parts.resize(self.parts.len().max(word + 1), 0);
            self.parts[word] |= 1 << (part % 64);
        }
    }

    pub(super) fn contains(&self, position: u64) -> bool {
        let part = position / PART_BYTES;
        let word = self.parts.get((part / 64) as usize);
        // A scan that goes on within that part reads nothing again.
        let goes_on = |(end, _)| end <= position && end / PART_BYTES == part;
        word.is_some_and(|it| it >> (part % 64) & 1 == 1)
            && !self.last.is_some_and(goes_on)
            && self.is_recent()
    }

    /// After this long, a range would have expired from a larger cache too.
    fn is_recent(&self) -> bool {
        (self.last).is_some_and(|(_, at)| at.elapsed() < 2 * RANGE_EXPIRY_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::{Simulator, sleep};

    use super::*;

    #[test]
    fn only_a_repeated_read_meets_a_recent_eviction_however_small() {
        Simulator::new(1).run(async {
            let mut evictions = Evictions::default();
            for start in (0..1_000_000).step_by(10_000) {
                assert!(!evictions.contains(start));
                evictions.add(start..start + 10_000);
                assert!(evictions.contains(0) && evictions.contains(start));
            }
            sleep(2 * RANGE_EXPIRY_INTERVAL).await;
            assert!(!evictions.contains(0));
        });
    }
}
