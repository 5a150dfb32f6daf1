//! A replica that cannot be trusted is set aside and copied anew, once others hold all that is committed.
//!
//! From when it is found it follows nobody, so it cannot join a set again with its old log. The controller takes it out
//! of all sets, or refuses where it is the only one to hold everything; then it stays as it is, and is reported again.
//! Its folder is moved, never removed at once. A damaged one goes when the new copy is in sync; one that had records
//! which its leader lacks is the operator's.

use std::rc::Rc;
use std::time::Duration;

use corelog_log::Aside;
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, Outcome};
use corelog_metadata::{MetadataImage, PartitionImage};
use corelog_protocol::{BrokerId, ErrorCode};
use corelog_replica::replication::Harm;
use corelog_runtime::{Event, sleep, spawn, timeout};
use corelog_types::{Refusal, TopicPartition};

use super::damaged_copies;
use super::ownership::OwnedPartition;
use super::partitions::Slot;
use super::state::ShardState;

/// Before the second look at what is left to do; twice as long before each that follows, and this at most.
const PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(8);

/// Runs until the shard closes.
pub(super) async fn look_after_damaged(shard: Rc<ShardState>) {
    shard.registered().await;
    let has_copies = Rc::new(Event::new());
    // The last run may have left some.
    if shard.image().brokers.len() > 1 {
        has_copies.set();
    }
    spawn(damaged_copies::watch(
        Rc::clone(&shard),
        Rc::clone(&has_copies),
    ))
    .detach();
    let mut pause = PAUSE;
    while !shard.log.is_closing() {
        let found = shard.damaged.found();
        let ids = shard.damaged.ids();
        let mut has_failed = false;
        if !ids.is_empty() {
            match shard.report_damaged(&ids).await {
                Ok(released) => has_failed = !shard.copy_anew(released, &has_copies).await,
                Err(ControllerError::Stopping) => return,
                Err(error) => tracing::warn!(%error, "damaged replicas stay as they are for now"),
            }
        }
        if has_failed {
            // The failure was noted as news, and each report begins a leader epoch.
            sleep(pause).await;
            pause = LONGEST_PAUSE.min(pause * 2);
        } else if shard.damaged.ids().is_empty() {
            found.await;
            pause = PAUSE;
        } else if timeout(pause, found).await.is_err() {
            pause = LONGEST_PAUSE.min(pause * 2);
        }
    }
}

impl ShardState {
    /// For a partition whose files a start does not trust. True if it has other replicas to be copied from.
    pub(super) fn note_suspect(&self, owned: &OwnedPartition) -> bool {
        let has_others = owned.state().replicas.len() > 1;
        if has_others {
            self.damaged.note(owned.id, Harm::Damaged);
        }
        has_others
    }

    /// Returns those that the cluster can do without.
    async fn report_damaged(
        &self,
        ids: &[TopicPartition],
    ) -> Result<Vec<TopicPartition>, ControllerError> {
        let command = Command::ReplicaDamaged {
            broker: self.broker_id,
            incarnation: self.owner().incarnation,
            partitions: ids.iter().map(|id| (id.topic_id, id.partition)).collect(),
        };
        let Outcome::ReplicaDamaged(results) = self.control(command).await? else {
            return Ok(Vec::new());
        };
        let released = ids.iter().zip(results).filter(|(_, result)| result.is_ok());
        Ok(released.map(|(id, _)| *id).collect())
    }

    /// False if one could not be set aside.
    async fn copy_anew(self: &Rc<Self>, released: Vec<TopicPartition>, has_copies: &Event) -> bool {
        let mut are_all_moved = true;
        for id in released {
            let _turn = self.changing.acquire(1).await;
            let image = self.image();
            let topic = image.topic_by_id(id.topic_id);
            let owned = topic.and_then(|topic| self.owner().owned(topic, id.partition));
            let Some(owned) =
                owned.filter(|owned| self.has_source(owned) && !self.log.is_closing())
            else {
                continue;
            };
            let Some(harm) = self.damaged.take(id) else {
                continue;
            };
            // After an unclean election, a damaged log may hold the last copy of committed records.
            let harm = match owned.state().recovering_since {
                Some(_) => Harm::Diverged,
                None => harm,
            };
            if self.set_aside(&owned, harm).await {
                has_copies.set();
                self.open(&image, vec![(None, owned)]).await;
                self.look_after_postponed();
            } else {
                are_all_moved = false;
            }
        }
        are_all_moved
    }

