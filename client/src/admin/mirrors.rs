//! Creates, describes, promotes and reverses mirrors: read-only topics that copy another cluster's.

use std::collections::HashMap;

use bytes::Bytes;
use corelog_protocol::native::{
    DecodeError, FetchPartition, FetchRequest, FetchResponse, MirrorsRequest, MirrorsResponse,
};
use corelog_protocol::{IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicId};

use super::calls::RetrySafety;
use super::{
    Admin, AdminError, Mirror, MirrorReversal, NewMirror, TopicSelector, check_error, missing,
};
use crate::error::ConsumeError;
use crate::leaders::{LeaderOperation, PartitionQuery, PartitionResult, query_leaders};
use crate::record::TopicPartition;

/// Keeps a request below the limit on a frame's metadata, even if each topic has all settings.
const CREATED_PER_REQUEST: usize = 200;

/// The id of each topic, in request order.
type Results = Vec<Result<TopicId, AdminError>>;

impl Admin {
    /// Describes all topics that were created as mirrors, promoted ones too.
    ///
    /// # Errors
    /// The broker is too old for mirrors, the client lacks Describe on the cluster, or
    /// `default.api.timeout.ms` expires.
    pub async fn mirrors(&self) -> Result<Vec<Mirror>, AdminError> {
        let request = MirrorsRequest::default();
        let described = self.call("describing mirrors", &request, RetrySafety::AlwaysSafe);
        Ok(described.await?.mirrors)
    }

    /// Creates mirrors. A repeat with the same name and source ids succeeds. It changes nothing,
    /// except that a read-only mirror gets the partitions that it lacks.
    ///
    /// # Errors
    /// The client lacks Alter on the cluster, or `default.api.timeout.ms` expires. Per mirror: the
    /// topic cannot be created, or exists and is no mirror of that source.
    pub async fn create_mirrors(
        &self,
        mirrors: &[NewMirror],
        validate_only: bool,
    ) -> Result<Results, AdminError> {
        const ACTION: &str = "creating mirrors";
        let mut results = Vec::with_capacity(mirrors.len());
        for some in mirrors.chunks(CREATED_PER_REQUEST) {
            let mut request = MirrorsRequest::default();
            (request.to_create, request.validate_only) = (some.to_vec(), validate_only);
            let names = Vec::from_iter(some.iter().map(|it| it.topic.name.clone()));
            let response = self.call(ACTION, &request, RetrySafety::Idempotent).await?;
            results.extend(results_of(ACTION, &response, &names)?);
        }
        Ok(results)
    }

    /// Makes mirrors writable, whether or not they have all records of their source. A repeat
    /// succeeds and changes nothing.
    ///
    /// # Errors
    /// The client lacks Alter on the cluster, or `default.api.timeout.ms` expires. Per topic: it
    /// does not exist, or was not created as a mirror.
    pub async fn promote_mirrors(
        &self,
        topics: &[TopicId],
    ) -> Result<Vec<Result<Mirror, AdminError>>, AdminError> {
        const ACTION: &str = "promoting mirrors";
        let mut request = MirrorsRequest::default();
        request.to_promote = topics.iter().copied().map(TopicSelector::Id).collect();
        let names = Vec::from_iter(topics.iter().map(ToString::to_string));
        let response = self.call(ACTION, &request, RetrySafety::Idempotent).await?;
        let results = results_of(ACTION, &response, &names)?.into_iter();
        let mut described = response.mirrors.into_iter().peekable();
        let promoted = results.zip(&names).map(|(id, name)| {
            let id = id?;
            let mirror = described
                .next_if(|it| it.id == id)
                .filter(|it| it.promoted_epoch.is_some());
            mirror.ok_or_else(|| missing(ACTION, name))
        });
        Ok(promoted.collect())
    }

