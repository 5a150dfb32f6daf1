//! The HTTP server for operators and monitoring, off the data path.
//!
//! One thread with its own tokio runtime serves `/metrics` (Prometheus text), `/health`, `/live`
//! and `/ready`. It shares no state with the shards. Each request queries them with a timeout, so a
//! hung shard is reported as unresponsive and cannot hang the request. The server starts before the
//! shards; during startup it only reports progress.

mod access;
mod audit_losses;
mod health;
mod listener;
mod snapshots;
mod status_requests;
mod troubles;

#[cfg(test)]
mod tests;

use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, RawQuery, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use corelog_runtime::Progress;
use corelog_telemetry::metrics::{ClusterSnapshot, NodeStats, encode_page};
use futures_util::future::{join, join3};
use tokio::sync::oneshot;

use self::access::Access;
pub(crate) use self::access::FullAccess;
use self::health::Health;
use self::listener::BoundedListener;
pub(crate) use self::listener::max_http_connections;
pub(crate) use self::snapshots::StatsSource;
use self::snapshots::{ShardSnapshots, StatsCollector};
pub(crate) use self::status_requests::StatusRequests;

use crate::build_info::revision_of;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const METRICS_REFUSED: &str = "/metrics is closed at this address, because it shows the names of \
                               topics and groups without a login: set CORELOG_HTTP_LISTEN to open it\n";
const UNKNOWN_SHARDS: &str =
    "`shards` can only be `sum`: leave it out for the series of each shard\n";

/// How long shutdown waits for requests in flight.
const STOP_GRACE: Duration = Duration::from_secs(1);

/// A handle to the HTTP thread, which stops when this is dropped.
pub(crate) struct HttpServer {
    pub(crate) status_requests: StatusRequests,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl HttpServer {
    /// Serves on `listener` until stopped. Shards are not queried until `start` shows that startup
    /// is complete. `series_max` is `metrics.series.max`.
    pub(crate) fn start(
        listener: TcpListener,
        full_access: FullAccess,
        version: &'static str,
        shards: usize,
        series_max: usize,
        start: Progress,
        ask: impl StatsSource,
    ) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .build()?;
        let snapshots = Arc::new(StatsCollector::new(version, shards, series_max, start, ask));
        let (status_requests, responding) = StatusRequests::new(Arc::clone(&snapshots));
        runtime.spawn(responding);
        let (stop, stopped) = oneshot::channel();
        let listener = {
            let _inside = runtime.enter();
            BoundedListener::new(tokio::net::TcpListener::from_std(listener)?, full_access)
        };
        let thread = std::thread::Builder::new()
            .name("control".to_owned())
            .spawn(move || {
                runtime.block_on(serve(listener, snapshots, stopped));
                // Connections that outlive the grace period are dropped with the runtime.
                runtime.shutdown_background();
            })?;
        Ok(Self {
            status_requests,
            stop: Some(stop),
            thread: Some(thread),
        })
    }

    /// Waits up to `STOP_GRACE` for requests in flight, and joins the thread.
    pub(crate) fn stop(mut self) {
        self.end();
    }

    fn end(&mut self) {
        // Dropping the sender is the signal.
        self.stop.take();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the HTTP thread panicked");
        }
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.end();
    }
}

async fn serve(
    listener: BoundedListener,
    snapshots: Arc<StatsCollector>,
    stopped: oneshot::Receiver<()>,
) {
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/health", get(health))
        .route("/live", get(live))
        .route("/ready", get(ready))
        .with_state(snapshots)
        .into_make_service_with_connect_info::<Access>();
    let (graceful, begins) = oneshot::channel::<()>();
    let server = axum::serve(listener, router).with_graceful_shutdown(async {
        let _ = stopped.await;
        drop(graceful);
    });
    let grace_over = async {
        let _ = begins.await;
        tokio::time::sleep(STOP_GRACE).await;
    };
    tokio::select! {
        served = server => {
            if let Err(error) = served {
                tracing::error!(%error, "the HTTP server ended");
            }
        }
        () = grace_over => {}
    }
}

async fn metrics(
    State(snapshots): State<Arc<StatsCollector>>,
    ConnectInfo(access): ConnectInfo<Access>,
    RawQuery(query): RawQuery,
) -> Response {
    if access == Access::StatusOnly {
        return (StatusCode::FORBIDDEN, METRICS_REFUSED).into_response();
    }
    let query = query.unwrap_or_default();
    let is_summed = match query.split('&').find_map(|it| it.strip_prefix("shards=")) {
        None => false,
        Some("sum") => true,
        Some(_) => return (StatusCode::BAD_REQUEST, UNKNOWN_SHARDS).into_response(),
    };
    let text = metrics_text(&snapshots, is_summed).await;
    ([(CONTENT_TYPE, OPENMETRICS)], text).into_response()
}

async fn metrics_text(snapshots: &StatsCollector, is_summed: bool) -> String {
    let ((page, node), lags, group_lags) =
        join3(snapshots.page(), snapshots.lags(), snapshots.group_lags()).await;
    let node = NodeStats {
        ports: snapshots.ports(),
        memory: snapshots.memory(),
        lags,
        group_lags,
        summed: is_summed.then(|| snapshots.last_snapshots()),
        ..node
    };
    encode_page(page, node, revision_of(snapshots.version))
}

async fn health(
    State(snapshots): State<Arc<StatsCollector>>,
    ConnectInfo(access): ConnectInfo<Access>,
) -> impl IntoResponse {
    health_response(snapshots, access, health::evaluate, Health::is_ok).await
}

async fn live(
    State(snapshots): State<Arc<StatsCollector>>,
    ConnectInfo(access): ConnectInfo<Access>,
) -> impl IntoResponse {
    health_response(snapshots, access, health::evaluate, Health::is_live).await
}

async fn ready(
    State(snapshots): State<Arc<StatsCollector>>,
    ConnectInfo(access): ConnectInfo<Access>,
) -> impl IntoResponse {
    health_response(snapshots, access, health::evaluate_readiness, Health::is_ok).await
}

async fn health_response(
    snapshots: Arc<StatsCollector>,
    access: Access,
    evaluate: fn(&ShardSnapshots, Option<ClusterSnapshot>) -> Health,
    passes: fn(&Health) -> bool,
) -> impl IntoResponse {
    let mut health = match snapshots.startup_progress() {
        Some(start) => Health::starting(start.to_string()),
        None => {
            let (shards, cluster) = join(snapshots.collect(), snapshots.cluster()).await;
            evaluate(&shards, cluster)
        }
    };
    if access == Access::StatusOnly {
        health.keep_only_status();
    }
    let status = if passes(&health) {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (
        status,
        [(CONTENT_TYPE, "application/json")],
        health.to_json(),
    )
}
