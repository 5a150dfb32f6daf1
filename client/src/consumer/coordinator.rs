//! The consumer's background task: resolves positions and leaders, and starts a fetcher per node.
//! It is unrelated to the group coordinator.
//!
//! Leaderless partitions are skipped so that they do not block others. While there are any,
//! metadata is refreshed more often.

use std::sync::Arc;
use std::time::Duration;

use corelog_protocol::{Offset, OffsetQuery};
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tracing::debug;
use tracing::{Instrument, debug_span};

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

/// Starts the task on the current runtime. It runs until it is aborted.
pub(super) fn spawn(shared: &Arc<Shared>) -> AbortHandle {
    let client_id = &shared.settings.connection.client_id;
    let span = debug_span!(parent: None, "consumer", client_id);
    tokio::spawn(run(Arc::clone(shared)).instrument(span)).abort_handle()
}

async fn run(shared: Arc<Shared>) {
    let settings = &shared.settings.connection;
    let mut backoff = Backoff::new(settings.retry_backoff);
    let started = Instant::now();
    let mut refreshed: Option<Instant> = None;
    loop {
        let next_retry = shared.assignment().end_backoffs(Instant::now());
        let found = look_up_positions(&shared).await;
        // A leader that returned no offset may have been fenced.
        let is_old = !found || Instant::now() >= refreshed.unwrap_or(started) + max_age(&shared);
        let routed = find_leaders(&shared, is_old, &mut refreshed).await;
        let nodes = shared.assignment().nodes();
        shared.divide_budget(nodes.len());
        shared.start_fetchers(&nodes, |node| {
            tokio::spawn(fetcher::run(node, Arc::clone(&shared)).in_current_span()).abort_handle()
        });
        if found && routed {
            backoff.reset();
            let stale = refreshed.unwrap_or(started) + max_age(&shared);
            tokio::select! {
                () = shared.wake_coordinator.notified() => {}
                () = tokio::time::sleep_until(next_retry.map_or(stale, |it| it.min(stale))) => {}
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
    let image = shared.cluster.image();
    let mut complete = true;
    for (partition, generation, query) in seeking {
        match found.remove(&partition) {
            Some(Ok(Some((listed, epoch)))) => {
                let topic_id = image.topics.get(&partition.topic).map(|it| it.id);
                let mut assignment = shared.assignment();
                assignment.found(&partition, generation, listed.offset, epoch, topic_id);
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
                report_and_retry(shared, partition, generation, error);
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
        let is_trusted = shared.assignment().trusts(image.version);
        if is_trusted && route(shared, &image) {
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
            let routed = route(shared, &image);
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
                    report_and_retry(shared, partition, generation, error.clone().into());
                }
                shared.changed();
            }
            false
        }
    }
}

/// Routes every partition to its leader. Nothing of a deleted topic is in its successor, so that
/// is a truncation to offset 0.
fn route(shared: &Shared, image: &ClusterImage) -> bool {
    let mut assignment = shared.assignment();
    for (partition, generation) in assignment.stop_recreated(image) {
        shared.buffer.push(CompletedFetch {
            partition,
            generation,
            content: Content::Truncated(Offset::ZERO),
        });
    }
    assignment.route(image)
}

/// Reports partitions that are forbidden or do not exist. The group coordinator revokes deleted
/// partitions that it has assigned.
fn report_missing(shared: &Arc<Shared>, image: &ClusterImage) {
    let reading = shared.assignment().reading();
    for (partition, generation) in reading {
        match check_exists(image, &partition) {
            Ok(()) => {}
            Err(ConsumeError::NoSuchPartition { .. })
                if shared.assignment().is_group_assigned(&partition) => {}
            Err(error) => report_and_retry(shared, partition, generation, error),
        }
    }
}

/// Queues a partition's error for `poll`. The partition is tried again `retry.backoff.max.ms` after
/// `poll` has returned the error.
pub(super) fn report_and_retry(
    shared: &Shared,
    partition: TopicPartition,
    generation: u64,
    error: ConsumeError,
) {
    let mut assignment = shared.assignment();
    if assignment.back_off(&partition, generation) {
        shared.buffer.push(CompletedFetch {
            partition,
            generation,
            content: Content::Failed(error),
        });
    }
}

/// Queues an error that only the caller can resolve, and stops the partition until a seek.
pub(super) fn report_and_stop(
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
