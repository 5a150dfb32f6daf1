//! Decides which shard should serve a Kafka connection.
//!
//! On the shard that owns its partitions, a connection saves a copy of every byte and two wake-ups
//! for each request. But the connections of one hot partition would then all share a core, so they
//! return to their original shards when it is saturated. Each migration doubles the wait for the
//! next.

use std::time::Duration;

use corelog_protocol::ShardId;
use corelog_runtime::Instant;

/// A sample has at least this many bytes, and lasts at least this long, so that a sticky
/// partitioner changes its partition many times.
const SAMPLE_BYTES: u64 = 16 << 20;
const SAMPLE_TIME: Duration = Duration::from_secs(1);
/// What a smaller batch counts as: its cost is the wake-ups, not the copy.
const MIN_BATCH_BYTES: usize = 4 << 10;
/// The share of a sample's time that a saturated shard has spent on the CPU.
const SATURATED: f64 = 0.9;
const INITIAL_BACKOFF: Duration = Duration::from_secs(10);
const MAX_BACKOFF: Duration = Duration::from_secs(600);

#[derive(Clone, Copy)]
pub(super) struct ShardAffinity {
    original: ShardId,
    sample: Sample,
    not_before: Instant,
    backoff: Duration,
}

#[derive(Clone, Copy, Default)]
struct Sample {
    /// The clock and the thread's CPU time.
    began: Option<(Instant, Duration)>,
    bytes: u64,
    /// Boyer and Moore's majority vote: `candidate` owns at least `lead` bytes.
    candidate: Option<ShardId>,
    lead: u64,
}

impl ShardAffinity {
    pub(super) fn new(original: ShardId, now: Instant) -> Self {
        Self {
            original,
            sample: Sample::default(),
            not_before: now,
            backoff: INITIAL_BACKOFF,
        }
    }

    /// Counts a partition's produced or fetched bytes.
    pub(super) fn record(&mut self, owner: ShardId, bytes: usize) {
        let (sample, bytes) = (&mut self.sample, bytes.max(MIN_BATCH_BYTES) as u64);
        sample.bytes += bytes;
        if sample.candidate == Some(owner) {
            sample.lead += bytes;
        } else {
            if bytes > sample.lead {
                sample.candidate = Some(owner);
            }
            sample.lead = sample.lead.abs_diff(bytes);
        }
    }

    /// The shard to migrate to, if any. Reads the clocks only at the ends of a sample.
    pub(super) fn decide(
        &mut self,
        here: ShardId,
        now: impl Fn() -> Instant,
        cpu_time: impl Fn() -> Duration,
    ) -> Option<ShardId> {
        let candidate = self.sample.candidate?;
        let (began, cpu_before) = *self.sample.began.get_or_insert_with(|| (now(), cpu_time()));
        let now = (self.sample.bytes >= SAMPLE_BYTES)
            .then(now)
            .filter(|now| *now >= began + SAMPLE_TIME)?;
        let Sample { bytes, lead, .. } = std::mem::take(&mut self.sample);
        let busy = cpu_time()
            .saturating_sub(cpu_before)
            .div_duration_f64(now.duration_since(began));
        // Such a lead always follows from nine tenths of the bytes.
        let has_majority = lead >= bytes / 5 * 4;
        let to = if here != self.original && busy >= SATURATED {
            self.original
        } else if candidate != here && has_majority && now >= self.not_before {
            candidate
        } else {
            return None;
        };
        self.not_before = now + self.backoff;
        self.backoff = (self.backoff * 2).min(MAX_BACKOFF);
        Some(to)
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::now;

    use super::*;

    /// Where a connection of shard 0 is during each of an hour's requests, ten a second.
    /// `owner` is passed the request's number.
    fn shards(owner: impl Fn(u32) -> u16, busy: f64) -> Vec<u16> {
        let (start, mut here) = (now(), ShardId::new(0));
        let mut affinity = ShardAffinity::new(here, start);
        let request = |number| {
            let elapsed = Duration::from_millis(100) * number;
            affinity.record(ShardId::new(owner(number)), 1 << 20);
            here = affinity
                .decide(here, || start + elapsed, || elapsed.mul_f64(busy))
                .unwrap_or(here);
            here.get()
        };
        (0..36_000).map(request).collect()
    }

    fn migrations(shards: &[u16]) -> usize {
        shards.windows(2).filter(|it| it[0] != it[1]).count()
    }

    #[test]
    fn a_connection_follows_most_of_its_bytes() {
        let shards = shards(|number| if number % 20 == 0 { 1 } else { 3 }, 0.5);
        assert_eq!((shards[20], migrations(&shards)), (3, 1));
    }

    #[test]
    fn a_connection_that_uses_several_shards_stays() {
        assert_eq!(
            migrations(&shards(|number| (number % 3).min(1) as u16, 1.0)),
            0
        );
    }

    #[test]
    fn a_connection_that_keeps_changing_its_partition_migrates_rarely() {
        let count = migrations(&shards(|number| (number / 50 % 4) as u16, 0.5));
        assert!((6..=12).contains(&count), "{count}");
    }

    #[test]
    fn a_connection_leaves_a_saturated_shard() {
        let away = shards(|_| 1, 0.95)
            .into_iter()
            .filter(|it| *it == 1)
            .count();
        assert!((1..360).contains(&away), "{away}");
    }
}
