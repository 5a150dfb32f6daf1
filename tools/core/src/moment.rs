//! Parses and formats timestamps.

use std::str::FromStr;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SpanRelativeTo, Timestamp};

use crate::output;

const FAR_AWAY: &str = "thousands of years away";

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

/// For a command that changes something, which refuses a number in the [wrong unit](wrong_unit).
pub fn checked(text: &str) -> Result<Moment, String> {
    let moment: Moment = text.parse()?;
    match (number(text).and_then(wrong_unit), date_of(moment.0)) {
        (Some(mistake), Some(date)) => Err(format!("{mistake}, and otherwise {date}")),
        (Some(mistake), None) => Err(mistake),
        (None, _) => Ok(moment),
    }
}

/// For a command that only reads, which warns of a number in the [wrong unit](wrong_unit): the
/// records may have been produced with the same mistake.
pub fn with_warning(text: &str) -> Result<Moment, String> {
    if let Some(mistake) = number(text).and_then(wrong_unit) {
        output::print_stderr(format_args!("corelog: warning: {mistake}"));
    }
    text.parse()
}

/// Like [`with_warning`], and also takes `1h` for `-1h`.
pub fn since(text: &str) -> Result<Moment, String> {
    with_warning(text).or_else(|_| format!("-{text}").parse())
}

/// Names the mistake if `millis` is a time of this century in another unit. Other numbers, such
/// as 0 and `i64::MAX`, mean what they say.
pub fn wrong_unit(millis: i64) -> Option<String> {
    let (unit, meant, lands) = match millis {
        1_000_000_000..10_000_000_000 => ("seconds", millis * 1000, "in 1970"),
        1_000_000_000_000_000..4_100_000_000_000_000 => ("microseconds", millis / 1000, FAR_AWAY),
        1_000_000_000_000_000_000..4_100_000_000_000_000_000 => {
            ("nanoseconds", millis / 1_000_000, FAR_AWAY)
        }
        _ => return None,
    };
    let date = date_of(meant)?;
    Some(format!(
        "times are milliseconds, so {millis} is {lands}; if it counts {unit}, write {meant} for {date}"
    ))
}

fn date_of(millis: i64) -> Option<String> {
    let time = Timestamp::from_millisecond(millis).ok()?;
    Some(format!("{time:.3}"))
}

fn number(text: &str) -> Option<i64> {
    let text = text.strip_prefix('@').unwrap_or(text);
    let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_digits)
}

fn read(text: &str) -> Option<i64> {
    let text = text.strip_prefix('@').unwrap_or(text);
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return number(text);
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
    Some(date_of(time.get()).unwrap_or_else(|| time.to_string()))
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
    fn a_number_in_another_unit_is_named() {
        for (text, unit) in [
            ("1796119200", "seconds"),
            ("@1796119200000000", "microseconds"),
            ("1796119200000000000", "nanoseconds"),
        ] {
            let mistake = checked(text).unwrap_err();
            let remedy = format!("counts {unit}, write 1796119200000 for 2026-12-01T10:00:00.000Z");
            assert!(mistake.contains(&remedy), "{mistake}");
        }
        let of_1970 = "1970-01-21T18:55:19.200Z";
        assert!(checked("1796119200").unwrap_err().ends_with(of_1970));
        assert_eq!(checked(of_1970), Ok(Moment(1_796_119_200)));
        for millis in [0, 999_999_999, 1_796_119_200_000, i64::MAX] {
            assert_eq!(checked(&millis.to_string()), Ok(Moment(millis)));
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
