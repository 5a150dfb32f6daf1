//! The busiest clients and topics. Brokers measure them only while a tab shows them.

use std::time::Duration;

use axum::extract::State;
use corelog_cli_core::traffic::Traffic;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{Reply, Shared, reply};

const DURATION: Duration = Duration::from_secs(2);
const ROWS: usize = 20;

/// The last measurement and its end. Tabs that ask while one runs share it.
#[derive(Default)]
pub(in crate::console) struct LatestTraffic(Mutex<Option<(Value, Instant)>>);

pub(super) async fn traffic(State(console): Shared) -> Reply {
    let asked_at = Instant::now();
    let mut latest = console.traffic.0.lock().await;
    if let Some((traffic, _)) = latest.as_ref().filter(|it| it.1 >= asked_at) {
        return reply(traffic.clone());
    }
    let traffic = json!(Traffic::measure(&console.admin, DURATION, ROWS).await?);
    *latest = Some((traffic.clone(), Instant::now()));
    reply(traffic)
}
