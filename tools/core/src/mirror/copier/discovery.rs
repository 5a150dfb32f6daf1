//! Compares the two clusters in rounds: ACLs, topics, partitions and settings.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use anyhow::{Context, anyhow};
use corelog_client::{ConfigChange, ConfigResource, Mirror};
use corelog_collections::DynSort;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::topic::Topic;
use super::{Copier, print_event};
use crate::mirror::acls::{Acls, not_copied};
use crate::mirror::arguments::Security;
use crate::mirror::offsets::SourceTopics;
use crate::mirror::problem::{Failure, Problem, not_created};
use crate::mirror::settings::{TOPICS_PER_REQUEST, TopicSettings, delete_retention, own_config};
use crate::mirror::source::SourceError;
use crate::mirror::source::metadata::SourceTopic;
use crate::mirror::state::Key;
use crate::mirror::{Millis, now, some_of};
use crate::output;

/// Settings are costly to describe, so more topics than this take turns.
const COMPARED_PER_ROUND: usize = 1000;

pub(super) async fn run(copier: &Copier<'_>) {
    // The check before copying has printed the first round's notes.
    let mut prints_notes = false;
    loop {
        let result = copier.discover(prints_notes).await;
        if let Err(error) = &result
            && let Some(SourceError::OtherCluster {
                expected, found, ..
            }) = error.downcast_ref()
        {
            for topic in copier.topics.borrow_mut().by_name.values_mut() {
                topic.absence = Some(Problem::other_cluster(expected, found));
            }
        }
        let error = result.err().map(|it| output::chain(&it));
        Failure::update(&mut copier.discovery_failure.borrow_mut(), error, now());
        copier.partitions_changed();
        prints_notes = true;
        sleep(copier.arguments.interval).await;
    }
}

