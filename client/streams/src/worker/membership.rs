//! Starts and closes tasks as the group assigns and revokes the partitions that stand for them.

use std::collections::{BTreeMap, BTreeSet};

use corelog_collections::InsertAll;
use tracing::info;

use super::restoring_task::{RestoringTask, Stores};
use super::table_copy::TableCopy;
use super::{ActiveTask, Worker};
use crate::TaskId;
use crate::error::{StreamsError, retrying};

impl Worker {
    pub(super) async fn follow_assignment(&mut self) -> Result<(), StreamsError> {
        let must_rebalance = match self.member.must_rebalance().await {
            Ok(must_rebalance) => must_rebalance,
            Err(error) => return StreamsError::from(error).back_off().await,
        };
        let releases = must_rebalance && !self.awaits_warm_up();
        if !releases && self.member.assignment().len() == self.task_ids().count() {
            return Ok(());
        }
        self.commit().await?;
        if releases {
            self.release().await;
        }
        self.match_assignment(BTreeMap::new()).await
    }

    /// Gives up the lost and the revoked partitions, between two transactions.
    pub(super) async fn release(&mut self) {
        self.member.rebalance().await;
        self.revoked_at = None;
    }

    /// Brings the tasks in line with the assignment, between two transactions. `aborted` has the
    /// stores of tasks that have to start again.
    pub(super) async fn match_assignment(
        &mut self,
        mut aborted: BTreeMap<TaskId, Stores>,
    ) -> Result<(), StreamsError> {
        let assigned = self.assigned_tasks()?;
        let running: BTreeSet<_> = self.task_ids().insert_all();
        for id in running.difference(&assigned) {
            self.close_task(*id);
        }
        self.publish_tasks(&aborted);
        self.assign_sources().await?;
        for id in assigned.difference(&running) {
            // Stable offsets: this waits for a transaction of the task's previous owner.
            let sources = self.instance.sources_of(*id);
            let committed = retrying(|| self.member.committed(&sources)).await?;
            let committed = committed
                .into_iter()
                .filter_map(|(it, at)| Some((it, at?)))
                .insert_all();
            let stores = aborted.remove(id).unwrap_or_default();
            self.restoring.insert(
                *id,
                RestoringTask::start(&self.instance, *id, committed, stores),
            );
            self.publish_tasks(&aborted);
        }
        for (id, stores) in aborted {
            self.close_stores(id, stores);
        }
        self.publish_metrics();
        Ok(())
    }

    /// The state thread keeps standbys only of tasks that are not published, so it has to know at
    /// once. But a query of all local partitions must not miss the `aborted` tasks.
    fn publish_tasks(&self, aborted: &BTreeMap<TaskId, Stores>) {
        if aborted.is_empty() {
            self.publish_metrics();
        }
    }

    /// Also pauses the member's partitions, which the other consumer reads.
    fn assigned_tasks(&mut self) -> Result<BTreeSet<TaskId>, StreamsError> {
        let mut tasks = BTreeSet::new();
        for assigned in self.member.assignment() {
            self.member.pause(&assigned)?;
            // The group is about to revoke any other topic, which an earlier topology read.
            if let Some(task) = self.instance.task_of(&assigned)
                && self.instance.knows_task(task)?
            {
                tasks.insert(task);
            }
        }
        Ok(tasks)
    }

    pub(super) async fn activate_restored(&mut self) -> Result<(), StreamsError> {
        let finished = self.restoring.iter().filter(|(_, it)| it.is_finished());
        for id in Vec::from_iter(finished.map(|(id, _)| *id)) {
            let Some(restoring) = self.restoring.remove(&id) else {
                continue;
            };
            let restored = restoring.finish().await?;
            if !restored.tables_to_copy.is_empty() {
                let copy = TableCopy::new(&self.instance, id, restored);
                self.copies.insert(id, copy);
                continue;
            }
            let active = ActiveTask::new(&self.instance, self.index, id, restored)?;
            self.active.insert(id, active);
            self.assign_sources().await?;
            for source in &self.active[&id].sources {
                self.consumer
                    .seek_committed(&source.partition, &source.committed.into())
                    .await?;
            }
            info!(task = %id, worker = self.index, "a task runs");
        }
        Ok(())
    }

    /// Drops what a task has not committed.
    pub(super) fn close_task(&mut self, id: TaskId) {
        if let Some(restoring) = self.restoring.remove(&id)
            && self.instance.has_stores(id)
        {
            restoring.leave_to_standby(&self.instance, id);
        }
        self.copies.remove(&id);
        if let Some(stores) = self.active.remove(&id).map(|it| it.stores) {
            self.close_stores(id, stores);
        }
    }

    /// They get a checkpoint, and stay open as a standby's if one is needed here.
    fn close_stores(&mut self, id: TaskId, stores: Stores) {
        self.checkpoint(stores.values().cloned().collect());
        self.instance.standbys.put(id, stores);
        info!(task = %id, worker = self.index, "a task is closed");
    }

    async fn assign_sources(&mut self) -> Result<(), StreamsError> {
        let sources = self.active.values().flat_map(|it| &it.sources);
        let partitions = Vec::from_iter(sources.map(|it| it.partition.clone()));
        while let Err(error) = self.consumer.assign(&partitions).await {
            StreamsError::from(error).back_off().await?;
        }
        Ok(())
    }
}
