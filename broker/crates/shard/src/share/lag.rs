//! The lag of share groups (KIP-1226). A coordinator has their start offsets, and asks the
//! partitions' leaders where the logs end.

use std::time::Duration;

use corelog_peer::Call;
use corelog_protocol::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, OffsetQuery, RouteHint};
use corelog_replica::partition::{ListOffsetsCommand, OffsetSpec, ReadFrom};
use corelog_runtime::{now, spawn, timeout};
use corelog_telemetry::metrics::ShareGroupLags;
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};

use crate::Router;
use crate::transactions::RemoteError;

/// How long a scrape waits for the coordinators, and again for the leaders.
const SCRAPE_TIMEOUT: Duration = Duration::from_millis(750);

/// A partition's log, as its confirmed leader reports it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LogOffsets {
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
    pub leader_epoch: LeaderEpoch,
}

/// Asks a broker for the [`LogOffsets`] of partitions that it leads.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ListLogOffsets {
    partitions: Vec<TopicPartition>,
}

impl Call for ListLogOffsets {
    const KIND: u16 = 46;
    type Answer = Vec<Result<LogOffsets, RemoteError>>;
}

impl ListLogOffsets {
    pub(super) async fn execute(&self, router: &Router) -> <Self as Call>::Answer {
        let commands = self.partitions.iter().map(|&topic_partition| {
            Ok(ListOffsetsCommand {
                topic_partition,
                leader_epoch: None,
                isolation: IsolationLevel::ReadUncommitted,
                query: OffsetSpec::Listed(OffsetQuery::Latest),
            })
        });
        let outcomes = router.list_offsets(ReadFrom::Leader, commands.collect(), now());
        let results = outcomes.await.into_iter().map(|outcome| {
            outcome.result?;
            let marks = outcome.marks.ok_or_else(no_response)?;
            Ok(LogOffsets {
                start: marks.log_start_offset,
                end: marks.high_watermark,
                leader_epoch: marks.leader_epoch,
            })
        });
        results.collect()
    }

    /// Returns nothing if the broker does not respond in time.
    async fn send(
        self,
        router: Router,
        to: RouteHint,
        max_wait: Duration,
    ) -> <Self as Call>::Answer {
        match to.broker == router.broker_id() {
            true => timeout(max_wait, self.execute(&router))
                .await
                .unwrap_or_default(),
            false => router
                .shard
                .call(to, &self, max_wait)
                .await
                .unwrap_or_default(),
        }
    }
}

impl Router {
    /// Asks the partitions' leaders, on any broker.
    pub fn log_offsets(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> LocalBoxFuture<'_, Vec<Result<LogOffsets, ApiError>>> {
        Box::pin(self.log_offsets_within(partitions, self.call_timeout()))
    }

    async fn log_offsets_within(
        &self,
        partitions: Vec<TopicPartition>,
        max_wait: Duration,
    ) -> Vec<Result<LogOffsets, ApiError>> {
        let (image, here) = (self.image(), self.hint(self.shard_id()));
        let mut by_broker: Vec<(RouteHint, Vec<usize>)> = Vec::new();
        for (index, id) in partitions.iter().enumerate() {
            // This broker gives the error for a partition without a leader.
            let leader = self.shard.leader_of(&image, *id).unwrap_or(here);
            match by_broker.iter_mut().find(|it| it.0.broker == leader.broker) {
                Some((_, indexes)) => indexes.push(index),
                None => by_broker.push((leader, vec![index])),
            }
        }
        let mut calls = Vec::new();
        for (to, indexes) in by_broker {
            let partitions = indexes.iter().map(|it| partitions[*it]).collect();
            let call = ListLogOffsets { partitions }.send(self.clone(), to, max_wait);
            calls.push((indexes, spawn(call)));
        }
        let mut results = vec![Err(no_response()); partitions.len()];
        for (indexes, call) in calls {
            for (index, result) in indexes.into_iter().zip(call.await) {
                results[index] = result.map_err(ApiError::from);
            }
        }
        results
    }

    /// The lag in at most `max` partitions of the share groups that this shard coordinates. It
    /// omits those whose coordinator or leader does not respond.
    pub(crate) async fn share_lags(&self, max: usize) -> ShareGroupLags {
        let (mut lags, mut groups, mut partitions) =
            (ShareGroupLags::default(), Vec::new(), Vec::new());
        let deadline = now() + SCRAPE_TIMEOUT;
        for coordinator in self.shard.coordinators.groups().all() {
            if max == 0 || coordinator.stats().groups.get() == 0 {
                continue;
            }
            let offsets = coordinator.share_offsets(max.saturating_sub(partitions.len()));
            if let Ok(Ok(found)) = timeout(deadline.duration_since(now()), offsets).await {
                lags.left_out += found.left_out;
                for (group, offsets) in found.groups {
                    partitions.extend(offsets.iter().map(|it| it.partition));
                    groups.push((group, offsets));
                }
            }
        }
        let mut logs = self
            .log_offsets_within(partitions, SCRAPE_TIMEOUT)
            .await
            .into_iter();
        for (group, offsets) in groups {
            let of_group = offsets
                .into_iter()
                .zip(&mut logs)
                .filter_map(|(offset, log)| {
                    let log = log.ok()?;
                    // The start offset passes deleted records only when a member fetches.
                    let lag = offset
                        .lag(log.end)?
                        .min(log.end.distance_from(log.start))
                        .unsigned_abs();
                    Some((offset.topic, offset.partition.partition, lag))
                });
            lags.groups
                .insert(group.as_str().to_owned(), of_group.collect());
        }
        lags
    }
}

fn no_response() -> ApiError {
    ApiError::new(
        ErrorCode::LeaderNotAvailable,
        "the partition's leader has not responded: try again",
    )
}
