//! Topics, their partitions, settings and readers.

use std::cmp::Reverse;

use axum::extract::{Path, Query, State};
use corelog_client::{
    Admin, BrokerId, ConfigResource, PartitionIndex, PartitionInfo, ShardId, TopicPartition,
};
use corelog_collections::DynSort;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::paging::{MAX_LIMIT, Paging, name_filter};
use super::{ApiError, DETAIL_TIMEOUT, Latest, Reply, Shared, exact, reply, sampled};
use crate::config::Setting;
use crate::console::history::{Figure, Subject};
use crate::console::sample::topics::Topic;
use crate::replicas::ids;

const GROUPS_PER_ROW: usize = 3;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ListQuery {
    find: String,
    sort: Order,
    internal: bool,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Order {
    #[default]
    Rate,
    Name,
    Size,
    Partitions,
}

pub(super) async fn list(
    State(console): Shared,
    Query(query): Query<ListQuery>,
    Query(paging): Query<Paging>,
) -> Reply {
    let latest = console.sampler.latest();
    let topics = latest.sample.topics.iter();
    let mut topics = Vec::from_iter(topics.filter(|(_, it)| query.internal || !it.internal));
    let (total, matches) = (topics.len(), name_filter(&query.find));
    topics.retain(|(name, _)| matches(name));
    let rate = |topic: &Topic| topic.rate.unwrap_or(0.0);
    match query.sort {
        Order::Name => {}
        Order::Rate => topics.dyn_sort_by(|one, other| rate(other.1).total_cmp(&rate(one.1))),
        Order::Size => topics.dyn_sort_by_key(|(_, it)| Reverse(it.size_bytes)),
        Order::Partitions => topics.dyn_sort_by_key(|(_, it)| Reverse(it.partitions.len())),
    }
    let page = paging.filtered_page(total, &topics, |(name, topic)| {
        row(name, topic, GROUPS_PER_ROW, &latest)
    });
    sampled(&latest, page)
}

fn row(name: &str, topic: &Topic, max_groups: usize, latest: &Latest) -> Value {
    let groups = &latest.sample.groups;
    let readers = groups.by_topic.get(name).map_or(&[][..], Vec::as_slice);
    let lags = readers
        .iter()
        .take(max_groups)
        .map(|it| json!({ "group": it.group, "lag": exact(it.lag) }));
    json!({
        "name": name,
        "internal": topic.internal,
        "mirror": latest.sample.is_mirror(name),
        "partitions": topic.partitions.len(),
        "replication_factor": topic.replication_factor,
        "under_replicated": topic.under_replicated,
        "offline": topic.offline,
        "size_bytes": topic.size_bytes,
        "rate": topic.rate,
        "spark": latest.history.spark(&Subject::Topic(name.into()), Figure::Rate),
        "group_count": groups.error.is_none().then_some(readers.len()),
        "groups": Value::from_iter(lags),
    })
}

pub(super) async fn describe(
    State(console): Shared,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
) -> Reply {
    let leaders = leaders(&console.admin, &name).await.unwrap_or_default();
    let latest = console.sampler.latest();
    let sample = &latest.sample;
    let replicas = sample.replicas.topics.iter().find(|it| it.name == name);
    let found = sample.topics.get(name.as_str()).zip(replicas);
    let (topic, replicas) = found.ok_or_else(|| ApiError::not_listed("topic", &name))?;
    let partitions = Vec::from_iter(
        topic
            .partitions
            .iter()
            .zip(&replicas.partitions)
            .enumerate(),
    );
    let partitions = paging.page(&partitions, |&(index, (partition, state))| {
        let leader = leaders.get(index).filter(|it| it.leader == state.leader);
        json!({
            "partition": index,
            "leader": state.leader.map(BrokerId::get),
            "shard": leader.and_then(|it| it.leader_shard).map(ShardId::get),
            "replicas": ids(&state.replicas),
            "in_sync": ids(&state.in_sync),
            "start": exact(partition.log.map(|it| it.log_start_offset)),
            "end": exact(partition.log.map(|it| it.high_watermark)),
            "size_bytes": partition.log.map(|it| it.size_bytes),
            "rate": partition.rate,
            "tiers": partition.tiers.map(|it| json!({
                "remote_start": exact(it.remote_start_offset),
                "remote_end": exact(it.remote_end_offset),
                "local_start": exact(it.local_start_offset),
                "upload_lag": exact(it.upload_lag),
            })),
        })
    });
    let topic = row(&name, topic, MAX_LIMIT, &latest);
    sampled(&latest, json!({ "topic": topic, "partitions": partitions }))
}

/// Samples lack the leaders' shards.
async fn leaders(admin: &Admin, topic: &str) -> Option<Vec<PartitionInfo>> {
    let listed = timeout(DETAIL_TIMEOUT, admin.list_partitions(&[topic])).await;
    listed.ok()?.ok()?.pop()?.ok()
}

pub(super) async fn settings(State(console): Shared, Path(name): Path<String>) -> Reply {
    let resources = [ConfigResource::topic(name.as_str())];
    let mut described = console.admin.describe_configs(&resources).await?;
    let settings = described.remove(0)?.into_iter().map(Setting::from);
    reply(json!({ "settings": Vec::from_iter(settings) }))
}

#[derive(Deserialize)]
pub(super) struct ReadersQuery {
    partition: i32,
}

/// The committed offsets of one partition.
pub(super) async fn readers(
    State(console): Shared,
    Path(name): Path<String>,
    Query(query): Query<ReadersQuery>,
    Query(paging): Query<Paging>,
) -> Reply {
    let latest = console.sampler.latest();
    let partition = TopicPartition::new(name, PartitionIndex::new(query.partition));
    let groups = latest.sample.groups.by_name.iter();
    let readers = groups.filter_map(|(name, it)| Some((name, it.position(&partition)?.committed?)));
    let page = paging.page(
        &Vec::from_iter(readers),
        |(group, offset)| json!({ "group": group, "committed": offset.to_string() }),
    );
    sampled(&latest, page)
}
