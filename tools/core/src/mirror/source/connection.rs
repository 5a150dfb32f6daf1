//! A connection to a broker of the source, and the requests that it can send.

use corelog_client::{KafkaConnection, KafkaConnector, KafkaResponse};
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::KafkaMessage;
use corelog_protocol::kafka::messages::api_versions::ApiVersion;
use corelog_protocol::kafka::messages::metadata::MetadataRequestTopic;
use corelog_protocol::kafka::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeAclsRequest, DescribeConfigsRequest,
    DescribeLogDirsRequest, FetchRequest, ListGroupsRequest, ListOffsetsRequest, MetadataRequest,
    MetadataResponse, OffsetFetchRequest,
};

use super::error::{SourceError, check};

/// The first version of Fetch with topic ids, from Kafka 3.1.
const FETCH_BY_ID: i16 = 13;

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

    /// Uses versions that both Kafka 2.8 and Kafka 4 have, except to fetch by id.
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
                self.send(KafkaApi::ApiVersions, 3, &request).await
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
                self.send(KafkaApi::Metadata, 11, &request).await
            }
            Request::FetchByName(it) => self.send(KafkaApi::Fetch, 12, it).await,
            Request::FetchById(it) => self.send(KafkaApi::Fetch, FETCH_BY_ID, it).await,
            Request::ListOffsets(it) => self.send(KafkaApi::ListOffsets, 5, it).await,
            Request::DescribeConfigs(it) => self.send(KafkaApi::DescribeConfigs, 2, it).await,
            Request::DescribeLogDirs => {
                self.send(
                    KafkaApi::DescribeLogDirs,
                    2,
                    &DescribeLogDirsRequest { topics: None },
                )
                .await
            }
            Request::ListGroups => {
                self.send(KafkaApi::ListGroups, 4, &ListGroupsRequest::default())
                    .await
            }
            Request::OffsetFetch(it) => self.send(KafkaApi::OffsetFetch, 7, it).await,
            Request::DescribeAcls(it) => self.send(KafkaApi::DescribeAcls, 2, it).await,
        }
    }

    fn supports(&self, api: KafkaApi, version: i16) -> bool {
        self.versions.iter().any(|it| {
            it.api_key == api.key() && (it.min_version..=it.max_version).contains(&version)
        })
    }

    async fn send<'a>(
        &mut self,
        api: KafkaApi,
        version: i16,
        request: &impl KafkaMessage<'a>,
    ) -> Result<KafkaResponse, SourceError> {
        if !self.supports(api, version) {
            return Err(SourceError::Unsupported {
                address: self.address().to_owned(),
                api,
                version,
            });
        }
        Ok(self.kafka.call(api, version, request).await?)
    }
}
