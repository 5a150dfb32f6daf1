//! A cluster of broker processes with fault injection. It is independent of the workload, so every
//! verification uses it. A single broker is a cluster of one.
//!
//! It must stay on the thread that created it: its processes die with that thread, and its mounts
//! are in that thread's namespace.
//!
//! | file | holds |
//! |---|---|
//! | `plan` | the validated arguments |
//! | `node` | one broker, across its restarts |
//! | `network`, `disk` | the links between brokers, and their file systems |
//! | `disturbances` | kills, pauses, network faults, stalled and full disks, restarts and drains |
//! | `single` | the kills of a single broker |
//! | `bad_disk`, `damage` | corruption and rollback of one broker's data directory |
//! | `tiered` | the S3 server, its pauses, and the evidence that it was used |
//! | `replicas`, `compacted` | the final comparison of all replicas |

mod bad_disk;
mod compacted;
mod damage;
mod disk;
mod disturbances;
mod network;
mod node;
mod plan;
mod replicas;
mod single;
mod tiered;

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use corelog_client::{Admin, PartitionInfo, TopicPartition};
use corelog_protocol::Durability;
use corelog_testbed::payload::Epoch;
use corelog_testbed::quantity::Thousands;
use corelog_testbed::security::{broker_settings, client_config};
use futures_util::future::join_all;
use serde::Serialize;
use tokio::sync::Mutex;

use super::faults::{FaultKind, Faults};
use super::waiting::Deadline;
use super::{VerifyPlan, reading};
use disk::{Disk, MountNamespace};
use network::Network;
use node::Node;
use replicas::Replicas;
use tiered::{RemoteStore, TieredReport};

pub(crate) use plan::{ClusterPlan, Disturbance};
pub(crate) use single::Kills;
pub(crate) use tiered::{SEEK_INTERVAL, tiered_topic_configs};

/// Timeout for any wait on the cluster.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for one admin request, which may go to a paused broker.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The replication factor.
const REPLICAS: usize = 3;
/// Capacity of each broker's file system, in addition to the records.
const DISK_BYTES: u64 = 1 << 30;

/// The cleaner's backoff is shorter than the time between two kills, so that some of them meet a
/// compaction.
const SETTINGS: &str = "kafka.listen = \"\"\nlog.cleaner.backoff.ms = 500\n";
/// Small brokers, so that journals are recycled often, with internal topics on every broker. A
/// single broker keeps the defaults that users get.
const OF_SEVERAL: &str = "\
shard.memory.bytes = \"128 MiB\"
socket.request.max.bytes = \"16 MiB\"
journal.file.bytes = \"8 MiB\"
offsets.topic.num.partitions = 6
transaction.state.log.num.partitions = 6
";

pub(crate) struct Cluster {
    plan: ClusterPlan,
    /// The run's directory.
    pub(crate) folder: PathBuf,
    seed: u64,
    duration: Duration,
    durability: Option<Durability>,
    epoch: Epoch,
    nodes: Vec<Mutex<Node>>,
    store: Option<RemoteStore>,
    network: Network,
    servers: String,
    admin: Admin,
    /// Held from when a broker loses data until it has recovered: only one at a time may.
    losing_data: Mutex<()>,
    diary: RefCell<EventLog>,
}

struct EventLog {
    /// Events, timestamped with both the history's clock and that of the broker logs.
    file: File,
    counts: BTreeMap<Disturbance, u64>,
    /// By their kind.
    damages: BTreeMap<String, u64>,
    kills: Vec<Kill>,
    /// From each kill of a single broker to its next acknowledgement.
    recoveries: Vec<Duration>,
}

#[derive(Clone, Debug)]
pub(crate) struct Kill {
    /// After the run's epoch.
    pub(crate) at: Duration,
    /// The partitions of the load's topics that the victims led, by index.
    pub(crate) led: Vec<usize>,
}

