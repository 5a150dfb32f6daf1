//! Requests from a shard to its broker's metadata thread.

use std::time::Duration;

use corelog_metadata::cluster::{ClusterView, ControllerError, VoterChange};
use corelog_metadata::command::{Command, Outcome};
use corelog_metadata::node_report::NodeReport;
use corelog_metadata::{AutomationQuery, AutomationView, MetadataImage};
use corelog_protocol::BrokerId;
use corelog_replica::replication::FAILOVER_WAIT;
use corelog_runtime::{now, timeout};
use futures_util::future::LocalBoxFuture;

use crate::Router;
use crate::state::ShardState;
use crate::threads::message::ShardMessage;

impl ShardState {
    pub(crate) async fn send_to_controller(
        &self,
        command: Command,
    ) -> Result<Outcome, ControllerError> {
        let request = |reply| ShardMessage::Controller { command, reply };
        self.mesh.call_metadata_thread(request).await
    }
}

impl Router {
    /// Waits until this shard's image satisfies `holds`.
    pub async fn wait_for_image(&self, holds: impl Fn(&MetadataImage) -> bool) {
        while !holds(&self.image()) {
            self.shard.metadata.changed().await;
        }
    }

    /// Waits until this shard has applied all metadata that its broker knows to be committed,
    /// without contacting other nodes. Call it before reporting an unknown topic. Returns false on
    /// timeout or if the broker is outdated, in which case the topic may exist.
    pub fn catch_up_with_metadata(&self) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move {
            /// Short, because later requests on a Kafka connection wait too.
            const TIMEOUT: Duration = Duration::from_secs(1);
            if self.image().brokers.len() <= 1 {
                return true;
            }
            if self.is_outdated() {
                return false;
            }
            let caught_up = async {
                let request = |reply| ShardMessage::HighestMetadataOffset { reply };
                let Ok(offset) = self.shard.mesh.call_metadata_thread(request).await else {
                    return false;
                };
                self.wait_for_image(|image| image.offset >= offset).await;
                true
            };
            timeout(TIMEOUT, caught_up).await.unwrap_or(false)
        })
    }

    /// Whether `matters` holds for a leader that seems to have just died.
    pub fn has_recently_lost_leader(&self, matters: impl FnMut(BrokerId) -> bool) -> bool {
        self.shard
            .peers
            .replication()
            .has_recently_lost_leader(matters)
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
            let _ = timeout(POLL_INTERVAL, self.shard.metadata.changed()).await;
        }
    }

    /// The quorum's members and their progress. Works without an active controller.
    pub fn quorum(&self) -> LocalBoxFuture<'_, Result<ClusterView, ControllerError>> {
        let request = |reply| ShardMessage::ViewCluster { reply };
        Box::pin(self.shard.mesh.call_metadata_thread(request))
    }

    /// What this node or another reports of itself. Works without an active controller.
    pub fn node_report(
        &self,
        node: BrokerId,
        with_details: bool,
    ) -> LocalBoxFuture<'_, Result<NodeReport, ControllerError>> {
        let request = move |reply| ShardMessage::ReportNode {
            node,
            with_details,
            reply,
        };
        Box::pin(self.shard.mesh.call_metadata_thread(request))
    }

    /// The controller's plan and last actions.
    pub fn automation(
        &self,
        query: AutomationQuery,
    ) -> LocalBoxFuture<'_, Result<AutomationView, ControllerError>> {
        let request = move |reply| ShardMessage::ViewAutomation { query, reply };
        Box::pin(self.shard.mesh.call_metadata_thread(request))
    }

    /// Returns when the change is committed.
    pub fn change_voters(
        &self,
        change: VoterChange,
    ) -> LocalBoxFuture<'_, Result<(), ControllerError>> {
        let request = move |reply| ShardMessage::ChangeVoters { change, reply };
        Box::pin(self.shard.mesh.call_metadata_thread(request))
    }
}
