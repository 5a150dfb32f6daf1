//! "Did you mean" suggestions for mistyped config, topic and group names, shared by the broker,
//! client and tools.

/// The minimum similarity, from 0 to 1, for a suggestion.
const MIN_SIMILARITY: f64 = 0.85;
/// No config or topic name is longer, so longer input is not worth comparing.
const MAX_NAME_BYTES: usize = 249;

/// Returns the known name most similar to `name`, if it is close enough to suggest a typo.
///
/// ```
/// use corelog_protocol::nearest_name;
///
/// assert_eq!(nearest_name("order", ["payments", "orders"]), Some("orders"));
/// assert_eq!(nearest_name("audit", ["payments", "orders"]), None);
/// ```
pub fn nearest_name<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() > MAX_NAME_BYTES {
        return None;
    }
    let similarity = |known: &'a str| (strsim::jaro_winkler(name, known), known);
    let (similarity, nearest) = known
        .into_iter()
        // Never suggest the name itself.
        .filter(|known| *known != name)
        .map(similarity)
        .max_by(|(one, _), (other, _)| one.total_cmp(other))?;
    (similarity >= MIN_SIMILARITY).then_some(nearest)
}

#[cfg(test)]
mod tests {
    use super::{MAX_NAME_BYTES, nearest_name};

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
        let known = "x".repeat(MAX_NAME_BYTES);
        assert!(nearest_name(&known, [&known[1..]]).is_some());
        assert!(nearest_name(&format!("{known}x"), [&*known]).is_none());
    }
}
