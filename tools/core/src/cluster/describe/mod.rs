//! `corelog cluster describe`: brokers, shards, partition placement and the metadata quorum.

mod balance;
mod findings;
mod forecast;
pub mod health;
pub mod nodes;
mod quarantine;
mod replication;
mod text;
pub mod views;

use std::collections::BTreeMap;
use std::process::ExitCode;

use corelog_client::{
    Admin, AdminError, BrokerId, ClusterStatus, ErrorCode, PartitionIndex, QuorumMember,
    RegisteredBroker, Replicas, RequestError, ShardId, TopicDescription, TopicPartition,
};
use futures_util::future::LocalBoxFuture;
use serde::Serialize;

use crate::admin::{connect, watched};
use crate::args::Global;
use crate::{output, replicas};
use balance::Balance;
use findings::Finding;
use forecast::Forecast;

#[derive(Default, Serialize)]
pub struct Overview {
    cluster_id: String,
    pub controller: Option<i32>,
    pub brokers: Vec<Broker>,
    topics: usize,
    partitions: usize,
    /// Total size of the leaders' logs.
    size_bytes: u64,
    partitions_without_leader: usize,
    partitions_not_in_sync: usize,
    /// Partitions that have a leader but are under min ISR, and so reject acks=all.
    partitions_below_minimum: usize,
    partitions_on_the_move: usize,
    /// `None` if all brokers are too old to report it.
    pub feature_level: Option<u16>,
    pub quorum: Quorum,
    /// `None` if the broker is too old to balance.
    pub balance: Option<Balance>,
    /// The partitions that have no leader, or one that cannot be reached or cannot open its log.
    offline: Vec<Offline>,
    pub findings: Vec<Finding>,
    /// The partitions that some broker says it leads.
    #[serde(skip)]
    with_leader: Vec<TopicPartition>,
    /// The fenced brokers that run, but do not reach the controller.
    #[serde(skip)]
    disconnected: Vec<i32>,
}

#[derive(Serialize)]
pub struct Broker {
    pub id: i32,
    host: String,
    port: u16,
    pub state: State,
    rack: Option<String>,
    version: Option<String>,
    /// Partitions that it leads, and bytes of their logs.
    leaders: usize,
    size_bytes: u64,
    pub shards: Vec<Shard>,
    #[serde(flatten)]
    pub copies: ReplicaStats,
    /// `None` until the controller has measured its disk.
    disk_forecast: Option<Forecast>,
}

/// Stats of a broker's leader and follower replicas.
#[derive(Default, Serialize)]
pub struct ReplicaStats {
    draining: bool,
    replicas: usize,
    replicas_not_in_sync: usize,
    /// Committed records that its replicas lack, if it answers.
    pub lag_records: Option<u64>,
    disk_bytes: Option<u64>,
    pub(crate) disk_free_bytes: Option<u64>,
    pub(crate) disk_used_bytes: Option<u64>,
    /// Directories in its `quarantine` that stay until an operator removes them.
    quarantined_folders: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Live,
    /// Fenced by the controller.
    Fenced,
    /// Not fenced, but not responding to this command.
    Unreachable,
}

/// The partitions led by one shard.
#[derive(Clone, Default, Serialize)]
pub struct Shard {
    shard: u16,
    partitions: usize,
    size_bytes: u64,
}

#[derive(Default, Serialize)]
pub struct Quorum {
    seen_by: i32,
    term: u64,
    committed: u64,
    pub members: Vec<Member>,
}

#[derive(Serialize)]
pub struct Member {
    pub id: i32,
    pub voter: bool,
    address: Option<String>,
    /// Entries of the metadata log.
    holds: Option<u64>,
    silent_ms: Option<u64>,
    version: Option<String>,
    trouble: Option<String>,
}

#[derive(Serialize)]
struct Offline {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
}

/// What the overview counts of one partition.
struct Placement<'a> {
    topic: &'a str,
    index: PartitionIndex,
    /// `None` also if the leader does not respond.
    leader: Option<(BrokerId, ShardId)>,
    replicas: &'a [BrokerId],
    in_sync: usize,
    size_bytes: u64,
}

fn placements(topic: &TopicDescription) -> impl Iterator<Item = Placement<'_>> {
    topic.partitions.iter().map(|it| Placement {
        topic: &topic.name,
        index: it.index,
        leader: it.leader.map(|broker| (broker, it.leader_shard)),
        replicas: &it.replicas,
        in_sync: it.in_sync_replicas.len(),
        size_bytes: it.size_bytes,
    })
}

pub fn run(global: &Global) -> LocalBoxFuture<'_, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let mut admin = connect(global).await?;
        let overview = watched(survey(&mut admin, global)).await?;
        output::print(global.format, &overview, |out| text::write(&overview, out))?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Replaces `admin` if its broker has no controller and another broker has one.
