//! Reads a Kafka driver file of the OpenMessaging Benchmark. Redpanda's have the same keys.

use std::path::Path;

use anyhow::{Context, Error, Result, ensure};
use corelog_bench_load::client::settings::ClientSettings;
use corelog_client::ClientConfig;
use corelog_protocol::properties;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{add, add_common, is_access, warn_of};
use crate::args::Args;
use crate::plan::text_file;

const CLASSES: [&str; 2] = [".KafkaBenchmarkDriver", ".RedpandaBenchmarkDriver"];
const BOOTSTRAP: &str = "bootstrap.servers";

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    rename_all = "camelCase",
    expecting = "keys such as `replicationFactor: 3`"
)]
struct File {
    #[serde(rename = "name")]
    _name: Option<IgnoredAny>,
    /// Deletes the topics of earlier runs there. Here each run deletes its own.
    #[serde(rename = "reset")]
    _reset: Option<IgnoredAny>,
    driver_class: Option<String>,
    replication_factor: Option<i16>,
    topic_config: Option<String>,
    common_config: Option<String>,
    producer_config: Option<String>,
    consumer_config: Option<String>,
}

pub(super) fn apply(
    path: &Path,
    args: &mut Args,
    settings: &mut ClientSettings,
    warnings: &mut Vec<String>,
) -> Result<()> {
    let file: File = yaml_serde::from_str(&text_file::read(path)?)?;
    if let Some(class) = &file.driver_class {
        ensure!(
            CLASSES.iter().any(|it| class.ends_with(it)),
            "driverClass is {class}, and only the files of KafkaBenchmarkDriver and RedpandaBenchmarkDriver can be run"
        );
    }
    let common = parse(file.common_config).context("commonConfig")?;
    add_common(settings, &common);
    for (key, text, settings) in [
        (
            "producerConfig",
            file.producer_config,
            &mut settings.producer,
        ),
        (
            "consumerConfig",
            file.consumer_config,
            &mut settings.consumer,
        ),
    ] {
        let config = parse(text).context(key)?;
        config
            .iter()
            .for_each(|(name, value)| add(settings, name, value));
        warn_of(
            access_names(&config),
            "they belong in commonConfig",
            warnings,
        );
    }
    let topic = parse(file.topic_config).context("topicConfig")?;
    settings.topic.extend(
        topic
            .iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned())),
    );
    apply_access(&common, args, warnings)?;
    if let (None, Some(factor)) = (args.replication_factor, file.replication_factor) {
        ensure!(
            factor > 0,
            "replicationFactor is {factor}, and must be at least 1"
        );
        ensure!(
            factor == 1 || args.brokers.is_some(),
            "replicationFactor is {factor}, and the embedded broker is alone: give --replication-factor 1, or --brokers"
        );
        args.replication_factor = Some(factor);
    }
    Ok(())
}

/// The file's password goes only to the file's brokers.
fn apply_access(common: &ClientConfig, args: &mut Args, warnings: &mut Vec<String>) -> Result<()> {
    let list = common.get(BOOTSTRAP);
    let has_target = args.brokers.is_some()
        || args.against.is_some()
        || args.cores.is_some()
        || args.secure.is_some();
    if let Some(list) = list.filter(|_| !has_target) {
        args.brokers = Some(format!("kafka://{list}").parse().map_err(Error::msg)?);
    }
    let mut servers = args.external_servers().into_iter();
    let security = access_names(common).filter(|it| *it != BOOTSTRAP);
    match servers.find(|it| it.are_kafka() && Some(it.list()) == list) {
        Some(servers) => {
            let connections = common.of_connections();
            let unknown = security.filter(|it| connections.get(it).is_none());
            warn_of(unknown, "the client has no such setting", warnings);
            args.clients.driver_security = Some((servers, connections));
        }
        None => warn_of(
            security,
            "they are for the driver file's bootstrap.servers",
            warnings,
        ),
    }
    Ok(())
}

fn access_names(config: &ClientConfig) -> impl Iterator<Item = &str> {
    config
        .iter()
        .map(|(name, _)| name)
        .filter(|it| is_access(it))
}

fn parse(text: Option<String>) -> Result<ClientConfig> {
    let properties = properties::parse(&text.unwrap_or_default())?.into_iter();
    Ok(properties.fold(ClientConfig::new(), |config, it| {
        config.set(it.key, it.value)
    }))
}
