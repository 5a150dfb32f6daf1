//! The source's groups and their committed offsets.

use std::sync::Arc;

use corelog_client::{
    BrokerId, CommittedOffset, ErrorCode, KafkaResponse, LeaderEpoch, Offset, PartitionIndex,
    TopicPartition,
};
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::describe_share_group_offsets::DescribeShareGroupOffsetsRequestGroup;
use corelog_protocol::kafka::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ListGroupsResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use futures_util::future::LocalBoxFuture;

use super::error::check;
use super::{Request, Source, SourceError};

pub struct SourceGroups {
    pub groups: Vec<SourceGroup>,
    /// Why groups may be missing.
    pub error: Option<SourceError>,
}

#[derive(Clone)]
pub struct SourceGroup {
    pub id: String,
    pub(super) coordinator: BrokerId,
    pub(super) kind: GroupKind,
    /// False also if the listing does not tell.
    pub(super) is_empty: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum GroupKind {
    Classic,
    Consumer,
    Share,
    /// Such as a streams group, whose members are not asked for.
    Other,
}

impl SourceGroup {
    pub fn not_copied(&self) -> String {
        format!(
            "cannot copy the offsets of group {} (--exclude-group leaves it out)",
            self.id
        )
    }

    pub fn is_share(&self) -> bool {
        self.kind == GroupKind::Share
    }
}

/// A partition's committed offset, or why it is unknown.
pub type GroupOffset = (TopicPartition, Result<CommittedOffset, SourceError>);

impl Source {
    /// Lists the groups of all brokers that answer.
    pub fn groups(&self) -> LocalBoxFuture<'_, SourceGroups> {
        Box::pin(async move {
            let mut groups = Vec::new();
            let mut error = self.check_coordinators().await.err();
            for (broker, response) in self.call_all(&Request::ListGroups).await {
                let added = response.and_then(|it| add_groups(broker, &it, &mut groups));
                error = error.or(added.err());
            }
            SourceGroups { groups, error }
        })
    }

    /// No broker lists the groups of an offline partition, and none reports an error for them.
    async fn check_coordinators(&self) -> Result<(), SourceError> {
        let metadata = self.metadata(Some(&["__consumer_offsets"])).await?;
        let is_forbidden = metadata
            .topics
            .iter()
            .any(|it| it.error == Some(ErrorCode::TopicAuthorizationFailed));
        if is_forbidden && self.metadata(None).await?.has_offline_replicas {
            return Err(SourceError::CoordinatorsUnknown);
        }
        let mut partitions = metadata.topics.iter().flat_map(|it| &it.partitions);
        match partitions.all(|it| it.leader.is_some()) {
            true => Ok(()),
            false => Err(SourceError::Refused {
                api: KafkaApi::ListGroups,
                code: ErrorCode::CoordinatorNotAvailable,
            }),
        }
    }

    /// With `require_stable`, a partition has an error while a transaction is committing its offset.
    /// A share group's offsets are its start offsets.
    pub async fn group_offsets(
        &self,
        group: &SourceGroup,
        require_stable: bool,
    ) -> Result<Vec<GroupOffset>, SourceError> {
        if group.is_share() {
            return self.start_offsets(group).await;
        }
        let request = Request::OffsetFetch(OffsetFetchRequest {
            group_id: &group.id,
            topics: None,
            require_stable,
            ..Default::default()
        });
        let response = self
            .call(&self.address_of(group.coordinator)?, &request)
            .await?;
        let response: OffsetFetchResponse<'_> = response.decode()?;
        let mut offsets = Vec::new();
        if response.error_code != ErrorCode::GroupIdNotFound.code() {
            check(KafkaApi::OffsetFetch, response.error_code)?;
        }
        for topic in &response.topics {
            let name: Arc<str> = topic.name.into();
            for partition in &topic.partitions {
                let index = PartitionIndex::from_sentinel(partition.partition_index)
                    .ok_or(SourceError::Invalid("a negative partition"))?;
                let committed = Offset::from_sentinel(partition.committed_offset).map(|offset| {
                    CommittedOffset {
                        offset,
                        leader_epoch: LeaderEpoch::from_sentinel(partition.committed_leader_epoch),
                        metadata: partition.metadata.unwrap_or_default().to_owned(),
                    }
                });
                let checked = check(KafkaApi::OffsetFetch, partition.error_code);
                if let Some(result) = checked.map(|()| committed).transpose() {
                    offsets.push((TopicPartition::new(Arc::clone(&name), index), result));
                }
            }
        }
        Ok(offsets)
    }

    async fn start_offsets(&self, group: &SourceGroup) -> Result<Vec<GroupOffset>, SourceError> {
        const API: KafkaApi = KafkaApi::DescribeShareGroupOffsets;
        let request = Request::DescribeShareGroupOffsets(DescribeShareGroupOffsetsRequest {
            groups: vec![DescribeShareGroupOffsetsRequestGroup {
                group_id: &group.id,
                topics: None,
            }],
        });
        let response = self
            .call(&self.address_of(group.coordinator)?, &request)
            .await?;
        let response: DescribeShareGroupOffsetsResponse<'_> = response.decode()?;
        let described = response
            .groups
            .first()
            .ok_or(SourceError::Invalid("too few groups"))?;
        if described.error_code != ErrorCode::GroupIdNotFound.code() {
            check(API, described.error_code)?;
        }
        let mut offsets = Vec::new();
        let names = Vec::from_iter(described.topics.iter().map(|it| it.topic_name));
        let listed = self.metadata(Some(&names)).await?.topics;
        for topic in &described.topics {
            // Kafka learns of an added partition only from a member, and then delivers all of it.
            let known = topic
                .partitions
                .iter()
                .map(|it| it.partition_index.saturating_add(1))
                .max();
            let count = listed
                .iter()
                .find(|it| *it.name == *topic.topic_name)
                .map_or(0, |it| it.partitions.len() as i32);
            for index in (known.unwrap_or(count).max(0)..count).map(PartitionIndex::new) {
                offsets.push((
                    TopicPartition::new(topic.topic_name, index),
                    Ok(start_at(Offset::ZERO)),
                ));
            }
            for partition in &topic.partitions {
                let index = PartitionIndex::from_sentinel(partition.partition_index)
                    .ok_or(SourceError::Invalid("a negative partition"))?;
                let start = Offset::from_sentinel(partition.start_offset).map(start_at);
                if let Some(result) = check(API, partition.error_code).map(|()| start).transpose() {
                    offsets.push((TopicPartition::new(topic.topic_name, index), result));
                }
            }
        }
        Ok(offsets)
    }
}

fn start_at(offset: Offset) -> CommittedOffset {
    CommittedOffset {
        offset,
        leader_epoch: None,
        metadata: String::new(),
    }
}

fn add_groups(
    coordinator: BrokerId,
    response: &KafkaResponse,
    groups: &mut Vec<SourceGroup>,
) -> Result<(), SourceError> {
    let response: ListGroupsResponse<'_> = response.decode()?;
    groups.extend(response.groups.iter().map(|it| {
        SourceGroup {
            id: it.group_id.to_owned(),
            coordinator,
            kind: match (
                it.protocol_type,
                it.group_type.to_ascii_lowercase().as_str(),
            ) {
                ("share", _) => GroupKind::Share,
                (_, "" | "classic") => GroupKind::Classic,
                (_, "consumer") => GroupKind::Consumer,
                _ => GroupKind::Other,
            },
            is_empty: ["empty", "dead"]
                .iter()
                .any(|state| it.group_state.eq_ignore_ascii_case(state)),
        }
    }));
    check(KafkaApi::ListGroups, response.error_code)
}
