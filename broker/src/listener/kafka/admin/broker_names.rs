//! What Kafka's tools look for in a broker's settings, under the names that they know: mostly another view of a
//! setting of ours, and what is always so.

use crate::config::{Allowed, ConfigDescription};
use crate::listener::kafka::call::Call;

const OF: &[&str] = &["As Kafka calls it; follows from Corelog's own settings."];
const ALWAYS: &[&str] = &["Always so here."];

/// `settings` are the broker's under our names.
pub(super) fn describe(call: &Call, settings: &[ConfigDescription]) -> Vec<ConfigDescription> {
    let server = call.server();
    let (config, image) = (&*server.config, server.router.image());
    let node = call.nodes(&image).of_broker(config.broker_id).next();
    let told = node.map(|node| format!("PLAINTEXT://{}:{}", node.host, node.port));
    let listens = config.kafka_listen.as_ref();
    let listens = listens.map(|listens| format!("PLAINTEXT://{listens}"));
    let data_dir = config.data_dir.display().to_string();
    let find = |ours: &str| settings.iter().find(|it| it.name == ours);
    // It was given where the setting of ours was that it shows.
    let view = |name, ours: &str, value: String, allowed| {
        let mut shown = ConfigDescription::new(name, value, allowed, OF);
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
        text(
            "advertised.listeners",
            "kafka.listen",
            told.unwrap_or_default(),
        ),
        text("listeners", "kafka.listen", listens.unwrap_or_default()),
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
        always("delete.topic.enable", "true"),
        always("group.consumer.migration.policy", "bidirectional"),
        always("group.coordinator.rebalance.protocols", "classic,consumer"),
        always("inter.broker.listener.name", ""),
        always("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT"),
        always("remote.log.storage.system.enable", "false"),
        always("sasl.enabled.mechanisms", ""),
        always("security.inter.broker.protocol", "PLAINTEXT"),
        always("transaction.state.log.min.isr", "1"),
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
