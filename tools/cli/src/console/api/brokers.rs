//! Brokers, their replicas and their shards.

use std::collections::BTreeSet;

use axum::extract::{Query, State};
use corelog_client::{BrokerId, ShardId};
use corelog_collections::{DynSort, InsertAll};
use serde::Deserialize;
use serde_json::{Value, json};

use super::paging::Paging;
use super::{Latest, Reply, Shared, exact, sampled};
use crate::cluster::describe::{Broker, Quorum};
use crate::console::history::{Figure, History, Subject};
use crate::console::sample::shards::Shards;
use crate::replicas::{Partition, ids, is_internal, partitions};

#[derive(Deserialize)]
pub(super) struct BrokersQuery {
    /// Pages the reassignments, as `after` does the under-replicated partitions.
    #[serde(default)]
    moves_after: usize,
}

pub(super) async fn brokers(
    State(console): Shared,
    Query(query): Query<BrokersQuery>,
    Query(paging): Query<Paging>,
) -> Reply {
    let latest = console.sampler.latest();
    let cluster = latest.sample.cluster.as_ref()?;
    let brokers = cluster
        .brokers
        .iter()
        .map(|it| broker_row(it, &cluster.quorum, &latest));
    let mut behind: Vec<_> = partitions(&latest.sample.replicas)
        .filter(|it| it.state.leader.is_none() || it.behind().next().is_some())
        .collect();
    behind.dyn_sort_by_key(|it| (it.state.leader.is_some(), is_internal(it.topic)));
    let reassignments = Vec::from_iter(latest.sample.reassignments.values());
    let body = json!({
        "controller": cluster.controller,
        "feature_level": cluster.feature_level,
        "quorum": cluster.quorum,
        "balance": cluster.balance,
        "brokers": Value::from_iter(brokers),
        "under_replicated": paging.page(&behind, partition_row),
        "reassignments": paging.after(query.moves_after).page(&reassignments, |it| json!(it)),
    });
    sampled(&latest, body)
}

/// Extends a broker of `corelog cluster describe --format json`.
fn broker_row(broker: &Broker, quorum: &Quorum, latest: &Latest) -> Value {
    let subject = Subject::Broker(BrokerId::new(broker.id));
    let mut voters = quorum.members.iter().filter(|it| it.voter);
    let mut row = json!(broker);
    row["voter"] = json!(voters.any(|it| it.id == broker.id));
    row["shards"] = json!(broker.shards.len());
    row["lag_records"] = json!(exact(broker.copies.lag_records));
    row["lag_spark"] = json!(latest.history.spark(&subject, Figure::LagRecords));
    row["rate"] = json!(latest.sample.rate_of(broker));
    row["spark"] = json!(latest.history.spark(&subject, Figure::Rate));
    row
}

fn partition_row(partition: &Partition<'_>) -> Value {
    let behind = partition.behind().map(|broker| {
        let lag = partition.log_of(broker).and(partition.lag_of(broker));
        json!({ "broker": broker.get(), "lag": exact(lag) })
    });
    json!({
        "topic": partition.topic,
        "partition": partition.state.index.get(),
        "leader": partition.state.leader.map(BrokerId::get),
        "replicas": ids(&partition.state.replicas),
        "in_sync": ids(&partition.state.in_sync),
        "behind": Value::from_iter(behind),
    })
}

pub(super) async fn shards(State(console): Shared) -> Reply {
    let latest = console.sampler.latest();
    let shards = latest.sample.shards.as_ref()?;
    let registered = latest.sample.replicas.brokers.iter().map(|it| it.id);
    let brokers: BTreeSet<_> = registered.chain(shards.keys().map(|it| it.0)).insert_all();
    let brokers = brokers
        .into_iter()
        .map(|it| shards_of(it, shards, &latest.history));
    sampled(&latest, json!({ "brokers": Value::from_iter(brokers) }))
}

fn shards_of(broker: BrokerId, shards: &Shards, history: &History) -> Value {
    let own = shards.range((broker, ShardId::new(0))..=(broker, ShardId::new(u16::MAX)));
    let (mut rows, mut error) = (Vec::new(), None);
    for (&(_, id), shard) in own {
        match shard {
            Ok(shard) => {
                let mut row = json!(shard);
                row["shard"] = json!(id.get());
                row["spark"] = json!(history.spark(&Subject::Shard(broker, id), Figure::Busy));
                rows.push(row);
            }
            Err(failure) => error = Some(failure.message.as_str()),
        }
    }
    let error = error.or(rows.is_empty().then_some("the broker is fenced"));
    json!({ "id": broker.get(), "error": error, "shards": rows })
}
