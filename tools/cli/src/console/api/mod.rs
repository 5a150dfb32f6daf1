//! The JSON that the page reads. It is not a stable interface: scripts use `corelog --format json`.
//!
//! Lists come from the latest sample, and ask the cluster nothing. Times are milliseconds since 1970.

mod brokers;
mod groups;
mod overview;
mod paging;
mod reset;
mod topics;
mod traffic;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde_json::{Value, json};

use super::Console;
use super::error::{ApiError, JSON};
use super::sampler::Latest;
pub(super) use traffic::LatestTraffic;

/// How long a screen waits for a detail that samples lack, before it is shown without it.
const DETAIL_TIMEOUT: Duration = Duration::from_millis(500);

type Shared = State<Arc<Console>>;
type Reply = Result<Response, ApiError>;

pub(super) fn routes(console: Arc<Console>) -> Router {
    Router::new()
        .route("/api/overview", get(overview::overview))
        .route("/api/history", get(overview::history))
        .route("/api/brokers", get(brokers::brokers))
        .route("/api/shards", get(brokers::shards))
        .route("/api/topics", get(topics::list))
        .route("/api/topics/{topic}", get(topics::describe))
        .route("/api/topics/{topic}/settings", get(topics::settings))
        .route("/api/topics/{topic}/readers", get(topics::readers))
        .route("/api/groups", get(groups::list))
        // A group is named in the query: a browser would resolve the name `..` in a path.
        .route("/api/group", get(groups::describe))
        .route("/api/group/reset", get(reset::preview))
        .route("/api/transactions", get(transactions::open))
        .route("/api/transactions/hanging", get(transactions::hanging))
        .route("/api/traffic", get(traffic::traffic))
        .with_state(console)
}

fn reply(body: Value) -> Reply {
    Ok(([(CONTENT_TYPE, JSON)], body.to_string()).into_response())
}

/// Replies with figures of a sample, and with their age.
fn sampled(latest: &Latest, mut body: Value) -> Reply {
    body["sampled_at"] = json!(latest.sample.at);
    body["interval_ms"] = json!(latest.interval.as_millis());
    body["stale"] = json!(latest.stale);
    reply(body)
}

/// A 64-bit number as a string, because JavaScript rounds beyond 2^53.
fn exact(number: Option<impl ToString>) -> Option<String> {
    number.map(|it| it.to_string())
}
