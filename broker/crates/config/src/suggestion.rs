//! "Did you mean" suggestions for rejected sizes and durations: `1GiB` for `1GB`, `30min` for
//! `30m`, `90min` for `1.5h`.

use super::Allowed;

const SIZES: [(&str, u64); 4] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
];
const MILLIS: [(&str, u64); 4] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("min", 60_000),
    ("s", 1_000),
];
const MICROS: [(&str, u64); 2] = [("s", 1_000_000), ("ms", 1_000)];

/// An allowed spelling of the rejected `text`.
pub(super) fn suggest(text: &str, allowed: &Allowed) -> Option<String> {
    let text = text.trim();
    let digits = text
        .find(|c: char| !c.is_ascii_digit() && c != '.')
        .unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let number: f64 = number.parse().ok()?;
    let unit = unit.trim().to_ascii_lowercase();
    let (units, scale): (&[(&str, u64)], u64) = match allowed {
        Allowed::Bytes { .. } => (&SIZES, bytes_in(&unit)?),
        Allowed::Millis { .. } => (&MILLIS, micros_in(&unit)? / 1_000),
        Allowed::Micros { .. } => (&MICROS, micros_in(&unit)?),
        _ => return None,
    };
    // The cast saturates, and no setting accepts `u64::MAX`.
    let number = (number * scale as f64) as u64;
    if number == 0 {
        return None;
    }
    let in_units = units
        .iter()
        .find(|(_, scale)| number >= *scale && number.is_multiple_of(*scale));
    let suggestion = match in_units {
        Some((name, scale)) => format!("{}{name}", number / scale),
        None => number.to_string(),
    };
    allowed.number(&suggestion).map(|_| suggestion)
}

/// Reads ambiguous units such as `MB` as binary ones, for the suggestion only.
fn bytes_in(unit: &str) -> Option<u64> {
    let prefix = unit.strip_suffix('b').unwrap_or(unit);
    match prefix.strip_suffix('i').unwrap_or(prefix) {
        "k" => Some(1 << 10),
        "m" => Some(1 << 20),
        "g" => Some(1 << 30),
        "t" => Some(1 << 40),
        _ => None,
    }
}

fn micros_in(unit: &str) -> Option<u64> {
    const SECOND: u64 = 1_000_000;
    match unit {
        "ms" | "millis" | "milliseconds" => Some(1_000),
        "s" | "sec" | "secs" | "second" | "seconds" => Some(SECOND),
        "m" | "min" | "mins" | "minute" | "minutes" => Some(60 * SECOND),
        "h" | "hr" | "hrs" | "hour" | "hours" => Some(3_600 * SECOND),
        "d" | "day" | "days" => Some(86_400 * SECOND),
        "w" | "week" | "weeks" => Some(7 * 86_400 * SECOND),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ByteSize;

    const SIZE: Allowed = Allowed::bytes(ByteSize::kib(16), ByteSize::gib(4));
    const TIME: Allowed = Allowed::millis(0, i64::MAX as u64);
    const SHORT_TIME: Allowed = Allowed::Micros {
        min: 0,
        max: 1_000_000,
    };

    #[test]
    fn a_size_and_a_time_are_suggested_for_what_the_setting_is() {
        for (allowed, text, expected) in [
            (SIZE, "1GB", "1GiB"),
            (SIZE, "64 m", "64MiB"),
            (SIZE, "1.5GB", "1536MiB"),
            (SIZE, "1.5 GiB", "1536MiB"),
            (SIZE, "16.0009765625K", "16385"),
            (TIME, "30m", "30min"),
            (TIME, "2 Hours", "2h"),
            (TIME, "1.5h", "90min"),
            (TIME, "2w", "14d"),
            (SHORT_TIME, "0.25s", "250ms"),
        ] {
            assert!(allowed.number(text).is_none(), "{text}");
            assert_eq!(suggest(text, &allowed).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn nothing_is_suggested_that_would_be_rejected_as_well() {
        for (allowed, text) in [
            (SIZE, "1KB"),
            (SIZE, "9GB"),
            (SIZE, "30min"),
            (SIZE, "many"),
            (SIZE, "1"),
            (SIZE, "-1GB"),
            (SIZE, "1.2.3GB"),
            (SIZE, ""),
            (TIME, "1GB"),
            (TIME, "soon"),
            (TIME, "0.5ms"),
            (TIME, "99999999999999999999w"),
            (SHORT_TIME, "1m"),
            (Allowed::integer(0, 100), "1k"),
            (Allowed::Boolean, "1k"),
        ] {
            assert_eq!(suggest(text, &allowed), None, "{text}");
        }
    }
}