/// The injected faults and the extent of the final comparison.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ClusterReport {
    disturbances: BTreeMap<Disturbance, u64>,
    /// What `--damage-every` did, by its kind.
    damages: BTreeMap<String, u64>,
    /// Replicas compared in the workload's topic.
    replicas: usize,
    batches_compared: u64,
    /// Replicas compared in compacted topics, including internal ones.
    compacted_replicas: usize,
    keys_compared: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    tiered: Option<TieredReport>,
}

impl Cluster {
    /// Must be called before starting any thread that needs the brokers' files.
    pub(crate) fn prepare(plan: &ClusterPlan) -> Result<Option<MountNamespace>> {
        plan.needs_disks().then(MountNamespace::enter).transpose()
    }

    /// Starts the brokers in a directory, and waits until all are ready.
    pub(crate) async fn start(
        (plan, of_cluster): (&VerifyPlan, ClusterPlan),
        (folder, mounts): (&Path, Option<MountNamespace>),
        settings: &str,
        epoch: Epoch,
    ) -> Result<Self> {
        let weed = of_cluster.weed.as_deref();
        let store = weed.map(|it| RemoteStore::start(it, folder)).transpose()?;
        let mut nodes = Vec::new();
        for id in (1..).take(of_cluster.brokers) {
            let mut node = Node::new(id, folder.join(format!("broker-{id}")))?;
            let bytes = DISK_BYTES + 2 * plan.log_bytes();
            let disk = mounts
                .as_ref()
                .map(|it| Disk::mount(it, &node.folder, bytes));
            node.disk = disk.transpose()?;
            nodes.push(node);
        }
        let list = |of: fn(&Node) -> String| nodes.iter().map(of).collect::<Vec<_>>().join(",");
        let listed = list(|node| format!("{}@{}", node.id, node.peers.address));
        let servers = list(|node| node.clients.address.to_string());
        let security = broker_settings();
        let tiering = store
            .as_ref()
            .map_or_else(String::new, RemoteStore::settings);
        let mut settings = format!("{SETTINGS}{security}{tiering}{settings}");
        if nodes.len() > 1 {
            settings += &format!("cluster.nodes = \"{listed}\"\n{OF_SEVERAL}");
        }
        let network = Network::default();
        let mut cores = of_cluster.cores.iter().copied().cycle();
        for node in &mut nodes {
            let cores: Vec<_> = cores.by_ref().take(plan.cores.broker.len()).collect();
            node.configure(&settings, &cores)?;
            node.start(&network)?;
        }
        let deadline = Deadline::after(TIMEOUT);
        for place in 0..nodes.len() {
            while !node::is_ready(nodes[place].http()).await {
                nodes.iter_mut().try_for_each(Node::ensure_alive)?;
                ensure!(
                    deadline.pause().await?,
                    "the brokers form no cluster in the time allowed"
                );
            }
        }
        let file = File::create(folder.join("disturbances.log"));
        Ok(Self {
            plan: of_cluster,
            folder: folder.to_owned(),
            seed: plan.seed,
            duration: plan.duration,
            durability: plan.durability,
            epoch,
            nodes: nodes.into_iter().map(Mutex::new).collect(),
            store,
            network,
            admin: operator(&servers).await?,
            servers,
            losing_data: Mutex::new(()),
            diary: RefCell::new(EventLog {
                file: file.context("cannot write the list of disturbances")?,
                counts: BTreeMap::new(),
                damages: BTreeMap::new(),
                kills: Vec::new(),
                recoveries: Vec::new(),
            }),
        })
    }

    /// For `bootstrap.servers`.
    pub(crate) fn servers(&self) -> &str {
        &self.servers
    }

    pub(crate) fn kills(&self) -> Vec<Kill> {
        self.diary().kills.clone()
    }

    pub(crate) fn disturbances(&self) -> BTreeMap<Disturbance, u64> {
        self.diary().counts.clone()
    }

    /// Whether the faults must have moved leaders: a rolling restart, or many kills.
    pub(crate) fn has_moved_leaders(&self) -> bool {
        const MANY: usize = 40;
        let diary = self.diary();
        diary.counts.contains_key(&Disturbance::Restart) || diary.kills.len() >= MANY
    }