pub fn survey<'a>(
    admin: &'a mut Admin,
    global: &'a Global,
) -> LocalBoxFuture<'a, anyhow::Result<Overview>> {
    Box::pin(async move {
        let mut status = admin.cluster_status().await?;
        if let Some(informed) = views::connect_to_informed(global, &status).await {
            *admin = informed;
            status = admin.cluster_status().await?;
        }
        let listed = admin.list_topics().await?;
        let names: Vec<&str> = listed.iter().map(|topic| topic.name.as_str()).collect();
        let (described, answering, replicas, balance, disconnected) = tokio::join!(
            admin.describe_topics(&names),
            admin.answering_brokers(),
            admin.describe_replica_logs(None),
            replicas::balance(admin),
            views::disconnected(global, &status)
        );
        // Skip topics that were deleted in the meantime.
        let described: Vec<_> = described?.into_iter().flatten().collect();
        let partitions = described.iter().flat_map(placements);
        let mut overview = Overview::new(
            status,
            &answering?,
            disconnected,
            described.len(),
            partitions,
        );
        match replicas {
            Ok(replicas) => overview.add(&replicas),
            Err(AdminError::Request(RequestError::Broker {
                code: ErrorCode::UnsupportedVersion,
                ..
            })) => {}
            Err(error) => return Err(error.into()),
        }
        overview.add_balance(balance?);
        overview.ask_nodes(admin).await;
        Ok(overview)
    })
}

impl Overview {
    /// Needs no DescribeTopics, whose response has every setting of every topic. `replicas` names
    /// no shards, so a broker's partitions all count for its shard 0.
    pub(crate) fn of_replicas(
        status: ClusterStatus,
        answering: &[BrokerId],
        disconnected: Vec<i32>,
        replicas: &Replicas,
    ) -> Self {
        let partitions = replicas::partitions(replicas).map(|it| {
            let leader = it.state.leader.filter(|it| answering.contains(it));
            Placement {
                topic: it.topic,
                index: it.state.index,
                leader: leader.map(|broker| (broker, ShardId::default())),
                replicas: &it.state.replicas,
                in_sync: it.state.in_sync.len(),
                size_bytes: it.size_bytes(),
            }
        });
        let mut overview = Self::new(
            status,
            answering,
            disconnected,
            replicas.topics.len(),
            partitions,
        );
        overview.add(replicas);
        overview
    }

