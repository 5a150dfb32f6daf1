//! "Did you mean" suggestions for mistyped config, topic and group names, shared by the broker,
//! client and tools.

/// The minimum similarity, from 0 to 1, for a suggestion.
const ALIKE: f64 = 0.85;
/// No config or topic name is longer, so longer input is not worth comparing.
const LONGEST: usize = 249;

/// Returns the known name most similar to `name`, if it is close enough to suggest a typo.
///
/// ```
/// use corelog_protocol::nearest_name;
///
/// assert_eq!(nearest_name("order", ["payments", "orders"]), Some("orders"));
/// assert_eq!(nearest_name("audit", ["payments", "orders"]), None);
/// ```
pub fn nearest_name<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > LONGEST {
        return None;
    }
    let likeness = |known: &'a str| (strsim::jaro_winkler(name, known), known);
    let (likeness, nearest) = known
        .into_iter()
        // Never suggest the name itself.
        .filter(|known| *known != name)
        .map(likeness)
        .max_by(|(one, _), (other, _)| one.total_cmp(other))?;
    (likeness >= ALIKE).then_some(nearest)
}

#[cfg(test)]
mod tests {
    use super::{LONGEST, nearest_name};

    #[test]
    fn settings_are_found_by_what_people_type() {
        let known = [
            "acks",
            "batch.size",
            "linger.ms",
            "request.timeout.ms",
            "retries",
        ];
        for (typed, meant) in [
            ("linger", Some("linger.ms")),
            ("batch_size", Some("batch.size")),
            ("request.timout.ms", Some("request.timeout.ms")),
            ("retry", Some("retries")),
            ("ack", Some("acks")),
            ("color", None),
            ("", None),
        ] {
            assert_eq!(nearest_name(typed, known), meant, "{typed}");
        }
    }

    #[test]
    fn a_name_that_nothing_can_have_is_not_compared() {
        let known = "x".repeat(LONGEST);
        assert!(nearest_name(&known, [&known[1..]]).is_some());
        assert!(nearest_name(&format!("{known}x"), [&*known]).is_none());
    }
}
