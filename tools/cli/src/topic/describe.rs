//! `corelog topic describe`: shows a topic's partitions, replicas and settings.

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;

use corelog_client::{Admin, AdminError, ConfigSource, PartitionDescription, TopicDescription};
use corelog_collections::InsertAll;
use serde::Serialize;

use super::{Config, configs_of, source_name};
use crate::args::Format;
use crate::output::TextWriter;
use crate::replicas::cell;
use crate::table::Table;
use crate::tiers::{self, Tiers};
use crate::{existing, output};

#[derive(Serialize)]
struct Described {
    name: String,
    id: String,
    internal: bool,
    /// Only of a read-only mirror.
    #[serde(skip_serializing_if = "Option::is_none")]
    mirror_of_cluster: Option<String>,
    partitions: Vec<Partition>,
    configs: Vec<Config>,
}

#[derive(Serialize)]
struct Partition {
    partition: i32,
    leader: Option<i32>,
    leader_shard: u16,
    leader_epoch: i32,
    replicas: Vec<i32>,
    in_sync_replicas: Vec<i32>,
    log_start_offset: i64,
    high_watermark: i64,
    last_stable_offset: i64,
    log_end_offset: i64,
    size_bytes: u64,
    /// `None` if the broker does not tell.
    pinned: Option<bool>,
    /// Only of a tiered topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    tiers: Option<Tiers>,
}

pub(super) async fn run(
    admin: &Admin,
    names: &[String],
    with_defaults: bool,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let all: Vec<String>;
    let names = if names.is_empty() {
        let topics = admin.list_topics().await?;
        all = topics.into_iter().map(|topic| topic.name).collect();
        &all
    } else {
        names
    };
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let (described, failures) = output::split(admin.describe_topics(&names).await?);
    let mut described: Vec<Described> = described.into_iter().map(Described::from).collect();
    add_pins(admin, &mut described).await;
    add_mirrors(admin, &mut described).await;
    if let Err(error) = add_tiers(admin, &mut described).await {
        output::print_stderr(format_args!(
            "corelog: cannot tell what is in the object store: {error}"
        ));
    }
    output::print(format, &described, |out| {
        for topic in &described {
            topic.write(with_defaults, out)?;
        }
        Ok(())
    })?;
    Ok(existing::report(admin, &failures, format).await)
}

/// Pins need `describe` on the cluster, which a topic's users often lack.
async fn add_pins(admin: &Admin, topics: &mut [Described]) {
    let Ok(status) = admin.balance_status().await else {
        return;
    };
    let mut pins: BTreeMap<_, _> = status
        .pinned
        .into_iter()
        .map(|it| (it.topic, it.partitions))
        .insert_all();
    for topic in topics {
        let pinned = pins.entry(topic.name.clone()).or_default();
        for partition in &mut topic.partitions {
            let found = pinned.binary_search_by_key(&partition.partition, |it| it.get());
            partition.pinned = Some(found.is_ok());
        }
    }
}

/// These need `describe` on the cluster too.
async fn add_mirrors(admin: &Admin, topics: &mut [Described]) {
    let mirrors = admin.mirrors().await.unwrap_or_default().into_iter();
    let read_only = mirrors.filter(|it| it.promoted_epoch.is_none());
    let mut sources: BTreeMap<_, _> = read_only
        .map(|it| (it.name, it.source_cluster_id))
        .insert_all();
    for topic in topics {
        topic.mirror_of_cluster = sources.remove(&topic.name);
    }
}

async fn add_tiers(admin: &Admin, topics: &mut [Described]) -> Result<(), AdminError> {
    let tiered = topics.iter().filter(|it| it.is_tiered());
    let names = Vec::from_iter(tiered.map(|it| it.name.as_str()));
    if names.is_empty() {
        return Ok(());
    }
    let mut found = tiers::describe(admin, &names).await?;
    for topic in topics {
        let tiers = found.remove(&topic.name).unwrap_or_default();
        for (partition, tiers) in topic.partitions.iter_mut().zip(tiers) {
            partition.tiers = Some(tiers);
        }
    }
    Ok(())
}

