//! A task whose stores the state thread is opening and restoring, while its worker runs the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use corelog_client::{ConsumeError, OffsetQuery, TopicPartition};
use futures_util::future::try_join_all;
use tokio::task::JoinHandle;

use super::active_task::Source;
use super::source_end::SourceEnd;
use crate::error::{StreamsError, joined, retrying};
use crate::instance::{CommittedOffsets, Instance, checked_metadata};
use crate::state::{Position, Restorer, StateStore};
use crate::task::TaskMetadata;
use crate::topology::{Origin, Subtopology};
use crate::{TaskId, TaskMetrics, TaskState};

/// A task's own stores, by their ids in the topology.
pub(super) type Stores = BTreeMap<usize, Arc<StateStore>>;

/// Dropping it cancels the restore.
pub(super) struct RestoringTask {
    job: JoinHandle<Result<Restored, StreamsError>>,
    /// The offsets that remain, for each store.
    left: Arc<[AtomicU64]>,
}

pub(super) struct Restored {
    pub(super) sources: Vec<Source>,
    pub(super) stores: Stores,
    pub(super) metadata: TaskMetadata,
}

impl RestoringTask {
    /// `committed` has the stable offsets of its sources, and `open` the stores that are still open.
    pub(super) fn start(
        instance: &Arc<Instance>,
        id: TaskId,
        committed: CommittedOffsets,
        open: Stores,
    ) -> Self {
        let job = Job {
            instance: Arc::clone(instance),
            id,
            committed,
            open,
        };
        let left = Arc::from_iter(job.subtopology().stores.iter().map(|_| AtomicU64::new(0)));
        Self {
            job: instance.state_thread.spawn(job.run(Arc::clone(&left))),
            left,
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.job.is_finished()
    }

    pub(super) async fn finish(mut self) -> Result<Restored, StreamsError> {
        joined((&mut self.job).await)
    }

    pub(super) fn metrics(&self, id: TaskId, worker: usize) -> TaskMetrics {
        TaskMetrics {
            id,
            worker,
            state: TaskState::Restoring,
            processed: 0,
            lag: 0,
            misplaced_keys: 0,
            buffered_bytes: 0,
            cached_bytes: 0,
            left_to_restore: self.left.iter().map(|it| it.load(Ordering::Relaxed)).sum(),
            stream_time: None,
            held_back: Duration::ZERO,
            operators: Vec::new(),
            stores: Vec::new(),
        }
    }
}

impl Drop for RestoringTask {
    fn drop(&mut self) {
        self.job.abort();
    }
}

struct Job {
    instance: Arc<Instance>,
    id: TaskId,
    committed: CommittedOffsets,
    open: Stores,
}

impl Job {
    async fn run(self, left: Arc<[AtomicU64]>) -> Result<Restored, StreamsError> {
        let mut metadata = None;
        for (partition, committed) in &self.committed {
            metadata = metadata.or(checked_metadata(
                &self.instance.settings,
                &self.instance.topology,
                self.subtopology(),
                partition,
                committed,
            )?);
        }
        let mut sources = retrying(|| self.sources()).await?;
        let mut restores = Vec::new();
        for (store, left) in self.subtopology().stores.iter().zip(&*left) {
            restores.push(self.restore(*store, &sources, left));
        }
        let stores = Stores::from_iter(try_join_all(restores).await?);
        for source in &sources {
            self.check_offset_exists(&source.partition, &stores).await?;
        }
        // A source that was at its end before a long restore must not count as caught up.
        let partitions = self.instance.sources_of(self.id);
        let ends =
            retrying(|| self.instance.list_offsets(&partitions, OffsetQuery::Latest)).await?;
        for source in &mut sources {
            source.end = SourceEnd::listed(ends[&source.partition]);
        }
        let specs = self.instance.topology.stores();
        let times = stores.iter().map(|(id, it)| (&specs[*id], it.progress()));
        let metadata = metadata.unwrap_or_else(|| TaskMetadata::of_stores(times));
        Ok(Restored {
            sources,
            stores,
            metadata,
        })
    }

    fn subtopology(&self) -> &Subtopology {
        &self.instance.topology.subtopologies()[self.id.subtopology]
    }

    async fn sources(&self) -> Result<Vec<Source>, ConsumeError> {
        let Instance {
            topology,
            topics,
            settings,
            ..
        } = &*self.instance;
        let partitions = self.instance.sources_of(self.id);
        let starts = self
            .instance
            .list_offsets(&partitions, OffsetQuery::Earliest)
            .await?;
        let ends = self
            .instance
            .list_offsets(&partitions, OffsetQuery::Latest)
            .await?;
        let sources = self
            .subtopology()
            .sources
            .iter()
            .zip(partitions)
            .map(|(spec, partition)| {
                let is_table = topics.of_stores.iter().any(|it| it.name == partition.topic);
                let is_read_whole = is_table || topology.topics()[spec.topic].internal;
                let (start, end) = (starts[&partition], ends[&partition]);
                let (offset, epoch) = match (self.committed.get(&partition), settings.offset_reset)
                {
                    (Some(committed), _) => (committed.offset, committed.leader_epoch),
                    (None, _) if is_read_whole => (start, None),
                    (None, Some(OffsetQuery::Latest)) => (end, None),
                    (None, Some(_)) => (start, None),
                    (None, None) => return Err(ConsumeError::NoPosition { partition }),
                };
                Ok(Source::new(
                    partition,
                    Position { offset, epoch },
                    end,
                    spec.holds_time,
                ))
            });
        sources.collect()
    }

    async fn restore(
        &self,
        id: usize,
        sources: &[Source],
        left: &AtomicU64,
    ) -> Result<(usize, Arc<StateStore>), StreamsError> {
        let Instance {
            topology,
            topics,
            directory,
            ..
        } = &*self.instance;
        let (spec, topic) = (&topology.stores()[id], &topics.of_stores[id]);
        let store = match self.open.get(&id) {
            Some(store) => Arc::clone(store),
            None => {
                directory
                    .open_store(spec, Some(self.id.partition), topic.id)
                    .await?
            }
        };
        let partition = topic.partition(self.id.partition);
        // A table that its source restores must not get ahead of the task.
        let end = sources
            .iter()
            .find(|it| it.partition == partition)
            .map(|it| it.committed.offset);
        Restorer::new(&self.instance, id, &store)
            .restore(&[partition], end, left)
            .await?;
        Ok((id, store))
    }

    /// Every transaction that writes a changelog commits the offsets of all sources of its task.
    async fn check_offset_exists(
        &self,
        source: &TopicPartition,
        stores: &Stores,
    ) -> Result<(), StreamsError> {
        let Instance {
            topology,
            settings,
            admin,
            ..
        } = &*self.instance;
        let specs = topology.stores();
        let logged = stores
            .iter()
            .find(|(id, it)| matches!(specs[**id].origin, Origin::Changelog) && it.has_records());
        let Some((store, _)) = logged.filter(|_| !self.committed.contains_key(source)) else {
            return Ok(());
        };
        let group = settings.application_id();
        if retrying(|| admin.stable_group_offsets(group))
            .await?
            .contains_key(source)
        {
            // Another worker has taken the task over, so the group refuses this one's commits.
            return Ok(());
        }
        Err(StreamsError::OffsetsLost {
            application_id: group.to_owned(),
            partition: source.clone(),
            store: specs[*store].name.clone(),
        })
    }
}
