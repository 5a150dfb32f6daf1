//! Remembers the promoted topics, and finds the records that reach their source afterwards.

use corelog_client::Mirror;

use super::Copier;
use super::topic::Topic;
use crate::mirror::ends::{self, Relation, TopicEnds};
use crate::mirror::problem::Failure;
use crate::mirror::state::Key;
use crate::mirror::{now, offsets};

impl Copier<'_> {
    /// An application that deletes its promoted topic must not get the source's old records back.
    pub(super) async fn store_promotions(&self) -> anyhow::Result<()> {
        let mut changes = Vec::new();
        for mirror in self.mirrors_where(&Topic::is_promoted) {
            let Mirror {
                name,
                source_cluster_id: cluster,
                source_topic_id: id,
                ..
            } = mirror;
            if !self.state.get().was_promoted(&cluster, &name, id) {
                changes.push(Key::Promoted(cluster, name).set(&id));
            }
        }
        self.state.write(changes).await
    }

    pub(super) async fn forget_promotions(&self) -> anyhow::Result<()> {
        let mut changes = Vec::new();
        for (cluster, name) in self.state.get().promoted.keys() {
            if *cluster == self.source_cluster_id && self.arguments.selects(name) {
                changes.push(Key::Promoted(cluster.clone(), name.clone()).delete());
            }
        }
        self.state.write(changes).await
    }

    /// Asks the target once where the copied records of each promoted topic end.
    pub(super) async fn find_promoted_ends(&self) {
        let mirrors = self.mirrors_where(&|it| it.is_promoted() && it.promoted_ends.is_none());
        let ends = offsets::copied_ends(&self.admin, &mirrors).await;
        for mirror in &mirrors {
            if let Some(topic) = self
                .topics
                .borrow_mut()
                .by_name
                .get_mut(mirror.name.as_str())
            {
                let found = offsets::of_mirror(&ends, mirror);
                Failure::update(&mut topic.failure, found.clone().err(), now());
                topic.promoted_ends = found.ok();
            }
        }
    }

    pub(super) async fn watch_promoted(&self) -> anyhow::Result<()> {
        let mirrors = self.mirrors_where(&|it| it.promoted_ends.is_some());
        if mirrors.is_empty() {
            return Ok(());
        }
        let stored = mirrors.iter().filter_map(|it| {
            Some((
                it.name.clone(),
                self.topics.borrow().by_name[it.name.as_str()]
                    .promoted_ends
                    .clone()?,
            ))
        });
        let found = ends::compare(&self.source, &self.admin, &mirrors, &stored.collect()).await?;
        for (mirror, ends) in mirrors.iter().zip(&found.topics) {
            let (name, topics) = (mirror.name.as_str(), &mut self.topics.borrow_mut().by_name);
            let topic = topics.get_mut(name).expect("only this task removes topics");
            topic.has_successor =
                Relation::of(mirror, &found.source_topics.0[name]) == Relation::Successor;
            topic.left_behind = ends.lag().map(|it| (found.at, it)).or(topic.left_behind);
            let error = match ends {
                TopicEnds::Unknown(error) => Some(error.clone()),
                TopicEnds::Known(_) | TopicEnds::Unrelated(_) => None,
            };
            Failure::update(&mut topic.failure, error, found.at);
        }
        Ok(())
    }
}
