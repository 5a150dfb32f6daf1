//! The consumer's background task: resolves positions and leaders, and starts a fetcher per node.
//! It is unrelated to the group coordinator.
//!
//! Leaderless partitions are skipped so that they do not block others. While there are any,
//! metadata is refreshed more often.

use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::OffsetQuery;
use tokio::time::Instant;
use tracing::debug;

use super::buffer::{CompletedFetch, Content};
use super::fetcher;
use super::shared::Shared;
use crate::backoff::Backoff;
use crate::cluster::ClusterImage;
use crate::error::ConsumeError;
use crate::leaders::check_exists;
use crate::offsets::positions_each;
use crate::record::TopicPartition;
use crate::stalls::NO_LEADER;

/// Limits one round of ListOffsets, so that newer seeks are not starved.
const LOOK_UP_ROUND: Duration = Duration::from_secs(1);

/// Runs until the consumer is closed.
pub(super) async fn run(shared: Arc<Shared>) {
    let settings = &shared.settings.connection;
    let mut backoff = Backoff::new(settings.retry_backoff);
    let started = Instant::now();
    let mut refreshed: Option<Instant> = None;
    loop {
        let found = look_up_positions(&shared).await;
        // A leader that returned no offset may have been fenced.
        let is_old = !found || Instant::now() >= refreshed.unwrap_or(started) + max_age(&shared);
        let routed = find_leaders(&shared, is_old, &mut refreshed).await;
        let nodes = shared.assignment().nodes();
        shared.start_fetchers(&nodes, |node| {
            tokio::spawn(fetcher::run(node, Arc::clone(&shared))).abort_handle()
        });
        if found && routed {
            backoff.reset();
            let stale = refreshed.unwrap_or(started) + max_age(&shared);
            tokio::select! {
                () = shared.wake_coordinator.notified() => {}
                () = tokio::time::sleep_until(stale) => {}
            }
        } else {
            tokio::time::sleep(backoff.next_wait()).await;
        }
    }
}

/// The metadata refresh interval.
fn max_age(shared: &Shared) -> Duration {
    let settings = &shared.settings.connection;
    let image = shared.cluster.image();
    match image.has_leaderless() && !shared.assignment().leaderless(&image).is_empty() {
        true => settings.retry_backoff.max.min(settings.metadata_max_age),
        false => settings.metadata_max_age,
    }
}

/// Resolves pending seeks with ListOffsets. Returns whether all are resolved.
async fn look_up_positions(shared: &Arc<Shared>) -> bool {
    let mut seeking = shared.assignment().seeking();
    let image = shared.cluster.image();
    seeking.retain(|(partition, ..)| !image.is_leaderless(partition));
    if seeking.is_empty() {
        return true;
    }
    let queries: Vec<(TopicPartition, OffsetQuery)> = seeking
        .iter()
        .map(|(partition, _, query)| (partition.clone(), *query))
        .collect();
    let isolation = shared.settings.isolation;
    let mut found = positions_each(&shared.cluster, &queries, isolation, LOOK_UP_ROUND).await;
    let mut complete = true;
    for (partition, generation, query) in seeking {
        match found.remove(&partition) {
            Some(Ok(Some((listed, epoch)))) => {
                let mut assignment = shared.assignment();
                assignment.found(&partition, generation, listed.offset, epoch);
            }
            // No record is at or after the timestamp, so seek to the end.
            Some(Ok(None)) if query != OffsetQuery::Latest => {
                shared.assignment().seek_end(&partition, generation);
                complete = false;
            }
            Some(Err(ConsumeError::NoSuchPartition { .. }))
                if shared.assignment().is_group_assigned(&partition) =>
            {
                complete = false;
            }
            Some(Err(error)) if !error.is_retriable() => {
                fail(shared, partition, generation, error);
            }
            Some(Ok(None) | Err(_)) | None => complete = false,
        }
    }
    shared.changed();
    complete
}

/// Routes partitions to their leaders, refreshing expired or stale metadata. Returns whether each
/// active partition has a route or is known to be leaderless.
async fn find_leaders(shared: &Arc<Shared>, is_old: bool, refreshed: &mut Option<Instant>) -> bool {
    let settings = &shared.settings.connection;
    let image = shared.cluster.image();
    if !is_old {
        if !shared.assignment().lacks_routes(&image) {
            return true;
        }
        let routed = {
            let mut assignment = shared.assignment();
            assignment.trusts(image.version) && assignment.route(&image)
        };
        if routed {
            shared.changed();
            return true;
        }
    }
    if let Some(refreshed) = *refreshed {
        // Rate-limit refreshes while the metadata keeps naming wrong leaders.
        tokio::time::sleep_until(refreshed + settings.retry_backoff.first).await;
    }
    match shared.cluster.refresh(image.version).await {
        Ok(image) => {
            *refreshed = Some(Instant::now());
            let routed = shared.assignment().route(&image);
            report_missing(shared, &image);
            let leaderless = shared.assignment().leaderless(&image);
            for partition in leaderless {
                shared
                    .cluster
                    .stalls()
                    .record_rejection(&partition, &NO_LEADER);
            }
            shared.changed();
            routed
        }
        Err(error) => {
            debug!(%error, "metadata could not be refreshed");
            if error.is_access_denied() {
                let reading = shared.assignment().reading();
                for (partition, generation) in reading {
                    fail(shared, partition, generation, error.clone().into());
                }
                shared.changed();
            }
            false
        }
    }
}

/// Fails partitions that are forbidden or do not exist. The group coordinator revokes deleted
/// partitions that it has assigned.
fn report_missing(shared: &Arc<Shared>, image: &ClusterImage) {
    let reading = shared.assignment().reading();
    for (partition, generation) in reading {
        match check_exists(image, &partition) {
            Ok(()) => {}
            Err(ConsumeError::NoSuchPartition { .. })
                if shared.assignment().is_group_assigned(&partition) => {}
            Err(error) => fail(shared, partition, generation, error),
        }
    }
}

/// Stops a partition and queues its error for `poll`.
pub(super) fn fail(
    shared: &Shared,
    partition: TopicPartition,
    generation: u64,
    error: ConsumeError,
) {
    shared.assignment().stop(&partition, generation);
    shared.buffer.push(CompletedFetch {
        partition,
        generation,
        content: Content::Failed(error),
    });
}
