//! Waits for conditions, in virtual time.

use std::future::pending;
use std::ops::Range;
use std::time::Duration;

use corelog_runtime::timeout;
use futures_util::future::LocalBoxFuture;

use super::cluster::Cluster;
use super::random::pause;

/// Allowed for each step of a scenario.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);

/// Tests the condition after each pause of `millis`, without a limit.
pub(super) async fn poll(millis: Range<u64>, holds: &dyn Fn() -> bool) {
    while !holds() {
        pause(millis.clone()).await;
    }
}

/// Polls until `check` passes or `limit` is over, and returns its last result.
pub(super) async fn poll_for(
    limit: Duration,
    millis: Range<u64>,
    check: &dyn Fn() -> Result<(), String>,
) -> Result<(), String> {
    let _ = timeout(limit, poll(millis, &|| check().is_ok())).await;
    check().map_err(|fault| format!("after {limit:?}, {fault}"))
}

/// Runs a step, and fails the run if it times out.
pub(super) async fn within<T>(cluster: &Cluster, what: &str, step: impl Future<Output = T>) -> T {
    within_boxed(cluster, what, Box::pin(step)).await
}

/// Compiled once for each output type, not for each step.
async fn within_boxed<T>(cluster: &Cluster, what: &str, step: LocalBoxFuture<'_, T>) -> T {
    match timeout(STEP_TIMEOUT, step).await {
        Ok(output) => output,
        Err(_) => {
            cluster.fail(format!("the scenario waits in vain for {what}"));
            pending().await
        }
    }
}
