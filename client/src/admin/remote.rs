//! Tiered storage: describes remote logs, and restores topics from them.

use corelog_protocol::TopicId;
use corelog_protocol::native::DescribeRemoteLogsRequest;

use super::calls::RetrySafety;
use super::{Admin, AdminError, RemoteLogs, RestoreTopic};

impl Admin {
    /// Describes the remote logs of `topics`, or of all topics if it is empty. The local start of
    /// a replica is its [`ReplicaLog::log_start_offset`](super::ReplicaLog::log_start_offset).
    /// It needs Describe on each of `topics`, or on the cluster for all.
    ///
    /// # Errors
    /// The broker is too old for tiered storage, the request is rejected, or
    /// `default.api.timeout.ms` expires.
    pub async fn describe_remote_logs(&self, topics: &[&str]) -> Result<RemoteLogs, AdminError> {
        let mut request = DescribeRemoteLogsRequest::default();
        request.topics = topics.iter().map(|it| (*it).to_owned()).collect();
        self.call("describing remote logs", &request, RetrySafety::AlwaysSafe)
            .await
    }

    /// Creates a tiered topic whose objects are in the cluster's store already, and returns its
    /// id. A repeat with the same name and log id succeeds and changes nothing.
    ///
    /// # Errors
    /// The client lacks Alter on the cluster, the topic cannot be created or tiered, the log id is
    /// in use, or `default.api.timeout.ms` expires.
    pub async fn restore_topic(&self, topic: &RestoreTopic) -> Result<TopicId, AdminError> {
        let restored = self.call("restoring a topic", topic, RetrySafety::Idempotent);
        Ok(restored.await?.id)
    }
}
