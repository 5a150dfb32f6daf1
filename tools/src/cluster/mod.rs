//! `corelog cluster describe`: the brokers, their cores, and what lies where.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::Subcommand;
use corelog_client::{Admin, ClusterDescription, TopicDescription};
use serde::Serialize;

use crate::admin::{connect, watched};
use crate::args::{Format, Global};
use crate::output;
use crate::table::Table;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the brokers, their cores, and how many partitions and bytes each core leads.
    Describe,
}

#[derive(Serialize)]
struct Overview {
    cluster_id: String,
    controller: Option<i32>,
    brokers: Vec<Broker>,
    topics: usize,
    partitions: usize,
    /// Of the leaders' logs.
    size_bytes: u64,
    partitions_without_leader: usize,
    partitions_not_in_sync: usize,
}

#[derive(Serialize)]
struct Broker {
    id: i32,
    host: String,
    port: u16,
    shards: Vec<Shard>,
}

/// What one core leads.
#[derive(Clone, Default, Serialize)]
struct Shard {
    shard: u16,
    partitions: usize,
    size_bytes: u64,
}

pub(crate) async fn run(command: &ClusterCommand, global: &Global) -> anyhow::Result<ExitCode> {
    let ClusterCommand::Describe = command;
    let admin = connect(global).await?;
    watched(describe(&admin, global.format)).await
}

async fn describe(admin: &Admin, format: Format) -> anyhow::Result<ExitCode> {
    let cluster = admin.describe_cluster().await?;
    let listed = admin.list_topics().await?;
    let names: Vec<&str> = listed.iter().map(|topic| topic.name.as_str()).collect();
    // One that was deleted a moment ago is none of the cluster's any more.
    let described = admin.describe_topics(&names).await?.into_iter().flatten();
    let overview = Overview::new(cluster, described);
    output::print(format, &overview, |out| overview.write(out))?;
    Ok(ExitCode::SUCCESS)
}

impl Overview {
    fn new(cluster: ClusterDescription, topics: impl Iterator<Item = TopicDescription>) -> Self {
        let mut overview = Self {
            cluster_id: cluster.cluster_id,
            controller: cluster.controller.map(|broker| broker.get()),
            brokers: Vec::new(),
            topics: 0,
            partitions: 0,
            size_bytes: 0,
            partitions_without_leader: 0,
            partitions_not_in_sync: 0,
        };
        let mut led: BTreeMap<(i32, u16), Shard> = BTreeMap::new();
        for topic in topics {
            overview.topics += 1;
            for partition in topic.partitions {
                overview.partitions += 1;
                overview.size_bytes += partition.size_bytes;
                let in_sync = partition.in_sync_replicas.len();
                overview.partitions_not_in_sync += usize::from(in_sync < partition.replicas.len());
                let Some(leader) = partition.leader else {
                    overview.partitions_without_leader += 1;
                    continue;
                };
                let place = (leader.get(), partition.leader_shard.get());
                let shard = led.entry(place).or_default();
                shard.partitions += 1;
                shard.size_bytes += partition.size_bytes;
            }
        }
        overview.brokers = cluster
            .brokers
            .into_iter()
            .map(|broker| Broker {
                id: broker.id.get(),
                host: broker.host,
                port: broker.port,
                shards: (0..broker.shards)
                    .map(|number| Shard {
                        shard: number,
                        ..led.remove(&(broker.id.get(), number)).unwrap_or_default()
                    })
                    .collect(),
            })
            .collect();
        overview
    }

    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        write!(out, "cluster {}", self.cluster_id)?;
        if let Some(controller) = self.controller {
            write!(out, ", controller: broker {controller}")?;
        }
        writeln!(out)?;
        writeln!(
            out,
            "{} topics, {} partitions, {} bytes; {} partitions without a leader, {} with replicas that are behind",
            self.topics,
            self.partitions,
            self.size_bytes,
            self.partitions_without_leader,
            self.partitions_not_in_sync
        )?;
        let mut table = Table::new(&["BROKER", "ADDRESS", "SHARD", "PARTITIONS", "BYTES"]);
        for broker in &self.brokers {
            for shard in &broker.shards {
                table.row([
                    broker.id.to_string(),
                    format!("{}:{}", broker.host, broker.port),
                    shard.shard.to_string(),
                    shard.partitions.to_string(),
                    shard.size_bytes.to_string(),
                ]);
            }
        }
        table.write(out, "  ")
    }
}
