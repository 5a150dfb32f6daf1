//! What a shard tells its broker's heartbeats.

use std::time::Duration;

use super::state::ShardState;

#[derive(Default, Debug)]
pub struct ShardCondition {
    /// Why it should lead nothing. A full disk is no reason: it is still read, and made room on.
    pub trouble: Option<String>,
    pub is_disk_full: bool,
    /// Some follower has lately confirmed one of its leaders.
    pub is_followed: bool,
    /// While appends wait: a number that changes when any of them gets on.
    pub append_progress: Option<u64>,
    /// A partition that it should lead and has not opened, while other replicas are in the ISR.
    pub unserved: Option<String>,
}

impl ShardState {
    /// A disk may take `patience` for one write or flush.
    pub(super) fn condition(&self, patience: Duration) -> ShardCondition {
        let (stalled, image) = (self.log.stalled_for(), self.image());
        ShardCondition {
            trouble: match self.log.failure() {
                Some(failure) => Some(format!("the log directory refuses writes: {failure}")),
                None => (stalled > patience)
                    .then(|| format!("its disk has not answered for {} ms", stalled.as_millis())),
            },
            is_disk_full: self.log.short_of_room_for().is_some(),
            is_followed: (self.replication.last_echo()).is_some_and(|at| at.elapsed() < patience),
            append_progress: self.log.append_progress(),
            unserved: self.partitions.find_unusable(|id| {
                let (topic, state) = image.partition(id.topic_id, id.partition)?;
                (state.leader == Some(self.broker_id) && state.in_sync_replicas.len() > 1)
                    .then(|| topic.partition_folder(id.partition))
            }),
        }
    }
}
