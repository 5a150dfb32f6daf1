//! Parses the durations of the command line.

use std::time::Duration;

use corelog_client::parse_iso_duration;
use jiff::SpanRelativeTo;

pub fn duration(text: &str) -> Result<Duration, String> {
    let friendly = || {
        let span = text.parse::<jiff::Span>().ok()?;
        let signed = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
        Duration::try_from(signed).ok()
    };
    let duration = parse_iso_duration(text).or_else(friendly);
    duration.ok_or_else(|| "expected a duration, such as 90s, 1h30m or PT5M".to_owned())
}
