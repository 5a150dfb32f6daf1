//! The settings of the source's groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use corelog_client::ErrorCode;
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::describe_configs::DescribeConfigsResource;
use corelog_protocol::kafka::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, ListConfigResourcesRequest,
    ListConfigResourcesResponse,
};

use super::error::check;
use super::groups::SourceGroup;
use super::{Request, Source, SourceError};

/// `ConfigResource.Type` of a group, and the `ConfigSource` of its own settings.
const GROUP: i8 = 32;
const GROUP_CONFIG: i8 = 8;
const GROUPS_PER_REQUEST: usize = 200;
/// Kafka logs each denial.
const DENIED_PAUSE: Duration = Duration::from_secs(300);
const DENIED: SourceError = SourceError::Refused {
    api: KafkaApi::DescribeConfigs,
    code: ErrorCode::GroupAuthorizationFailed,
};

/// The settings that a group has by itself.
pub type GroupSettings = BTreeMap<String, String>;

impl Source {
    /// Describes `groups`, and those that have settings but do not exist, if the user may list them.
    pub async fn group_settings(
        &self,
        groups: &[SourceGroup],
    ) -> Result<Vec<(String, Result<GroupSettings, SourceError>)>, SourceError> {
        let mut described = Vec::new();
        if !self.has_group_settings.get() {
            return Ok(described);
        }
        let mut names = BTreeSet::from_iter(groups.iter().map(|it| it.id.as_str()));
        let request = ListConfigResourcesRequest {
            resource_types: vec![GROUP],
        };
        let listed = self.call_any(&Request::ListConfigResources(request)).await;
        if let Ok(listed) = &listed {
            let listed: ListConfigResourcesResponse<'_> = listed.decode()?;
            names.extend(listed.config_resources.iter().map(|it| it.resource_name));
        }
        names.remove("");
        let now = Instant::now();
        self.denied_groups
            .borrow_mut()
            .retain(|_, until| *until > now);
        names.retain(|name| {
            let is_denied = self.denied_groups.borrow().contains_key(*name);
            described.extend(is_denied.then(|| ((*name).to_owned(), Err(DENIED))));
            !is_denied
        });
        for some in Vec::from_iter(names).chunks(GROUPS_PER_REQUEST) {
            let resources = some.iter().map(|name| DescribeConfigsResource {
                resource_type: GROUP,
                resource_name: name,
                configuration_keys: None,
            });
            let request = Request::DescribeConfigs(DescribeConfigsRequest {
                resources: resources.collect(),
                ..Default::default()
            });
            let response = self.call_any(&request).await?;
            for group in response.decode::<DescribeConfigsResponse<'_>>()?.results {
                let own = group
                    .configs
                    .iter()
                    .filter(|it| it.config_source == GROUP_CONFIG);
                let own = own.filter_map(|it| Some((it.name.to_owned(), it.value?.to_owned())));
                if group.error_code == ErrorCode::GroupAuthorizationFailed.code() {
                    self.denied_groups
                        .borrow_mut()
                        .insert(group.resource_name.to_owned(), now + DENIED_PAUSE);
                }
                let checked = check(KafkaApi::DescribeConfigs, group.error_code);
                described.push((
                    group.resource_name.to_owned(),
                    checked.map(|()| own.collect()),
                ));
            }
        }
        Ok(described)
    }
}
