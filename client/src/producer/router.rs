//! The router task: refreshes metadata on demand or when it expires, and updates the partitions'
//! routes.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::debug;

use super::settle::deny_queued;
use super::shared::Shared;
use crate::backoff::Backoff;

/// A refresh after this much idle time restarts the fast refresh period. So does a newly
/// unresponsive broker.
const QUIET_PERIOD: Duration = Duration::from_secs(2);
/// Refresh without increasing the backoff for this long while a broker is unresponsive: the cluster
/// needs that time to fence it.
const FAST_REFRESH_PERIOD: Duration = Duration::from_secs(5);
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);

/// Runs until the producer is shut down.
pub(super) async fn run(shared: Arc<Shared>) {
    let settings = &shared.settings.connection;
    let mut backoff = Backoff::new(settings.retry_backoff);
    let (mut began, mut refreshed) = (Instant::now(), Instant::now());
    let mut was_unresponsive = false;
    loop {
        // Poll while partitions are leaderless: they get no keyless records until a refresh finds
        // their leader.
        let max_age = match shared.cluster.image().has_leaderless() {
            true => settings.retry_backoff.max.min(settings.metadata_max_age),
            false => settings.metadata_max_age,
        };
        let stale = Instant::now() + max_age;
        tokio::select! {
            () = shared.metadata_wanted.notified() => {}
            // Otherwise an idle producer would not notice an outage until its next record.
            () = shared.cluster.lost() => {}
            () = tokio::time::sleep_until(stale) => {}
        }
        if refreshed.elapsed() >= QUIET_PERIOD {
            began = Instant::now();
        }
        let seen = shared.cluster.image().version;
        match shared.cluster.refresh(seen).await {
            Ok(image) => {
                shared.route_all(&image);
                let is_unresponsive = shared.has_unresponsive_broker(&image);
                if is_unresponsive {
                    shared.want_metadata();
                }
                if !std::mem::replace(&mut was_unresponsive, is_unresponsive) && is_unresponsive {
                    began = Instant::now();
                }
                if !shared.has_leaderless_partitions()
                    && (!is_unresponsive || began.elapsed() < FAST_REFRESH_PERIOD)
                {
                    backoff.reset();
                }
            }
            Err(error) => {
                debug!(%error, "metadata could not be refreshed");
                if error.is_access_denied() {
                    for accumulator in shared.accumulators().iter().filter(|it| !it.has_route()) {
                        deny_queued(accumulator, &error, &shared);
                    }
                }
                shared.want_metadata();
            }
        }
        // Requests made during the pause are coalesced into the next refresh.
        let mut pause = backoff.next_wait();
        if shared.cluster.image().brokers.len() > 1 {
            // The first refresh after a leader fails usually just precedes the election, so retry
            // soon.
            pause = pause.min(SHORTEST_PAUSE.max(began.elapsed() / 2));
        }
        refreshed = Instant::now();
        tokio::time::sleep(pause).await;
    }
}
