//! Open and hanging transactions.

use axum::extract::{Query, State};
use corelog_client::Timestamp;
use serde_json::{Value, json};

use super::paging::Paging;
use super::{Reply, Shared, exact, reply, sampled};
use crate::transaction::hanging::{all_partitions, find_hanging};
use crate::transaction::state_name;

const PARTITIONS_PER_ROW: usize = 20;
const MAX_ERRORS: usize = 8;

pub(super) async fn open(State(console): Shared, Query(paging): Query<Paging>) -> Reply {
    let latest = console.sampler.latest();
    let transactions = &latest.sample.transactions;
    let mut page = paging.filtered_page(transactions.open, &transactions.described, |it| {
        let partitions = it
            .partitions
            .iter()
            .take(PARTITIONS_PER_ROW)
            .map(|it| json!({ "topic": it.topic, "partition": it.partition.get() }));
        json!({
            "transactional_id": it.transactional_id,
            "state": state_name(it.state),
            "producer_id": it.producer_id.to_string(),
            "started_at": it.started.map(Timestamp::get),
            "timeout_ms": it.timeout.as_millis(),
            "partition_count": it.partitions.len(),
            "partitions": Value::from_iter(partitions),
            "command": console.commands.abort_transaction(&it.transactional_id),
        })
    });
    page["incomplete"] = json!(transactions.error.as_ref().map(|it| &it.message));
    sampled(&latest, page)
}

/// Asks the leader of every partition, so the page calls it only on a click.
pub(super) async fn hanging(State(console): Shared, Query(paging): Query<Paging>) -> Reply {
    // Brokers hide the transactions that a user may not describe, which would then seem to hang.
    // Describe on the cluster is the nearest sign that this user is an operator.
    console.admin.cluster_status().await?;
    let partitions = all_partitions(&console.admin).await?;
    let (hanging, failures) = find_hanging(&console.admin, &partitions).await?;
    let hanging = paging.page(&hanging, |(partition, producer)| {
        let (topic, index) = (&partition.topic, partition.partition.to_string());
        let offset = exact(producer.open_since).unwrap_or_default();
        let options = ["--partition", &index, "--start-offset", &offset];
        json!({
            "topic": topic,
            "partition": partition.partition.get(),
            "producer_id": producer.producer_id.to_string(),
            "start_offset": offset,
            "last_active_at": producer.last_timestamp.map(Timestamp::get),
            "command": console.commands.line_for_topic("transaction abort", None, topic, &options),
        })
    });
    reply(json!({
        "checked_partitions": partitions.len().saturating_sub(failures.len()),
        "errors": Value::from_iter(failures.iter().take(MAX_ERRORS).map(ToString::to_string)),
        "hanging": hanging,
    }))
}
