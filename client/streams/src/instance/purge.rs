//! Deletes the records of internal topics that no task can need again: the processed ones of
//! repartition topics, and the expired windows of changelogs. Neither has a retention.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use corelog_client::{DeleteUntil, Offset, PartitionIndex};
use tracing::warn;

use super::{Instance, Topic};
use crate::error::StreamsError;

/// By store and partition, the offset before which a changelog has expired.
type ExpiredUntil = BTreeMap<(usize, PartitionIndex), Offset>;

type Deletion<'a> = (&'a Topic, PartitionIndex, Offset);

/// What the commits since the last purge have reported.
#[derive(Default)]
pub(crate) struct ExpiredRecords(Mutex<ExpiredUntil>);

impl ExpiredRecords {
    pub(crate) fn report(&self, id: usize, partition: PartitionIndex, until: Offset) {
        if until > Offset::ZERO {
            self.lock().insert((id, partition), until);
        }
    }

    fn lock(&self) -> MutexGuard<'_, ExpiredUntil> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Instance {
    /// What a failed purge leaves, a later one deletes.
    pub(super) async fn purge(&self) {
        if let Err(error) = self.try_purge().await {
            warn!(%error, "an internal topic is not purged this time");
        }
    }

    async fn try_purge(&self) -> Result<(), StreamsError> {
        let mut deletions = self.processed_records().await?;
        let expired = std::mem::take(&mut *self.expired_records.lock());
        for ((store, partition), until) in expired {
            deletions.push((&self.topics.of_stores[store], partition, until));
        }
        if deletions.is_empty() {
            return Ok(());
        }
        // The application may have been reset while this process was suspended.
        let listed = self.admin.list_topics().await?;
        let deletions = deletions
            .into_iter()
            .filter(|(topic, ..)| listed.iter().any(|it| it.id == topic.id))
            .map(|(topic, index, until)| (topic.partition(index), DeleteUntil::Offset(until)));
        let results = self.admin.delete_records(&Vec::from_iter(deletions)).await;
        Ok(results.into_values().try_for_each(|it| it.map(drop))?)
    }

    /// The committed offsets in repartition topics of the tasks that run here.
    async fn processed_records(&self) -> Result<Vec<Deletion<'_>>, StreamsError> {
        let (specs, mut deletions) = (self.topology.topics(), Vec::new());
        if !specs.iter().any(|it| it.internal) {
            return Ok(deletions);
        }
        let committed = self
            .admin
            .group_offsets(self.settings.application_id())
            .await?;
        for task in self.workers.iter().flat_map(|it| it.task_ids()) {
            for source in &self.topology.subtopologies()[task.subtopology].sources {
                let topic = &self.topics.by_id[source.topic];
                if specs[source.topic].internal
                    && let Some(at) = committed.get(&topic.partition(task.partition))
                {
                    deletions.push((topic, task.partition, at.offset));
                }
            }
        }
        Ok(deletions)
    }
}