impl Described {
    fn is_tiered(&self) -> bool {
        let mut configs = self.configs.iter();
        configs.any(|it| it.name == "remote.storage.enable" && it.value == "true")
    }

    fn write(&self, with_defaults: bool, out: &mut TextWriter) -> io::Result<()> {
        writeln!(out, "{}  id {}", self.name, self.id)?;
        if let Some(cluster) = &self.mirror_of_cluster {
            writeln!(
                out,
                "  a read-only mirror of cluster {cluster}; see `corelog mirror status`"
            )?;
        }
        let mut table = Table::new(&[
            "PARTITION",
            "LEADER",
            "SHARD",
            "EPOCH",
            "REPLICAS",
            "IN SYNC",
            "START",
            "END",
            "BYTES",
        ]);
        for partition in &self.partitions {
            // Only a leader knows them.
            let known = |value: String| partition.leader.map_or("-".to_owned(), |_| value);
            table.row([
                partition.partition.to_string(),
                partition
                    .leader
                    .map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
                known(partition.leader_shard.to_string()),
                partition.leader_epoch.to_string(),
                cell(&partition.replicas),
                cell(&partition.in_sync_replicas),
                known(partition.log_start_offset.to_string()),
                known(partition.high_watermark.to_string()),
                known(partition.size_bytes.to_string()),
            ]);
        }
        table.write(out, "  ")?;
        let pinned = self.partitions.iter().filter(|it| it.pinned == Some(true));
        let pinned = Vec::from_iter(pinned.map(|it| it.partition));
        if !pinned.is_empty() {
            writeln!(
                out,
                "  pinned partitions: {}; `corelog topic reassign {} --balance` unpins them",
                cell(&pinned),
                self.name
            )?;
        }
        let partitions = self.partitions.iter();
        tiers::write(
            partitions.filter_map(|it| Some((it.partition, it.tiers?))),
            out,
        )?;
        // A reader is shown this one config.
        if self
            .configs
            .iter()
            .all(|it| it.name == "delete.retention.ms")
        {
            return writeln!(out, "  its settings need `describe-configs` on the topic");
        }
        let default = source_name(ConfigSource::Default);
        let mut configs = Vec::from_iter(&self.configs);
        configs.retain(|config| with_defaults || config.source != default);
        if configs.is_empty() {
            return writeln!(out, "  every setting has its default, --all shows them");
        }
        let mut table = Table::new(&["CONFIG", "VALUE", "SOURCE"]);
        for config in configs {
            table.row([
                config.name.clone(),
                config.value.clone(),
                config.source.to_owned(),
            ]);
        }
        table.write(out, "  ")
    }
}

impl From<TopicDescription> for Described {
    fn from(topic: TopicDescription) -> Self {
        Self {
            name: topic.name,
            id: topic.id.to_string(),
            internal: topic.internal,
            mirror_of_cluster: None,
            partitions: topic.partitions.into_iter().map(Partition::from).collect(),
            configs: configs_of(topic.configs),
        }
    }
}

impl From<PartitionDescription> for Partition {
    fn from(partition: PartitionDescription) -> Self {
        Self {
            partition: partition.index.get(),
            leader: partition.leader.map(|broker| broker.get()),
            leader_shard: partition.leader_shard.get(),
            leader_epoch: partition.leader_epoch.get(),
            replicas: partition.replicas.iter().map(|it| it.get()).collect(),
            in_sync_replicas: partition
                .in_sync_replicas
                .iter()
                .map(|it| it.get())
                .collect(),
            log_start_offset: partition.log_start_offset.get(),
            high_watermark: partition.high_watermark.get(),
            last_stable_offset: partition.last_stable_offset.get(),
            log_end_offset: partition.log_end_offset.get(),
            size_bytes: partition.size_bytes,
            pinned: None,
            tiers: None,
        }
    }
}
