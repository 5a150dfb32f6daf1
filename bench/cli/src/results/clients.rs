//! Names the clients of a run and their settings.

use std::collections::BTreeMap;

use corelog_bench_load::client::ClientDescription;

/// Headings with their texts, such as `Producer` and `acks=all, linger.ms=5`.
pub(crate) fn facts(clients: &[ClientDescription]) -> Vec<(&'static str, String)> {
    let mut facts = Vec::from_iter(clients.iter().flat_map(|it| {
        [
            ("Client", it.name.clone()),
            ("Producer", settings(&it.producer)),
            ("Consumer", settings(&it.consumer)),
            ("Topic", settings(&it.topic)),
        ]
    }));
    facts.retain(|(_, text)| !text.is_empty());
    facts
}

pub(crate) fn lines(clients: &[ClientDescription]) -> Vec<String> {
    let facts = facts(clients).into_iter();
    facts
        .map(|(heading, text)| format!("{heading}: {text}"))
        .collect()
}

/// Whether two runs are known to have had different clients or client settings.
pub(super) fn differ(ours: &[ClientDescription], theirs: &[ClientDescription]) -> bool {
    let mut pairs = ours.iter().zip(theirs);
    pairs.any(|(a, b)| (&a.name, &a.producer, &a.consumer) != (&b.name, &b.producer, &b.consumer))
}

fn settings(settings: &BTreeMap<String, String>) -> String {
    let settings = settings.iter().map(|(key, value)| format!("{key}={value}"));
    Vec::from_iter(settings).join(", ")
}
