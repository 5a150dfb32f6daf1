//! What a topic's settings mean for tiered storage, and which of them conflict.
//!
//! The constraints are Kafka's, and bind only tiered topics: others may hold any values.

use std::time::Duration;

use super::allowed::LONGEST_MILLIS;
use super::{ByteSize, TopicConfig};

pub const REMOTE_STORAGE: &str = "remote.storage.enable";

/// In `local.retention.*`: the same as `retention.*`.
const AS_RETENTION: i64 = -2;

/// A tiered topic's settings, with Kafka's sentinels resolved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Tiering {
    /// False with `remote.log.copy.disable`.
    pub uploads: bool,
    /// When an uploaded segment leaves the disk. Never later than by `retention.*`.
    pub local_retention: Threshold,
    /// When a closed segment is uploaded. Never later than by `local_retention`.
    pub copy_lag: Threshold,
}

/// Reached by a segment's age, or by the bytes that follow it. `None` is never reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Threshold {
    pub age: Option<Duration>,
    pub bytes: Option<ByteSize>,
}

/// The three limits in one unit, as they are set. A negative one is a sentinel.
struct Limits {
    unit: &'static str,
    retention: i64,
    local: i64,
    lag: i64,
}

impl TopicConfig {
    /// `None` unless the topic is tiered. Conflicting values, which a broker's static defaults can
    /// bring about, are capped.
    #[doc(hidden)]
    pub fn tiering(&self) -> Option<Tiering> {
        if !self.remote_storage_enable {
            return None;
        }
        let [time, size] = self.limits();
        let threshold = |millis: Option<u64>, bytes: Option<u64>| Threshold {
            age: millis.map(|it| Duration::from_millis(it.min(LONGEST_MILLIS))),
            bytes: bytes.map(ByteSize::bytes),
        };
        Some(Tiering {
            uploads: !self.remote_log_copy_disable,
            local_retention: threshold(time.local(), size.local()),
            copy_lag: threshold(time.lag(), size.lag()),
        })
    }

    /// Rejects settings that a tiered topic cannot have, naming the remedy.
    #[doc(hidden)]
    pub fn check_tiering(&self) -> Result<(), String> {
        if !self.remote_storage_enable {
            return Ok(());
        }
        if self.cleanup_policy.compact {
            return Err(format!(
                "a tiered topic cannot be compacted: do without `{REMOTE_STORAGE}`, or set its \
                 `cleanup.policy` to `delete`. Retention then deletes even the last record of a \
                 key, unless you also set `retention.ms=-1` and `retention.bytes=-1`"
            ));
        }
        let limits = self.limits();
        (limits.iter()).try_for_each(|it| it.check(self.remote_log_copy_disable))
    }

    fn limits(&self) -> [Limits; 2] {
        let signed = |number: u128| i64::try_from(number).unwrap_or(i64::MAX);
        // `retention_ms` is clamped when it is read, so equal settings stay equal only this way.
        let clamped = |millis: i64| millis.min(LONGEST_MILLIS as i64);
        let time = Limits {
            unit: "ms",
            retention: self.retention_ms.map_or(-1, |it| signed(it.as_millis())),
            local: clamped(self.local_retention_ms),
            lag: clamped(self.remote_copy_lag_ms),
        };
        let size = Limits {
            unit: "bytes",
            retention: (self.retention_bytes).map_or(-1, |it| signed(it.get().into())),
            local: self.local_retention_bytes,
            lag: self.remote_copy_lag_bytes,
        };
        [time, size]
    }
}

impl Limits {
    fn local(&self) -> Option<u64> {
        least(&[self.retention, self.local])
    }

    fn lag(&self) -> Option<u64> {
        least(&[self.retention, self.local, self.lag])
    }

