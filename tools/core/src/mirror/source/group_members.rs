//! What the running members of the source's groups read.

use corelog_client::ErrorCode;
use corelog_collections::DynSort;
use corelog_protocol::kafka::messages::{
    ConsumerGroupDescribeResponse, DescribeGroupsResponse, ShareGroupDescribeResponse,
};
use corelog_protocol::kafka::{ConsumerSubscription, KafkaApi};

use super::error::check;
use super::groups::{GroupKind, SourceGroup};
use super::{Request, Source, SourceError};

impl Source {
    /// The topics that the group's members subscribe to, sorted. Where the source does not tell,
    /// they are those in which a group with members has offsets.
    pub async fn subscribed_topics(&self, group: &SourceGroup) -> Result<Vec<String>, SourceError> {
        if group.is_empty {
            return Ok(Vec::new());
        }
        let subscriptions = match self.subscriptions(group).await {
            Err(SourceError::Unsupported { .. }) => Ok(None),
            // Kafka describes no group that reads a topic which the user may not describe.
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(None),
            described => described,
        };
        let mut topics = match subscriptions {
            Ok(Some(topics)) => topics,
            Ok(None) => {
                let offsets = self.group_offsets(group, false).await?;
                offsets.iter().map(|it| it.0.topic.to_string()).collect()
            }
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
            Err(error) => return Err(error),
        };
        topics.dyn_sort();
        topics.dedup();
        Ok(topics)
    }

    async fn subscriptions(&self, group: &SourceGroup) -> Result<Option<Vec<String>>, SourceError> {
        let request = match group.kind {
            GroupKind::Classic => Request::DescribeClassicGroup(&group.id),
            GroupKind::Consumer => Request::DescribeConsumerGroup(&group.id),
            GroupKind::Share => Request::DescribeShareGroup(&group.id),
            GroupKind::Other => return Ok(None),
        };
        let response = self
            .call(&self.address_of(group.coordinator)?, &request)
            .await?;
        let mut topics = Vec::new();
        match group.kind {
            GroupKind::Consumer => {
                for group in response
                    .decode::<ConsumerGroupDescribeResponse<'_>>()?
                    .groups
                {
                    check(KafkaApi::ConsumerGroupDescribe, group.error_code)?;
                    for member in group.members {
                        // Only the assignment shows what a regular expression matches.
                        let assigned = member
                            .assignment
                            .topic_partitions
                            .iter()
                            .map(|it| it.topic_name);
                        topics.extend(
                            assigned
                                .chain(member.subscribed_topic_names)
                                .map(str::to_owned),
                        );
                    }
                }
            }
            GroupKind::Share => {
                for group in response.decode::<ShareGroupDescribeResponse<'_>>()?.groups {
                    check(KafkaApi::ShareGroupDescribe, group.error_code)?;
                    let names = group
                        .members
                        .into_iter()
                        .flat_map(|it| it.subscribed_topic_names);
                    topics.extend(names.map(str::to_owned));
                }
            }
            GroupKind::Classic | GroupKind::Other => {
                for group in response.decode::<DescribeGroupsResponse<'_>>()?.groups {
                    check(KafkaApi::DescribeGroups, group.error_code)?;
                    for member in group.members {
                        // Kafka omits the subscriptions during a rebalance.
                        let metadata = bytes::Bytes::copy_from_slice(member.member_metadata);
                        match ConsumerSubscription::decode(&metadata) {
                            Ok(it) if group.protocol_type == "consumer" => topics.extend(it.topics),
                            _ => return Ok(None),
                        }
                    }
                }
            }
        }
        Ok(Some(topics))
    }
}
