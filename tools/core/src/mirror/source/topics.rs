//! The offsets, settings and sizes of the source's topics.

use std::collections::HashMap;

use corelog_client::{BrokerId, ConfigSource, Offset, PartitionIndex, TopicPartition};
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::describe_configs::{
    DescribeConfigsResource, DescribeConfigsResourceResult,
};
use corelog_protocol::kafka::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use corelog_protocol::kafka::messages::{
    ApiVersionsResponse, DescribeConfigsRequest, DescribeConfigsResponse, DescribeLogDirsResponse,
    ListOffsetsRequest, ListOffsetsResponse,
};
use futures_util::future::LocalBoxFuture;

use super::error::check;
use super::{Request, Source, SourceError};
use crate::mirror::Millis;

/// `ConfigResource.Type` of a topic.
const TOPIC: i8 = 2;
/// Values of `DescribeConfigsResponse.ConfigSource`.
const TOPIC_CONFIG: i8 = 1;
const DEFAULT_CONFIG: i8 = 5;
/// Values of `ListOffsetsRequest.ReplicaId`.
const CONSUMER: i32 = -1;
const DEBUGGING_CONSUMER: i32 = -2;
/// From this feature level on, all brokers of a Corelog cluster know [`DEBUGGING_CONSUMER`].
const LOG_END_LEVEL: i16 = 4;

#[derive(Clone, Copy)]
pub enum OffsetSpec {
    Earliest,
    /// The high watermark.
    Latest,
    LastStable,
    /// With the records that only the leader has.
    LogEnd,
    /// Of the first record that is no older than this time. [`Offset::MAX`] if there is none.
    Since(Millis),
}

/// A setting in effect.
pub struct SourceSetting {
    pub name: String,
    pub value: String,
    /// Kafka also calls some values defaults that come from the broker's file.
    pub source: ConfigSource,
}

/// One topic's settings, or why they are unknown.
pub type DescribedSettings = Result<Vec<SourceSetting>, SourceError>;

impl Source {
    /// Returns a result for each of `partitions`, in their order.
    pub async fn offsets(
        &self,
        leader: BrokerId,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Result<Vec<Result<Offset, SourceError>>, SourceError> {
        let (timestamp, isolation_level, replica_id) = match spec {
            OffsetSpec::Earliest => (-2, 0, CONSUMER),
            OffsetSpec::Latest => (-1, 0, CONSUMER),
            OffsetSpec::LastStable => (-1, 1, CONSUMER),
            OffsetSpec::LogEnd => (-1, 0, DEBUGGING_CONSUMER),
            OffsetSpec::Since(time) => (time.max(0), 0, CONSUMER),
        };
        let query = |it: &TopicPartition| ListOffsetsPartition {
            partition_index: it.partition.get(),
            timestamp,
            ..Default::default()
        };
        let topics = partitions
            .chunk_by(|a, b| a.topic == b.topic)
            .map(|it| ListOffsetsTopic {
                name: &it[0].topic,
                partitions: it.iter().map(query).collect(),
            });
        let request = Request::ListOffsets(ListOffsetsRequest {
            replica_id,
            isolation_level,
            topics: topics.collect(),
            ..Default::default()
        });
        let response = self.call(&self.address_of(leader)?, &request).await?;
        let response: ListOffsetsResponse<'_> = response.decode()?;
        let mut listed = HashMap::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                listed.insert((topic.name, partition.partition_index), partition);
            }
        }
        let offsets = partitions.iter().map(|it| {
            let found = listed
                .get(&(&*it.topic, it.partition.get()))
                .ok_or(SourceError::Invalid("too few partitions"))?;
            check(KafkaApi::ListOffsets, found.error_code)?;
            let none = matches!(spec, OffsetSpec::Since(_)).then_some(Offset::MAX);
            Offset::from_sentinel(found.offset)
                .or(none)
                .ok_or(SourceError::Invalid("no offset"))
        });
        Ok(offsets.collect())
    }

    /// Whether a broker may answer [`OffsetSpec::LogEnd`] with the high watermark.
    pub fn may_hide_log_end(&self) -> LocalBoxFuture<'_, Result<bool, SourceError>> {
        Box::pin(async move {
            let response = self.call_any(&Request::Features).await?;
            let response: ApiVersionsResponse<'_> = response.decode()?;
            check(KafkaApi::ApiVersions, response.error_code)?;
            let mut features = response.finalized_features.iter();
            Ok(features
                .any(|it| it.name == "corelog.version" && it.max_version_level < LOG_END_LEVEL))
        })
    }

    /// Returns a result for each of `topics`, in their order. A topic takes about 10 KiB, so ask for
    /// a few hundred at a time.
    pub fn topic_settings<'a>(
        &'a self,
        topics: &'a [&'a str],
    ) -> LocalBoxFuture<'a, Result<Vec<DescribedSettings>, SourceError>> {
        Box::pin(async move {
            let resources = topics.iter().map(|name| DescribeConfigsResource {
                resource_type: TOPIC,
                resource_name: name,
                configuration_keys: None,
            });
            let request = Request::DescribeConfigs(DescribeConfigsRequest {
                resources: resources.collect(),
                ..Default::default()
            });
            let response = self.call_any(&request).await?;
            let response: DescribeConfigsResponse<'_> = response.decode()?;
            let settings = topics.iter().map(|name| {
                let found = response.results.iter().find(|it| it.resource_name == *name);
                let found = found.ok_or(SourceError::Invalid("too few topics"))?;
                check(KafkaApi::DescribeConfigs, found.error_code)?;
                Ok(found.configs.iter().filter_map(setting_of).collect())
            });
            Ok(settings.collect())
        })
    }

    /// The bytes of each partition's largest replica, without those in tiered storage.
    pub fn log_sizes(
        &self,
    ) -> LocalBoxFuture<'_, Result<HashMap<TopicPartition, u64>, SourceError>> {
        Box::pin(async move {
            let mut sizes = HashMap::new();
            for (_, response) in self.call_all(&Request::DescribeLogDirs).await {
                let response = response?;
                let response: DescribeLogDirsResponse<'_> = response.decode()?;
                for topic in response.results.iter().flat_map(|it| &it.topics) {
                    for replica in &topic.partitions {
                        if let Some(index) = PartitionIndex::from_sentinel(replica.partition_index)
                        {
                            let size = sizes
                                .entry(TopicPartition::new(topic.name, index))
                                .or_insert(0);
                            *size = u64::try_from(replica.partition_size)
                                .unwrap_or(0)
                                .max(*size);
                        }
                    }
                }
            }
            Ok(sizes)
        })
    }
}

fn setting_of(config: &DescribeConfigsResourceResult<'_>) -> Option<SourceSetting> {
    Some(SourceSetting {
        name: config.name.to_owned(),
        value: config.value?.to_owned(),
        source: match config.config_source {
            TOPIC_CONFIG => ConfigSource::Topic,
            DEFAULT_CONFIG => ConfigSource::Default,
            _ => ConfigSource::Broker,
        },
    })
}
