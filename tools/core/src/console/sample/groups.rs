//! The lag of groups. Each group needs its own request, so in a large cluster they take turns,
//! and keep their figures in between.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant};

use corelog_client::{
    Admin, AdminError, CommittedOffset, GroupState, Offset, SharePartitionOffset, TopicPartition,
};
use corelog_collections::{DynSort, InsertAll};
use futures_util::{StreamExt, stream};

use super::stall::Stalls;
use super::topics::{self, Topics};
use super::trend::{PastEnds, Trend};
use crate::console::CALL_TIMEOUT;
use crate::console::error::ApiError;
use crate::groups::{self, Kind};
use crate::replicas::{CONSUMER_OFFSETS, records_between};

/// On average over an interval.
const GROUPS_PER_SECOND: f64 = 100.0;
const CONCURRENT_GROUPS: usize = 16;

#[derive(Default)]
pub struct Groups {
    pub by_name: BTreeMap<Arc<str>, Group>,
    /// The groups with offsets in each topic, furthest behind first.
    pub by_topic: HashMap<Arc<str>, Vec<Reader>>,
    /// Why groups may be missing.
    pub error: Option<ApiError>,
}

pub struct Reader {
    pub group: Arc<str>,
    pub lag: Option<u64>,
}

#[derive(Clone, Default)]
pub struct Group {
    pub kind: Option<Kind>,
    pub state: Option<GroupState>,
    /// Sorted by partition.
    pub positions: Arc<[Position]>,
    /// Over the partitions with a committed offset; `None` if there is none.
    pub lag: Option<u64>,
    /// The partitions of the group's topics that have records, but no committed offset.
    pub uncommitted_partitions: usize,
    pub trend: Trend,
    pub stalls: Stalls,
    pub error: Option<String>,
    /// Whether it has offsets of partitions that no member reads.
    has_unassigned: bool,
    fetched_at: Option<Instant>,
}

#[derive(Clone)]
pub struct Position {
    pub partition: TopicPartition,
    /// For a share group, the start offset.
    pub committed: Option<Offset>,
    /// The high watermark in the round that fetched `committed`.
    pub end: Option<Offset>,
    lag: Option<u64>,
    past_ends: PastEnds,
}

enum Offsets {
    Consumer(BTreeMap<TopicPartition, CommittedOffset>),
    Share(BTreeMap<TopicPartition, SharePartitionOffset>),
}

type Committed = Result<Offsets, AdminError>;
/// The partitions of a group's members, if they were asked for.
type Assigned = Option<BTreeSet<TopicPartition>>;

pub(super) struct Fetched {
    groups: Groups,
    offsets: Vec<(Arc<str>, Committed, Assigned)>,
}

pub(super) async fn fetch(admin: &Admin, previous: Option<&Groups>, interval: Duration) -> Fetched {
    let groups = list(admin, previous).await;
    let start = Instant::now();
    let offsets = stream::iter(groups.due(interval))
        .take_while(|_| ready(start.elapsed() < CALL_TIMEOUT))
        .map(async |name| {
            let (committed, assigned) = fetch_group(admin, &name, &groups.by_name[&name]).await;
            (name, committed, assigned)
        })
        .buffer_unordered(CONCURRENT_GROUPS)
        .collect()
        .await;
    Fetched { groups, offsets }
}

async fn fetch_group(admin: &Admin, name: &str, group: &Group) -> (Committed, Assigned) {
    if group.kind != Some(Kind::Share) {
        let (committed, assigned) =
            tokio::join!(admin.group_offsets(name), assigned(admin, name, group));
        return (committed.map(Offsets::Consumer), assigned);
    }
    match admin.describe_share_group(name).await {
        Ok(described) => {
            let assigned = described.members.into_iter().flat_map(|it| it.assigned);
            (
                Ok(Offsets::Share(described.offsets)),
                Some(assigned.insert_all()),
            )
        }
        Err(error) => (Err(error), None),
    }
}

