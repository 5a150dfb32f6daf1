//! How slow the fsyncs of a broker's journals have been.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::broker_metrics::Samples;

/// The fsyncs of all shards since the broker's start.
pub struct Fsyncs {
    /// How many took longer than each bound of the broker's histogram.
    slower_than: BTreeMap<Duration, f64>,
    slowest: Duration,
}

impl Fsyncs {
    pub(crate) fn of(samples: &Samples) -> Self {
        let all = samples.sum("corelog_journal_flush_seconds_count");
        let mut slower_than = BTreeMap::new();
        for bucket in samples.named("corelog_journal_flush_seconds_bucket") {
            let bound = bucket.label("le").and_then(|it| it.parse().ok());
            if let Some(Ok(bound)) = bound.map(Duration::try_from_secs_f64) {
                *slower_than.entry(bound).or_insert(all) -= bucket.value;
            }
        }
        let slowest = samples.named("corelog_journal_flush_max_microseconds");
        let slowest = slowest
            .map(|it| Duration::from_micros(it.value as u64))
            .max();
        Self {
            slower_than,
            slowest: slowest.unwrap_or_default(),
        }
    }

    /// What the slowest fsync since `earlier` has taken at least.
    pub fn slowest_since(&self, earlier: &Self) -> Duration {
        if self.slowest > earlier.slowest {
            return self.slowest;
        }
        let mut bounds = self.slower_than.iter().rev();
        let passed = bounds.find(|(bound, count)| Some(*count) > earlier.slower_than.get(bound));
        passed.map_or(Duration::ZERO, |(bound, _)| *bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second of two shards has these counts of fsyncs up to 25 ms, 100 ms and any time.
    fn fsyncs([fast, slow, all]: [u32; 3], slowest_ms: u32) -> Fsyncs {
        let name = "corelog_journal_flush";
        let of_shard = |shard, [fast, slow, all]: [u32; 3]| {
            format!(
                "{name}_seconds_bucket{{le=\"0.025\",shard=\"{shard}\"}} {fast}\n\
                 {name}_seconds_bucket{{le=\"0.1\",shard=\"{shard}\"}} {slow}\n\
                 {name}_seconds_bucket{{le=\"+Inf\",shard=\"{shard}\"}} {all}\n\
                 {name}_seconds_count{{shard=\"{shard}\"}} {all}\n"
            )
        };
        let slowest = format!("{name}_max_microseconds{{shard=\"1\"}} {slowest_ms}000\n");
        let page = of_shard(0, [7; 3]) + &of_shard(1, [fast, slow, all]) + &slowest;
        Fsyncs::of(&Samples::parse(&page))
    }

    #[test]
    fn an_earlier_stall_does_not_count() {
        let earlier = fsyncs([10, 10, 11], 400);
        let millis = |counts, max| fsyncs(counts, max).slowest_since(&earlier).as_millis();
        assert_eq!(millis([20, 20, 21], 400), 0);
        assert_eq!(millis([20, 21, 22], 400), 25);
        assert_eq!(millis([20, 21, 23], 400), 100);
        assert_eq!(millis([20, 21, 23], 485), 485);
    }
}
