//! Keeps the lanes pointed at their leaders: fetches metadata when somebody lacks it, and when it has grown old.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::debug;

use super::shared::Shared;
use crate::backoff::Backoff;

/// A refresh after so long without one begins a new search. So does a broker that is newly missed.
const CALM: Duration = Duration::from_secs(2);
/// For so long a search does not back off for a broker that is missed: the others need that to give it up.
const URGENT: Duration = Duration::from_secs(5);
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);

/// Runs until the producer is shut down.
pub(super) async fn run(shared: Arc<Shared>) {
    let settings = &shared.settings.connection;
    let mut backoff = Backoff::new(settings.retry_backoff);
    let (mut began, mut refreshed) = (Instant::now(), Instant::now());
    let mut was_missed = false;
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
        if refreshed.elapsed() >= CALM {
            began = Instant::now();
        }
        let seen = shared.cluster.image().version;
        match shared.cluster.refresh(seen).await {
            Ok(image) => {
                shared.route_all(&image);
                let is_missed = shared.misses_a_broker(&image);
                if is_missed {
                    shared.want_metadata();
                }
                if !std::mem::replace(&mut was_missed, is_missed) && is_missed {
                    began = Instant::now();
                }
                if !shared.has_leaderless_lanes() && (!is_missed || began.elapsed() < URGENT) {
                    backoff.reset();
                }
            }
            Err(error) => {
                debug!(%error, "metadata could not be refreshed");
                shared.want_metadata();
            }
        }
        // Wishes that come meanwhile are kept, so that one refresh answers a burst of them.
        let mut pause = backoff.next_wait();
        if shared.cluster.image().brokers.len() > 1 {
            // The first look after a leader's end mostly comes a moment before its successor's election.
            pause = pause.min(SHORTEST_PAUSE.max(began.elapsed() / 2));
        }
        refreshed = Instant::now();
        tokio::time::sleep(pause).await;
    }
}
