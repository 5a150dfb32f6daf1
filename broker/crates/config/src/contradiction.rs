//! Constraints between topic settings.
//!
//! They are checked when a value is set, never when a topic is loaded. A topic with a conflict from
//! an older version is still served, and its other settings can be changed.

use super::{Allowed, Key, TopicConfig};

/// A value that is valid by itself, but conflicts with another setting.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("`{key}` cannot be `{value}`: it must be {range}, because `{other}` is `{other_value}`")]
pub struct Contradiction {
    pub key: &'static str,
    pub value: String,
    /// The range that the other setting allows.
    pub range: String,
    pub other: &'static str,
    pub other_value: String,
}

/// The constraint `low <= high` between two settings.
struct Order {
    low: &'static str,
    high: &'static str,
}

/// Kafka's only such constraint. The others apply on use: `segment.jitter.ms` is clamped, a batch
/// above `segment.bytes` is rejected, and retention is ignored without the `delete` policy.
const LAGS: Order = Order {
    low: "min.compaction.lag.ms",
    high: "max.compaction.lag.ms",
};

impl TopicConfig {
    /// Rejects conflicting settings, if at least one of them was `changed`.
    pub fn check_agreement(&self, changed: impl Fn(&str) -> bool) -> Result<(), Contradiction> {
        if (changed(LAGS.low) || changed(LAGS.high)) && !LAGS.holds(self) {
            return Err(LAGS.contradiction(self, changed));
        }
        Ok(())
    }

    /// Like [`TopicConfig::check_agreement`] for a broker's topic defaults, under the broker's
    /// names. Values unchanged from `before` are accepted.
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
            // `None` means unlimited, which exceeds every number.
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