    /// Waits until every partition has a leader, and all its replicas in sync.
    pub(crate) async fn wait_until_in_sync(&self) -> Result<()> {
        for place in 0..self.nodes.len() {
            self.wait_until_ready(place).await?;
        }
        let is_whole = |it: &PartitionInfo| {
            it.leader.is_some() && it.in_sync_replicas.len() == it.replicas.len()
        };
        self.wait_until("all replicas are in sync", async || {
            let partitions = self.partitions(true).await;
            partitions.is_ok_and(|all| all.iter().all(|(_, it)| is_whole(it)))
        })
        .await
    }

    /// Stops all brokers and compares their files. Nobody writes to or compacts `topic`; all others
    /// are compacted.
    pub(crate) async fn stop_and_compare(
        &self,
        topic: &str,
        faults: &mut Faults,
    ) -> Result<ClusterReport> {
        self.wait_until_in_sync().await?;
        let partitions = self.partitions(true).await?;
        let consumer = reading::consumer_at(client_config(&self.servers), []).await?;
        let ends = reading::ends(&consumer, &named(&partitions)).await?;
        // Every ISR member now has all records below these end offsets.
        self.wait_until_in_sync().await?;
        let tiered = self.report_tiering(faults).await?;
        self.stop().await?;
        let nodes = join_all(self.nodes.iter().map(Mutex::lock)).await;
        for node in &nodes {
            replicas::find_diverged(node.id, &node.data_dir(), faults)?;
        }
        let damages = self.diary().damages.clone();
        let mut report = ClusterReport {
            disturbances: self.disturbances(),
            damages,
            replicas: 0,
            batches_compared: 0,
            compacted_replicas: 0,
            keys_compared: 0,
            tiered,
        };
        for ((of_topic, partition), end) in partitions.iter().zip(ends) {
            let name = format!("{of_topic}-{}", partition.partition);
            let holds = |id| partition.replicas.iter().any(|it| it.get() == id);
            let holders = nodes.iter().filter(|node| holds(node.id));
            let folders = holders.map(|node| (node.id, node.data_dir().join("data").join(&name)));
            let folders: Vec<_> = folders.collect();
            let count = folders.len();
            if count < REPLICAS {
                faults.note(FaultKind::NotTested, || {
                    format!("{name} has {count} replicas")
                });
            }
            let copies = Replicas {
                name,
                end: end.try_into()?,
                folders,
                is_tiered: of_topic == topic && self.plan.is_tiered(),
            };
            if of_topic == topic {
                report.replicas += count;
                report.batches_compared += replicas::compare(&copies, faults)?;
            } else {
                report.compacted_replicas += count;
                report.keys_compared += compacted::compare(&copies, faults)?;
            }
        }
        if report.batches_compared == 0 && self.plan.is_tiered() {
            let what = "the replicas have kept no batch to compare, as on a disk that is more than \
                        75 % full: name another with --data-dir";
            faults.note(FaultKind::NotTested, || what.to_owned());
        } else if report.batches_compared == 0 || report.keys_compared == 0 {
            let what =
                || format!("nothing of {topic}, or of the cluster's own topics, was compared");
            faults.note(FaultKind::NotTested, what);
        }
        Ok(report)
    }

    /// Stops all brokers at once.
    async fn stop(&self) -> Result<()> {
        self.note("stop of all");
        for node in &self.nodes {
            node.lock().await.process()?.stop()?;
        }
        for node in &self.nodes {
            node.lock().await.wait().await?;
        }
        Ok(())
    }

    /// Those of internal topics too.
    pub(crate) async fn all_partitions(&self) -> Result<Vec<TopicPartition>> {
        Ok(named(&self.partitions(true).await?))
    }

    /// The partitions of all topics, each with its topic's name.
    async fn partitions(&self, with_internal: bool) -> Result<Vec<(String, PartitionInfo)>> {
        let mut topics = self.admin.list_topics().await?;
        topics.retain(|topic| with_internal || !topic.internal);
        let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
        let mut all = Vec::new();
        for (name, listed) in names.iter().zip(self.admin.list_partitions(&names).await?) {
            all.extend(listed?.into_iter().map(|it| ((*name).to_owned(), it)));
        }
        Ok(all)
    }

