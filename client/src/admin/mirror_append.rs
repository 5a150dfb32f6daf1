//! Sends another cluster's batches to the shards that lead their mirrors.

use std::collections::HashMap;

use bytes::Bytes;
use corelog_protocol::native::{
    ApiKey, MirrorAppendPartition, MirrorAppendRequest, MirrorAppendResponse,
};
use corelog_protocol::{ErrorCode, Offset, TopicId};
use futures_util::future::join_all;

use super::{Admin, MirrorAppended, in_ms};
use crate::cluster::{ClusterImage, Node};
use crate::error::RequestError;
use crate::record::TopicPartition;

/// An upper bound on a partition's share of a request's metadata.
const PARTITION_BYTES: usize = 128;

/// The source's batches for one partition of a mirror.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MirrorAppend {
    /// The partition.
    pub partition: TopicPartition,
    /// The mirror's id in this cluster.
    pub topic_id: TopicId,
    /// Nothing is appended unless the mirror's log ends here.
    pub expected_end: Offset,
    /// The source's log start offset. The mirror deletes its records below it.
    pub source_start: Offset,
    /// The source's high watermark. If it equals `source_start`, the mirror continues there.
    pub source_end: Offset,
    /// Whole batches, or none.
    pub batches: Bytes,
}

impl MirrorAppend {
    /// An append that changes nothing, and so only asks where the mirror ends.
    pub fn new(partition: TopicPartition, topic_id: TopicId, expected_end: Offset) -> Self {
        Self {
            partition,
            topic_id,
            expected_end,
            source_start: Offset::ZERO,
            source_end: Offset::ZERO,
            batches: Bytes::new(),
        }
    }

    fn leader(&self, image: &ClusterImage) -> Option<Node> {
        let topic = image.topics.get(&self.partition.topic)?;
        let known = topic.partition(self.partition.partition)?;
        known.leader.filter(|_| topic.id == self.topic_id)
    }

    fn entry(&self) -> MirrorAppendPartition {
        let mut it = MirrorAppendPartition::default();
        (it.topic_id, it.partition) = (self.topic_id, self.partition.partition);
        (it.source_start, it.source_end) = (self.source_start, self.source_end);
        (it.expected_end, it.length) = (self.expected_end, self.batches.len() as u32);
        it
    }
}

impl Admin {
    /// Appends to mirrors, and returns the results in the same order. It makes one attempt, at all
    /// shards concurrently. A repeat is harmless. It needs Alter on the cluster, and Describe on
    /// the topics.
    pub async fn mirror_append(&self, appends: &[MirrorAppend]) -> Vec<MirrorAppended> {
        let (cluster, mut image) = (&self.cluster, self.cluster.image());
        let unrouted = appends.iter().filter(|it| it.leader(&image).is_none());
        let mut refreshed = None;
        if unrouted
            .inspect(|it| cluster.track_topic(&it.partition.topic))
            .count()
            > 0
        {
            refreshed = Some(cluster.refresh(image.version).await);
            image = cluster.image();
        }
        let mut results = vec![MirrorAppended::default(); appends.len()];
        let mut by_node: HashMap<Node, Vec<_>> = HashMap::new();
        for (append, result) in appends.iter().zip(&mut results) {
            match (append.leader(&image), &refreshed) {
                (Some(node), _) => by_node.entry(node).or_default().push((append, result)),
                (None, Some(Err(error))) => *result = failed_request(error),
                (None, _) => *result = no_leader(&image, &append.partition),
            }
        }
        let sending = by_node
            .into_iter()
            .map(|(node, part)| self.append_at(node, part));
        if join_all(sending).await.contains(&true) {
            // The next attempt reports it if this fails.
            drop(cluster.refresh(image.version).await);
        }
        results
    }

    /// Fills in the results. Returns whether a leader may have changed.
    async fn append_at(
        &self,
        node: Node,
        mut part: Vec<(&MirrorAppend, &mut MirrorAppended)>,
    ) -> bool {
        let (appends, mut answers) = (Vec::from_iter(part.iter().map(|it| it.0)), Vec::new());
        while answers.len() < appends.len() {
            let sending = self.append_prefix(node, &appends[answers.len()..]);
            match self.cluster.while_live(node.broker, sending).await {
                Ok(some) => answers.extend(some),
                Err(error) => answers.resize(appends.len(), failed_request(&error)),
            }
        }
        for ((_, result), answer) in part.iter_mut().zip(answers) {
            **result = answer;
        }
        part.iter().any(|(_, result)| result.error.is_retriable())
    }

    /// Sends as many as fit one frame. Returns at least one result.
    async fn append_prefix(
        &self,
        node: Node,
        appends: &[&MirrorAppend],
    ) -> Result<Vec<MirrorAppended>, RequestError> {
        const API: ApiKey = ApiKey::MirrorAppend;
        let connection = self.cluster.node(node).await?;
        let (limits, timeout) = (
            connection.send_limits(),
            self.settings.connection.request_timeout,
        );
        let (mut request, mut payload, mut bytes) = (MirrorAppendRequest::default(), Vec::new(), 0);
        for append in appends
            .iter()
            .take(limits.max_metadata as usize / PARTITION_BYTES)
        {
            bytes += append.batches.len();
            if bytes > limits.max_payload as usize {
                break;
            }
            request.partitions.push(append.entry());
            payload.extend(Some(append.batches.clone()).filter(|it| !it.is_empty()));
        }
        if request.partitions.is_empty() {
            let most = limits.max_payload;
            let message =
                format!("the batches have {bytes} bytes, and {node} accepts {most} in a request");
            return Ok(vec![failure(ErrorCode::RecordListTooLarge, message)]);
        }
        // The broker answers first, so that one slow partition does not fail the others.
        request.timeout_ms = in_ms(timeout / 2);
        let reply = connection
            .send_with_payload(&request, &payload, timeout)?
            .wait()
            .await?;
        let response: MirrorAppendResponse = connection.decode(API, &reply.metadata)?;
        if response.partitions.len() != request.partitions.len() {
            return Err(connection
                .malformed(API, "it has other partitions than the request")
                .into());
        }
        Ok(response.partitions)
    }
}

fn failure(code: ErrorCode, message: String) -> MirrorAppended {
    let mut result = MirrorAppended::default();
    (result.error, result.error_message) = (code, Some(message));
    result
}

fn failed_request(error: &RequestError) -> MirrorAppended {
    let code = match error {
        RequestError::Broker { code, .. } => *code,
        RequestError::Connection(_) => ErrorCode::NetworkException,
    };
    failure(code, error.to_string())
}

fn no_leader(image: &ClusterImage, partition: &TopicPartition) -> MirrorAppended {
    let code = image.missing.get(&partition.topic).copied();
    let message = format!("{partition} has no known leader");
    failure(code.unwrap_or(ErrorCode::LeaderNotAvailable), message)
}
