//! Settings that exclude each other.
//!
//! Checked when a value is set, never when a topic is loaded: a topic that an older version let
//! contradict itself keeps being served, and its other settings can be changed.

use super::{Allowed, Key, TopicConfig};

/// A value that lies within its key's range but not within what another setting leaves of it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{key}` cannot be `{value}`: it must be {range}, because `{other}` is `{other_value}`")]
pub struct Contradiction {
    pub key: &'static str,
    pub value: String,
    /// What the other setting leaves.
    pub range: String,
    pub other: &'static str,
    pub other_value: String,
}

/// How the larger of two settings relates to the smaller one.
struct Order {
    low: &'static str,
    high: &'static str,
}

/// Kafka's only one. `segment.jitter.ms` is bounded by `segment.ms` when it is drawn, a batch that fits no
/// segment is refused when it comes, and retention waits for a policy that has use for it.
const LAGS: Order = Order {
    low: "min.compaction.lag.ms",
    high: "max.compaction.lag.ms",
};

impl TopicConfig {
    /// Refuses settings that exclude each other, where at least one of the two was `changed`.
    pub fn check_agreement(&self, changed: impl Fn(&str) -> bool) -> Result<(), Contradiction> {
        if (changed(LAGS.low) || changed(LAGS.high)) && !LAGS.holds(self) {
            return Err(LAGS.contradiction(self, changed));
        }
        Ok(())
    }

    /// As [`TopicConfig::check_agreement`], of the defaults that a broker gives its topics, under the names of the
    /// broker's settings. Those that are as `before` may stay, whatever they are.
    #[doc(hidden)]
    pub fn check_defaults(&self, before: Option<&Self>) -> Result<(), Contradiction> {
        let broker_name = |name| row(name).broker_name.unwrap_or(name);
        let is_changed = |name: &str| {
            let key = row(name);
            before.is_none_or(|before| key.get(before) != key.get(self))
        };
        self.check_agreement(is_changed)
            .map_err(|found| Contradiction {
                key: broker_name(found.key),
                other: broker_name(found.other),
                ..found
            })
    }
}

impl Order {
    fn holds(&self, config: &TopicConfig) -> bool {
        let number = |name| {
            let key = row(name);
            let number = key.allowed.number(&key.get(config));
            // No limit is above every limit.
            number.filter(|_| number != key.allowed.unlimited())
        };
        match (number(self.low), number(self.high)) {
            (Some(low), Some(high)) => low <= high,
            (_, None) => true,
            (None, Some(_)) => false,
        }
    }

    fn contradiction(&self, config: &TopicConfig, changed: impl Fn(&str) -> bool) -> Contradiction {
        let (low, high) = (row(self.low), row(self.high));
        let (low_value, high_value) = (low.get(config), high.get(config));
        if changed(self.high) {
            return Contradiction {
                key: self.high,
                value: high_value,
                range: at_least(high.allowed, &low_value).to_string(),
                other: self.low,
                other_value: low_value,
            };
        }
        Contradiction {
            key: self.low,
            value: low_value,
            range: at_most(low.allowed, &high_value).to_string(),
            other: self.high,
            other_value: high_value,
        }
    }
}

/// `allowed` without what lies below `bound`.
fn at_least(mut allowed: Allowed, bound: &str) -> Allowed {
    if let Allowed::Bytes { min, .. } | Allowed::Millis { min, .. } = &mut allowed {
        *min = bound.parse().unwrap_or(*min);
    }
    allowed
}

/// `allowed` without what lies above `bound`.
fn at_most(mut allowed: Allowed, bound: &str) -> Allowed {
    if let Allowed::Bytes { max, unlimited, .. } | Allowed::Millis { max, unlimited, .. } =
        &mut allowed
    {
        *max = bound.parse().unwrap_or(*max);
        *unlimited = None;
    }
    allowed
}

fn row(name: &str) -> &'static Key<TopicConfig> {
    TopicConfig::key(name).expect("the rules name rows of the table")
}
