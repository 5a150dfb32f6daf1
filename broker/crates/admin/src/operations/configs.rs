//! Describes and alters configs.

use corelog_config::{
    Allowed, BrokerConfig, ConfigDescription, GroupConfig, Settings, ShareGroupConfig, TopicConfig,
};
use corelog_listener::Access;
use corelog_metadata::cluster::ControllerError;
use corelog_metadata::command::{AlterSettings, AlterTopic, Command, Outcome};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::ErrorCode;
use corelog_security::Operation;
use corelog_types::ApiError;

use super::audit::send_audited;
use super::{ItemResults, send_permitted, wrong_outcome};

const DOCUMENTATION: &[&str] = &["As Kafka calls it; follows from Corelog's own settings."];
const ALWAYS: &[&str] = &["Always so here."];

/// The resource whose ACLs cover a config.
#[derive(Clone, Copy)]
pub(crate) enum Scope<'a> {
    Topic(&'a str),
    Group(&'a str),
    Cluster,
}

/// Proves that the client may alter the configs of one [`Scope`].
pub(crate) struct AlterPermit(());

impl Scope<'_> {
    pub(crate) fn check_describe(self, access: &Access) -> Result<(), ApiError> {
        self.check(access, Operation::DescribeConfigs)
    }

    pub(crate) fn check_alter(self, access: &Access) -> Result<AlterPermit, ApiError> {
        self.check(access, Operation::AlterConfigs).map(AlterPermit)
    }

    fn check(self, access: &Access, operation: Operation) -> Result<(), ApiError> {
        match self {
            Self::Topic(name) => access.check_topic(operation, name),
            Self::Group(name) => access.check_group(operation, name),
            Self::Cluster => access.check_cluster(operation),
        }
    }
}

/// Returns the topics' names. A denied topic is passed as its error, and keeps it.
pub(crate) async fn alter_topics(
    access: &Access,
    topics: ItemResults<(AlterPermit, AlterTopic)>,
    validate_only: bool,
) -> Result<ItemResults<String>, ControllerError> {
    let topics = topics.into_iter().map(|it| it.map(|(_, topic)| topic));
    let command = |topics| Command::AlterTopicConfigs {
        topics,
        validate_only,
    };
    let results = |outcome| match outcome {
        Outcome::AlterTopicConfigs(results) => results,
        other => wrong_outcome(&other),
    };
    send_permitted(access, topics, command, results).await
}

/// Alters the configs of brokers, groups and client metrics.
pub(crate) async fn alter_settings(
    access: &Access,
    owners: Vec<(AlterPermit, AlterSettings)>,
    validate_only: bool,
) -> Result<ItemResults<()>, ControllerError> {
    let command = Command::AlterSettings {
        owners: owners.into_iter().map(|(_, owner)| owner).collect(),
        validate_only,
    };
    match send_audited(access, command).await? {
        Outcome::AlterSettings(results) => Ok(results),
        other => wrong_outcome(&other),
    }
}

pub(crate) fn find_topic<'a>(
    image: &'a MetadataImage,
    name: &str,
) -> Result<&'a TopicImage, ApiError> {
    image.topic(name).map(|topic| &**topic).ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("there is no topic `{name}`"),
        )
    })
}

/// The configs of a group that sets `own`. As in Kafka, every group has those of all kinds.
pub(crate) fn group_configs(config: &BrokerConfig, own: &Settings) -> Vec<ConfigDescription> {
    let mut described = GroupConfig::of_broker(config).describe(own);
    described.extend(ShareGroupConfig::of_group(config, own).describe(own));
    described
}

/// This broker's static config, with the cluster's defaults in place of its own.
pub(crate) fn static_config(config: &BrokerConfig, image: &MetadataImage) -> BrokerConfig {
    let mut config = config.clone();
    config.auto_balance_enable = image.balances_unless_changed(&config);
    if let Some(defaults) = image.cluster_defaults() {
        config.set_topic_defaults(TopicConfig::default().with_changed(defaults));
    }
    config
}

/// Derives Kafka's configs from the broker's own `settings`.
pub(crate) fn kafka_configs(
    config: &BrokerConfig,
    settings: &[ConfigDescription],
) -> Vec<ConfigDescription> {
    let data_dir = config.data_dir.display().to_string();
    let find = |ours: &str| settings.iter().find(|it| it.name == ours);
    // A derived config reports the source of the setting that it is derived from.
    let view = |name, ours: &str, value: String, allowed| {
        let mut shown = ConfigDescription::new(name, value, allowed, DOCUMENTATION);
        shown.source = find(ours).map_or(shown.source, |ours| ours.source);
        shown
    };
    let text = |name, ours, value| view(name, ours, value, Allowed::OptionalText("a text"));
    let number = |name, ours, value| view(name, ours, value, Allowed::integer(-1, i32::MAX as i64));
    let hours = |ours| hours(find(ours));
    let always = |name, value: &str| {
        let allowed = match value {
            "true" | "false" => Allowed::Boolean,
            _ if value.parse::<i32>().is_ok() => Allowed::integer(1, 1),
            _ => Allowed::OptionalText("a text"),
        };
        ConfigDescription::new(name, value.to_owned(), allowed, ALWAYS)
    };
    vec![
        text("log.dir", "data.dir", data_dir.clone()),
        text("log.dirs", "data.dir", data_dir),
        number(
            "log.retention.hours",
            "log.retention.ms",
            hours("log.retention.ms"),
        ),
        number("log.roll.hours", "log.roll.ms", hours("log.roll.ms")),
        number("node.id", "broker.id", config.broker_id.to_string()),
        always("group.consumer.migration.policy", "bidirectional"),
        always(
            "group.coordinator.rebalance.protocols",
            "classic,consumer,share",
        ),
        view(
            "remote.log.storage.system.enable",
            "remote.log.storage.url",
            (config.remote_log_storage_url.is_some() || !config.lists_other_nodes()).to_string(),
            Allowed::Boolean,
        ),
    ]
}

/// A setting in milliseconds as whole hours; -1 for no limit.
fn hours(setting: Option<&ConfigDescription>) -> String {
    let millis = setting.and_then(|it| it.value.parse::<i64>().ok());
    let hours = millis
        .filter(|millis| *millis >= 0)
        .map_or(-1, |millis| millis / 3_600_000);
    hours.to_string()
}
