//! Copies a table that was loaded from its source topic into its changelog, before the task runs.
//!
//! That is needed where the source has an offset but the changelog lacks the rows before it: an
//! earlier release kept no changelog for such a table, or the topic was read as a stream, or a tool
//! has set the offset. Rows that only the changelog has are kept, unless the source deletes them.
//!
//! A large table takes many transactions. Only the last one's metadata lists the store, so a copy
//! that is interrupted starts again.

use std::ops::ControlFlow;
use std::sync::Arc;

use corelog_client::{CommittedOffset, ProducerRecord};
use tracing::info;

use super::Worker;
use super::output::send_all;
use super::restoring_task::{Restored, RestoringTask};
use crate::error::{StreamsError, retrying};
use crate::instance::CommittedOffsets;
use crate::state::StateStore;
use crate::task::TaskMetadata;
use crate::working_set::{CommittedStore, StoredEntries};
use crate::{BoxError, TaskId};

/// Far less than can be written within `transaction.timeout.ms`.
const TRANSACTION_BYTES: usize = 1 << 20;
const TRANSACTION_TOMBSTONES: usize = 10_000;
/// At least what a batch adds to a key and a value.
const BATCH_OVERHEAD: usize = 128;

impl Worker {
    /// Afterwards the task is restored again, since its changelogs decide what the tables hold: they
    /// may have rows of an interrupted copy that compaction has since taken from the source.
    pub(super) async fn copy_tables(
        &mut self,
        id: TaskId,
        restored: Restored,
    ) -> Result<(), StreamsError> {
        self.commit().await?;
        // Before the task's first commit, after which an earlier release cannot continue.
        for store in &restored.tables_to_copy {
            self.check_row_sizes(id, *store, &restored.stores[store])
                .await?;
        }
        let instance = Arc::clone(&self.instance);
        let (topology, topics) = (&instance.topology, &instance.topics);
        let mut metadata = restored.metadata.clone();
        metadata.adopt(&topology.subtopologies()[id.subtopology]);
        for store in &restored.tables_to_copy {
            metadata.remove_store(&topology.stores()[*store]);
        }
        for store in &restored.tables_to_copy {
            let changelog = &topics.of_stores[*store].name;
            let template = ProducerRecord::to(changelog).partition(id.partition);
            let deleted = restored.deleted_keys.get(store).into_iter().flatten();
            let deleted = absent_from(&restored.stores[store], deleted)
                .map_err(|cause| StreamsError::storage(&instance.settings.directory, cause))?;
            for keys in deleted.chunks(TRANSACTION_TOMBSTONES) {
                let records = keys.iter().map(|key| ProducerRecord {
                    key: Some(key),
                    ..template
                });
                send_all(&self.outbox.producer, records).await?;
                self.commit_unmoved(id, &restored, &metadata).await?;
                if !instance.lifecycle.is_running() {
                    return Ok(());
                }
                self.stay_in_group().await?;
            }
            let (mut from, mut count) = (Vec::new(), 0);
            loop {
                let rows = rows_from(&restored.stores[store], &from).map_err(|cause| {
                    StreamsError::storage(&self.instance.settings.directory, cause)
                })?;
                let Some((last, _)) = rows.last() else {
                    break;
                };
                from = [last, &[0][..]].concat();
                count += rows.len();
                let records = rows.iter().map(|(key, value)| ProducerRecord {
                    key: Some(key),
                    value: Some(value),
                    ..template
                });
                send_all(&self.outbox.producer, records).await?;
                self.commit_unmoved(id, &restored, &metadata).await?;
                if !instance.lifecycle.is_running() {
                    return Ok(());
                }
                self.stay_in_group().await?;
            }
            info!(task = %id, changelog = &**changelog, rows = count, "a table is copied to its changelog");
        }
        for store in &restored.tables_to_copy {
            metadata.add_table(&topology.stores()[*store]);
        }
        let committed = self.commit_unmoved(id, &restored, &metadata).await?;
        for store in &restored.tables_to_copy {
            restored.stores[store].clear(topics.of_stores[*store].id);
        }
        let again = RestoringTask::start(&self.instance, id, committed, restored.stores);
        self.restoring.insert(id, again);
        Ok(())
    }

    async fn check_row_sizes(
        &mut self,
        id: TaskId,
        store: usize,
        rows: &Arc<StateStore>,
    ) -> Result<(), StreamsError> {
        let (mut from, mut bytes) = (Vec::new(), 0);
        loop {
            let rows = rows_from(rows, &from)
                .map_err(|cause| StreamsError::storage(&self.instance.settings.directory, cause))?;
            let Some((last, _)) = rows.last() else {
                break;
            };
            from = [last, &[0][..]].concat();
            let sizes = rows
                .iter()
                .map(|(key, value)| BATCH_OVERHEAD + key.len() + value.len());
            bytes = sizes.fold(bytes, usize::max);
            self.stay_in_group().await?;
        }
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

    /// Without a poll and heartbeats, the group would put the worker out.
    async fn stay_in_group(&mut self) -> Result<(), StreamsError> {
        self.yield_now().await;
        match self.member.must_rebalance().await {
            Ok(_) => Ok(()),
            Err(error) => StreamsError::from(error).back_off().await,
        }
    }

    /// It is by these offsets that the group refuses a worker that has lost the task.
    async fn commit_unmoved(
        &self,
        id: TaskId,
        restored: &Restored,
        metadata: &TaskMetadata,
    ) -> Result<CommittedOffsets, StreamsError> {
        let metadata = self.instance.with_changelogs(id, metadata.clone());
        let offsets = Vec::from_iter(restored.sources.iter().map(|source| {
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
        Ok(offsets.into_iter().collect())
    }
}

/// The rows for one transaction.
fn rows_from(store: &Arc<StateStore>, from: &[u8]) -> Result<StoredEntries, BoxError> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    store.scan(from, None, &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        bytes += key.len() + value.len();
        match bytes < TRANSACTION_BYTES {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    })?;
    Ok(rows)
}

fn absent_from<'a>(
    store: &Arc<StateStore>,
    keys: impl Iterator<Item = &'a Vec<u8>>,
) -> Result<Vec<&'a [u8]>, BoxError> {
    let mut absent = Vec::new();
    for key in keys {
        if !store.get(key, &mut Vec::new())? {
            absent.push(key.as_slice());
        }
    }
    Ok(absent)
}
