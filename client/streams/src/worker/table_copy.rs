//! Copies a table that was loaded from its source topic into its changelog, before the task runs.
//!
//! That is needed where the source has an offset but the changelog lacks the rows before it: an
//! earlier release kept no changelog for such a table, or the topic was read as a stream, or a tool
//! has set the offset. Rows that only the changelog has are kept, unless the source deletes them.
//!
//! A large table takes many transactions. Only the last one's metadata lists the store, so a copy
//! that is interrupted starts again. Between two of them, the worker's other tasks get as much time
//! as the last one took, if they have input.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use corelog_client::{CommittedOffset, ProducerRecord};
use corelog_collections::InsertAll;
use tokio::time::Instant;
use tracing::info;

use super::Worker;
use super::output::send_all;
use super::restoring_task::{Restored, RestoringTask};
use crate::error::{StreamsError, retrying};
use crate::instance::{CommittedOffsets, Instance};
use crate::state::StateStore;
use crate::task::TaskMetadata;
use crate::working_set::{CommittedStore, StoredEntries};
use crate::{BoxError, TaskId};

/// Far less than can be written within `transaction.timeout.ms`.
const TRANSACTION_BYTES: usize = 1 << 20;
const TRANSACTION_TOMBSTONES: usize = 10_000;
/// At least what a batch adds to a key and a value.
const BATCH_OVERHEAD: usize = 128;

pub(super) struct TableCopy {
    restored: Restored,
    /// Without the tables.
    metadata: TaskMetadata,
    /// What remains, with its store.
    passes: VecDeque<(usize, Pass)>,
}

/// A pass over one table. `from` is where its next step begins.
enum Pass {
    Measure { from: Vec<u8>, bytes: usize },
    Delete,
    Copy { from: Vec<u8>, count: usize },
}

impl TableCopy {
    pub(super) fn new(instance: &Instance, id: TaskId, restored: Restored) -> Self {
        let mut metadata = restored.metadata.clone();
        metadata.adopt(&instance.topology.subtopologies()[id.subtopology]);
        let mut passes = VecDeque::new();
        for &store in &restored.tables_to_copy {
            metadata.remove_store(&instance.topology.stores()[store]);
            // Before the task's first commit, after which an earlier release cannot continue.
            passes.push_front((
                store,
                Pass::Measure {
                    from: Vec::new(),
                    bytes: 0,
                },
            ));
            passes.push_back((store, Pass::Delete));
            passes.push_back((
                store,
                Pass::Copy {
                    from: Vec::new(),
                    count: 0,
                },
            ));
        }
        Self {
            restored,
            metadata,
            passes,
        }
    }
}

impl Worker {
    /// Takes one step of the first copy. A step that fails drops its copy, and the rebalance that
    /// follows starts the task again.
    pub(super) async fn continue_copy(&mut self) -> Result<(), StreamsError> {
        self.commit().await?;
        let began = Instant::now();
        let Some((id, mut copy)) = self.copies.pop_first() else {
            return Ok(());
        };
        let Some((store, mut pass)) = copy.passes.pop_front() else {
            return self.finish_copy(id, copy).await;
        };
        if self.step(id, &mut copy, store, &mut pass).await? {
            copy.passes.push_front((store, pass));
        }
        self.copies.insert(id, copy);
        self.next_copy_step = Instant::now() + began.elapsed();
        Ok(())
    }

