//! The console's API for the cluster's problems, its totals, and the charts of all screens.

use axum::extract::{Query, State};
use corelog_client::{BrokerId, ShardId};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{ApiError, Reply, Shared, reply, sampled};
use crate::cluster::describe::State::Live;
use crate::console::findings;
use crate::console::history::{Figure, Span, Subject};
use crate::console::sample::disk_of;

pub(super) async fn overview(State(console): Shared) -> Reply {
    let latest = console.sampler.latest();
    let (sample, history) = (&latest.sample, &latest.history);
    let unavailable = sample.unavailable();
    let unavailable =
        unavailable.map(|(part, error)| json!({ "part": part, "error": error.message }));
    let cluster = sample.cluster.as_ref().ok();
    let live = sample.brokers().filter(|it| it.state == Live).count();
    let disks = sample.brokers().filter_map(disk_of);
    let topics = || sample.topics.values();
    let body = json!({
        "cluster_id": console.cluster_id,
        "started_at": console.started_at,
        "findings": findings::of(sample, history, &console.commands),
        "unavailable": Value::from_iter(unavailable),
        "brokers": cluster.map(|it| it.brokers.len()),
        "live_brokers": cluster.and(Some(live)),
        "controller": cluster.and_then(|it| it.controller),
        "topics": topics().filter(|it| !it.internal).count(),
        "partitions": topics().map(|it| it.partitions.len()).sum::<usize>(),
        "under_replicated": topics().map(|it| it.under_replicated).sum::<usize>(),
        "offline": topics().map(|it| it.offline).sum::<usize>(),
        "size_bytes": topics().map(|it| it.size_bytes).sum::<Option<u64>>(),
        "fullest_disk": disks.map(|it| it.percent() / 100.0).reduce(f64::max),
        "groups": sample.groups.error.is_none().then_some(sample.groups.by_name.len()),
        "open_transactions": sample.transactions.error.is_none().then_some(sample.transactions.open),
        "rate": sample.rate(),
        "spark": history.spark(&Subject::Cluster, Figure::Rate),
        "series_without_history": history.left_out,
    });
    sampled(&latest, body)
}

#[derive(Deserialize)]
pub(super) struct HistoryQuery {
    of: String,
    name: Option<String>,
    broker: Option<i32>,
    shard: Option<u16>,
    #[serde(default)]
    span: Span,
}

pub(super) async fn history(State(console): Shared, Query(query): Query<HistoryQuery>) -> Reply {
    let broker = query.broker.map(BrokerId::new);
    let subject = match (query.of.as_str(), query.name, broker, query.shard) {
        ("cluster", ..) => Subject::Cluster,
        ("topic", Some(name), ..) => Subject::Topic(name.into()),
        ("group", Some(name), ..) => Subject::Group(name.into()),
        ("broker", _, Some(broker), _) => Subject::Broker(broker),
        ("shard", _, Some(broker), Some(shard)) => Subject::Shard(broker, ShardId::new(shard)),
        (of, ..) => {
            return Err(ApiError::bad_request(format!(
                "of={of} is unknown or incomplete: expected cluster, topic or group with `name`, \
                 broker with `broker`, or shard with `broker` and `shard`"
            )));
        }
    };
    let chart = console.sampler.latest().history.chart(&subject, query.span);
    reply(json!(chart))
}