    /// The partitions led by `brokers`. Empty if the lookup fails.
    async fn led_by(&self, brokers: &[i32]) -> Vec<usize> {
        let all = self.partitions(false).await.unwrap_or_default().into_iter();
        let led = all.filter(|(_, it)| it.leader.is_some_and(|id| brokers.contains(&id.get())));
        led.filter_map(|(_, it)| usize::try_from(it.partition.get()).ok())
            .collect()
    }

    async fn wait_until_ready(&self, place: usize) -> Result<()> {
        let http = self.nodes[place].lock().await.http();
        let what = format!("broker {} is ready", place + 1);
        self.wait_until(&what, async || node::is_ready(http).await)
            .await
    }

    async fn wait_until(&self, what: &str, mut holds: impl AsyncFnMut() -> bool) -> Result<()> {
        let deadline = Deadline::after(TIMEOUT);
        while !holds().await {
            self.ensure_alive()?;
            ensure!(
                deadline.pause().await?,
                "timed out after {} s of waiting until {what}",
                TIMEOUT.as_secs()
            );
        }
        Ok(())
    }

    /// Checks the S3 server, and the brokers that have no fault in progress.
    fn ensure_alive(&self) -> Result<()> {
        self.store.iter().try_for_each(RemoteStore::ensure_alive)?;
        let mut idle = self.nodes.iter().filter_map(|node| node.try_lock().ok());
        idle.try_for_each(|mut node| node.ensure_alive())
    }

    /// Adds a line to `disturbances.log`.
    pub(crate) fn note(&self, what: &str) {
        let (elapsed, now) = (self.epoch.elapsed().as_secs_f64(), jiff::Timestamp::now());
        if let Err(error) = writeln!(self.diary().file, "{now:.3} {elapsed:9.3} s  {what}") {
            tracing::warn!(%error, "cannot write the list of disturbances");
        }
    }

    fn diary(&self) -> RefMut<'_, EventLog> {
        self.diary.borrow_mut()
    }
}

/// Broker settings that give the members of groups this session timeout.
pub(crate) fn session_settings(timeout: Duration) -> String {
    let (session, heartbeat) = (timeout.as_millis(), timeout.as_millis() / 4);
    format!(
        "group.consumer.session.timeout.ms = {session}\n\
         group.consumer.min.session.timeout.ms = {session}\n\
         group.consumer.heartbeat.interval.ms = {heartbeat}\n\
         group.consumer.min.heartbeat.interval.ms = {heartbeat}\n"
    )
}

fn named(partitions: &[(String, PartitionInfo)]) -> Vec<TopicPartition> {
    let all = partitions.iter();
    Vec::from_iter(all.map(|(topic, it)| TopicPartition::new(topic.as_str(), it.partition)))
}

async fn operator(servers: &str) -> Result<Admin> {
    let config = client_config(servers);
    let admin = Admin::new(&config)
        .await
        .context("cannot reach the brokers")?;
    Ok(admin.with_timeouts(ADMIN_TIMEOUT, ADMIN_TIMEOUT))
}

/// The format width sets the width of the label column.
impl fmt::Display for ClusterReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = out.width().unwrap_or(0);
        let counts = self.disturbances.iter();
        let counts: Vec<_> = counts
            .map(|(it, count)| format!("{count} x {}", it.name()))
            .collect();
        if !counts.is_empty() {
            writeln!(out, "{:width$}{}", "disturbed", counts.join(", "))?;
        }
        for (kind, count) in &self.damages {
            writeln!(out, "{:width$}{count} x {kind}", "")?;
        }
        if let Some(tiered) = &self.tiered {
            writeln!(out, "{:width$}{tiered}", "tiered")?;
        }
        writeln!(
            out,
            "{:width$}{} compared, in {} batches; {} of compacted and internal topics, in {} keys",
            "replicas",
            self.replicas,
            Thousands(self.batches_compared),
            self.compacted_replicas,
            Thousands(self.keys_compared)
        )
    }
}
