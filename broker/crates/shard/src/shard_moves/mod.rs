//! Moves partitions to the shards of their slots. No record is copied, and the leader epoch stays.
//!
//! The owner drives the move, so no two moves of a partition overlap:
//!
//! 1. Every shard *holds* the partition's new produces and fetches, and confirms that behind its
//!    earlier produces. So a connection's produces keep their order.
//! 2. The owner completes its produces, and closes the replica. A follower does so once its leader
//!    has ended their session, since the leader needs it until then.
//! 3. The two shards' checkpoints pass the log on.
//! 4. The new shard opens the replica, and tells every shard to send it what was held.
//!
//! A partition without a replica here moves too: its owner forwards its acks=0 produces, and may
//! have a checkpoint entry that says that the replica has left.
//!
//! | file | runs on | contents |
//! |---|---|---|
//! | `leaving` | the old shard | decides when to move, and takes the steps |
//! | `arriving` | the new shard | opens the replicas |
//! | `held` | every shard | the produces that wait |
//! | `message` | every shard | the steps that the old shard asks for |

mod arriving;
mod held;
mod leaving;
mod message;

use std::cell::RefCell;
use std::collections::BTreeMap;

use corelog_metadata::MetadataImage;
use corelog_protocol::{LeaderEpoch, ShardId};
use corelog_types::TopicPartition;

use self::held::HeldProduces;
pub(crate) use self::held::{HeldProduce, MOVE_WAIT};
pub(crate) use self::leaving::move_partitions;
pub(crate) use self::message::MoveMessage;
use crate::state::ShardState;

#[derive(Default)]
pub(crate) struct ShardMoves {
    pub(crate) held: HeldProduces,
    /// See [`ShardMoves::led_before`].
    led_before: RefCell<BTreeMap<TopicPartition, LeaderEpoch>>,
}

impl ShardMoves {
    /// The epoch in which another shard of this broker has led the partition.
    pub(crate) fn led_before(&self, id: TopicPartition) -> Option<LeaderEpoch> {
        self.led_before.borrow().get(&id).copied()
    }

    pub(crate) fn forget_ended_epochs(&self, image: &MetadataImage) {
        self.led_before.borrow_mut().retain(|id, epoch| {
            let found = image.partition(id.topic_id, id.partition);
            found.is_some_and(|(_, it)| it.leader_epoch == *epoch)
        });
    }
}

impl ShardState {
    /// The other shard that has a partition with a moved slot. None is known during the move.
    pub(crate) fn other_owner_of_moved(&self, id: TopicPartition) -> Option<ShardId> {
        let image = self.image();
        let (_, state) = image.partition(id.topic_id, id.partition)?;
        let owner = self
            .ownership()
            .owner(id, Some(state.placement.moved_slot?));
        (owner != self.id() && !self.moves.held.contains(id)).then_some(owner)
    }
}