impl Copier<'_> {
    async fn discover(&self, prints_notes: bool) -> anyhow::Result<()> {
        self.state.refresh().await?;
        self.update_mirrors().await?;
        self.store_promotions().await?;
        self.find_promoted_ends().await;
        let mut source = self.source_topics(None).await?;
        // After the listing, so that each listed topic has the ACLs that were created before it.
        let weakness = self
            .copy_acls()
            .await
            .unwrap_or_else(|it| Some(not_copied(&it)));
        let created = self.create_mirrors(&source, weakness.as_ref()).await;
        self.compare_topics(&mut source).await?;
        let compared = self.compare_settings(&source, prints_notes).await;
        let watched = self.watch_promoted().await;
        created.and(compared).and(watched)?;
        weakness.map_or(Ok(()), |it| Err(anyhow!("{it}")))
    }

    /// The mirrors of the topics for which `condition` holds.
    pub(super) fn mirrors_where(&self, condition: &dyn Fn(&Topic) -> bool) -> Vec<Mirror> {
        let topics = self.topics.borrow();
        topics
            .by_name
            .values()
            .filter(|it| condition(it))
            .map(|it| it.mirror.clone())
            .collect()
    }

    async fn update_mirrors(&self) -> anyhow::Result<()> {
        let mirrors = self.admin.mirrors().await?;
        let (topics, state) = (&mut self.topics.borrow_mut().by_name, self.state.get());
        let mut old = std::mem::take(topics);
        for mirror in mirrors {
            if mirror.source_cluster_id == self.source_cluster_id
                && self.arguments.selects(&mirror.name)
            {
                let known = old.remove_entry(mirror.name.as_str());
                let (name, mut topic) =
                    known.unwrap_or_else(|| (mirror.name.as_str().into(), Box::default()));
                topic.update(mirror, &state);
                topics.insert(name, topic);
            }
        }
        self.partitions_changed();
        Ok(())
    }

    /// Returns why new topics must wait.
    async fn copy_acls(&self) -> anyhow::Result<Option<Problem>> {
        let security = self.arguments.security;
        let Some(acls) = Acls::list(&self.source, &self.admin, security).await? else {
            return Ok(None);
        };
        // Those of other copiers too.
        let mirrors = self.admin.mirrors().await?;
        let promoted = mirrors.iter().filter(|it| it.promoted_epoch.is_some());
        let promoted = HashSet::from_iter(promoted.map(|it| it.name.as_str()));
        for line in acls
            .copy(&self.admin, &self.state, &self.source_cluster_id, &promoted)
            .await?
        {
            print_event(self.format, "acls", &line, json!({}));
        }
        Ok(acls.weakness.filter(|_| security == Security::All))
    }

    async fn create_mirrors(
        &self,
        source: &SourceTopics,
        weakness: Option<&Problem>,
    ) -> anyhow::Result<()> {
        let mut missing = Vec::from_iter(source.0.values().filter(|it| {
            !it.is_internal
                && it.error.is_none()
                && !self.topics.borrow().by_name.contains_key(&it.name)
                && self.arguments.selects(&it.name)
        }));
        missing.dyn_sort_by(|a, b| a.name.cmp(&b.name));
        let (mut refusals, mut created) = (BTreeMap::new(), Vec::new());
        for some in missing.chunks(TOPICS_PER_REQUEST) {
            let results = match weakness {
                Some(weakness) => Err(weakness.clone()),
                None => self.create(some).await,
            };
            let results = results.unwrap_or_else(|it| vec![Err(it); some.len()]);
            for (topic, result) in some.iter().zip(results) {
                match result {
                    Ok(()) => created.push(&*topic.name),
                    Err(problem) => drop(refusals.insert(topic.name.to_string(), problem)),
                }
            }
        }
        if self.refusals.replace(refusals).len() != self.refusals.borrow().len() {
            self.reports_due.notify_one();
        }
        if !created.is_empty() {
            let message = format!("new mirrors: {}", some_of(&created));
            print_event(
                self.format,
                "created",
                &message,
                json!({ "topics": created }),
            );
            self.update_mirrors().await?;
            self.reports_due.notify_one();
        }
        Ok(())
    }

    async fn create(&self, topics: &[&SourceTopic]) -> Result<Vec<Result<(), Problem>>, Problem> {
        let unreadable = |error: SourceError| {
            Problem::new(
                format!("its settings are unknown: {error}"),
                "the copier tries again",
            )
        };
        let names = Vec::from_iter(topics.iter().map(|it| &*it.name));
        let described = self
            .source
            .topic_settings(&names)
            .await
            .map_err(unreadable)?;
        let planned = Vec::from_iter(topics.iter().zip(described).map(|(topic, described)| {
            if self.state.get().was_promoted(
                &self.source_cluster_id,
                &topic.name,
                topic.id.unwrap_or_default(),
            ) {
                return Err(Problem::new(
                    "the topic was promoted and then deleted here".to_owned(),
                    "leave it out with --exclude, or give --copy-again",
                ));
            }
            let settings = TopicSettings::new(&described.map_err(unreadable)?);
            Ok(settings.new_mirror(&self.source_cluster_id, topic, self.arguments))
        }));
        let mirrors = Vec::from_iter(planned.iter().flatten().cloned());
        let mut created = self
            .admin
            .create_mirrors(&mirrors, false)
            .await
            .map_err(|it| not_created(&it))?
            .into_iter();
        let results = planned.into_iter().map(|planned| {
            planned?;
            created
                .next()
                .expect("each mirror has a result")
                .map(drop)
                .map_err(|it| not_created(&it))
        });
        Ok(results.collect())
    }

    /// Finds deleted topics, and new leaders of which a silent broker has said nothing.
    async fn compare_topics(&self, source: &mut SourceTopics) -> anyhow::Result<()> {
        let unlisted = self.mirrors_where(&|it| !source.0.contains_key(it.mirror.name.as_str()));
        if !unlisted.is_empty() {
            let names = Vec::from_iter(unlisted.iter().map(|it| it.name.as_str()));
            source.0.extend(self.source_topics(Some(&names)).await?.0);
        }
        for (name, topic) in &mut self.topics.borrow_mut().by_name {
            let listed = source
                .0
                .get(name)
                .ok_or(SourceError::Invalid("too few topics"))?;
            topic.absence = Problem::of_source_topic(&topic.mirror, listed);
            for (partition, listed) in topic.partitions.iter_mut().zip(&listed.partitions) {
                partition.leader.take_if(|it| it.1 < listed.leader_epoch);
            }
        }
        self.partitions_changed();
        Ok(())
    }

    async fn compare_settings(
        &self,
        source: &SourceTopics,
        prints_notes: bool,
    ) -> anyhow::Result<()> {
        let mut due = Vec::new();
        for (name, topic) in &self.topics.borrow().by_name {
            if !topic.is_promoted() && topic.problem().is_none() {
                let has_grown = source.0[name].partitions.len() > topic.partitions.len();
                due.push((topic.compared_at.filter(|_| !has_grown), Arc::clone(name)));
            }
        }
        due.dyn_sort();
        due.truncate(due.partition_point(|it| it.0.is_none()) + COMPARED_PER_ROUND);
        for some in due.chunks(TOPICS_PER_REQUEST) {
            let names = Vec::from_iter(some.iter().map(|it| &*it.1));
            let at_source = self.source.topic_settings(&names).await?;
            let resources = Vec::from_iter(names.iter().map(|it| ConfigResource::topic(*it)));
            let at_target = self.admin.describe_configs(&resources).await?;
            let plans = Vec::from_iter(at_source.into_iter().zip(at_target).map(
                |(at_source, at_target)| {
                    let settings = TopicSettings::new(&at_source?);
                    let own = own_config(&at_target?);
                    anyhow::Ok((settings.changes(&own), settings, delete_retention(&own)))
                },
            ));
            let outdated = match plans.iter().flatten().all(|it| it.0.is_empty()) {
                true => Vec::new(),
                false => self.outdated(&names).await?,
            };
            for (name, plan) in names
                .into_iter()
                .zip(plans)
                .filter(|it| !outdated.contains(&it.0))
            {
                let followed = match plan {
                    Ok((changes, settings, earlier_retention)) => self
                        .follow(&source.0[name], &settings, &changes, earlier_retention)
                        .await
                        .map(|()| settings),
                    Err(error) => Err(error),
                };
                let followed = followed.context("cannot copy the topic's settings or partitions");
                self.compared(name, followed, prints_notes);
            }
            self.partitions_changed();
        }
        Ok(())
    }

    /// The topics that were promoted or recreated during this round. Settings go by name, and a
    /// short retention of the source must not reach such a topic.
    async fn outdated<'a>(&self, names: &[&'a str]) -> anyhow::Result<Vec<&'a str>> {
        let source = self.source_topics(Some(names)).await?;
        let mirrors = self.admin.mirrors().await?;
        let follows = |it: &&Mirror| {
            it.promoted_epoch.is_none() && source.has_id(&it.name, it.source_topic_id)
        };
        let following = Vec::from_iter(mirrors.iter().filter(follows).map(|it| it.name.as_str()));
        Ok(names
            .iter()
            .copied()
            .filter(|it| !following.contains(it))
            .collect())
    }

    /// Gives a mirror the settings and the partitions of its source.
    async fn follow(
        &self,
        source: &SourceTopic,
        settings: &TopicSettings,
        changes: &[ConfigChange],
        earlier_retention: Option<Millis>,
    ) -> anyhow::Result<()> {
        let name = &*source.name;
        let mirror = self.topics.borrow().by_name[name].mirror.clone();
        // A longer delete.retention.ms does not bring back what the source has dropped.
        if let Some(earlier) = earlier_retention
            && settings.delete_retention().is_none_or(|it| it > earlier)
        {
            let horizon = self
                .state
                .get()
                .tombstone_horizon(mirror.id)
                .max(Some(now().saturating_sub(earlier)));
            self.state
                .write(vec![Key::TombstoneHorizon(mirror.id).set(&horizon)])
                .await?;
        }
        if !changes.is_empty() {
            self.admin.alter_topic_configs(name, changes).await?;
        }
        if source.partitions.len() > self.topics.borrow().by_name[name].partitions.len() {
            let mut grown = settings.new_mirror(&self.source_cluster_id, source, self.arguments);
            grown.source_topic_id = mirror.source_topic_id;
            self.admin
                .create_mirrors(&[grown], false)
                .await?
                .remove(0)?;
        }
        Ok(())
    }

    fn compared(&self, name: &str, result: anyhow::Result<TopicSettings>, prints_notes: bool) {
        let topics = &mut self.topics.borrow_mut().by_name;
        let topic = topics.get_mut(name).expect("only this task removes topics");
        Failure::update(
            &mut topic.failure,
            result.as_ref().err().map(output::chain),
            now(),
        );
        if let Ok(settings) = result {
            for note in settings
                .notes
                .iter()
                .filter(|it| prints_notes && !topic.notes.contains(it))
            {
                print_event(
                    self.format,
                    "note",
                    &format!("{name}: {note}"),
                    json!({ "topic": name }),
                );
            }
            (topic.compared_at, topic.delete_retention) =
                (Some(Instant::now()), settings.delete_retention());
            topic.notes = settings.notes;
        }
    }
}
