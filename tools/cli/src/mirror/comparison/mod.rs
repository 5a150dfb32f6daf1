//! The comparison of the two clusters, on which every command bases what it reports.
//!
//! It asks the clusters, and no copier. What it cannot see is a difference too.

mod groups;
mod setup;
mod starts;

use std::collections::HashMap;
use std::io;

use corelog_cli_core::mirror::ends::{self, Ends, Relation, TopicEnds};
use corelog_cli_core::mirror::offsets::own_offsets;
use corelog_cli_core::mirror::problem::{Problem, Stop};
use corelog_cli_core::mirror::records::{self, Compared};
use corelog_cli_core::mirror::settings::{TOPICS_PER_REQUEST, TopicSettings};
use corelog_cli_core::mirror::source::Source;
use corelog_cli_core::mirror::state::State;
use corelog_client::{Admin, Mirror, OffsetQuery};
use regex::Regex;
use serde::Serialize;

use crate::output::{self, TextWriter};
pub(super) use starts::deleted_early;

/// JSON has all of them.
const PRINTED_ITEMS: usize = 10;

pub(super) struct Comparison<'a> {
    pub(super) source: &'a Source,
    pub(super) admin: &'a Admin,
    pub(super) mirrors: &'a [Mirror],
    /// Only where promotions took place is read from it.
    pub(super) state: &'a State,
    pub(super) excluded_groups: &'a [Regex],
}

/// One kind of difference, with the topics, groups, users or ACLs that have it.
#[derive(Serialize)]
pub(super) struct Difference {
    pub(super) kind: &'static str,
    /// False for what may well be intended.
    pub(super) is_problem: bool,
    pub(super) what: String,
    pub(super) items: Vec<String>,
}

#[derive(Default, Serialize)]
pub(super) struct Differences(pub(super) Vec<Difference>);

impl Comparison<'_> {
    pub(super) async fn ends(&self) -> anyhow::Result<Ends> {
        let stored = self
            .mirrors
            .iter()
            .filter_map(|it| Some((it.name.clone(), self.state.promoted_ends(it)?.clone())));
        let mut ends =
            ends::compare(self.source, self.admin, self.mirrors, &stored.collect()).await?;
        for (mirror, found) in self.mirrors.iter().zip(&mut ends.topics) {
            let had_stopped = mirror
                .promoted_epoch
                .and(self.state.promotion(mirror))
                .is_some_and(|it| it.had_stopped);
            let is_origin = Relation::of(mirror, &ends.source_topics.0[mirror.name.as_str()])
                == Relation::Origin;
            if had_stopped && is_origin && found.lag() == Some(0) {
                *found = TopicEnds::Unknown("copying had stopped before the failover".to_owned());
            }
        }
        Ok(ends)
    }

    /// Without topic ids, only the records show that equal ends are those of the same topic.
    pub(super) async fn ends_of_same_topics(&self) -> anyhow::Result<Ends> {
        let mut ends = self.ends().await?;
        if self.mirrors.iter().any(|it| it.source_topic_id.is_zero()) {
            self.records(&mut ends, false).await?;
        }
        Ok(ends)
    }

    /// Compares where the logs start, and the last few records that both clusters have, or all. A topic's `ends` become
    /// unknown or unrelated unless they are equal.
    pub(super) async fn records(&self, ends: &mut Ends, wants_all: bool) -> anyhow::Result<()> {
        self.starts(ends).await?;
        let has_copies = |mirror: &Mirror| {
            Relation::of(mirror, &ends.source_topics.0[mirror.name.as_str()]) != Relation::Recreated
        };
        let topics = self
            .mirrors
            .iter()
            .zip(&ends.topics)
            .filter(|it| has_copies(it.0));
        let partitions = Vec::from_iter(
            topics
                .flat_map(|it| it.1.partitions())
                .filter(|it| it.copied > it.start),
        );
        let names = Vec::from_iter(partitions.iter().map(|it| it.partition.clone()));
        let starts = own_offsets(self.admin, &names, OffsetQuery::Earliest).await;
        let mut topics = Vec::from_iter(names.iter().map(|it| &*it.topic));
        topics.dedup();
        let settings = source_settings(self.source, &topics).await?;
        let mut compared = Vec::new();
        for it in partitions {
            let start = starts[&it.partition].clone().map_err(anyhow::Error::msg)?;
            let all = Compared::new(
                it.partition.clone(),
                start.max(it.start)..it.copied.min(it.end),
                settings[&*it.partition.topic].config.cleanup_policy.compact,
            );
            if !wants_all && ends.source_topics.0[&it.partition.topic].id.is_none() {
                compared.push(all.clone().first_few());
            }
            compared.push(if wants_all { all } else { all.last_few() });
        }
        let found = records::compare(self.source, &ends.source_topics, self.admin, &compared).await;
        let places = HashMap::<&str, usize>::from_iter(
            self.mirrors.iter().map(|it| it.name.as_str()).zip(0..),
        );
        for (Compared { partition, .. }, found) in compared.iter().zip(found) {
            let topic = &mut ends.topics[places[&*partition.topic]];
            match found {
                Ok(None) => {}
                Ok(Some(offset)) => {
                    let mut problem = Stop::Diverged(offset).problem(partition.partition);
                    problem.what = format!(
                        "the clusters have different records at offset {offset} of partition {}",
                        partition.partition
                    );
                    *topic = TopicEnds::Unrelated(problem);
                }
                Err(error) => *topic = TopicEnds::Unknown(output::chain(&error)),
            }
        }
        Ok(())
    }

    /// Everything but the records.
    pub(super) async fn all_else(&self, ends: &Ends) -> Differences {
        let mut found = Differences::default();
        if let Err(error) = self.groups(ends, &mut found).await {
            found.unknown("groups", &error);
        }
        if let Err(error) = self.topic_settings(ends, &mut found).await {
            found.unknown("topics' settings", &error);
        }
        self.security(&mut found).await;
        found
    }
}

