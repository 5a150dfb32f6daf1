//! Serves the console's findings to Prometheus. Brokers export those that they find themselves; only
//! the console finds lagging groups, long transactions, or a mirror whose copier is gone.
//!
//! The page has counts by kind and no names, so it needs no token.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use corelog_telemetry::TroubleKind;
use corelog_telemetry::metrics::Findings;

use super::{Console, findings, server};

pub(super) async fn start(
    address: SocketAddr,
    console: Arc<Console>,
) -> anyhow::Result<SocketAddr> {
    let routes = Router::new().route("/metrics", get(metrics));
    server::serve_metrics(address, routes.with_state(console)).await
}

/// What the console cannot see must not look healthy.
async fn metrics(State(console): State<Arc<Console>>) -> Response {
    let latest = console.sampler.latest();
    let is_denied = (latest.sample.unavailable()).any(|(_, it)| it.status == StatusCode::FORBIDDEN);
    if latest.stale.is_some() || is_denied {
        let message =
            "the console cannot reach the cluster, or lacks a right: its page says which\n";
        return (StatusCode::SERVICE_UNAVAILABLE, message).into_response();
    }
    let found = findings::of(&latest.sample, &latest.history, &console.commands);
    let unseen = latest.sample.unavailable().map(|_| TroubleKind::Unreported);
    let findings: Findings = found.iter().map(|it| it.kind).chain(unseen).collect();
    (server::PROMETHEUS_TEXT, findings.into_text()).into_response()
}
