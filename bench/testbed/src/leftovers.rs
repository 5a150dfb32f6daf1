//! The topics that this process has created on external brokers and not deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use corelog_telemetry::printable::Printable;

/// A run's topics differ only in their number, so a few names identify the others.
const NAMED: usize = 10;

type ByBrokers = BTreeMap<String, BTreeSet<String>>;

fn topics() -> MutexGuard<'static, ByBrokers> {
    static TOPICS: Mutex<ByBrokers> = Mutex::new(BTreeMap::new());
    TOPICS.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn add(brokers: &str, topic: &str) {
    let mut all = topics();
    all.entry(brokers.into()).or_default().insert(topic.into());
}

pub fn remove(brokers: &str, topic: &str) {
    if let Some(topics) = topics().get_mut(brokers) {
        topics.remove(topic);
    }
}

/// Names them on standard error.
pub(crate) fn report() {
    for (brokers, topics) in topics().iter().filter(|(_, it)| !it.is_empty()) {
        let mut names = Vec::from_iter(topics.iter().take(NAMED).map(String::as_str)).join(" ");
        if topics.len() > NAMED {
            names += &format!(" and {} more", topics.len() - NAMED);
        }
        let (brokers, names) = (Printable(brokers), Printable(names));
        eprintln!("corelog-bench: delete the topics that this run has left on {brokers}: {names}");
    }
}
