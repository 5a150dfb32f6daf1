//! Repairs a corrupt or diverged replica: quarantines it and recopies it from the leader, once
//! other replicas hold everything committed. Corrupt batches come here only if `batch_repair` cannot
//! replace them.
//!
//! On detection the replica stops following, so it cannot rejoin the ISR with its old log. The
//! controller removes it from the ISR and ELR, unless it is the only complete replica; then it
//! stays in place and is reported again. Its directory is moved, not deleted. A corrupt copy is
//! removed later (`corrupt_copies`). One with records that the leader lacks is left for the
//! operator.

use std::rc::Rc;
use std::time::Duration;

use corelog_log::QuarantineReason;
use corelog_metadata::MetadataImage;
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, Outcome};
use corelog_protocol::ErrorCode;
use corelog_replica::replication::ReplicaFault;
use corelog_runtime::{Event, sleep, spawn, timeout};
use corelog_types::{ApiError, TopicPartition};

use crate::images::ownership::OwnedPartition;
use crate::repair::corrupt_copies;
use crate::replicas::PartitionSlot;
use crate::state::ShardState;

/// Initial and maximum retry backoff. It doubles after each attempt.
const BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(8);

/// Runs until the shard closes.
pub(crate) async fn repair_replicas(shard: Rc<ShardState>) {
    shard.registered().await;
    let has_copies = Rc::new(Event::new());
    // The previous run may have left corrupt copies.
    if shard.image().brokers.len() > 1 {
        has_copies.set();
    }
    spawn(corrupt_copies::watch(
        Rc::clone(&shard),
        Rc::clone(&has_copies),
    ))
    .detach();
    let mut backoff = BACKOFF;
    while !shard.storage.log().is_closing() {
        let found = shard.replicas.damaged().found();
        let ids = shard.replicas.damaged().ids();
        let mut has_failed = false;
        if !ids.is_empty() {
            match shard.report_corrupt(&ids).await {
                Ok(released) => has_failed = !shard.recreate_replicas(released, &has_copies).await,
                Err(ControllerError::Stopping) => return,
                Err(error) => {
                    tracing::warn!(%error, "cannot report corrupt replicas to the controller; retrying")
                }
            }
        }
        if has_failed {
            // Always back off: the failure has already triggered `found`, and each report bumps the
            // leader epoch.
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        } else if shard.replicas.damaged().ids().is_empty() {
            found.await;
            backoff = BACKOFF;
        } else if timeout(backoff, found).await.is_err() {
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }
}

impl ShardState {
    /// Schedules the repair of a partition whose files are suspect at startup. Returns false if
    /// there is no other replica to copy from.
    pub(crate) fn schedule_repair(&self, owned: &OwnedPartition) -> bool {
        let has_others = owned.state().replicas.len() > 1;
        if has_others {
            self.replicas
                .damaged()
                .record(owned.id, ReplicaFault::Damaged);
        }
        has_others
    }

    /// Reports faulty replicas to the controller. Returns those that it has released for repair.
    pub(crate) async fn report_corrupt(
        &self,
        ids: &[TopicPartition],
    ) -> Result<Vec<TopicPartition>, ControllerError> {
        let command = Command::ReplicaDamaged {
            broker: self.broker_id(),
            incarnation: self.ownership().incarnation,
            partitions: ids.iter().map(|id| (id.topic_id, id.partition)).collect(),
        };
        let Outcome::ReplicaDamaged(results) = self.send_to_controller(command).await? else {
            return Ok(Vec::new());
        };
        let released = ids.iter().zip(results).filter(|(_, result)| result.is_ok());
        Ok(released.map(|(id, _)| *id).collect())
    }

    /// Quarantines the replicas and reopens them empty. Returns false if any quarantine failed.
    async fn recreate_replicas(
        self: &Rc<Self>,
        released: Vec<TopicPartition>,
        has_copies: &Event,
    ) -> bool {
        let mut are_all_moved = true;
        for id in released {
            let guard = self.replicas.lock().await;
            let image = self.image();
            let topic = image.topic_by_id(id.topic_id);
            let owned = topic.and_then(|topic| self.ownership().owned(topic, id.partition));
            let Some(owned) =
                owned.filter(|owned| self.has_source(owned) && !self.storage.log().is_closing())
            else {
                continue;
            };
            let Some(fault) = self.replicas.damaged().take(id) else {
                continue;
            };
            // The fault is that of an earlier replica, whose removal has not ended.
            if self.replicas.get(id).is_none() {
                continue;
            }
            // After an unclean election, a corrupt log may hold the last copy of committed records.
            let fault = match owned.state().recovering_since {
                Some(_) => ReplicaFault::Diverged,
                None => fault,
            };
            self.close_for_repair(id).await;
            // The quarantine waits for checkpoints, which images must not.
            self.replicas.removals().set_in_repair(Some(id));
            drop(guard);
            let is_moved = self.quarantine_replica(&owned, fault).await;
            let _guard = self.replicas.lock().await;
            self.replicas.removals().set_in_repair(None);
            if is_moved {
                has_copies.set();
            }
            // An image has taken the replica away meanwhile, and its removal does the rest.
            if self.replicas.get(id).is_none() {
                continue;
            }
            match is_moved {
                true => self.reopen_empty(id).await,
                false => {
                    self.replicas.damaged().record(id, fault);
                    are_all_moved = false;
                }
            }
        }
        are_all_moved
    }

    /// Opens a quarantined replica anew, in the role that it has by now.
    async fn reopen_empty(self: &Rc<Self>, id: TopicPartition) {
        let image = self.image();
        let topic = image.topic_by_id(id.topic_id);
        let owned = topic.and_then(|topic| self.ownership().owned(topic, id.partition));
        let owned = owned.expect("a partition with a slot is assigned here");
        self.open(&image, vec![(None, owned)]).await;
        self.start_all_coordinators();
        self.schedule_deferred_opens();
    }

    /// Whether another broker leads and this replica is in neither the ISR nor the ELR.
    fn has_source(&self, owned: &OwnedPartition) -> bool {
        let state = owned.state();
        state
            .leader
            .is_some_and(|leader| leader != self.broker_id())
            && state.isr_and_elr().all(|holder| holder != self.broker_id())
    }

    async fn close_for_repair(&self, id: TopicPartition) {
        self.peers.replication().remove(id);
        let meanwhile = ApiError::new(
            ErrorCode::NotLeaderOrFollower,
            "this replica was quarantined (its files were set aside) and is being recopied from \
             the leader",
        );
        let old = self.replicas.get(id);
        self.replicas.insert(id, PartitionSlot::Offline(meanwhile));
        if let Some(PartitionSlot::Open(partition)) = old {
            partition.close().await;
        }
    }

    /// Moves a closed replica to the quarantine. Returns false if that failed.
    async fn quarantine_replica(&self, owned: &OwnedPartition, fault: ReplicaFault) -> bool {
        let (id, directory) = (owned.id, owned.directory());
        let reason = match fault {
            ReplicaFault::Damaged => QuarantineReason::Damaged,
            ReplicaFault::Diverged => QuarantineReason::Diverged,
        };
        match self.storage.log().set_aside(id, &directory, reason).await {
            Ok(path) => {
                self.metrics.replicas_set_aside.increment();
                let path = self.storage.data_dir().join(path);
                tracing::warn!(partition = directory, path = %path.display(), "quarantined the replica; recopying it from the leader");
                true
            }
            Err(error) => {
                tracing::error!(
                    partition = directory,
                    %error,
                    "cannot quarantine the replica (set its files aside); retrying"
                );
                false
            }
        }
    }

    /// Whether a replica that `new` reassigns may hold the last copy of committed records.
    pub(crate) fn may_hold_last_copy(
        &self,
        [old, new]: [&MetadataImage; 2],
        id: TopicPartition,
    ) -> bool {
        let me = self.broker_id();
        let states = [old, new].map(|it| it.partition(id.topic_id, id.partition));
        let [Some((_, before)), Some((_, after))] = states else {
            return false;
        };
        // An isolated broker may have missed both an unclean election and the end of its recovery.
        // The reassignment itself accounts for one epoch.
        let was_away = new.brokers.get(&me).is_some_and(|it| it.fenced)
            && after.leader_epoch.get() - before.leader_epoch.get() > 1;
        !after.has_released(me) && (was_away || before.may_lose_last_copy(me, after))
    }

    /// Quarantines a reassigned replica whose files must not be deleted.
    pub(crate) async fn quarantine_moved(&self, id: TopicPartition, directory: &str) {
        let found =
            "this replica was moved away, and may hold acknowledged records that its leader lacks";
        match self
            .storage
            .log()
            .set_aside(id, directory, QuarantineReason::Diverged)
            .await
        {
            Ok(path) => {
                tracing::error!(partition = directory, path = %path.display(), "{found}: its files are in quarantine")
            }
            Err(error) => {
                tracing::error!(
                    partition = directory,
                    %error,
                    "{found}: its files cannot be moved to quarantine, and stay until the next \
                     start"
                )
            }
        }
    }
}
