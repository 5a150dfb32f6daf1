//! The lag of share groups (KIP-1226). A coordinator has their start offsets, and asks the
//! partitions' leaders where the logs end.

use std::time::Duration;

use corelog_coordinator::group::share::ShareOffset;
use corelog_peer::Call;
use corelog_protocol::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, OffsetQuery, RouteHint};
use corelog_replica::partition::{ListOffsetsCommand, OffsetSpec, ReadFrom};
use corelog_runtime::{now, spawn, timeout};
use corelog_telemetry::metrics::GroupLags;
use corelog_types::{ApiError, TopicPartition};
use futures_util::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};

use crate::Router;
use crate::coordination::transactions::RemoteError;
use crate::reports::stats::SCRAPE_TIMEOUT;

/// A partition's log, as its confirmed leader reports it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LogOffsets {
    start: Offset,
    /// The high watermark.
    pub(crate) end: Offset,
    /// Where the epoch of the query ends, if the leader's is newer.
    pub(super) epoch_end: Option<Offset>,
    pub leader_epoch: LeaderEpoch,
}

impl LogOffsets {
    /// `None` if the state cannot be read. Until a member fetches, the stored state reflects
    /// neither retention nor an unclean election.
    pub fn lag_of(&self, stored: &ShareOffset) -> Option<i64> {
        let of_later_epochs = self.epoch_end.map_or(0, |it| self.end.distance_from(it));
        let lag = stored.lag(self.end)?.max(of_later_epochs);
        Some(lag.min(self.end.distance_from(self.start)))
    }
}

/// A partition, and the leader epoch of a group's stored state.
type LogQuery = (TopicPartition, Option<LeaderEpoch>);

/// Asks a broker for the [`LogOffsets`] of partitions that it leads.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ListLogOffsets {
    partitions: Vec<LogQuery>,
}

impl Call for ListLogOffsets {
    const KIND: u16 = 46;
    type Answer = Vec<Result<LogOffsets, RemoteError>>;
}

impl ListLogOffsets {
    pub(super) async fn execute(&self, router: &Router) -> <Self as Call>::Answer {
        let mut commands = Vec::new();
        for &(topic_partition, epoch) in &self.partitions {
            let latest = OffsetSpec::Listed(OffsetQuery::Latest);
            for query in [latest, epoch.map_or(latest, OffsetSpec::EpochEnd)] {
                commands.push(Ok(ListOffsetsCommand {
                    topic_partition,
                    leader_epoch: None,
                    isolation: IsolationLevel::ReadUncommitted,
                    query,
                }));
            }
        }
        let outcomes = router.list_offsets(ReadFrom::Leader, commands, now()).await;
        let pairs = outcomes.as_chunks().0.iter().zip(&self.partitions);
        let results = pairs.map(|([latest, of_epoch], (_, epoch))| {
            latest.result.clone()?;
            let marks = latest.marks.ok_or_else(no_response)?;
            let is_older = epoch.is_some_and(|it| it < marks.leader_epoch);
            Ok(LogOffsets {
                start: marks.log_start_offset,
                end: marks.high_watermark,
                epoch_end: of_epoch.result.clone()?.offset.filter(|_| is_older),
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
        partitions: Vec<LogQuery>,
    ) -> LocalBoxFuture<'_, Vec<Result<LogOffsets, ApiError>>> {
        Box::pin(self.log_offsets_within(partitions, self.call_timeout()))
    }

    pub(crate) async fn log_offsets_within(
        &self,
        partitions: Vec<LogQuery>,
        max_wait: Duration,
    ) -> Vec<Result<LogOffsets, ApiError>> {
        let (image, here) = (self.image(), self.hint(self.shard_id()));
        let mut by_broker: Vec<(RouteHint, Vec<usize>)> = Vec::new();
        for (index, (id, _)) in partitions.iter().enumerate() {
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
    pub(crate) async fn share_lags(&self, max: usize) -> GroupLags {
        let (mut lags, mut groups, mut partitions) = (GroupLags::default(), Vec::new(), Vec::new());
        let deadline = now() + SCRAPE_TIMEOUT;
        for coordinator in self.shard.coordinators.groups().all() {
            if max == 0 || coordinator.stats().groups.get() == 0 {
                continue;
            }
            let offsets = coordinator.share_offsets(max.saturating_sub(partitions.len()));
            if let Ok(Ok(found)) = timeout(deadline.duration_since(now()), offsets).await {
                lags.left_out += found.left_out;
                for (group, offsets) in found.groups {
                    partitions.extend(offsets.iter().map(|it| (it.partition, it.leader_epoch)));
                    groups.push((group, offsets));
                }
            } else {
                lags.unknown += 1;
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
                    let lag = log.ok().and_then(|it| it.lag_of(&offset));
                    lags.unknown += usize::from(lag.is_none());
                    Some((
                        offset.topic,
                        offset.partition.partition,
                        lag?.unsigned_abs(),
                    ))
                });
            let of_group = of_group.collect();
            lags.share.insert(group.as_str().to_owned(), of_group);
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
