//! A connection to a broker of the source, and the requests that it can send.

use std::ops::RangeInclusive;

use corelog_client::{KafkaConnection, KafkaConnector, KafkaResponse};
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::KafkaMessage;
use corelog_protocol::kafka::messages::api_versions::ApiVersion;
use corelog_protocol::kafka::messages::metadata::MetadataRequestTopic;
use corelog_protocol::kafka::messages::{
    ApiVersionsRequest, ApiVersionsResponse, ConsumerGroupDescribeRequest, DescribeAclsRequest,
    DescribeConfigsRequest, DescribeGroupsRequest, DescribeLogDirsRequest,
    DescribeShareGroupOffsetsRequest, DescribeUserScramCredentialsRequest, FetchRequest,
    ListConfigResourcesRequest, ListGroupsRequest, ListOffsetsRequest, MetadataRequest,
    MetadataResponse, OffsetFetchRequest, ShareGroupDescribeRequest,
};

use super::error::{SourceError, check};

/// The first version of Fetch with topic ids, from Kafka 3.1.
const FETCH_BY_ID: i16 = 13;
/// The first flexible version of Fetch, and the first that reports where the logs diverge.
pub(super) const FETCH_WITH_EPOCHS: i16 = 12;
const FETCH_BY_NAME: RangeInclusive<i16> = 11..=FETCH_WITH_EPOCHS;

