//! Checks that every acknowledged admin command is reflected in all later images.

use std::collections::{BTreeMap, BTreeSet};

use corelog_metadata::MetadataImage;
use corelog_protocol::{ProducerId, TopicId};

use super::{Model, ensure};

/// A command's effect on a topic. Topic names are never reused.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Created(TopicId),
    Deleted,
    Partitions(usize),
    /// Each command sets a unique `retention.ms`.
    Retention(u64),
}

#[derive(Default)]
pub(crate) struct Commands {
    acknowledged: Vec<(String, Change)>,
    /// Unacknowledged retention changes, which may take effect at any later time.
    in_doubt: BTreeSet<u64>,
    /// The last acknowledged retention of each topic.
    retentions: BTreeMap<String, u64>,
    producers: BTreeSet<ProducerId>,
}

impl Commands {
    pub(crate) fn asks_for_retention(&mut self, millis: u64) {
        self.in_doubt.insert(millis);
    }

    pub(crate) fn new_producer(&mut self, id: ProducerId) -> Result<(), String> {
        ensure!(self.producers.insert(id), "producer id {id} is given twice");
        Ok(())
    }
}

impl Model {
    /// Records an acknowledged change. The responding broker has applied it, so the newest image
    /// must contain it.
    pub(crate) fn record_response(&mut self, topic: &str, change: Change) -> Result<(), String> {
        self.count("commands acknowledged");
        if let Change::Retention(millis) = change {
            self.commands.in_doubt.remove(&millis);
            self.commands.retentions.insert(topic.to_owned(), millis);
        }
        self.check_change(&self.metadata.newest().unwrap(), topic, &change)?;
        self.commands.acknowledged.push((topic.to_owned(), change));
        Ok(())
    }

    pub(crate) fn check_commands(&self) -> Result<(), String> {
        let image = self.metadata.newest().unwrap();
        let mut acknowledged = self.commands.acknowledged.iter();
        acknowledged.try_for_each(|(topic, change)| self.check_change(&image, topic, change))
    }

    fn check_change(
        &self,
        image: &MetadataImage,
        name: &str,
        change: &Change,
    ) -> Result<(), String> {
        let holds = match (image.topic(name), change) {
            (None, _) => self.metadata.is_deletion_requested(name),
            (Some(_), Change::Deleted) => false,
            (Some(topic), Change::Created(id)) => topic.id == *id,
            (Some(topic), Change::Partitions(count)) => topic.partitions.len() >= *count,
            (Some(topic), Change::Retention(_)) => {
                let found = topic
                    .configs
                    .get("retention.ms")
                    .and_then(|it| it.parse().ok());
                let last = self.commands.retentions[name];
                found.is_some_and(|it| it == last || self.commands.in_doubt.contains(&it))
            }
        };
        ensure!(
            holds,
            "{change:?} of {name} was acknowledged, but the image at offset {} lacks it",
            image.offset
        );
        Ok(())
    }
}
