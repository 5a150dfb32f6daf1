//! What a shard asks of its broker's metadata thread.

use super::Router;
use super::message::ShardMessage;
use super::state::ShardState;
use crate::controller::{ClusterView, ControllerError, VoterChange};
use crate::runtime::remote::ReplySender;

/// In the mesh the control thread sits behind the shards, and the metadata thread behind that.
pub(crate) fn metadata_seat(shards: u16) -> usize {
    usize::from(shards) + 1
}

impl ShardState {
    pub(super) async fn ask_metadata_thread<T: Send + 'static>(
        &self,
        question: impl FnOnce(ReplySender<Result<T, ControllerError>>) -> ShardMessage,
    ) -> Result<T, ControllerError> {
        self.metadata_forwarder.room().await;
        let answer = self.metadata_forwarder.send(question);
        answer.await.unwrap_or(Err(ControllerError::Stopping))
    }
}

impl Router {
    /// The members of the quorum, and how far each is. Answers without a controller too.
    pub(crate) async fn quorum(&self) -> Result<ClusterView, ControllerError> {
        let question = |reply| ShardMessage::ViewCluster { reply };
        self.shard.ask_metadata_thread(question).await
    }

    /// Returns when the change is committed.
    pub(crate) async fn change_voters(&self, change: VoterChange) -> Result<(), ControllerError> {
        let question = |reply| ShardMessage::ChangeVoters { change, reply };
        self.shard.ask_metadata_thread(question).await
    }
}
