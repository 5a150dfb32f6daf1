//! Writes what `status` shows to the state topic, and deletes the state of deleted mirrors.

use std::collections::HashSet;
use std::time::Duration;

use corelog_client::TopicId;
use tokio::time::{Instant, timeout};

use super::Copier;
use super::topic::Topic;
use crate::mirror::problem::Failure;
use crate::mirror::state::{Change, Key, Refusal, Report, SILENCE_MS};
use crate::mirror::{Millis, now};
use crate::output;

/// A report in which only the times have changed is written again at this age.
const REFRESH_MS: Millis = SILENCE_MS / 4;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(300);

pub(super) async fn run(copier: &Copier<'_>) {
    let (mut orphans, mut next_cleanup) = (HashSet::new(), Instant::now() + CLEANUP_INTERVAL);
    loop {
        let _ = timeout(copier.arguments.interval, copier.reports_due.notified()).await;
        let mut result = copier.state.write(copier.changed_reports()).await;
        if result.is_ok() && Instant::now() >= next_cleanup {
            result = copier.clean_up(&mut orphans).await;
            next_cleanup = Instant::now() + CLEANUP_INTERVAL;
        }
        let error = result.err().map(|it| output::chain(&it));
        Failure::update(&mut copier.reports_failure.borrow_mut(), error, now());
    }
}

impl Copier<'_> {
    pub(super) fn report(&self, topic: &Topic, now: Millis) -> Report {
        let (discovery, groups) = (
            self.discovery_failure.borrow(),
            self.groups_failure.borrow(),
        );
        topic.report(
            self.state.get().report(topic.mirror.id),
            discovery.as_ref().or(groups.as_ref()),
            now,
        )
    }

    pub(super) fn changed_reports(&self) -> Vec<Change> {
        let (state, now, mut changes) = (self.state.get(), now(), Vec::new());
        let is_fresh = |at: Millis| (now - REFRESH_MS..=now).contains(&at);
        for topic in self.topics.borrow().by_name.values() {
            let (id, report) = (topic.mirror.id, self.report(topic, now));
            if let (Some((problem, true)), None) = (&topic.stop, state.permanent_stop(id)) {
                changes.push(Key::Stop(id).set(problem));
            }
            let is_stored = state.report(id).is_some_and(|stored| {
                let Report {
                    at,
                    reached_at,
                    caught_up_at,
                    complete_at,
                    ..
                } = *stored;
                is_fresh(at)
                    && reached_at.is_some_and(is_fresh) == report.reached_at.is_some_and(is_fresh)
                    && complete_at.is_some_and(is_fresh) == report.complete_at.is_some_and(is_fresh)
                    && *stored
                        == Report {
                            at,
                            reached_at,
                            caught_up_at,
                            complete_at,
                            ..report.clone()
                        }
            });
            if !is_stored {
                changes.push(Key::Report(id).set(&report));
            }
        }

        let (cluster, refusals) = (&self.source_cluster_id, self.refusals.borrow());
        for (name, problem) in refusals.iter() {
            let key = (cluster.clone(), name.clone());
            if !state
                .refusals
                .get(&key)
                .is_some_and(|it| is_fresh(it.at) && it.problem == *problem)
            {
                changes.push(Key::Refusal(key.0, key.1).set(&Refusal {
                    at: now,
                    problem: problem.clone(),
                }));
            }
        }
        for ((source, name), refusal) in &state.refusals {
            let has_ended = match source == cluster && self.arguments.selects(name) {
                true => !refusals.contains_key(name),
                false => refusal.at < now - SILENCE_MS,
            };
            if has_ended {
                changes.push(Key::Refusal(source.clone(), name.clone()).delete());
            }
        }
        changes
    }

    /// A mirror must be missing twice, because a broker may not know another copier's new one yet.
    async fn clean_up(&self, orphans: &mut HashSet<TopicId>) -> anyhow::Result<()> {
        let existing: HashSet<TopicId> =
            self.admin.mirrors().await?.iter().map(|it| it.id).collect();
        let (before, mut changes) = (std::mem::take(orphans), Vec::new());
        for (id, state) in self
            .state
            .get()
            .mirrors
            .iter()
            .filter(|it| !existing.contains(it.0))
        {
            orphans.insert(*id);
            if before.contains(id) {
                changes.extend(state.keys(*id).map(|it| it.delete()));
            }
        }
        self.state.write(changes).await
    }
}