    /// Returns whether the pass goes on.
    async fn step(
        &self,
        id: TaskId,
        copy: &mut TableCopy,
        store: usize,
        pass: &mut Pass,
    ) -> Result<bool, StreamsError> {
        let (table, producer) = (&copy.restored.stores[&store], &self.outbox.producer);
        let changelog = &self.instance.topics.of_stores[store].name;
        let template = ProducerRecord::to(changelog).partition(id.partition);
        let failed = |cause| StreamsError::storage(&self.instance.settings.directory, cause);
        match pass {
            Pass::Measure { from, bytes } => {
                let rows = next_rows(table, from).map_err(failed)?;
                if rows.is_empty() {
                    return self.check_row_size(id, store, *bytes).map(|()| false);
                }
                let sizes = rows
                    .iter()
                    .map(|(key, value)| BATCH_OVERHEAD + key.len() + value.len());
                *bytes = sizes.fold(*bytes, usize::max);
                return Ok(true);
            }
            Pass::Delete => {
                let deleted = copy.restored.deleted_keys.entry(store).or_default();
                if deleted.is_empty() {
                    return Ok(false);
                }
                let keys = std::iter::from_fn(|| deleted.pop_first());
                let keys = absent_from(table, keys.take(TRANSACTION_TOMBSTONES)).map_err(failed)?;
                let records = keys.iter().map(|key| ProducerRecord {
                    key: Some(key),
                    ..template
                });
                send_all(producer, records).await?;
            }
            Pass::Copy { from, count } => {
                let rows = next_rows(table, from).map_err(failed)?;
                if rows.is_empty() {
                    info!(task = %id, changelog = &**changelog, rows = *count, "a table is copied to its changelog");
                    return Ok(false);
                }
                *count += rows.len();
                let records = rows.iter().map(|(key, value)| ProducerRecord {
                    key: Some(key),
                    value: Some(value),
                    ..template
                });
                send_all(producer, records).await?;
            }
        }
        self.commit_unmoved(id, copy).await?;
        Ok(true)
    }

    /// The task is restored again, since its changelogs decide what the tables hold: they may have
    /// rows of an interrupted copy that compaction has since taken from the source.
    async fn finish_copy(&mut self, id: TaskId, mut copy: TableCopy) -> Result<(), StreamsError> {
        for store in &copy.restored.tables_to_copy {
            copy.metadata
                .add_table(&self.instance.topology.stores()[*store]);
        }
        let committed = self.commit_unmoved(id, &copy).await?;
        for store in &copy.restored.tables_to_copy {
            copy.restored.stores[store].clear(self.instance.topics.of_stores[*store].id);
        }
        let again = RestoringTask::start(&self.instance, id, committed, copy.restored.stores);
        self.restoring.insert(id, again);
        Ok(())
    }

    fn check_row_size(&self, id: TaskId, store: usize, bytes: usize) -> Result<(), StreamsError> {
        let (spec, settings) = (
            &self.instance.topology.stores()[store],
            &self.instance.settings,
        );
        let (entry, buffer) = (
            spec.max_entry_bytes(settings.task.max_record_bytes),
            settings.producer_bytes,
        );
        let settings = match (bytes > entry, bytes > buffer) {
            (false, false) => return Ok(()),
            (true, false) => "max.request.size",
            (false, true) => "buffer.memory",
            (true, true) => "max.request.size and buffer.memory",
        };
        Err(StreamsError::RowTooLarge {
            store: spec.name.clone(),
            partition: id.partition,
            bytes,
            limit: entry.min(buffer),
            settings,
        })
    }

    /// It is by these offsets that the group refuses a worker that has lost the task.
    async fn commit_unmoved(
        &self,
        id: TaskId,
        copy: &TableCopy,
    ) -> Result<CommittedOffsets, StreamsError> {
        let metadata = self.instance.with_continuity(id, copy.metadata.clone());
        let offsets = Vec::from_iter(copy.restored.sources.iter().map(|source| {
            let offset = CommittedOffset {
                metadata: metadata.to_string(),
                ..source.committed.into()
            };
            (source.partition.clone(), offset)
        }));
        let producer = &self.outbox.producer;
        producer.commit_offsets(self.member.offsets_tied_to(&offsets[0].0, &offsets))?;
        retrying(|| producer.commit()).await?;
        producer.begin()?;
        Ok(offsets.into_iter().insert_all())
    }
}

/// The rows for one transaction. Moves `from` past them.
fn next_rows(store: &Arc<StateStore>, from: &mut Vec<u8>) -> Result<StoredEntries, BoxError> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    store.scan(from, None, &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        bytes += key.len() + value.len();
        match bytes < TRANSACTION_BYTES {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    })?;
    if let Some((last, _)) = rows.last() {
        *from = [last, &[0][..]].concat();
    }
    Ok(rows)
}

fn absent_from(
    store: &Arc<StateStore>,
    keys: impl Iterator<Item = Vec<u8>>,
) -> Result<Vec<Vec<u8>>, BoxError> {
    let mut absent = Vec::new();
    for key in keys {
        if !store.get(&key, &mut Vec::new())? {
            absent.push(key);
        }
    }
    Ok(absent)
}