    /// Nobody counts on the replica here, and another one leads.
    fn has_source(&self, owned: &OwnedPartition) -> bool {
        let state = owned.state();
        state.leader.is_some_and(|leader| leader != self.broker_id)
            && state.holders().all(|holder| holder != self.broker_id)
    }

    /// False if the old files are still in their place.
    async fn set_aside(&self, owned: &OwnedPartition, harm: Harm) -> bool {
        let (id, folder) = (owned.id, owned.folder());
        self.replication.remove(id);
        let meanwhile = Refusal::new(
            ErrorCode::NotLeaderOrFollower,
            "the replica here was set aside, and is copied anew",
        );
        let old = self.partitions.get(id);
        self.partitions.insert(id, Slot::Unusable(meanwhile));
        if let Some(Slot::Open(partition)) = old {
            partition.close().await;
        }
        let aside = match harm {
            Harm::Damaged => Aside::Damaged,
            Harm::Diverged => Aside::Diverged,
        };
        match self.log.set_aside(id, &folder, aside).await {
            Ok(path) => {
                self.metrics.replicas_set_aside.increment();
                let path = self.data_dir.join(path);
                tracing::warn!(partition = folder, path = %path.display(), "the replica is set aside, and copied anew from its leader");
                true
            }
            Err(error) => {
                tracing::error!(partition = folder, %error, "the replica cannot be set aside; that is tried again");
                self.damaged.note(id, harm);
                false
            }
        }
    }

    /// For a replica that `new` has moved off this broker. True if its files must not be deleted.
    pub(super) async fn quarantine_if_last_copy(
        &self,
        new: &MetadataImage,
        id: TopicPartition,
        folder: &str,
        has_failed_before: bool,
    ) -> bool {
        let (old, me) = (self.image(), self.broker_id);
        let states = [&*old, new].map(|it| it.partition(id.topic_id, id.partition));
        let [Some((_, before)), Some((_, after))] = states else {
            return false;
        };
        // A broker that was cut off may have missed an unclean election, and the end of its recovery. The move
        // itself takes one epoch.
        let was_away = new.brokers.get(&me).is_some_and(|it| it.fenced)
            && after.leader_epoch.get() - before.leader_epoch.get() > 1;
        if !has_failed_before && !was_away && !may_be_last_copy(me, before, after) {
            return false;
        }
        let found =
            "this replica was moved away, and may hold acknowledged records that its leader lacks";
        match self.log.set_aside(id, folder, Aside::Diverged).await {
            Ok(path) => {
                tracing::error!(partition = folder, path = %path.display(), "{found}: its files are in quarantine")
            }
            Err(error) => {
                tracing::error!(partition = folder, %error, "{found}: its files stay until the next start")
            }
        }
        true
    }
}

/// Whether a leader was elected that may lack committed records, and this broker's replica has not been in its ISR.
fn may_be_last_copy(broker: BrokerId, before: &PartitionImage, after: &PartitionImage) -> bool {
    let unproven_since = |it: &PartitionImage| it.recovering_since.max(it.compared_since);
    before.leader.is_none()
        || unproven_since(after) > unproven_since(before)
        || unproven_since(before).is_some() && !before.in_sync_replicas.contains(&broker)
}

#[cfg(test)]
mod tests {
    use corelog_protocol::LeaderEpoch;

    use super::*;

    #[test]
    fn a_replica_that_is_moved_away_is_kept_only_if_an_election_may_have_passed_it_over() {
        let [moved, other] = [1, 2].map(BrokerId::new);
        let (both, left) = (
            PartitionImage::on(&[other, moved]),
            PartitionImage::on(&[other]),
        );
        let behind = PartitionImage {
            in_sync_replicas: left.replicas.clone(),
            ..both.clone()
        };
        let offline = PartitionImage {
            leader: None,
            ..behind.clone()
        };
        let unclean = |it: &PartitionImage| PartitionImage {
            recovering_since: Some(LeaderEpoch::new(1)),
            ..it.clone()
        };
        for (before, after, is_kept) in [
            (&both, &left, false),
            (&behind, &left, false),
            (&unclean(&both), &unclean(&left), false),
            (&offline, &left, true),
            (&both, &unclean(&left), true),
            (&unclean(&behind), &left, true),
        ] {
            assert_eq!(
                may_be_last_copy(moved, before, after),
                is_kept,
                "{before:?}"
            );
        }
    }
}
