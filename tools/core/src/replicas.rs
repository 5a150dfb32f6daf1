//! Shared by the commands that move leaders and replicas: selects and formats partitions, and polls
//! for progress.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use corelog_client::{
    Admin, AdminError, BalanceStatus, BrokerId, ErrorCode, Offset, PartitionReplicas, ReplicaLog,
    Replicas, RequestError,
};
use corelog_collections::DynSort;
use indicatif::HumanBytes;

use crate::cluster::first_of;
use crate::output;

/// The topic whose leaders are the coordinators.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";

/// Initial poll interval. Most leader transfers finish at once, while reassignments may take hours.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Interval between progress messages.
const TELL_EVERY: Duration = Duration::from_secs(5);
/// Allows for retries of a leader transfer, each of which takes at most half a second.
pub const LEADER_TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the queried broker's metadata may lag behind a change.
const METADATA_LAG_TIMEOUT: Duration = Duration::from_secs(3);
/// The feature level that has replication.
const REPLICATION_LEVEL: u16 = 2;
/// Maximum number of partitions listed in a message.
const NAMED: usize = 8;

/// A partition, with the name of its topic.
#[derive(Clone, Copy)]
pub struct Partition<'a> {
    pub topic: &'a str,
    pub state: &'a PartitionReplicas,
    /// The replicas whose logs an election waits for.
    pub(crate) awaited: &'a [BrokerId],
    /// The replicas that are damaged, or cannot be opened.
    pub damaged: &'a [BrokerId],
}

/// The state of a reassignment or leader transfer at one poll.
pub enum Progress {
    Done,
    /// In progress. The text describes what remains.
    Waits(String),
    /// Nothing is in progress, but the goal is not reached.
    Stands,
}

pub fn partitions(replicas: &Replicas) -> impl Iterator<Item = Partition<'_>> + Clone {
    replicas.topics.iter().flat_map(move |topic| {
        topic.partitions.iter().map(move |state| {
            let damage = replicas.damage.get(&(topic.id, state.index));
            Partition {
                topic: &topic.name,
                state,
                awaited: damage.map(|it| it.awaited.as_slice()).unwrap_or_default(),
                damaged: damage.map(|it| it.damaged.as_slice()).unwrap_or_default(),
            }
        })
    })
}

/// The partitions `numbers` of each topic, or all if `numbers` is empty.
pub fn chosen<'a>(replicas: &'a Replicas, numbers: &[i32]) -> anyhow::Result<Vec<Partition<'a>>> {
    for topic in &replicas.topics {
        let count = topic.partitions.len();
        if let Some(number) = numbers
            .iter()
            .find(|it| it.unsigned_abs() as usize >= count)
        {
            bail!(
                "{} has no partition {number}: its last is {}",
                topic.name,
                count.saturating_sub(1)
            );
        }
    }
    let is_chosen =
        |it: &Partition<'_>| numbers.is_empty() || numbers.contains(&it.state.index.get());
    Ok(partitions(replicas).filter(is_chosen).collect())
}

/// Describes the replicas of `topics`, or of all topics if it is empty.
pub async fn describe(admin: &Admin, topics: &[String]) -> anyhow::Result<Replicas> {
    let mut names: Vec<&str> = topics.iter().map(String::as_str).collect();
    names.dyn_sort();
    names.dedup();
    Ok(admin
        .describe_replica_logs((!names.is_empty()).then_some(&names))
        .await?)
}

/// `None` if the broker is too old to balance.
pub async fn balance(admin: &Admin) -> Result<Option<BalanceStatus>, AdminError> {
    match admin.balance_status().await {
        Err(AdminError::Request(RequestError::Broker {
            code: ErrorCode::UnsupportedVersion,
            ..
        })) => Ok(None),
        status => status.map(Some),
    }
}

/// Checks the feature level here, because a broker that is not yet upgraded may not know the
/// request.
pub fn check_level(replicas: &Replicas) -> anyhow::Result<()> {
    let level = replicas.feature_level;
    ensure!(
        level >= REPLICATION_LEVEL,
        "replicas and leaders cannot move below feature level {REPLICATION_LEVEL}, and the \
         cluster is at {level}: when all nodes run this version, `corelog cluster upgrade \
         --finalize` raises it"
    );
    Ok(())
}

/// Polls until the move completes, stalls or times out. Returns the last state.
pub async fn follow(
    admin: &Admin,
    topics: &[String],
    timeout: Option<Duration>,
    progress: impl Fn(&Replicas) -> Progress,
) -> anyhow::Result<Replicas> {
    let start = Instant::now();
    let (mut pause, mut told, mut has_moved) = (FIRST_PAUSE, start, start);
    loop {
        let replicas = describe(admin, topics).await?;
        match progress(&replicas) {
            Progress::Done => return Ok(replicas),
            Progress::Stands if has_moved.elapsed() > METADATA_LAG_TIMEOUT => return Ok(replicas),
            Progress::Stands => {}
            Progress::Waits(_) if timeout.is_some_and(|it| start.elapsed() > it) => {
                return Ok(replicas);
            }
            Progress::Waits(what) => {
                has_moved = Instant::now();
                if told.elapsed() >= TELL_EVERY {
                    output::print_stderr(format_args!(
                        "corelog: {what}; Ctrl-C ends this command, not the move"
                    ));
                    told = Instant::now();
                }
            }
        }
        tokio::time::sleep(pause).await;
        pause = LONGEST_PAUSE.min(pause * 2);
    }
}

