//! Asks individual brokers for their view of the cluster. One that does not reach the controller
//! reports that there is none and has outdated metadata, while the others only see it fenced.

use std::time::Duration;

use corelog_client::{Admin, ClusterStatus, RegisteredBroker};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use crate::admin::{API_TIMEOUT, connect_to};
use crate::args::Global;

/// The longest that a silent broker delays a diagnosis.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);

/// If `status` has no controller, connects to another broker that has one.
pub(crate) async fn connect_to_informed(global: &Global, status: &ClusterStatus) -> Option<Admin> {
    if status.controller.is_some() {
        return None;
    }
    let others = status.brokers.iter().filter(|it| it.id != status.seen_by);
    let mut asking = FuturesUnordered::from_iter(others.map(|broker| async move {
        view_of(global, broker, status).await?.controller?;
        connect_to(global, &address(broker)).await.ok()
    }));
    loop {
        if let Some(admin) = asking.next().await? {
            return Some(admin);
        }
    }
}

/// The fenced brokers that respond and report no controller, although `status` has one.
pub(crate) async fn disconnected(global: &Global, status: &ClusterStatus) -> Vec<i32> {
    if status.controller.is_none() {
        return Vec::new();
    }
    let fenced = status.brokers.iter().filter(|it| it.fenced);
    let asking = fenced.map(|broker| async move {
        let view = view_of(global, broker, status).await?;
        (view.controller.is_none() && view.seen_by == broker.id).then_some(broker.id.get())
    });
    join_all(asking).await.into_iter().flatten().collect()
}

async fn view_of(
    global: &Global,
    broker: &RegisteredBroker,
    known: &ClusterStatus,
) -> Option<ClusterStatus> {
    let asking = async {
        let admin = connect_once(global, broker).await?;
        let admin = admin.with_timeouts(VIEW_TIMEOUT, VIEW_TIMEOUT);
        admin.cluster_status().await.ok()
    };
    let view = timeout(VIEW_TIMEOUT, asking).await.ok()??;
    (view.cluster_id == known.cluster_id).then_some(view)
}

/// Leaves no time for a retry, so that a stopped broker causes no delay. The caller must give the
/// client its timeouts.
pub async fn connect_once(global: &Global, broker: &RegisteredBroker) -> Option<Admin> {
    let config = global.config(&[]).set(API_TIMEOUT, 1);
    let config = config.set("bootstrap.servers", address(broker));
    timeout(VIEW_TIMEOUT, Admin::new(&config)).await.ok()?.ok()
}

fn address(RegisteredBroker { host, port, .. }: &RegisteredBroker) -> String {
    match host.contains(':') && !host.starts_with('[') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}
