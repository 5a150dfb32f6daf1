//! Remembers the promoted topics, and finds the records that reach their source afterwards.

use corelog_client::{Mirror, Offset};

use super::Copier;
use super::partition::{Log, Partition};
use super::topic::Topic;
use crate::mirror::offsets::{self, SourceTopics};
use crate::mirror::problem::Failure;
use crate::mirror::source::topics::OffsetSpec;
use crate::mirror::state::Key;
use crate::mirror::{now, partitions_of};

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

    pub(super) async fn watch_promoted(&self, source: &SourceTopics) {
        let mut watched =
            self.mirrors_where(&|it| it.promoted_ends.is_some() && it.absence.is_none());
        // Either cluster may have added partitions since. Those of the source count.
        for it in &mut watched {
            it.partitions = source.0[it.name.as_str()].partitions.len() as i32;
        }
        let names = Vec::from_iter(watched.iter().flat_map(partitions_of));
        let ends = source
            .offsets(&self.source, &names, OffsetSpec::Latest)
            .await;
        for mirror in &watched {
            let topics = &mut self.topics.borrow_mut().by_name;
            let topic = topics
                .get_mut(mirror.name.as_str())
                .expect("only this task removes topics");
            topic
                .partitions
                .resize_with(mirror.partitions as usize, Partition::default);
            let mut copied = topic.promoted_ends.iter().flatten().copied();
            for (name, partition) in partitions_of(mirror).zip(&mut topic.partitions) {
                let copied = copied.next().unwrap_or_default();
                if let Ok(end) = ends[&name] {
                    [partition.mirror, partition.source] = [copied, end].map(|end| Log {
                        start: Offset::ZERO,
                        end,
                    });
                    (partition.is_located, partition.reached_at) = (true, Some(now()));
                }
            }
        }
    }
}