/// The remaining work of these partitions' reassignments, if any.
pub fn moves_left<'a>(partitions: impl Iterator<Item = Partition<'a>>) -> Option<String> {
    let moving = partitions.filter(|it| it.is_moving());
    let (count, bytes) = moving.fold((0, 0), |(count, bytes), it| {
        (count + 1, bytes + it.bytes_left())
    });
    (count > 0).then(|| {
        format!(
            "partitions on the move: {count}, with {} left to copy",
            HumanBytes(bytes)
        )
    })
}

/// `orders-0, orders-3 and 12 more`
pub fn named<'a>(partitions: impl IntoIterator<Item = Partition<'a>>) -> String {
    let mut partitions = Vec::from_iter(partitions);
    partitions.dyn_sort_by_key(|it| is_internal(it.topic));
    let named = partitions.iter().take(NAMED).map(|it| it.name());
    first_of(partitions.len(), named)
}

/// The sort key that lists users' topics first.
pub fn is_internal(topic: &str) -> bool {
    topic.starts_with("__")
}

/// Zero if `end` is lower, as it may be when it was read first.
pub fn records_between(start: Offset, end: Offset) -> u64 {
    u64::try_from(end.get().saturating_sub(start.get())).unwrap_or(0)
}

pub fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.get()).collect()
}

/// `1,2,3`
pub fn cell(ids: &[i32]) -> String {
    let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
    ids.join(",")
}

impl<'a> Partition<'a> {
    pub fn name(self) -> String {
        format!("{}-{}", self.topic, self.state.index)
    }

    pub(crate) fn is_moving(self) -> bool {
        !self.state.adding.is_empty() || !self.state.removing.is_empty()
    }

    /// The replicas after the current reassignment.
    pub fn target(self) -> Vec<BrokerId> {
        let replicas = self.state.replicas.iter().copied();
        replicas
            .filter(|it| !self.state.removing.contains(it))
            .collect()
    }

    /// The replicas before the current reassignment.
    pub fn origin(self) -> Vec<BrokerId> {
        let replicas = self.state.replicas.iter().copied();
        replicas
            .filter(|it| !self.state.adding.contains(it))
            .collect()
    }

    /// Replicas outside the ISR, except those being added by a reassignment.
    pub fn behind(self) -> impl Iterator<Item = BrokerId> + 'a {
        let state = self.state;
        let replicas = state.replicas.iter().copied();
        replicas.filter(move |it| !state.in_sync.contains(it) && !state.adding.contains(it))
    }

    /// No other broker is known to hold all that was acknowledged.
    pub fn is_only_held_by(self, broker: BrokerId) -> bool {
        let mut holders = self
            .state
            .in_sync
            .iter()
            .chain(&self.state.eligible)
            .peekable();
        if holders.peek().is_none() {
            return self.state.last_known_leader == Some(broker);
        }
        holders.all(|it| *it == broker)
    }

    /// Its leader, if that one's replica is damaged or cannot be opened.
    pub fn damaged_leader(self) -> Option<BrokerId> {
        self.state.leader.filter(|it| self.damaged.contains(it))
    }

    pub fn log_of(self, broker: BrokerId) -> Option<&'a ReplicaLog> {
        self.state.logs.iter().find(|log| log.broker == broker)
    }

    /// The committed records that a replica lacks: all of them, if it has reported no log.
    pub fn lag_of(self, broker: BrokerId) -> Option<u64> {
        let leader = self.log_of(self.state.leader?)?;
        let start = leader.log_start_offset;
        let end = self.log_of(broker).map_or(start, |own| own.log_end_offset);
        Some(records_between(end.max(start), leader.high_watermark))
    }

    /// The bytes that a new replica must copy.
    pub fn size_bytes(self) -> u64 {
        let leaders = self.state.leader.and_then(|leader| self.log_of(leader));
        let largest = || self.state.logs.iter().max_by_key(|log| log.size_bytes);
        leaders.or_else(largest).map_or(0, |log| log.size_bytes)
    }

    pub(crate) fn bytes_left(self) -> u64 {
        let copying = self
            .state
            .adding
            .iter()
            .filter(|it| !self.state.in_sync.contains(it));
        let copied = copying.map(|it| self.log_of(*it).map_or(0, |log| log.size_bytes));
        copied
            .map(|copied| self.size_bytes().saturating_sub(copied))
            .sum()
    }
}
