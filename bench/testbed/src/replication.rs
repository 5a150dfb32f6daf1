//! How many brokers and replicas a run measured, as the brokers report it.

use std::fmt;

use anyhow::{Context, Result};
use corelog_client::Admin;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Replication {
    /// All that the cluster's metadata lists, with or without a replica of the topic.
    pub brokers: usize,
    pub factor: usize,
}

impl Replication {
    pub async fn of_topic(admin: &Admin, name: &str) -> Result<Self> {
        let topic = admin.describe_topics(&[name]).await?.pop();
        let topic = topic.context("the topic was not described")??;
        let partition = topic.partitions.first().context("it has no partition")?;
        Ok(Self {
            brokers: admin.describe_cluster().await?.brokers.len(),
            factor: partition.replicas.len(),
        })
    }
}

impl fmt::Display for Replication {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { brokers, factor } = self;
        let plural = if *brokers == 1 { "" } else { "s" };
        write!(out, "{brokers} broker{plural}, replication factor {factor}")
    }
}
