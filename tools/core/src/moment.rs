//! Parses and formats timestamps.

use std::str::FromStr;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SpanRelativeTo, Timestamp};

/// A point in time of the command line, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment(pub i64);

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        read(text).map(Self).ok_or_else(|| {
            "expected a time: 2026-12-01T10:00:00Z, 2026-12-01 (midnight, UTC), -1h30m (before now), or milliseconds \
             since 1970"
                .to_owned()
        })
    }
}

/// Also takes `1h` for `-1h`.
pub fn since(text: &str) -> Result<Moment, String> {
    text.parse().or_else(|_| format!("-{text}").parse())
}

fn read(text: &str) -> Option<i64> {
    let text = text.strip_prefix('@').unwrap_or(text);
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok();
    }
    if let Some(ago) = text.strip_prefix('-') {
        let ago = ago.parse::<jiff::Span>().ok()?;
        let ago = ago.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
        let then = Timestamp::now().checked_sub(ago).ok()?;
        return Some(then.as_millisecond());
    }
    let time = text.parse::<Timestamp>().ok().or_else(|| {
        let utc = text
            .parse::<DateTime>()
            .ok()?
            .to_zoned_datetime(TimeZone::UTC);
        Some(utc.ok()?.timestamp())
    });
    time.map(Timestamp::as_millisecond)
}

/// Formats a timestamp as in `2026-12-01T10:00:00.000Z`, or as a number if it is out of the
/// calendar's range. `None` if the record has no timestamp.
pub fn readable(time: corelog_client::Timestamp) -> Option<String> {
    if time == corelog_client::Timestamp::NONE {
        return None;
    }
    Some(match Timestamp::from_millisecond(time.get()) {
        Ok(time) => format!("{time:.3}"),
        Err(_) => time.to_string(),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn times_are_read_in_every_way_that_is_offered() {
        for (text, millis) in [
            ("0", 0),
            ("1796119200000", 1_796_119_200_000),
            ("@1796119200000", 1_796_119_200_000),
            ("2026-12-01T10:00:00Z", 1_796_119_200_000),
            ("2026-12-01T12:00:00+02:00", 1_796_119_200_000),
            ("2026-12-01T10:00:00.250Z", 1_796_119_200_250),
            ("2026-12-01T10:00", 1_796_119_200_000),
            ("2026-12-01 10:00:00", 1_796_119_200_000),
            ("2026-12-01", 1_796_083_200_000),
        ] {
            assert_eq!(text.parse(), Ok(Moment(millis)), "{text}");
        }
    }

    #[test]
    fn a_time_before_now_is_counted_from_now() {
        const HOUR: i64 = 3_600_000;
        for (text, millis) in [("-1h", HOUR), ("@-1h30m", HOUR * 3 / 2), ("-2d", 48 * HOUR)] {
            let before = Timestamp::now().as_millisecond();
            let Moment(found) = text.parse().unwrap();
            let after = Timestamp::now().as_millisecond();
            assert!(
                (before - millis..=after - millis).contains(&found),
                "{text}"
            );
        }
    }

    #[test]
    fn what_is_no_time_is_rejected() {
        for text in [
            "",
            "@",
            "-",
            "soon",
            "1h",
            "-5",
            "2026-13-01",
            "99999999999999999999",
        ] {
            assert!(text.parse::<Moment>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_printed_time_is_read_back() {
        let readable = |millis| readable(corelog_client::Timestamp::new(millis));
        let printed = readable(1_796_119_200_250).unwrap();
        assert_eq!(printed, "2026-12-01T10:00:00.250Z");
        assert_eq!(printed.parse(), Ok(Moment(1_796_119_200_250)));
        assert_eq!(readable(i64::MAX), Some(i64::MAX.to_string()));
        assert_eq!(readable(-1), None);
    }
}