    fn new<'a>(
        status: ClusterStatus,
        answering: &[BrokerId],
        disconnected: Vec<i32>,
        topics: usize,
        partitions: impl Iterator<Item = Placement<'a>>,
    ) -> Self {
        let mut overview = Self {
            topics,
            disconnected,
            cluster_id: status.cluster_id,
            controller: status.controller.map(|broker| broker.get()),
            quorum: Quorum {
                seen_by: status.seen_by.get(),
                term: status.term,
                committed: status.committed,
                members: status.members.into_iter().map(Member::from).collect(),
            },
            ..Self::default()
        };
        let mut led = overview.count(partitions);
        for broker in status.brokers {
            let broker = Broker::new(broker, answering, &overview.quorum, &mut led);
            overview.brokers.push(broker);
        }
        overview.findings = findings::of(&overview, None);
        overview
    }

    fn add(&mut self, replicas: &Replicas) {
        let partitions = replicas::partitions(replicas);
        self.feature_level = Some(replicas.feature_level);
        self.partitions_below_minimum = partitions
            .clone()
            .filter(|it| replication::is_below_minimum(*it))
            .count();
        // The ISRs may have shrunk since the topics were described.
        let behind = partitions.clone().filter(|it| it.behind().next().is_some());
        self.partitions_not_in_sync = self.partitions_not_in_sync.max(behind.count());
        self.partitions_on_the_move = partitions.filter(|it| it.is_moving()).count();
        for broker in &mut self.brokers {
            broker.copies = ReplicaStats::of(BrokerId::new(broker.id), broker.state, replicas);
        }
        self.findings = findings::of(self, Some(replicas));
        self.count_unopened_leaders(replicas);
        let absent = self.brokers_that_do_not_replicate();
        let away = self.brokers.iter().filter(|it| it.state != State::Live);
        let away = Vec::from_iter(away.map(|it| BrokerId::new(it.id)));
        self.findings
            .extend(replication::findings(replicas, &absent, &away));
        self.findings.extend(quarantine::findings(replicas));
    }

    /// A leader that cannot open its log serves nothing, so its partition is offline.
    fn count_unopened_leaders(&mut self, replicas: &Replicas) {
        for it in replicas::partitions(replicas) {
            let (topic, partition) = (it.topic, it.state.index.get());
            let is_counted = |known: &Offline| known.topic == topic && known.partition == partition;
            if it
                .damaged_leader()
                .is_some_and(|leader| it.log_of(leader).is_none())
                && !self.offline.iter().any(is_counted)
            {
                self.partitions_without_leader += 1;
                self.offline.push(Offline {
                    topic: topic.to_owned(),
                    partition,
                    replicas: replicas::ids(&it.state.replicas),
                });
            }
        }
    }

    /// Brokers that are down, or running with a fault that keeps them out of the ISRs.
    fn brokers_that_do_not_replicate(&self) -> Vec<BrokerId> {
        let away = self.brokers.iter().filter(|it| it.state != State::Live);
        let troubled = self.quorum.members.iter().filter(|it| it.trouble.is_some());
        let troubled = troubled.filter(|it| !findings::has_wrong_clock(it));
        let ids = away.map(|it| it.id).chain(troubled.map(|it| it.id));
        ids.map(BrokerId::new).collect()
    }

    /// Counts the partitions, and returns the leader counts per broker and shard.
    fn count<'a>(
        &mut self,
        partitions: impl Iterator<Item = Placement<'a>>,
    ) -> BTreeMap<(i32, u16), Shard> {
        let mut led: BTreeMap<(i32, u16), Shard> = BTreeMap::new();
        for partition in partitions {
            self.partitions += 1;
            self.size_bytes += partition.size_bytes;
            self.partitions_not_in_sync +=
                usize::from(partition.in_sync < partition.replicas.len());
            let Some((leader, shard)) = partition.leader else {
                self.partitions_without_leader += 1;
                self.offline.push(Offline {
                    topic: partition.topic.to_owned(),
                    partition: partition.index.get(),
                    replicas: partition.replicas.iter().map(|it| it.get()).collect(),
                });
                continue;
            };
            let named = TopicPartition::new(partition.topic, partition.index);
            self.with_leader.push(named);
            let place = (leader.get(), shard.get());
            let shard = led.entry(place).or_default();
            shard.partitions += 1;
            shard.size_bytes += partition.size_bytes;
        }
        led
    }
}

impl Broker {
    fn new(
        broker: RegisteredBroker,
        answering: &[BrokerId],
        quorum: &Quorum,
        led: &mut BTreeMap<(i32, u16), Shard>,
    ) -> Self {
        let id = broker.id.get();
        let shards = (0..broker.shards).map(|shard| Shard {
            shard,
            ..led.remove(&(id, shard)).unwrap_or_default()
        });
        let shards: Vec<Shard> = shards.collect();
        let member = quorum.members.iter().find(|member| member.id == id);
        Self {
            id,
            host: broker.host,
            port: broker.port,
            state: match (broker.fenced, answering.contains(&broker.id)) {
                (true, _) => State::Fenced,
                (false, true) => State::Live,
                (false, false) => State::Unreachable,
            },
            rack: broker.rack,
            version: member.and_then(|member| member.version.clone()),
            leaders: shards.iter().map(|shard| shard.partitions).sum(),
            size_bytes: shards.iter().map(|shard| shard.size_bytes).sum(),
            shards,
            copies: ReplicaStats::default(),
            disk_forecast: None,
        }
    }

    fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

impl ReplicaStats {
    fn of(id: BrokerId, state: State, replicas: &Replicas) -> Self {
        let held = replicas::partitions(replicas).filter(|it| it.state.replicas.contains(&id));
        let behind = held.clone().filter(|it| !it.state.in_sync.contains(&id));
        // Brokers are queried at different times. An ISR member has all committed records, whatever
        // offset it reported.
        let lags = behind.clone().filter_map(|it| it.lag_of(id));
        let disk = replicas.disks.get(&id);
        Self {
            draining: replicas.brokers.iter().any(|it| it.id == id && it.draining),
            replicas: held.count(),
            replicas_not_in_sync: behind.count(),
            lag_records: (state == State::Live).then(|| lags.sum()),
            disk_bytes: disk.map(|it| it.bytes),
            disk_free_bytes: disk.map(|it| it.free_bytes),
            disk_used_bytes: disk.map(|it| it.used_bytes),
            quarantined_folders: replicas.quarantines.get(&id).map_or(0, |it| it.count),
        }
    }
}

impl From<QuorumMember> for Member {
    fn from(member: QuorumMember) -> Self {
        Self {
            id: member.id.get(),
            voter: member.voter,
            address: member.address,
            holds: member.holds,
            silent_ms: member.silent_ms,
            version: member.version,
            trouble: member.trouble,
        }
    }
}