/// Everything that the source is ever asked. FindCoordinator is absent, because it can create
/// `__consumer_offsets`.
pub(super) enum Request<'a> {
    Features,
    /// Of these topics, or of all.
    Metadata(Option<&'a [&'a str]>),
    FetchByName(FetchRequest<'a>),
    FetchById(FetchRequest<'a>),
    ListOffsets(ListOffsetsRequest<'a>),
    DescribeConfigs(DescribeConfigsRequest<'a>),
    DescribeLogDirs,
    ListGroups,
    OffsetFetch(OffsetFetchRequest<'a>),
    DescribeAcls(DescribeAclsRequest<'a>),
    DescribeClassicGroup(&'a str),
    DescribeConsumerGroup(&'a str),
    DescribeShareGroup(&'a str),
    DescribeShareGroupOffsets(DescribeShareGroupOffsetsRequest<'a>),
    ListConfigResources(ListConfigResourcesRequest),
    DescribeUsers,
}

pub(super) struct Connection {
    pub(super) kafka: KafkaConnection,
    versions: Vec<ApiVersion>,
}

impl Connection {
    /// Returns the connection and the id of its cluster.
    pub(super) async fn open(
        connector: &KafkaConnector,
        address: &str,
    ) -> Result<(Self, String), SourceError> {
        let mut kafka = connector.connect(address).await?;
        let response = kafka
            .call(KafkaApi::ApiVersions, 0, &ApiVersionsRequest::default())
            .await?;
        let response: ApiVersionsResponse<'_> = response.decode()?;
        check(KafkaApi::ApiVersions, response.error_code)?;
        let mut connection = Self {
            kafka,
            versions: response.api_keys,
        };
        let response = connection.call(&Request::Metadata(Some(&[]))).await?;
        let cluster: MetadataResponse<'_> = response.decode()?;
        let id = cluster
            .cluster_id
            .ok_or(SourceError::Invalid("no cluster id"))?;
        Ok((connection, id.to_owned()))
    }

    pub(super) fn address(&self) -> &str {
        self.kafka.address()
    }

    pub(super) fn fetches_by_id(&self) -> bool {
        self.supports(KafkaApi::Fetch, FETCH_BY_ID)
    }

    pub(super) fn fetch_version(&self, by_id: bool) -> i16 {
        match by_id {
            true => FETCH_BY_ID,
            false => self
                .highest(KafkaApi::Fetch, &FETCH_BY_NAME)
                .unwrap_or_default(),
        }
    }

    /// Uses the highest version of each range that the broker has. The lowest are Redpanda's.
    pub(super) async fn call(
        &mut self,
        request: &Request<'_>,
    ) -> Result<KafkaResponse, SourceError> {
        match request {
            Request::Features => {
                let request = ApiVersionsRequest {
                    client_software_name: "corelog",
                    client_software_version: env!("CARGO_PKG_VERSION"),
                    ..Default::default()
                };
                self.send(KafkaApi::ApiVersions, 3..=3, &request).await
            }
            Request::Metadata(names) => {
                let topics = names.map(|names| {
                    names
                        .iter()
                        .map(|name| MetadataRequestTopic {
                            name: Some(name),
                            ..Default::default()
                        })
                        .collect()
                });
                let request = MetadataRequest {
                    topics,
                    allow_auto_topic_creation: false,
                    ..Default::default()
                };
                self.send(KafkaApi::Metadata, 7..=11, &request).await
            }
            Request::FetchByName(it) => self.send(KafkaApi::Fetch, FETCH_BY_NAME, it).await,
            Request::FetchById(it) => {
                self.send(KafkaApi::Fetch, FETCH_BY_ID..=FETCH_BY_ID, it)
                    .await
            }
            Request::ListOffsets(it) => self.send(KafkaApi::ListOffsets, 4..=5, it).await,
            Request::DescribeConfigs(it) => self.send(KafkaApi::DescribeConfigs, 2..=2, it).await,
            Request::DescribeLogDirs => {
                self.send(
                    KafkaApi::DescribeLogDirs,
                    1..=2,
                    &DescribeLogDirsRequest { topics: None },
                )
                .await
            }
            Request::ListGroups => {
                self.send(KafkaApi::ListGroups, 2..=5, &ListGroupsRequest::default())
                    .await
            }
            Request::OffsetFetch(it) => self.send(KafkaApi::OffsetFetch, 7..=7, it).await,
            Request::DescribeAcls(it) => self.send(KafkaApi::DescribeAcls, 1..=2, it).await,
            Request::DescribeClassicGroup(id) => {
                let request = DescribeGroupsRequest {
                    groups: vec![id],
                    ..Default::default()
                };
                self.send(KafkaApi::DescribeGroups, 2..=5, &request).await
            }
            Request::DescribeConsumerGroup(id) => {
                let request = ConsumerGroupDescribeRequest {
                    group_ids: vec![id],
                    ..Default::default()
                };
                self.send(KafkaApi::ConsumerGroupDescribe, 0..=0, &request)
                    .await
            }
            Request::DescribeShareGroup(id) => {
                let request = ShareGroupDescribeRequest {
                    group_ids: vec![id],
                    ..Default::default()
                };
                self.send(KafkaApi::ShareGroupDescribe, 1..=1, &request)
                    .await
            }
            Request::DescribeShareGroupOffsets(it) => {
                self.send(KafkaApi::DescribeShareGroupOffsets, 0..=0, it)
                    .await
            }
            Request::ListConfigResources(it) => {
                self.send(KafkaApi::ListConfigResources, 1..=1, it).await
            }
            Request::DescribeUsers => {
                let request = DescribeUserScramCredentialsRequest { users: None };
                self.send(KafkaApi::DescribeUserScramCredentials, 0..=0, &request)
                    .await
            }
        }
    }

    pub(super) fn supports(&self, api: KafkaApi, version: i16) -> bool {
        self.highest(api, &(version..=version)).is_some()
    }

    fn highest(&self, api: KafkaApi, ours: &RangeInclusive<i16>) -> Option<i16> {
        let theirs = self.versions.iter().find(|it| it.api_key == api.key())?;
        let version = theirs.max_version.min(*ours.end());
        (version >= theirs.min_version.max(*ours.start())).then_some(version)
    }

    async fn send<'a>(
        &mut self,
        api: KafkaApi,
        versions: RangeInclusive<i16>,
        request: &impl KafkaMessage<'a>,
    ) -> Result<KafkaResponse, SourceError> {
        let Some(version) = self.highest(api, &versions) else {
            return Err(SourceError::Unsupported {
                address: self.address().to_owned(),
                api,
                version: *versions.start(),
            });
        };
        Ok(self.kafka.call(api, version, request).await?)
    }
}