pub(super) async fn source_settings(
    source: &Source,
    topics: &[&str],
) -> anyhow::Result<HashMap<String, TopicSettings>> {
    let mut settings = HashMap::new();
    for some in topics.chunks(TOPICS_PER_REQUEST) {
        for (name, described) in some.iter().zip(source.topic_settings(some).await?) {
            settings.insert((*name).to_owned(), TopicSettings::new(&described?));
        }
    }
    Ok(settings)
}

/// Why it is not certain that the topic has all that the source had.
pub(super) fn shortfall(mirror: &Mirror, ends: &TopicEnds) -> Option<String> {
    match ends {
        TopicEnds::Unrelated(problem) => Some(problem.to_string()),
        TopicEnds::Unknown(error) => Some(format!("what it lacks is unknown: {error}")),
        TopicEnds::Known(_) if mirror.promoted_epoch.is_some() => ends
            .lag()
            .filter(|it| *it > 0)
            .map(|it| Problem::left_behind(it).to_string()),
        TopicEnds::Known(partitions) => {
            let differing = partitions
                .iter()
                .find(|it| it.copied != it.end || it.end < it.written);
            differing?.obstacle()
        }
    }
}

/// A deleted source no longer shows what the topic lacks.
pub(super) fn is_complete(mirror: &Mirror, ends: &TopicEnds) -> bool {
    !ends.partitions().is_empty() && shortfall(mirror, ends).is_none()
}

impl Differences {
    pub(super) fn problem(&mut self, kind: &'static str, what: &str, item: String) {
        self.add(kind, true, what, item);
    }

    pub(super) fn note(&mut self, kind: &'static str, what: &str, item: String) {
        self.add(kind, false, what, item);
    }

    pub(super) fn unknown(&mut self, subject: &str, error: &anyhow::Error) {
        self.problem(
            "unknown",
            &format!("the {subject} cannot be compared"),
            output::chain(error),
        );
    }

    fn add(&mut self, kind: &'static str, is_problem: bool, what: &str, item: String) {
        match self.0.iter_mut().find(|it| it.what == what) {
            Some(known) => known.items.push(item),
            None => self.0.push(Difference {
                kind,
                is_problem,
                what: what.to_owned(),
                items: vec![item],
            }),
        }
    }

    pub(super) fn has_problems(&self) -> bool {
        self.0.iter().any(|it| it.is_problem)
    }

    pub(super) fn write(&self, out: &mut TextWriter) -> io::Result<()> {
        for it in &self.0 {
            writeln!(
                out,
                "{}: {}:",
                if it.is_problem { "problem" } else { "note" },
                it.what
            )?;
            for item in it.items.iter().take(PRINTED_ITEMS) {
                writeln!(out, "  {item}")?;
            }
            if it.items.len() > PRINTED_ITEMS {
                writeln!(
                    out,
                    "  and {} more, which --format json shows",
                    it.items.len() - PRINTED_ITEMS
                )?;
            }
        }
        Ok(())
    }
}
