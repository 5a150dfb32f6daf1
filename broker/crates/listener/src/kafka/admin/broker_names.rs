//! Broker configs that Kafka's tools expect. Each is derived from a Corelog setting or is constant.

use corelog_config::{Allowed, ConfigDescription, ValueSource};
use corelog_metadata::{MetadataImage, TRANSACTIONS_TOPIC};

use crate::kafka::context::RequestContext;

const DOCUMENTATION: &[&str] = &["As Kafka calls it; follows from Corelog's own settings."];
const ALWAYS: &[&str] = &["Always so here."];

/// Derives Kafka's configs from the broker's own `settings`.
pub(super) fn describe(
    context: &RequestContext,
    settings: &[ConfigDescription],
) -> Vec<ConfigDescription> {
    let config = &context.server().config;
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
        always("authorizer.class.name", ""),
        always("group.consumer.migration.policy", "bidirectional"),
        always("group.coordinator.rebalance.protocols", "classic,consumer"),
        always("remote.log.storage.system.enable", "false"),
        always("sasl.enabled.mechanisms", ""),
        always("security.inter.broker.protocol", "PLAINTEXT"),
    ]
}

/// Caps default replication factors at what this cluster can provide, because applications create
/// topics with the values that they read here.
pub(super) fn fit_factors(image: &MetadataImage, settings: &mut [ConfigDescription]) {
    let most = if image.supports_replication() {
        image.brokers.len().max(1)
    } else {
        1
    };
    for setting in settings {
        if setting.name.ends_with(".replication.factor")
            && setting.source == ValueSource::Default
            && setting
                .value
                .parse()
                .is_ok_and(|factor: usize| factor > most)
        {
            setting.value = most.to_string();
            setting.default_value.clone_from(&setting.value);
        }
    }
}

/// Shows an unset `transaction.state.log.min.isr` as the value in force.
pub(super) fn resolve_min_isr(image: &MetadataImage, settings: &mut [ConfigDescription]) {
    for setting in settings {
        if setting.name == "transaction.state.log.min.isr" && setting.source == ValueSource::Default
        {
            // The topic does not exist before the first transaction.
            let topic = image.topic(TRANSACTIONS_TOPIC);
            setting.value = topic
                .map_or(1, |it| it.config.min_insync_replicas)
                .to_string();
            setting.default_value.clone_from(&setting.value);
        }
    }
}

/// A setting in milliseconds as whole hours; -1 for no limit.
fn hours(setting: Option<&ConfigDescription>) -> String {
    let millis = setting.and_then(|it| it.value.parse::<i64>().ok());
    let hours = millis
        .filter(|millis| *millis >= 0)
        .map_or(-1, |millis| millis / 3_600_000);
    hours.to_string()
}
