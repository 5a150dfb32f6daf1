//! Parsers for options that take a time: a bare number in the option's unit, or a span like `1h`.

use std::ops::RangeInclusive;

use jiff::SignedDuration;

pub fn seconds<const MIN: u32, const MAX: u32>(text: &str) -> Result<u64, String> {
    parse(text, SignedDuration::from_secs(1), MIN..=MAX)
        .map(u64::from)
        .ok_or_else(|| format!("expected whole seconds in {MIN}..={MAX}, such as 30, 30s or 5m"))
}

pub fn millis<T: From<u32>, const MIN: u32, const MAX: u32>(text: &str) -> Result<T, String> {
    parse(text, SignedDuration::from_millis(1), MIN..=MAX)
        .map(T::from)
        .ok_or_else(|| {
            format!("expected whole milliseconds in {MIN}..={MAX}, such as 5, 5ms or 1s")
        })
}

fn parse(text: &str, unit: SignedDuration, range: RangeInclusive<u32>) -> Option<u32> {
    let count = text.parse().ok().or_else(|| {
        let nanos = text.parse::<SignedDuration>().ok()?.as_nanos();
        let count = u32::try_from(nanos / unit.as_nanos()).ok()?;
        (nanos % unit.as_nanos() == 0).then_some(count)
    });
    count.filter(|count| range.contains(count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_a_whole_number_of_the_options_unit_within_its_range() {
        for (text, expected) in [("3", 3), ("3s", 3), ("1m30s", 90), ("1h", 3600)] {
            assert_eq!(seconds::<3, 3600>(text), Ok(expected));
        }
        for text in ["", "2", "2h", "-5s", "3500ms", "soon"] {
            assert!(seconds::<3, 3600>(text).is_err(), "{text}");
        }
        assert_eq!(millis::<u32, 0, 1000>("1"), Ok(1));
        assert_eq!(millis::<u32, 0, 1000>("1s"), Ok(1000));
    }
}
