//! Keeps the lanes pointed at their leaders: fetches metadata when somebody lacks it, and when it has grown old.

use std::sync::Arc;

use tokio::time::Instant;
use tracing::debug;

use super::shared::Shared;
use crate::backoff::Backoff;

/// Runs until the producer is shut down.
pub(super) async fn run(shared: Arc<Shared>) {
    let settings = &shared.settings.connection;
    let mut backoff = Backoff::new(settings.retry_backoff);
    loop {
        // Nobody tells when a broker is back, and until it is known its partitions get no records without a key.
        let max_age = match shared.cluster.image().has_leaderless() {
            true => settings.retry_backoff.max.min(settings.metadata_max_age),
            false => settings.metadata_max_age,
        };
        let stale = Instant::now() + max_age;
        tokio::select! {
            () = shared.metadata_wanted.notified() => {}
            // With nothing to send, nobody would find out before the next record that the brokers are gone.
            () = shared.cluster.lost() => {}
            () = tokio::time::sleep_until(stale) => {}
        }
        let seen = shared.cluster.image().version;
        match shared.cluster.refresh(seen).await {
            Ok(image) => {
                shared.route_all(&image);
                if !shared.has_leaderless_lanes() {
                    backoff.reset();
                }
            }
            Err(error) => {
                debug!(%error, "metadata could not be refreshed");
                shared.want_metadata();
            }
        }
        // Wishes that come meanwhile are kept, so that one refresh answers a burst of them.
        tokio::time::sleep(backoff.next_wait()).await;
    }
}
