//! Kafka's names for settings that Corelog has under another name, or in another unit.

use crate::value::ConfigValue;
use crate::{Allowed, InvalidValue};

pub(crate) struct Synonym {
    pub(crate) name: &'static str,
    /// Corelog's setting.
    pub(crate) key: &'static str,
    /// Kafka reads some names only if others are not set: the lowest rank counts. That of `key`
    /// is 0.
    pub(crate) rank: u8,
    conversion: Conversion,
}

#[derive(Clone, Copy)]
enum Conversion {
    Same,
    OneDirectory,
    /// A whole number of units of this many milliseconds, from `min`. A negative one is no limit.
    Time {
        unit: i64,
        min: i32,
    },
    /// `false` is 0, and `true` is any other value.
    Switch,
}

/// The value of a setting that is switched off.
pub(crate) const OFF: &str = "0";

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const TIMESTAMP_DIFFERENCE: &str = "log.message.timestamp.difference.max.ms";

pub(crate) const ALL: &[Synonym] = &[
    row("node.id", "broker.id", 0, Conversion::Same),
    row("log.dirs", "data.dir", 0, Conversion::OneDirectory),
    row("log.dir", "data.dir", 1, Conversion::OneDirectory),
    row("metadata.log.dir", "data.dir", 2, Conversion::Same),
    row(
        "log.retention.minutes",
        "log.retention.ms",
        1,
        time(MINUTE, i32::MIN),
    ),
    row(
        "log.retention.hours",
        "log.retention.ms",
        2,
        time(HOUR, i32::MIN),
    ),
    row("log.roll.hours", "log.roll.ms", 1, time(HOUR, 1)),
    row(
        "log.roll.jitter.hours",
        "log.roll.jitter.ms",
        1,
        time(HOUR, 0),
    ),
    row(
        "log.flush.scheduler.interval.ms",
        "log.flush.interval.ms",
        1,
        Conversion::Same,
    ),
    row(
        TIMESTAMP_DIFFERENCE,
        "log.message.timestamp.before.max.ms",
        1,
        Conversion::Same,
    ),
    row(
        TIMESTAMP_DIFFERENCE,
        "log.message.timestamp.after.max.ms",
        1,
        Conversion::Same,
    ),
    row(
        "controlled.shutdown.enable",
        "controlled.shutdown.timeout.ms",
        0,
        Conversion::Switch,
    ),
];

const fn row(name: &'static str, key: &'static str, rank: u8, conversion: Conversion) -> Synonym {
    Synonym {
        name,
        key,
        rank,
        conversion,
    }
}

const fn time(unit: i64, min: i32) -> Conversion {
    Conversion::Time { unit, min }
}

impl Synonym {
    /// The value for [`Self::key`], or `None` for any but [`OFF`].
    pub(crate) fn convert(&self, value: &str) -> Result<Option<String>, InvalidValue> {
        let invalid = |allowed| InvalidValue {
            key: self.name,
            value: value.to_owned(),
            allowed,
        };
        match self.conversion {
            Conversion::Same => Ok(Some(value.to_owned())),
            Conversion::OneDirectory => {
                let mut paths = value.split(',').map(str::trim).filter(|it| !it.is_empty());
                match (paths.next(), paths.next()) {
                    (Some(path), None) => Ok(Some(path.to_owned())),
                    _ => Err(invalid(Allowed::Text(
                        "one directory, because a broker has only one: join several disks by RAID \
                         or LVM, or run a broker on each",
                    ))),
                }
            }
            Conversion::Time { unit, min } => {
                let allowed = Allowed::integer(min.into(), i32::MAX.into());
                let units = allowed.number(value).ok_or_else(|| invalid(allowed))?;
                Ok(Some((units * unit).max(-1).to_string()))
            }
            Conversion::Switch => match bool::parse(value, &Allowed::Boolean) {
                Some(is_on) => Ok((!is_on).then(|| OFF.to_owned())),
                None => Err(invalid(Allowed::Boolean)),
            },
        }
    }
}
