//! Formats lists of brokers and partitions for errors and warnings.

use std::collections::BTreeSet;
use std::sync::Arc;

use corelog_metadata::TopicImage;
use corelog_protocol::BrokerId;

/// Topics beyond this many are counted instead of listed.
const TOPICS_NAMED_MAX: usize = 5;

/// Summarizes any number of partitions in a short phrase.
#[derive(Default)]
pub(super) struct PartitionList {
    topics: BTreeSet<Arc<str>>,
    partitions: usize,
}

impl PartitionList {
    /// Counts one partition of `topic`.
    pub(super) fn add(&mut self, topic: &TopicImage) {
        self.topics.insert(Arc::clone(&topic.name));
        self.partitions += 1;
    }

    /// `None` if there are none.
    pub(super) fn summary(&self) -> Option<String> {
        let named = self.topics.iter().take(TOPICS_NAMED_MAX);
        let mut names: Vec<_> = named.map(|name| format!("`{name}`")).collect();
        if self.topics.len() > TOPICS_NAMED_MAX {
            names.push(format!(
                "{} more topics",
                self.topics.len() - TOPICS_NAMED_MAX
            ));
        }
        match self.partitions {
            0 => None,
            1 => Some(format!("a partition of {}", names[0])),
            count => Some(format!("{count} partitions of {}", names.join(", "))),
        }
    }
}

/// `broker 1`, `brokers 1, 2`
pub(super) fn format_brokers(brokers: impl Iterator<Item = BrokerId>) -> String {
    let ids: Vec<_> = brokers.map(|it| it.to_string()).collect();
    match &ids[..] {
        [] => "no broker".to_owned(),
        [one] => format!("broker {one}"),
        _ => format!("brokers {}", ids.join(", ")),
    }
}
