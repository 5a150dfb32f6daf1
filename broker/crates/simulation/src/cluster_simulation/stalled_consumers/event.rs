//! What happens to the topic while its consumers are stalled.

use std::rc::Rc;

use corelog_protocol::Offset;
use corelog_protocol::record::{BATCH_HEADER_BYTES, split_batches};

use super::super::clients::admin;
use super::super::clients::moves::{self, Drain};
use super::super::cluster::Cluster;
use super::super::model::ExitKind;
use super::super::plan::id_of;
use super::super::random::{draw, once_in};
use super::topic::NAME;
use super::{Topic, until};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// An unclean election replaces the records by others of the same sizes.
    Truncation,
    /// Tails are written out, and segments roll.
    Appends,
    /// The records leave the disk for the object store.
    Tiering,
    LeaderChange,
    Corruption,
    /// Corruption that the scrub repairs from the other replica.
    Repair,
    Compaction,
    Retention,
    DeleteRecords,
    Move,
    /// The topic is deleted, and gets a successor with records of the same sizes.
    Recreation,
}

impl Event {
    pub(super) const ALL: [Self; 11] = [
        Self::Truncation,
        Self::Appends,
        Self::Tiering,
        Self::LeaderChange,
        Self::Corruption,
        Self::Repair,
        Self::Compaction,
        Self::Retention,
        Self::DeleteRecords,
        Self::Move,
        Self::Recreation,
    ];

    pub(super) fn nodes(self) -> usize {
        match self {
            Self::Truncation | Self::LeaderChange | Self::Repair | Self::Move => 3,
            _ => 1,
        }
    }

    /// Whether the broker can still read the same records afterwards.
    pub(super) fn keeps_records(self) -> bool {
        matches!(
            self,
            Self::Appends | Self::Tiering | Self::LeaderChange | Self::Repair
        )
    }

    /// Creates and fills the topic.
    pub(super) async fn prepare(self, cluster: &Rc<Cluster>) -> Topic {
        let may_be_remote = matches!(
            self,
            Self::Appends | Self::LeaderChange | Self::DeleteRecords | Self::Recreation
        );
        let is_remote = may_be_remote && once_in(3);
        let mut configs = vec![("min.insync.replicas", "1")];
        if self == Self::Truncation {
            configs.push(("unclean.leader.election.enable", "true"));
        } else if is_remote || self == Self::Tiering {
            configs.push(("remote.storage.enable", "true"));
        }
        let mut topic = Topic::create(cluster, &configs).await;
        if self == Self::Truncation {
            cluster.end(topic.follower(), ExitKind::Kill);
            until(cluster, "a smaller ISR", &|| {
                topic.state().in_sync_replicas.len() == 1
            })
            .await;
        }
        topic.fill().await;
        if is_remote {
            topic.expire("local.retention.ms").await;
            cluster.model().count("topics in the store");
        } else if self == Self::Appends && once_in(2) {
            topic.compact().await;
            topic.configure(&[("cleanup.policy", "delete")]).await;
            let has_ended = || cluster.metric(topic.leader(), "memory_compaction_bytes") == 0;
            until(cluster, "the end of the last compaction", &has_ended).await;
            cluster.model().count("topics with gaps");
        }
        if self.keeps_records() && once_in(4) {
            // The log then starts within a batch.
            topic.delete_records(Offset::new(1)).await;
        }
        topic
    }

    pub(super) async fn happen(self, topic: &mut Topic) {
        let (cluster, leader) = (Rc::clone(&topic.cluster), topic.leader());
        match self {
            Self::Truncation => elect_uncleanly(topic).await,
            Self::Appends => topic.fill().await,
            Self::Tiering => topic.expire("local.retention.ms").await,
            Self::LeaderChange => {
                moves::drain(&mut topic.client, leader, Drain::OfLeaders).await;
                until(&cluster, "the next leader", &|| topic.leader() != leader).await;
            }
            Self::Corruption => flip_a_bit(topic).await,
            Self::Repair => {
                flip_a_bit(topic).await;
                let repair = || cluster.find_logged(leader, "repaired the corrupt");
                until(&cluster, "the repair", &|| repair().is_some()).await;
            }
            Self::Compaction => topic.compact().await,
            Self::Retention => topic.expire("retention.ms").await,
            Self::DeleteRecords => {
                let below = draw(1..2 * topic.sizes.len() as u64);
                topic.delete_records(Offset::new(below as i64)).await;
            }
            Self::Move => {
                let replicas = vec![topic.follower()];
                moves::reassign(&mut topic.client, topic.partitions[0], Some(replicas)).await;
                until(&cluster, "free disk space", &|| {
                    topic.first_segment(leader).is_none()
                })
                .await;
            }
            Self::Recreation => {
                admin::delete(&mut topic.client, NAME).await;
                let mut successor = Topic::create(&cluster, &[]).await;
                successor.sizes.clone_from(&topic.sizes);
                successor.fill().await;
            }
        }
    }
}

/// The follower has been down since before the first record.
async fn elect_uncleanly(topic: &mut Topic) {
    let (cluster, leader, follower) = (Rc::clone(&topic.cluster), topic.leader(), topic.follower());
    cluster.isolate(leader);
    cluster.start(follower);
    until(&cluster, "an unclean election", &|| {
        topic.state().leader == Some(id_of(follower))
    })
    .await;
    cluster.world.heal_all();
    until(&cluster, "a whole ISR", &|| {
        topic.state().in_sync_replicas.len() == 2
    })
    .await;
    topic.fill().await;
}

/// Corrupts the largest batch of the leader's first segment.
async fn flip_a_bit(topic: &Topic) {
    let disk = topic.cluster.machine(topic.leader()).disk();
    let largest = || {
        let path = topic.first_segment(topic.leader())?;
        let (bytes, mut end) = (disk.contents(&path)?, 0);
        let records = split_batches(&bytes).map_while(Result::ok).map(|batch| {
            let start = end + BATCH_HEADER_BYTES as u64;
            end += batch.size_in_bytes() as u64;
            start..end
        });
        Some((path, records.max_by_key(|it| it.end - it.start)?))
    };
    until(&topic.cluster, "a write-out", &|| largest().is_some()).await;
    let (path, records) = largest().unwrap();
    disk.flip_bit(&path, draw(records), 0).unwrap();
}
