//! Sends the ISR changes that this shard's leaders propose to the controller, like Kafka's
//! `AlterPartitionManager`.
//!
//! One command is in flight at a time, and the next batches everything proposed meanwhile.
//! Responses never clear a proposal, because a duplicate may still be in flight when one is
//! rejected. A proposal is resent until a metadata image resolves it.

use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, IsrProposal, Outcome, PartitionEpochs};
use corelog_replica::partition::IsrChange;
use corelog_runtime::sleep;
use corelog_types::TopicPartition;

use crate::state::ShardState;

const PROPOSALS_PER_COMMAND: usize = 4096;
/// Backoff after a command that changed nothing.
const BACKOFF: Duration = Duration::from_millis(50);

/// Runs until the shard closes.
pub(crate) async fn propose_changes(shard: Rc<ShardState>) {
    while let Some(changes) = shard
        .peers
        .replication()
        .proposals(PROPOSALS_PER_COMMAND)
        .await
    {
        let proposals = changes.into_iter().map(proposal).collect();
        match shard
            .send_to_controller(Command::ChangeInSync { proposals })
            .await
        {
            Ok(Outcome::ChangeInSync(results)) if results.iter().any(Result::is_ok) => continue,
            Ok(_) => {}
            Err(ControllerError::Stopping) => return,
            Err(error) => tracing::debug!(%error, "ISR change request failed; retrying"),
        }
        sleep(BACKOFF).await;
    }
}

fn proposal((id, change): (TopicPartition, IsrChange)) -> IsrProposal {
    IsrProposal {
        seen: PartitionEpochs {
            topic_id: id.topic_id,
            partition: id.partition,
            leader_epoch: change.leader_epoch,
            partition_epoch: change.partition_epoch,
        },
        joining: change.joining,
        leaving: change.leaving,
    }
}
