//! Requests from a shard to its broker's metadata thread.

use std::time::Duration;

use corelog_metadata::MetadataImage;
use corelog_metadata::cluster::{ClusterView, ControllerError, VoterChange};
use corelog_metadata::command::{Command, Outcome};
use corelog_protocol::BrokerId;
use corelog_replica::replication::FAILOVER_WAIT;
use corelog_runtime::remote::ReplySender;
use corelog_runtime::{now, timeout};

use super::Router;
use super::message::ShardMessage;
use super::state::ShardState;

/// The mesh indexes the shards first, then the HTTP thread, then the metadata thread.
pub fn metadata_mesh_index(shards: u16) -> usize {
    usize::from(shards) + 1
}

impl ShardState {
    pub(super) async fn control(&self, command: Command) -> Result<Outcome, ControllerError> {
        let question = |reply| ShardMessage::Controller { command, reply };
        self.ask_metadata_thread(question).await
    }

    /// Reports that this shard has fully applied the image at `offset`.
    pub(super) async fn report_applied(&self, offset: i64) {
        let report = ShardMessage::Applied { offset };
        self.mesh
            .send(metadata_mesh_index(self.shards), report)
            .await;
    }

    async fn ask_metadata_thread<T: Send + 'static>(
        &self,
        question: impl FnOnce(ReplySender<Result<T, ControllerError>>) -> ShardMessage,
    ) -> Result<T, ControllerError> {
        self.forwarders.metadata().room().await;
        let response = self.forwarders.metadata().send(question);
        response.await.unwrap_or(Err(ControllerError::Stopping))
    }
}

impl Router {
    /// Waits until this shard's image satisfies `holds`.
    pub async fn wait_for_image(&self, holds: impl Fn(&MetadataImage) -> bool) {
        while !holds(&self.image()) {
            self.shard.image_changed.notified().await;
        }
    }

    /// Waits until this shard has applied all metadata that its broker knows to be committed,
    /// without contacting other nodes. Call it before reporting an unknown topic. Returns false on
    /// timeout, in which case the topic may exist.
    pub async fn catch_up_with_metadata(&self) -> bool {
        /// Short, because later requests on a Kafka connection wait too.
        const TIMEOUT: Duration = Duration::from_secs(1);
        if self.image().brokers.len() <= 1 {
            return true;
        }
        let caught_up = async {
            let question = |reply| ShardMessage::HighestMetadataOffset { reply };
            let Ok(offset) = self.shard.ask_metadata_thread(question).await else {
                return false;
            };
            self.wait_for_image(|image| image.offset >= offset).await;
            true
        };
        timeout(TIMEOUT, caught_up).await.unwrap_or(false)
    }

    /// Whether `matters` holds for a leader that seems to have just died.
    pub fn has_recently_lost_leader(&self, matters: impl FnMut(BrokerId) -> bool) -> bool {
        self.shard.replication.has_recently_lost_leader(matters)
    }

    /// Waits for a failover, at most [`FAILOVER_WAIT`], while `leads` holds for a broker that seems to
    /// have just died.
    pub async fn wait_for_successors(&self, leads: impl Fn(&MetadataImage, BrokerId) -> bool) {
        /// Polled, because a reconnected stream produces no new image.
        const POLL_INTERVAL: Duration = Duration::from_millis(10);
        let began = now();
        while self.has_recently_lost_leader(|leader| leads(&self.image(), leader))
            && began.elapsed() < FAILOVER_WAIT
        {
            let _ = timeout(POLL_INTERVAL, self.shard.image_changed.notified()).await;
        }
    }

    /// The quorum's members and their progress. Works without an active controller.
    pub async fn quorum(&self) -> Result<ClusterView, ControllerError> {
        let question = |reply| ShardMessage::ViewCluster { reply };
        self.shard.ask_metadata_thread(question).await
    }

    /// Returns when the change is committed.
    pub async fn change_voters(&self, change: VoterChange) -> Result<(), ControllerError> {
        let question = |reply| ShardMessage::ChangeVoters { change, reply };
        self.shard.ask_metadata_thread(question).await
    }
}
