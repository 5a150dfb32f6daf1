//! Durations such as `2d` for the settings that count seconds, minutes or hours.

use crate::Allowed;
use crate::allowed::LONGEST_MILLIS;

/// The plain number for `value`. `None` unless it has a unit and converts without a remainder.
pub(super) fn in_unit_of(name: &str, value: &str) -> Option<String> {
    let unit = match name.rsplit('.').next()? {
        "seconds" => 1_000,
        "minutes" => 60_000,
        "hours" => 3_600_000,
        _ => return None,
    };
    let millis = Allowed::millis(0, LONGEST_MILLIS).number(value)?;
    (value.contains(char::is_alphabetic) && millis % unit == 0).then(|| (millis / unit).to_string())
}

#[cfg(test)]
mod tests {
    use crate::ConfigLayers;

    #[test]
    fn a_duration_is_converted_but_never_rounded() {
        let with = |name, value| {
            let mut layers = ConfigLayers::new();
            layers.flag(name, value).and_then(|()| layers.build())
        };
        let minutes = |it| {
            with("offsets.retention.minutes", it)
                .ok()
                .map(|it| it.offsets_retention_minutes)
        };
        assert_eq!(
            ["1h", "60000", "90s"].map(minutes),
            [Some(60), Some(60_000), None]
        );
        assert_eq!(
            with("log.retention.hours", "2d"),
            with("log.retention.hours", "48")
        );
    }
}
