//! Describes and alters the configs of topics, brokers and groups.

use corelog_protocol::native::{
    AlterBrokerConfigsRequest, AlterTopic, AlterTopicConfigsRequest, ApiKey,
    ConfigResourceDescription, DescribeConfigsRequest, ShareGroupsAction,
};
use corelog_protocol::{BrokerId, ErrorCode};

use super::calls::OneBroker;
use super::cluster;
use super::share_groups::{checked, request_for};
use super::{
    Admin, ConfigChange, ConfigDescription, ConfigResource, ConfigResourceKind, RetrySafety,
    check_error, missing,
};
use crate::error::{AdminError, message_or_default};

impl Admin {
    /// Alters the configs of one topic atomically.
    ///
    /// # Errors
    /// A change is rejected, or `default.api.timeout.ms` expires.
    pub async fn alter_topic_configs(
        &self,
        topic: &str,
        changes: &[ConfigChange],
    ) -> Result<(), AdminError> {
        let request = AlterTopicConfigsRequest {
            validate_only: false,
            topics: vec![AlterTopic {
                name: topic.to_owned(),
                changes: changes.to_vec(),
            }],
        };
        let response = self
            .call("altering a topic", &request, RetrySafety::Idempotent)
            .await?;
        let reply = response
            .topics
            .into_iter()
            .find(|altered| altered.name == topic)
            .ok_or_else(|| missing("altering a topic", topic))?;
        check_error(reply.error, &reply.error_message, topic)
    }

    /// Alters dynamic broker configs, such as replication throttles, atomically. If `broker` is
    /// `None`, alters the cluster-wide defaults, which per-broker values override.
    ///
    /// # Errors
    /// A change is rejected, or `default.api.timeout.ms` expires.
    pub async fn alter_broker_configs(
        &self,
        broker: Option<BrokerId>,
        changes: &[ConfigChange],
    ) -> Result<(), AdminError> {
        let request = AlterBrokerConfigsRequest {
            broker,
            changes: changes.to_vec(),
        };
        let response = self.call(
            "altering settings of brokers",
            &request,
            RetrySafety::Idempotent,
        );
        let response = response.await?;
        let (code, message) = (response.error, response.error_message);
        match broker {
            Some(id) => cluster::check_error(id, code, message),
            None => cluster::check_cluster_error(ApiKey::AlterBrokerConfigs, code, message),
        }
    }

    /// Alters the configs of one group atomically. The group may be of any kind, and need not exist.
    ///
    /// # Errors
    /// A change is rejected, or `default.api.timeout.ms` expires.
    pub async fn alter_group_configs(
        &self,
        group: &str,
        changes: &[ConfigChange],
    ) -> Result<(), AdminError> {
        let mut request = request_for(group, ShareGroupsAction::AlterConfigs);
        request.changes = changes.to_vec();
        let response = self.call("altering a group", &request, RetrySafety::Idempotent);
        checked(response.await?, group).map(drop)
    }

    /// Describes the configs of one group, which need not exist. Those that are set for the group
    /// itself have the source [`Topic`](super::ConfigSource::Topic).
    ///
    /// # Errors
    /// The request is rejected, or `default.api.timeout.ms` expires.
    pub async fn describe_group_configs(
        &self,
        group: &str,
    ) -> Result<Vec<ConfigDescription>, AdminError> {
        let request = request_for(group, ShareGroupsAction::DescribeConfigs);
        let response = self.call("describing settings", &request, RetrySafety::AlwaysSafe);
        Ok(checked(response.await?, group)?.configs)
    }

    /// Describes topic and broker configs: value, source, default, type and documentation. Results
    /// are in request order.
    ///
    /// A broker's configs include the topic defaults and its dynamic overrides.
    /// [`ConfigResource::cluster_defaults`] has only those that are set for all brokers.
    ///
    /// # Errors
    /// The whole request is rejected, or `default.api.timeout.ms` expires. Per resource: the
    /// resource or a requested config does not exist.
    pub async fn describe_configs(
        &self,
        resources: &[ConfigResource],
    ) -> Result<Vec<Result<Vec<ConfigDescription>, AdminError>>, AdminError> {
        const ACTION: &str = "describing settings";
        let mut described = Vec::with_capacity(resources.len());
        let is_broker = |resource: &ConfigResource| resource.kind == ConfigResourceKind::Broker;
        let live = match resources.iter().any(is_broker) {
            true => self.describe_cluster().await?.brokers,
            false => Vec::new(),
        };
        // Only a broker itself knows its configs. If it is not live, any broker can return the
        // error.
        let owner = |resource: &ConfigResource| -> Option<BrokerId> {
            let mut ids = live.iter().map(|broker| broker.id);
            let named = ids.find(|id| is_broker(resource) && id.to_string() == resource.name);
            named.filter(|_| live.len() > 1)
        };
        let runs = resources.chunk_by(|one, next| owner(one) == owner(next));
        let runs: Vec<&[ConfigResource]> = runs
            .flat_map(|run| run.chunks(DescribeConfigsRequest::MAX_RESOURCES))
            .collect();
        for some in runs {
            let request = DescribeConfigsRequest {
                resources: some.to_vec(),
            };
            let response = match owner(&some[0]).map(OneBroker) {
                Some(owner) => {
                    self.call_at(&owner, ACTION, &request, RetrySafety::AlwaysSafe)
                        .await?
                }
                None => self.call(ACTION, &request, RetrySafety::AlwaysSafe).await?,
            };
            // Match by position: a resource may be requested twice, with different keys.
            let mut responses = response.resources.into_iter();
            for resource in some {
                let reply = responses
                    .next()
                    .filter(|reply| reply.kind == resource.kind && reply.name == resource.name);
                let reply = reply.ok_or_else(|| missing_resource(ACTION, resource))?;
                described.push(settings(reply));
            }
        }
        Ok(described)
    }
}

fn settings(response: ConfigResourceDescription) -> Result<Vec<ConfigDescription>, AdminError> {
    match response.kind {
        _ if response.error == ErrorCode::None => Ok(response.configs),
        ConfigResourceKind::Topic => {
            check_error(response.error, &response.error_message, &response.name)
                .map(|()| response.configs)
        }
        ConfigResourceKind::Broker => Err(AdminError::Broker {
            broker: response.name,
            code: response.error,
            message: message_or_default(response.error, response.error_message.as_ref()),
        }),
    }
}

fn missing_resource(action: &'static str, resource: &ConfigResource) -> AdminError {
    match resource.kind {
        ConfigResourceKind::Topic => missing(action, &resource.name),
        ConfigResourceKind::Broker => AdminError::IncompleteAnswer {
            action,
            what: format!("broker {}", resource.name),
        },
    }
}
