//! Spreads write-outs over time.
//!
//! Evenly loaded partitions fill their tails at the same moment, and a checkpoint writes out all of
//! them. At the disk's full speed, the journal's writes and fsyncs would queue behind those bytes.

use std::cell::Cell;
use std::time::Duration;

use corelog_runtime::{Instant, now};

use super::AppendRate;

/// Write-outs run at this multiple of the journal's rate. Above 4/3, so that a checkpoint outruns
/// the journal's `AppendThrottle`.
const RATE_FACTOR: f64 = 1.5;
/// The rate beside a journal that is nearly idle.
const MIN_BYTES_PER_SECOND: f64 = 128e6;
/// How far write-outs may run ahead of their rate.
const BURST: Duration = Duration::from_millis(4);

#[derive(Default)]
pub(crate) struct WriteOutThrottle {
    journal_rate: AppendRate,
    /// When the admitted writes are paid for.
    next: Cell<Option<Instant>>,
}

impl WriteOutThrottle {
    /// How long a write of `bytes` must wait. `journaled` is the shard's total of journal bytes.
    pub(crate) fn delay(&self, bytes: u64, journaled: u64) -> Duration {
        let longest = Duration::from_secs_f64(bytes as f64 / MIN_BYTES_PER_SECOND);
        let cost = self.journal_rate.time_for(bytes, RATE_FACTOR, journaled);
        let now = now();
        let start = self.next.get().map_or(now, |next| next.max(now));
        self.next.set(Some(start + cost.min(longest)));
        (start - now).saturating_sub(BURST)
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::{Simulator, sleep};

    use super::*;

    /// The rate of write-outs beside a journal that takes `journal_rate` bytes a second.
    fn write_out_rate(journal_rate: f64) -> f64 {
        Simulator::new(1).run(async move {
            let (throttle, began) = (WriteOutThrottle::default(), now());
            for _ in 0..4_000 {
                let journaled = began.elapsed().as_secs_f64() * journal_rate;
                sleep(throttle.delay(1_000_000, journaled as u64)).await;
            }
            4e9 / began.elapsed().as_secs_f64()
        })
    }

    #[test]
    fn write_outs_keep_ahead_of_the_journal_and_never_stop() {
        for (journal, expected) in [(0.0, MIN_BYTES_PER_SECOND), (300e6, RATE_FACTOR * 300e6)] {
            let ratio = write_out_rate(journal) / expected;
            assert!((0.95..1.05).contains(&ratio), "{ratio}");
        }
    }
}