    /// Takes one step of turning topics into mirrors. **The second step deletes records.** A repeat
    /// succeeds and changes nothing.
    ///
    /// # Errors
    /// The client lacks Alter on the cluster, or `default.api.timeout.ms` expires. Per topic: the
    /// cluster is below feature level 8, the topic does not exist or is a read-only mirror, the
    /// first step is missing, or the object store has records that would be removed.
    pub async fn reverse_mirrors(
        &self,
        reversals: &[MirrorReversal],
        validate_only: bool,
    ) -> Result<Results, AdminError> {
        const ACTION: &str = "reversing mirrors";
        let mut results = Vec::with_capacity(reversals.len());
        for some in reversals.chunks(CREATED_PER_REQUEST) {
            let mut request = MirrorsRequest::default();
            (request.to_reverse, request.validate_only) = (some.to_vec(), validate_only);
            let names = Vec::from_iter(some.iter().map(|it| it.id.to_string()));
            let response = self.call(ACTION, &request, RetrySafety::Idempotent).await?;
            results.extend(results_of(ACTION, &response, &names)?);
        }
        Ok(results)
    }

    /// Where the copied records end in each partition of `mirrors`, but at least its log start
    /// offset. It waits until the leaders know of a `promoted_epoch`, and needs Read on the topics.
    pub async fn mirror_ends(
        &self,
        mirrors: &[Mirror],
    ) -> HashMap<TopicPartition, Result<Offset, ConsumeError>> {
        let mut queries = Vec::new();
        for mirror in mirrors {
            let partition = |it| TopicPartition::new(&*mirror.name, PartitionIndex::new(it));
            queries.extend((0..mirror.partitions).map(|it| (partition(it), mirror.promoted_epoch)));
        }
        query_leaders(
            &self.cluster,
            &CopiedEnd,
            &queries,
            self.settings.api_timeout,
        )
        .await
    }
}

fn results_of(
    action: &'static str,
    response: &MirrorsResponse,
    names: &[String],
) -> Result<Results, AdminError> {
    if let Some(name) = names.get(response.results.len()) {
        return Err(missing(action, name));
    }
    let results = response.results.iter().zip(names);
    let results =
        results.map(|(it, name)| check_error(it.error, &it.error_message, name).map(|()| it.id));
    Ok(results.collect())
}

/// Fetches like a consumer that has read beyond the copy in the source. The leader answers with the
/// offset at which the two logs diverge.
struct CopiedEnd;

impl LeaderOperation for CopiedEnd {
    /// The lowest leader epoch that may answer.
    type Query = Option<LeaderEpoch>;
    type Found = Offset;
    type Request = FetchRequest;
    const ACTION: &'static str = "asking where mirrors end";

    fn request(&self, asked: Vec<PartitionQuery<Self::Query>>) -> FetchRequest {
        let partitions = asked.into_iter().map(|asked| FetchPartition {
            topic_id: asked.topic_id,
            partition: asked.partition,
            leader_epoch: asked.leader_epoch.max(asked.query),
            last_fetched_epoch: Some(LeaderEpoch::ZERO),
            fetch_offset: Offset::MAX,
            max_bytes: 1,
        });
        FetchRequest {
            max_wait_ms: 0,
            min_bytes: 1,
            max_bytes: 1,
            isolation: IsolationLevel::ReadUncommitted,
            partitions: partitions.collect(),
        }
    }

    fn partition_results(
        response: FetchResponse,
        _payload: &Bytes,
    ) -> Result<Vec<PartitionResult<Offset>>, DecodeError> {
        let replies = response.partitions.into_iter();
        let replies = replies.filter(|it| it.error.is_error() || it.diverging_epoch.is_some());
        let results = replies.map(|reply| PartitionResult {
            topic_id: reply.topic_id,
            partition: reply.partition,
            error: reply.error,
            error_message: reply.error_message,
            found: reply.diverging_epoch.map_or(Offset::ZERO, |(_, end)| end),
        });
        Ok(results.collect())
    }
}
