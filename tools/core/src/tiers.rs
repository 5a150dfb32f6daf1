//! Which offsets of a tiered partition are in the object store, and which on the leader's disk.

use std::collections::HashMap;
use std::io;

use corelog_client::{Admin, AdminError, ReplicaLog, TieredTopic};
use serde::Serialize;

use crate::output::TextWriter;
use crate::replicas::records_between;
use crate::table::{Table, dash};

/// The remote offsets are `None` until a leader has recorded them, the others without a leader.
#[derive(Clone, Copy, Serialize)]
pub struct Tiers {
    pub remote_start_offset: Option<i64>,
    pub remote_end_offset: Option<i64>,
    pub local_start_offset: Option<i64>,
    /// The offsets below the high watermark that are not in the store.
    pub upload_lag: Option<u64>,
}

impl Tiers {
    pub fn new(topic: &TieredTopic, partition: i32, leader: Option<ReplicaLog>) -> Self {
        let found = topic
            .partitions
            .binary_search_by_key(&partition, |it| it.index.get());
        let remote = found.ok().map(|at| topic.partitions[at]);
        let lag = |log: ReplicaLog| {
            let uploaded = remote.map_or(log.log_start_offset, |it| it.end_offset);
            records_between(uploaded, log.high_watermark)
        };
        Self {
            remote_start_offset: remote.map(|it| it.start_offset.get()),
            remote_end_offset: remote.map(|it| it.end_offset.get()),
            local_start_offset: leader.map(|it| it.log_start_offset.get()),
            upload_lag: leader.map(lag),
        }
    }
}

/// The tiers of those of `topics` that are tiered, by partition.
pub async fn describe(
    admin: &Admin,
    topics: &[&str],
) -> Result<HashMap<String, Vec<Tiers>>, AdminError> {
    let (remote, replicas) = tokio::try_join!(
        admin.describe_remote_logs(topics),
        admin.describe_replica_logs(Some(topics))
    )?;
    let remote: HashMap<_, _> = remote.topics.iter().map(|it| (it.id, it)).collect();
    let tiered = replicas.topics.into_iter().filter_map(|topic| {
        let remote = remote.get(&topic.id)?;
        let partitions = topic.partitions.iter().map(|it| {
            let leader = it.logs.iter().find(|log| Some(log.broker) == it.leader);
            Tiers::new(remote, it.index.get(), leader.copied())
        });
        Some((topic.name, partitions.collect()))
    });
    Ok(tiered.collect())
}

/// Writes nothing if there are no `partitions`.
pub fn write(
    partitions: impl Iterator<Item = (i32, Tiers)>,
    out: &mut TextWriter,
) -> io::Result<()> {
    let mut partitions = partitions.peekable();
    if partitions.peek().is_none() {
        return Ok(());
    }
    let mut table = Table::new(&[
        "PARTITION",
        "REMOTE START",
        "REMOTE END",
        "LOCAL START",
        "UPLOAD LAG",
    ]);
    for (partition, it) in partitions {
        table.row([
            partition.to_string(),
            dash(it.remote_start_offset),
            dash(it.remote_end_offset),
            dash(it.local_start_offset),
            dash(it.upload_lag),
        ]);
    }
    table.write(out, "  ")
}