    fn check(&self, is_copy_disabled: bool) -> Result<(), String> {
        let Self {
            unit,
            retention,
            local,
            lag,
        } = *self;
        if local != AS_RETENTION && local != retention {
            if retention >= 0 && !(0..=retention).contains(&local) {
                return Err(format!(
                    "`local.retention.{unit}` ({local}) must not keep more than `retention.{unit}` \
                     ({retention}): lower it, or set it to -2"
                ));
            }
            if is_copy_disabled {
                return Err(format!(
                    "with `remote.log.copy.disable`, `local.retention.{unit}` ({local}) must equal \
                     `retention.{unit}` ({retention}): set it to -2"
                ));
            }
        }
        match self.local() {
            Some(local) if u64::try_from(lag).is_ok_and(|lag| lag > local) => Err(format!(
                "`remote.copy.lag.{unit}` ({lag}) must not be above the local retention ({local}): \
                 lower it, or set it to -1"
            )),
            _ => Ok(()),
        }
    }
}

/// The least of the limits that are not sentinels.
fn least(limits: &[i64]) -> Option<u64> {
    limits.iter().filter_map(|it| u64::try_from(*it).ok()).min()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn tiered(settings: &str) -> TopicConfig {
        let pairs = settings.split(' ').filter_map(|it| it.split_once('='));
        let pairs = [(REMOTE_STORAGE, "true")].into_iter().chain(pairs);
        let explicit = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        TopicConfig::default()
            .with_explicit(&explicit.collect())
            .unwrap()
    }

    #[test]
    fn sentinels_resolve_to_the_next_wider_limit() {
        assert_eq!(TopicConfig::default().tiering(), None);
        let it = tiered("retention.ms=9 local.retention.bytes=5")
            .tiering()
            .unwrap();
        let five = Some(ByteSize::bytes(5));
        assert_eq!(it.local_retention.age, Some(Duration::from_millis(9)));
        assert_eq!(it.local_retention.bytes, five);
        assert_eq!(
            (it.copy_lag.age, it.copy_lag.bytes),
            (Some(Duration::ZERO), five)
        );
        let it = tiered("retention.ms=-1 remote.copy.lag.ms=-1")
            .tiering()
            .unwrap();
        assert_eq!((it.local_retention.age, it.copy_lag.age), (None, None));
    }

    #[test]
    fn the_limits_take_units_beside_their_sentinels() {
        for (name, value, stored) in [
            ("local.retention.ms", "1d", Some("86400000")),
            ("local.retention.bytes", "1KiB", Some("1024")),
            ("remote.copy.lag.ms", "2 s", Some("2000")),
            ("remote.copy.lag.bytes", "1MiB", Some("1048576")),
            ("local.retention.bytes", "-2", Some("-2")),
            ("local.retention.ms", "+5", Some("+5")),
            ("local.retention.bytes", "-3", None),
            ("local.retention.ms", "1KiB", None),
        ] {
            let canonical = TopicConfig::canonical(name, value).ok();
            assert_eq!(canonical.as_deref(), stored, "{name}={value}");
        }
        let mut layers = crate::ConfigLayers::new();
        layers.flag("log.local.retention.ms", "1h").unwrap();
        let defaults = layers.build().unwrap().topic_defaults;
        assert_eq!(defaults.local_retention_ms, 3_600_000);
    }

    #[test]
    fn conflicts_are_rejected_on_tiered_topics_only() {
        for settings in [
            "cleanup.policy=compact,delete",
            "retention.ms=5 local.retention.ms=6",
            "local.retention.ms=-1",
            "retention.bytes=5 local.retention.bytes=6",
            "remote.log.copy.disable=true local.retention.bytes=6",
            "local.retention.ms=5 remote.copy.lag.ms=6",
        ] {
            assert!(tiered(settings).check_tiering().is_err(), "{settings}");
            let local = tiered(&format!("{settings} {REMOTE_STORAGE}=false"));
            assert_eq!(local.check_tiering(), Ok(()));
        }
        for settings in [
            "cleanup.policy=",
            "retention.ms=-1 local.retention.ms=-1 local.retention.bytes=6",
            "remote.log.copy.disable=true retention.ms=5 local.retention.ms=5",
            "retention.ms=9223372036854775807 local.retention.ms=9223372036854775807",
        ] {
            assert_eq!(tiered(settings).check_tiering(), Ok(()), "{settings}");
        }
    }
}
