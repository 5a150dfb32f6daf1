//! Connects a shard to tiered storage. It gives replicas access to the object store, sends their
//! remote start and end offsets to the controller, and passes a leader's state about uploaded
//! records to a new replica.

use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use corelog_log::LogHistory;
use corelog_metadata::MetadataImage;
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::Command;
use corelog_peer::Call;
use corelog_protocol::{ErrorCode, LeaderEpoch, Offset, RouteHint};
use corelog_replica::partition::{HistorySource, Leader, Partition};
use corelog_runtime::{sleep, spawn};
use corelog_tiering::{RemoteStore, ShardTiering};
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};

use crate::images::ownership::OwnedPartition;
use crate::state::ShardState;
use crate::{Router, Shard};

const HISTORY_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Tiering {
    pub(crate) shared: Rc<ShardTiering>,
    shard: Weak<ShardState>,
}

impl Shard {
    /// Must be called before the partitions are opened.
    pub fn use_remote_store(&self, store: Arc<RemoteStore>) {
        let shard = &self.0;
        let log = shard.storage.log().clone();
        let shared = ShardTiering::new(store, log, Arc::clone(&shard.image()), shard.shards());
        spawn(send_proposals(Rc::clone(shard), Rc::clone(&shared))).detach();
        let weak = Rc::downgrade(shard);
        let state = Weak::clone(&weak);
        let open = move |id| state.upgrade()?.replicas.get_open(id);
        spawn(Rc::clone(&shared).back_up_compacted(Box::new(open))).detach();
        shard.tiering.get_or_init(|| Tiering {
            shared,
            shard: weak,
        });
    }
}

/// Runs until the shard closes.
async fn send_proposals(shard: Rc<ShardState>, tiering: Rc<ShardTiering>) {
    loop {
        let mut waiting = tiering.proposals().await;
        let command = Command::ChangeRemoteRanges {
            broker: shard.broker_id(),
            proposals: std::mem::take(&mut waiting.proposals),
        };
        match shard.send_to_controller(command).await {
            Ok(_) => {}
            Err(ControllerError::Stopping) => return,
            Err(error) => tracing::debug!(%error, "remote offsets were not recorded; retrying"),
        }
        drop(waiting);
        sleep(tiering.interval()).await;
    }
}

impl ShardState {
    /// Updates the open partitions whose log id or range has changed, which no topic's image shows.
    /// Their roles must follow without a yield.
    pub(crate) fn update_tiers(&self, new: &Arc<MetadataImage>) {
        let Some(tiering) = self.tiering.get() else {
            return;
        };
        tiering.shared.set_image(new);
        let (old, ownership) = (self.image(), self.ownership());
        let logs = new.remote.logs_differing_from(&old.remote);
        let topics = logs.into_iter().filter_map(|id| new.topic_by_id(id));
        let ranges = new.remote.ranges_differing_from(&old.remote).into_iter();
        let changed = ranges.filter_map(|(id, index)| ownership.owned(new.topic_by_id(id)?, index));
        for owned in changed.chain(topics.flat_map(|topic| ownership.partitions(topic))) {
            if let Some(partition) = self.replicas.get_open(owned.id) {
                self.update_tier(new, &owned, &partition);
            }
        }
    }

    /// Must precede the partition's assignment from `image`, without a yield in between.
    pub(crate) fn update_tier(
        &self,
        image: &MetadataImage,
        owned: &OwnedPartition,
        partition: &Rc<Partition>,
    ) {
        let (Some(Tiering { shared, shard }), id) = (self.tiering.get(), owned.id) else {
            return;
        };
        let tier = || {
            // Only a new epoch fences the uploads and proposals of the partition's former shard.
            let leads = self.ownership().leader(image, id, owned.state()) == Leader::This
                && self.moves.led_before(id) != Some(owned.state().leader_epoch);
            let shard = Weak::clone(shard);
            shared.tier(id, partition, leads, || Rc::new(LeaderCalls { shard, id }))
        };
        partition.set_tier(
            owned
                .topic
                .config
                .remote_storage_enable
                .then(tier)
                .flatten(),
        );
    }

    pub(crate) fn read_history(&self, call: &ReadHistory) -> Option<History> {
        let partition = self.replicas.get_open(call.partition)?;
        let LogHistory { epochs, producers } =
            partition.history_below(call.leader_epoch, call.offset)?;
        Some(History { epochs, producers })
    }
}

impl Router {
    /// The end of a tiered partition's records in the store.
    pub(crate) fn remote_end(&self, id: TopicPartition) -> Option<Offset> {
        self.with_image(|image| Some(image.remote.range(id.topic_id, id.partition)?.end))
    }
}

/// Asks a leader for its epochs and producers below `offset`. It only reads.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadHistory {
    partition: TopicPartition,
    leader_epoch: LeaderEpoch,
    offset: Offset,
}

impl Call for ReadHistory {
    const KIND: u16 = 48;
    /// `None` unless it has begun to lead in that epoch.
    type Answer = Option<History>;
}

/// The wire form of [`LogHistory`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct History {
    epochs: Vec<(LeaderEpoch, Offset)>,
    producers: Bytes,
}

struct LeaderCalls {
    shard: Weak<ShardState>,
    id: TopicPartition,
}

impl HistorySource for LeaderCalls {
    fn history_below(
        &self,
        leader: RouteHint,
        leader_epoch: LeaderEpoch,
        offset: Offset,
    ) -> LocalBoxFuture<'_, Result<LogHistory, ApiError>> {
        let failed = |reason: String| ApiError::new(ErrorCode::NotLeaderOrFollower, reason);
        Box::pin(async move {
            let shard = self.shard.upgrade();
            let shard = shard.ok_or_else(|| failed("the broker is stopping".to_owned()))?;
            let call = ReadHistory {
                partition: self.id,
                leader_epoch,
                offset,
            };
            let answer = shard.call(leader, &call, HISTORY_TIMEOUT).await;
            let History { epochs, producers } = answer
                .map_err(|error| failed(error.to_string()))?
                .ok_or_else(|| failed("the leader is not ready for followers".to_owned()))?;
            Ok(LogHistory { epochs, producers })
        })
    }
}
