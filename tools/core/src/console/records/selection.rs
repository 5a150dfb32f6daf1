//! Chooses the partitions of a view, and looks up the offsets to read in them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use axum::http::StatusCode;
use corelog_client::{ConsumeError, ErrorCode, OffsetQuery, PartitionIndex, Timestamp};
use corelog_collections::{DynSort, InsertAll};
use corelog_protocol::partition_for_key;
use serde::Serialize;

use super::cursor::{Cursor, Direction, Position};
use super::lines::Line;
use super::partition_scan::Seek;
use super::query::RecordsQuery;
use super::topic_reader::TopicReader;
use crate::console::error::ApiError;

const MAX_PARTITIONS: usize = 64;

pub(super) struct Selection {
    pub(super) cursor: Cursor,
    partition_count: usize,
    narrowed: Option<Narrowing>,
    warnings: Vec<String>,
    leaderless: BTreeSet<PartitionIndex>,
}

/// Why the console chose only some partitions.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Narrowing {
    /// The one that Kafka's default partitioner uses for the key. librdkafka's differs.
    Key,
    /// The most recently written ones.
    Recent,
}

/// The offsets to read in each partition.
pub(super) type Ranges = BTreeMap<PartitionIndex, Result<(Range<i64>, Option<Seek>), ConsumeError>>;

impl Selection {
    pub(super) async fn new(reader: &TopicReader, query: &RecordsQuery) -> Result<Self, ApiError> {
        let described = reader.describe().await?;
        let all: BTreeSet<_> = described.iter().map(|it| it.index).insert_all();
        let leaderless: BTreeSet<_> = described
            .iter()
            .filter(|it| it.leader.is_none())
            .map(|it| it.index)
            .insert_all();
        let count = all.len();
        let key = query
            .filter
            .key()
            .filter(|_| count > 1 && !query.all_partitions);
        let (chosen, narrowed) = if query.next.is_some() || !query.partitions.is_empty() {
            (query.partitions.clone(), None)
        } else if let Some(key) = key {
            (
                std::iter::once(partition_for_key(key, count as i32)).insert_all(),
                Some(Narrowing::Key),
            )
        } else if count > MAX_PARTITIONS {
            (
                most_recent(reader, &all, &leaderless).await,
                Some(Narrowing::Recent),
            )
        } else {
            (all.clone(), None)
        };
        let from = query.from.unwrap_or(Position::Newest);
        let cursor = query.next.clone().unwrap_or_else(|| Cursor {
            direction: query.direction.unwrap_or(match from {
                Position::Newest => Direction::Backward,
                _ => Direction::Forward,
            }),
            positions: chosen.into_iter().map(|it| (it, from)).insert_all(),
        });
        if let Some(unknown) = cursor.positions.keys().find(|it| !all.contains(it)) {
            let topic = &reader.topic;
            let message = format!("{topic} has no partition {unknown}: choose one below {count}");
            return Err(ApiError::new(StatusCode::NOT_FOUND, message));
        }
        if cursor.positions.len() > MAX_PARTITIONS {
            return Err(ApiError::bad_request(format!(
                "choose at most {MAX_PARTITIONS} partitions"
            )));
        }
        Ok(Self {
            cursor,
            partition_count: count,
            narrowed,
            warnings: query.filter.warnings.clone(),
            leaderless,
        })
    }

    pub(super) fn start_line(&self, direction: Direction, total_offsets: u128) -> Line {
        Line::Start {
            partitions: self.cursor.positions.keys().map(|it| it.get()).collect(),
            partition_count: self.partition_count,
            narrowed: self.narrowed,
            warnings: self.warnings.clone(),
            direction,
            total_offsets: total_offsets.to_string(),
        }
    }

    /// The offsets between the cursor and the log's start or end. Does not wait for elections.
    pub(super) async fn ranges(&self, reader: &TopicReader) -> Ranges {
        let (mut starts, mut ends, mut times) = (Vec::new(), Vec::new(), Vec::new());
        for (&index, position) in &self.cursor.positions {
            if !self.leaderless.contains(&index) {
                starts.push((index, OffsetQuery::Earliest));
                ends.push((index, OffsetQuery::Latest));
                if let Position::Time(time) = *position {
                    times.push((index, OffsetQuery::Timestamp(Timestamp::new(time))));
                }
            }
        }
        let (starts, ends, times) = tokio::join!(
            reader.list_offsets(starts),
            reader.list_offsets(ends),
            reader.list_offsets(times)
        );
        let range = |index, position| {
            let [start, end, at_time] =
                [&starts, &ends, &times].map(|listed| match listed.get(&index) {
                    Some(found) => Ok(found.clone()?.map(|it| it.offset.get())),
                    None => Err(ConsumeError::Broker {
                        partition: reader.partition(index),
                        code: ErrorCode::LeaderNotAvailable,
                        message: "it has no leader; the overview says why".to_owned(),
                    }),
                });
            let start = start?.unwrap_or(0);
            let end = end?.unwrap_or(0).max(start);
            let offset = match position {
                Position::Newest => end,
                Position::Offset(offset) => offset,
                Position::Time(_) => at_time?.unwrap_or(end),
            };
            let seek = match position {
                Position::Time(timestamp) if offset < end => Some(Seek {
                    timestamp,
                    log_end: end,
                }),
                _ => None,
            };
            let range = match self.cursor.direction {
                Direction::Forward => offset.clamp(start, end)..end,
                Direction::Backward => start..offset.clamp(start, end),
            };
            Ok((range, seek))
        };
        let positions = self.cursor.positions.iter();
        positions
            .map(|(&index, &position)| (index, range(index, position)))
            .insert_all()
    }
}

/// Asks which partitions have records in ever longer periods before now. That fetches no batches,
/// but ranks the partitions of one period by their first record in it.
async fn most_recent(
    reader: &TopicReader,
    all: &BTreeSet<PartitionIndex>,
    leaderless: &BTreeSet<PartitionIndex>,
) -> BTreeSet<PartitionIndex> {
    let (mut ranked, mut candidates) = (Vec::new(), all - leaderless);
    let now = Timestamp::now().get();
    let (mut since, mut period_ms) = (now, 1000);
    while ranked.len() < MAX_PARTITIONS && since > 0 {
        since = (now - period_ms).max(0);
        let query = OffsetQuery::Timestamp(Timestamp::new(since));
        let queries = candidates.iter().map(|it| (*it, query)).collect();
        for (index, listed) in reader.list_offsets(queries).await {
            match listed {
                Ok(None) => continue,
                Ok(Some(found)) => ranked.push((Reverse(found.timestamp), index)),
                Err(_unavailable) => {}
            }
            candidates.remove(&index);
        }
        period_ms *= 8;
    }
    ranked.dyn_sort();
    // Unavailable partitions may have records, so they precede the empty ones.
    let ranked = ranked.into_iter().map(|(_, index)| index);
    let mut chosen = BTreeSet::new();
    for index in ranked.chain(all - &candidates).chain(candidates) {
        if chosen.len() < MAX_PARTITIONS {
            chosen.insert(index);
        }
    }
    chosen
}
