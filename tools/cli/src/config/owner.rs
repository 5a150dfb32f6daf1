//! The owner of settings: a topic, a group, a broker or the cluster.

use std::fmt;

use anyhow::{anyhow, bail};
use corelog_client::{Admin, AdminError, BrokerId, ConfigDescription, ConfigResource, ErrorCode};
use corelog_config::BrokerConfig;
use corelog_protocol::nearest_name;

use crate::args::ConfigOwner;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner<'a> {
    Topic(&'a str),
    Group(&'a str),
    Broker(BrokerId),
    Cluster,
}

impl Owner<'_> {
    /// All settings of a topic, a group or a broker; of the cluster, those that are set.
    pub(super) async fn settings(self, admin: &Admin) -> anyhow::Result<Vec<ConfigDescription>> {
        let resource = match self {
            Self::Topic(topic) => ConfigResource::topic(topic),
            Self::Group(group) => return Ok(admin.describe_group_configs(group).await?),
            Self::Broker(id) => ConfigResource::broker(id),
            Self::Cluster => ConfigResource::cluster_defaults(),
        };
        match admin.describe_configs(&[resource]).await?.remove(0) {
            Err(AdminError::Broker {
                code: ErrorCode::InvalidRequest,
                ..
            }) if self == Self::Cluster => {
                bail!("the broker is too old to list the cluster's settings: use `--broker ID`")
            }
            described => Ok(described?),
        }
    }

    /// A setting under Kafka's name, such as `node.id`, which a broker describes only on request.
    pub(super) async fn unlisted(
        self,
        admin: &Admin,
        name: &str,
    ) -> anyhow::Result<Option<ConfigDescription>> {
        let Self::Broker(id) = self else {
            return Ok(None);
        };
        let resource = ConfigResource {
            keys: Some(vec![name.to_owned()]),
            ..ConfigResource::broker(id)
        };
        match admin.describe_configs(&[resource]).await?.remove(0) {
            Err(AdminError::Broker {
                code: ErrorCode::InvalidConfig,
                ..
            }) => Ok(None),
            described => Ok(described?.pop()),
        }
    }

    /// Looks up `name` in this owner's `settings`.
    pub(super) fn find<'s>(
        self,
        settings: &'s [ConfigDescription],
        name: &str,
    ) -> anyhow::Result<&'s ConfigDescription> {
        if let Some(setting) = settings.iter().find(|it| it.name == name) {
            return Ok(setting);
        }
        let kind = match self {
            Self::Topic(_) => "topic",
            Self::Group(_) => "group",
            Self::Broker(_) => "broker",
            Self::Cluster => {
                bail!("`{name}` is not set for the cluster: `--broker ID` shows a broker's value")
            }
        };
        let names = || settings.iter().map(|it| it.name.as_str());
        let synonym = BrokerConfig::key_of_synonym(name).filter(|key| names().any(|it| it == *key));
        let hint = match synonym.or_else(|| nearest_name(name, names())) {
            Some(nearest) => format!("did you mean `{nearest}`?"),
            None => "`corelog config describe` lists them with --all".to_owned(),
        };
        Err(anyhow!("`{name}` is not a {kind} setting; {hint}"))
    }
}

impl<'a> From<&'a ConfigOwner> for Owner<'a> {
    fn from(flags: &'a ConfigOwner) -> Self {
        match (&flags.topic, &flags.group, flags.broker, flags.cluster) {
            (Some(topic), ..) => Self::Topic(topic),
            (_, Some(group), ..) => Self::Group(group),
            (.., Some(id), _) => Self::Broker(BrokerId::new(id)),
            (.., true) => Self::Cluster,
            _ => unreachable!("the command line names one of them"),
        }
    }
}

impl fmt::Display for Owner<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => f.write_str(topic),
            Self::Group(group) => write!(f, "group {group}"),
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::Cluster => f.write_str("cluster defaults"),
        }
    }
}