/// Costs a request, so it asks only where the committed offsets leave a stall in doubt: they may
/// lack a partition, or be left from an earlier subscription.
async fn assigned(admin: &Admin, name: &str, group: &Group) -> Assigned {
    let is_in_doubt = group.positions.is_empty()
        || group.uncommitted_partitions > 0
        || group.has_unassigned
        || group.stalls.is_suspected();
    if group.state != Some(GroupState::Stable) || !is_in_doubt {
        return None;
    }
    let described = admin.describe_groups(&[name]).await.pop()?.ok()?;
    Some(
        described
            .members
            .into_iter()
            .flat_map(|it| it.assigned)
            .insert_all(),
    )
}

async fn list(admin: &Admin, previous: Option<&Groups>) -> Groups {
    let mut known = previous.map(|it| it.by_name.clone()).unwrap_or_default();
    let mut groups = Groups::default();
    match groups::list(admin).await {
        Ok(listed) => {
            for listed in listed {
                let mut group = known.remove(listed.group.as_str()).unwrap_or_default();
                (group.kind, group.state) = (Some(listed.kind), Some(listed.state));
                groups.by_name.insert(listed.group.into(), group);
            }
        }
        // One silent broker fails the listing, but the other coordinators still respond.
        Err(error) => {
            known.values_mut().for_each(|it| it.state = None);
            (groups.by_name, groups.error) = (known, Some(error.into()));
        }
    }
    groups
}

impl Fetched {
    pub(super) fn with_lag(self, topics: &Topics, at: i64) -> Groups {
        let mut groups = self.groups;
        for (name, committed, assigned) in self.offsets {
            let group = groups.by_name.entry(name).or_default();
            group.update(committed, topics, at);
            if group.error.is_none() {
                group.record_stalls(assigned, topics, at);
            }
        }
        for (name, group) in &groups.by_name {
            for (topic, lag) in group.lag_by_topic() {
                let group = Arc::clone(name);
                let readers = groups.by_topic.entry(Arc::clone(topic)).or_default();
                readers.push(Reader { group, lag });
            }
        }
        for readers in groups.by_topic.values_mut() {
            readers.dyn_sort_by_key(|it| Reverse(it.lag));
        }
        if topics
            .get(CONSUMER_OFFSETS)
            .is_some_and(|it| it.offline > 0)
        {
            let message = "a group coordinator is offline, so its groups are not listed";
            groups.error.get_or_insert(ApiError::unavailable(message));
        }
        groups
    }
}

impl Groups {
    /// The groups to fetch in one round: those that have waited longest.
    fn due(&self, interval: Duration) -> Vec<Arc<str>> {
        let mut due = Vec::from_iter(&self.by_name);
        due.dyn_sort_by_key(|(_, group)| group.fetched_at);
        due.truncate((GROUPS_PER_SECOND * interval.as_secs_f64()) as usize);
        due.into_iter().map(|(name, _)| Arc::clone(name)).collect()
    }
}

impl Group {
    fn update(&mut self, committed: Committed, topics: &Topics, at: i64) {
        self.fetched_at = Some(Instant::now());
        self.error = committed.as_ref().err().map(ToString::to_string);
        let mut positions: Vec<Position> = match committed {
            Ok(Offsets::Consumer(committed)) => committed
                .into_iter()
                .filter_map(|(partition, it)| Position::new(partition, Some(it.offset), topics))
                .collect(),
            Ok(Offsets::Share(offsets)) => offsets
                .into_iter()
                .filter_map(|(partition, it)| {
                    let position = Position::new(partition, Some(it.start_offset), topics)?;
                    Some(Position {
                        lag: it.lag,
                        ..position
                    })
                })
                .collect(),
            Err(_) => self
                .positions
                .iter()
                .filter_map(|it| Position::new(it.partition.clone(), None, topics))
                .collect(),
        };
        let mut is_overdue = false;
        for position in &mut positions {
            if let Some(before) = self.position(&position.partition) {
                position.past_ends = before.past_ends;
            }
            if let Some((committed, end)) = position.committed.zip(position.end) {
                position.past_ends.push(end.get());
                is_overdue |= position.past_ends.is_overdue(committed.get());
            }
        }
        self.positions = positions.into();
        self.lag = total_lag(&self.positions).filter(|_| !self.positions.is_empty());
        self.uncommitted_partitions = self.count_uncommitted(topics);
        if let Some(lag) = self.lag {
            self.trend.record(at, lag, is_overdue);
        }
    }

