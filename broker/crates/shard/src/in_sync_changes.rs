//! Carries the changes that this shard's leaders propose for their in-sync sets to the controller.
//!
//! One command is under way at a time, and the next takes all that has gathered meanwhile. No answer is acted on: a
//! copy of a proposal may still be on its way when another is refused. Only an image ends a proposal, and until then
//! it is made again.

use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, InSyncProposal, Outcome, SeenPartition};
use corelog_replica::partition::InSyncChange;
use corelog_runtime::sleep;
use corelog_types::TopicPartition;

use super::state::ShardState;

const PROPOSALS_PER_COMMAND: usize = 4096;
/// After a command that has changed nothing.
const PAUSE: Duration = Duration::from_millis(50);

/// Runs until the shard closes.
pub(super) async fn propose_changes(shard: Rc<ShardState>) {
    while let Some(changes) = shard.replication.proposals(PROPOSALS_PER_COMMAND).await {
        let proposals = changes.into_iter().map(proposal).collect();
        match shard.control(Command::ChangeInSync { proposals }).await {
            Ok(Outcome::ChangeInSync(results)) if results.iter().any(Result::is_ok) => continue,
            Ok(_) => {}
            Err(ControllerError::Stopping) => return,
            Err(error) => tracing::debug!(%error, "in-sync sets stay as they are for now"),
        }
        sleep(PAUSE).await;
    }
}

fn proposal((id, change): (TopicPartition, InSyncChange)) -> InSyncProposal {
    InSyncProposal {
        seen: SeenPartition {
            topic_id: id.topic_id,
            partition: id.partition,
            leader_epoch: change.leader_epoch,
            partition_epoch: change.partition_epoch,
        },
        joining: change.joining,
        leaving: change.leaving,
    }
}
