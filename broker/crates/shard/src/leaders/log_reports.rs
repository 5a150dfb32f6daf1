//! Reports the logs of leaderless partitions to the controller, which compares them to elect a
//! leader.
//!
//! Responses are ignored: a report is resent until it appears in an image or the partition has a
//! leader.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{Command, ReplicaLogInfo};
use corelog_metadata::{LogSummary, PartitionImage, TopicFilter};
use corelog_runtime::timeout;
use futures_util::future::select;

use crate::images::ownership::OwnedPartition;
use crate::replicas::PartitionSlot;
use crate::state::ShardState;

const REPORTS_PER_COMMAND: usize = 1024;
/// A log may become usable, and a controller reachable, without a new image.
const RETRY_BACKOFF: Duration = Duration::from_millis(250);

/// Runs until the shard closes.
pub(crate) async fn report_logs(shard: Rc<ShardState>) {
    shard.registered().await;
    let mut leaderless_topics = TopicFilter::new(|it| it.partitions.iter().any(awaits_election));
    while !shard.storage.log().is_closing() {
        let image_changed = shard.metadata.changed();
        let offline = shard.offline_partitions(&mut leaderless_topics);
        if offline.is_empty() {
            select(pin!(image_changed), pin!(shard.replicas.damaged().found())).await;
            continue;
        }
        let mut logs = Vec::new();
        for owned in offline {
            logs.extend(shard.new_report(&owned).await);
            if logs.len() == REPORTS_PER_COMMAND {
                break;
            }
        }
        if !logs.is_empty() {
            let command = Command::ReportLogs {
                broker: shard.broker_id(),
                incarnation: shard.ownership().incarnation,
                logs,
            };
            match shard.send_to_controller(command).await {
                Ok(_) => {}
                Err(ControllerError::Stopping) => return,
                Err(error) => tracing::debug!(%error, "log report failed; retrying"),
            }
        }
        let _ = timeout(RETRY_BACKOFF, image_changed).await;
    }
}

fn awaits_election(partition: &PartitionImage) -> bool {
    partition.leader.is_none() && partition.replicas.len() > 1
}

impl ShardState {
    /// This shard's replicated partitions that have no leader, or whose leader is a corrupt local
    /// replica.
    fn offline_partitions(&self, leaderless_topics: &mut TopicFilter) -> Vec<OwnedPartition> {
        let image = self.image();
        let mut offline = Vec::new();
        if !image.compares_logs() || image.brokers.len() < 2 {
            return offline;
        }
        for topic in leaderless_topics.matching(&image).values() {
            let leaderless = topic.indexed_partitions();
            let leaderless = leaderless.filter(|(_, it)| awaits_election(it));
            offline
                .extend(leaderless.filter_map(|(index, _)| self.ownership().owned(topic, index)));
        }
        let damaged = self.replicas.damaged().ids().into_iter().filter_map(|id| {
            let owned = self
                .ownership()
                .owned(image.topic_by_id(id.topic_id)?, id.partition)?;
            let is_offline = matches!(self.replicas.get(id), Some(PartitionSlot::Offline(_)));
            (is_offline && owned.state().leader == Some(self.broker_id())).then_some(owned)
        });
        offline.extend(damaged);
        offline
    }

    /// Builds this replica's report, unless the image already has it.
    async fn new_report(&self, owned: &OwnedPartition) -> Option<ReplicaLogInfo> {
        let state = owned.state();
        // No other replica may have the last batches of a log that is outside the ISR and ELR. If
        // they are corrupt and it led, no follower could copy past them.
        let is_complete = state.isr_and_elr().any(|it| it == self.broker_id());
        let corrupt = self.storage.log().open_log(owned.id);
        let corrupt = corrupt.filter(|it| !is_complete && it.has_corrupt_partial_block());
        let log = match self.replicas.get(owned.id)? {
            _ if self.replicas.damaged().contains(owned.id) => None,
            // It may be the best log, so the election waits for the first attempt to repair it.
            _ if state.isr_and_elr().next().is_none()
                && corrupt
                    .as_ref()
                    .is_some_and(|it| !it.corruption.is_lasting()) =>
            {
                return None;
            }
            _ if corrupt.is_some() => None,
            PartitionSlot::Open(partition) => {
                let log = partition.log_summary().await.ok();
                let log = log.filter(|it| it.leader_epoch == state.leader_epoch)?;
                let start = partition.stats(owned.id.partition).log_start_offset;
                Some(LogSummary::new(start, log.log_end_offset, &log.epochs))
            }
            // The election needs this log and opening it will be retried, so let the election wait.
            PartitionSlot::Offline(_)
                if self.replicas.deferred_opens().contains(owned.id)
                    && state
                        .required_log_reporters()
                        .any(|it| it == self.broker_id()) =>
            {
                return None;
            }
            PartitionSlot::Offline(_) => None,
        };
        let reported = state.report_of(self.broker_id()).map(|it| &it.log);
        (reported != Some(&log)).then_some(ReplicaLogInfo {
            topic_id: owned.id.topic_id,
            partition: owned.id.partition,
            leader_epoch: state.leader_epoch,
            log,
        })
    }
}