    fn record_stalls(&mut self, assigned: Assigned, topics: &Topics, at: i64) {
        let partitions = assigned.filter(|it| !it.is_empty()).unwrap_or_else(|| {
            self.positions
                .iter()
                .map(|it| it.partition.clone())
                .collect()
        });
        self.has_unassigned = self
            .positions
            .iter()
            .any(|it| !partitions.contains(&it.partition));
        let unread = Vec::from_iter(partitions.into_iter().filter_map(|partition| {
            let log = topics::find(topics, &partition)?.log?;
            let position = self.position(&partition);
            let committed = position.and_then(|it| it.committed);
            let next = committed.unwrap_or(Offset::ZERO).max(log.log_start_offset);
            // A share group may have finished records above its start offset.
            let lag = position.and_then(Position::lag).unwrap_or(u64::MAX);
            let unread = records_between(next, log.high_watermark).min(lag);
            Some((partition, committed, unread))
        }));
        let has_members = self
            .state
            .map_or(self.stalls.has_members, |it| it != GroupState::Empty);
        self.stalls.record(at, has_members, unread);
    }

    /// An upper bound of how long ago the oldest uncommitted record was written.
    pub fn max_delay_ms(&self) -> Option<i64> {
        let is_covered = |it: &Position| {
            it.committed
                .is_some_and(|offset| it.past_ends.is_covered(offset.get()))
        };
        self.trend
            .window_ms()
            .filter(|_| self.positions.iter().all(is_covered))
    }

    fn count_uncommitted(&self, topics: &Topics) -> usize {
        let has_records = |partition: &&topics::Partition| {
            partition
                .log
                .is_some_and(|it| it.high_watermark > it.log_start_offset)
        };
        let subscribed = self.lag_by_topic().filter_map(|(name, _)| topics.get(name));
        let all = subscribed.flat_map(|it| &it.partitions);
        let committed = self
            .positions
            .iter()
            .filter_map(|it| topics::find(topics, &it.partition));
        all.filter(has_records).count() - committed.filter(has_records).count()
    }

    pub fn lag_by_topic(&self) -> impl Iterator<Item = (&Arc<str>, Option<u64>)> {
        self.positions
            .chunk_by(|one, next| one.partition.topic == next.partition.topic)
            .map(|positions| (&positions[0].partition.topic, total_lag(positions)))
    }

    pub fn position(&self, partition: &TopicPartition) -> Option<&Position> {
        let found = self
            .positions
            .binary_search_by_key(&partition, |it| &it.partition);
        self.positions.get(found.ok()?)
    }
}

fn total_lag(positions: &[Position]) -> Option<u64> {
    positions
        .iter()
        .try_fold(0_u64, |total, it| Some(total.saturating_add(it.lag()?)))
}

impl Position {
    /// `None` if the partition was deleted.
    pub fn new(
        partition: TopicPartition,
        committed: Option<Offset>,
        topics: &Topics,
    ) -> Option<Self> {
        let log = topics::find(topics, &partition)?.log;
        let end = log.map(|it| it.high_watermark);
        Some(Self {
            partition,
            committed,
            end,
            lag: committed.zip(end).map(|(it, end)| records_between(it, end)),
            past_ends: PastEnds::default(),
        })
    }

    pub fn lag(&self) -> Option<u64> {
        self.lag
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_beyond_the_rate_take_turns() {
        let mut groups = Groups::default();
        groups
            .by_name
            .extend((0..250).map(|it| (it.to_string().into(), Group::default())));
        for waiting in [150, 50, 0] {
            let due = groups.due(Duration::from_secs(1)).into_iter();
            let offsets = due
                .map(|name| (name, Ok(Offsets::Consumer(BTreeMap::new())), None))
                .collect();
            groups = Fetched { groups, offsets }.with_lag(&Topics::new(), 0);
            let unfetched = groups.by_name.values().filter(|it| it.fetched_at.is_none());
            assert_eq!(unfetched.count(), waiting);
        }
    }
}
