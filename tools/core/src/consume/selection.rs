//! Which topics and partitions are read.

use anyhow::bail;
use corelog_client::{Admin, PartitionIndex, TopicPartition};
use corelog_collections::DynSort;
use regex::Regex;

use super::arguments::{ConsumeArguments, TopicArgument};
use crate::existing;

/// What a member of a group subscribes to.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Subscription<'a> {
    Topics(&'a [&'a str]),
    /// It must match a whole name.
    Pattern(String),
}

/// The topics asked for.
pub(super) struct Selection<'a> {
    /// Sorted.
    names: Vec<&'a str>,
    patterns: Vec<&'a Regex>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(arguments: &'a ConsumeArguments) -> Self {
        let mut selection = Self {
            names: Vec::new(),
            patterns: Vec::new(),
        };
        for topic in arguments.topics() {
            match topic {
                TopicArgument::Name(names) => selection.names.extend(names.split(',')),
                TopicArgument::Pattern(pattern) => selection.patterns.push(pattern),
            }
        }
        selection.names.dyn_sort();
        selection.names.dedup();
        selection
    }

    /// The selection as a group subscription, which is either a list of names or a single pattern.
    pub(super) fn subscription(&self) -> Subscription<'_> {
        if self.patterns.is_empty() {
            return Subscription::Topics(&self.names);
        }
        let names = self.names.iter().map(|name| regex::escape(name));
        let patterns = self.patterns.iter().map(|it| format!(".*(?:{it}).*"));
        Subscription::Pattern(names.chain(patterns).collect::<Vec<_>>().join("|"))
    }

    /// The current partitions, restricted to `only` unless that is empty. These must exist in every
    /// named topic, and in at least one topic matched by a pattern.
    pub(super) async fn partitions(
        &self,
        only: &[i32],
        admin: &Admin,
    ) -> anyhow::Result<Vec<TopicPartition>> {
        let matching = self.matching(admin).await?;
        let mut names = self.names.clone();
        names.extend(matching.iter().map(String::as_str));
        names.dyn_sort();
        names.dedup();
        let mut partitions = Vec::new();
        for (name, known) in existing::partitions(admin, &names).await? {
            let count = known.len();
            let is_beyond = |index: &&i32| usize::try_from(**index).is_ok_and(|it| it >= count);
            if self.names.binary_search(&name).is_ok()
                && let Some(beyond) = only.iter().find(is_beyond)
            {
                bail!("{name} has no partition {beyond}; it has {count}");
            }
            let indexes = known.iter().map(|known| known.partition);
            let is_wanted = |index: &PartitionIndex| only.is_empty() || only.contains(&index.get());
            let wanted = indexes.filter(is_wanted);
            partitions.extend(wanted.map(|index| TopicPartition::new(name, index)));
        }
        let is_missing = |index: &&i32| !partitions.iter().any(|it| it.partition.get() == **index);
        if let Some(missing) = only.iter().find(is_missing) {
            bail!("none of {} has a partition {missing}", names.join(", "));
        }
        Ok(partitions)
    }

    /// The topics that match the patterns, excluding internal topics.
    async fn matching(&self, admin: &Admin) -> anyhow::Result<Vec<String>> {
        if self.patterns.is_empty() {
            return Ok(Vec::new());
        }
        let topics = admin.list_topics().await?;
        let names: Vec<String> = topics
            .into_iter()
            .filter(|topic| !topic.internal)
            .map(|topic| topic.name)
            .collect();
        for pattern in &self.patterns {
            if !names.iter().any(|name| pattern.is_match(name)) {
                let known = match names.len() {
                    0 => "there are none".to_owned(),
                    1..=20 => format!("there are {}", names.join(", ")),
                    count => format!("`corelog topic list` shows the {count} there are"),
                };
                bail!("no topic matches {pattern}: {known}");
            }
        }
        let is_wanted = |name: &String| self.patterns.iter().any(|it| it.is_match(name));
        Ok(names.into_iter().filter(is_wanted).collect())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn selection<'a>(names: &[&'a str], patterns: &'a [Regex]) -> Selection<'a> {
        Selection {
            names: names.to_vec(),
            patterns: patterns.iter().collect(),
        }
    }

    #[test]
    fn a_group_subscribes_to_what_a_reader_without_one_finds() {
        let named = selection(&["a", "b"], &[]);
        assert_eq!(named.subscription(), Subscription::Topics(&["a", "b"]));
        let patterns = ["^ord", "^x|y$"].map(|it| Regex::new(it).unwrap());
        let matching = selection(&["a.b"], &patterns);
        let Subscription::Pattern(pattern) = matching.subscription() else {
            panic!("names are not all that is wanted");
        };
        let whole = Regex::new(&format!(r"\A(?:{pattern})\z")).unwrap();
        for (name, is_wanted) in [
            ("a.b", true),
            ("a-b", false),
            ("orders", true),
            ("my-orders", false),
            ("my-copy", true),
            ("copy-of", false),
        ] {
            assert_eq!(whole.is_match(name), is_wanted, "{name} by {pattern}");
        }
    }
}
