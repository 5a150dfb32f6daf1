//! `corelog-bench --verify`: checks the broker's guarantees end to end, under broker kills and consumer churn.
//!
//! Every record carries a key and a per-key sequence number. The final log must hold each
//! acknowledged record once, in send order per key. Two groups consume concurrently: one commits
//! after processing (at least once), the other stores offsets with its results (exactly once).
//!
//! | file | holds |
//! |---|---|
//! | `options`, `plan` | the flags, and their validation |
//! | `process`, `port` | the child processes, and their ports |
//! | `broker` | the killable broker process |
//! | `load` | producers |
//! | `members`, `churn` | consumers and membership changes |
//! | `history` | the log checker, for one broker and for a cluster |
//! | `processed`, `store` | what the two groups have processed |
//! | `faults` | the violations found |
//! | `report`, `outcome` | the report, and what the caller shows |
//! | `transactions` | clients and checker for `--transactions` |
//! | `cluster` | several brokers with fault injection |
//! | `replicated` | clients for `--cluster` |
//! | `streams` | application and checker for `--streams` |

mod broker;
mod churn;
mod cluster;
mod faults;
mod history;
mod load;
mod members;
mod options;
mod outcome;
mod plan;
mod port;
mod process;
mod processed;
mod replicated;
mod report;
mod store;
mod streams;
mod transactions;

use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use corelog_client::{
    Admin, ClientConfig, Consumer, ConsumerRecord, NewTopic, PartitionIndex, SeekTo, TopicPartition,
};
use corelog_testbed::cores::{self, pin_this_thread};
use corelog_testbed::payload::{Epoch, Payloads};
use corelog_testbed::progress::Progress;
use corelog_testbed::scratch::Scratch;
use corelog_testbed::security::client_config;
use corelog_testbed::{interrupt, leftovers};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use broker::{BrokerProcess, Setup};
use faults::Faults;
use history::{History, RecordId, Stream};
use members::Group;
use plan::VerifyPlan;
use processed::Processed;
use report::VerifyReport;
use store::Store;

pub use options::{ClusterArgs, Options};
pub use outcome::Outcome;

/// The group session timeout.
const SESSION: Duration = Duration::from_secs(4);
/// How long consumers may take to catch up after the load stops.
const CATCHING_UP: Duration = Duration::from_secs(60);
/// Interval between progress checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How long the final read may go without records.
const READING: Duration = Duration::from_secs(30);
/// Timeout for the broker to recover from a kill.
const RECOVERY: Duration = Duration::from_secs(60);

/// State shared by all tasks of a run.
struct Run {
    plan: VerifyPlan,
    servers: String,
    topic: String,
    epoch: Epoch,
    over: AtomicBool,
    acknowledged: AtomicU64,
    rebalances: AtomicU64,
    consumer_errors: AtomicU64,
    commits_refused: AtomicU64,
    history: Mutex<History>,
    processed: Mutex<Processed>,
    store: Mutex<Store>,
    faults: Mutex<Faults>,
}

impl Run {
    fn config(&self) -> ClientConfig {
        client_config(&self.servers)
    }

    /// True when nothing more is to be sent.
    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed) || interrupt::requested()
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn processed(&self) -> MutexGuard<'_, Processed> {
        self.processed
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The key and sequence number of a record, if every byte of it is right.
    fn stamp(&self, payloads: &Payloads, record: &ConsumerRecord) -> Option<(u32, u64)> {
        let stamp = payloads.check(record.value.as_deref()?)?;
        let name = load::key_name(stamp.producer);
        let is_ours = record.key.as_deref() == Some(name.as_bytes());
        is_ours.then_some((stamp.producer, stamp.sequence))
    }

    fn partitions(&self) -> Vec<TopicPartition> {
        (0..self.plan.partitions)
            .map(|index| TopicPartition::new(self.topic.as_str(), PartitionIndex::new(index)))
            .collect()
    }
}

/// Runs a broker if this process is a verification's child. Otherwise returns `None`.
pub fn serve_if_called() -> Option<ExitCode> {
    broker::serve_if_called().or_else(process::serve_if_called)
}

/// Runs the verification that the options ask for.
pub fn run(options: &Options) -> Result<Outcome> {
    let plan = VerifyPlan::new(options, &cores::available())?;
    interrupt::watch()?;
    if options.transactions {
        let report = transactions::run(plan)?;
        return Outcome::new(&report, report.is_good(), options);
    }
    match &plan.cluster {
        Some(cluster) if options.streams => {
            let report = streams::run(&plan, cluster)?;
            Outcome::new(&report, report.is_good(), options)
        }
        Some(cluster) => {
            let report = replicated::run(&plan, cluster)?;
            Outcome::new(&report, report.is_good(), options)
        }
        None => {
            let report = run_on_one_broker(plan)?;
            Outcome::new(&report, report.is_good(), options)
        }
    }
}

/// Runs the verification. Violations go in the report; an error means that the run was
/// inconclusive.
fn run_on_one_broker(plan: VerifyPlan) -> Result<VerifyReport> {
    let began = Instant::now();
    let progress = Progress::start(plan.duration + plan.duration / 10);
    let (scratch, broker) = match &plan.brokers {
        Some(_) => (None, None),
        None => {
            let scratch = Scratch::create(&plan.data_dir)?;
            interrupt::remove_at_exit(scratch.path());
            let broker = BrokerProcess::start(Setup {
                folder: scratch.join("broker"),
                cores: plan.cores.broker.clone(),
                session: SESSION,
                advertised_port: 0,
            })?;
            (Some(scratch), Some(broker))
        }
    };
    let servers = match (&plan.brokers, &broker) {
        (Some(brokers), _) => brokers.clone(),
        (None, Some(broker)) => broker.servers(),
        (None, None) => bail!("there is no broker to verify"),
    };
    let keys = plan.keys;
    let partitions = usize::try_from(plan.partitions).context("partitions")?;
    let run = Arc::new(Run {
        servers,
        topic: format!("corelog-bench-verify-{:08x}", rand::random::<u32>()),
        epoch: Epoch::now(),
        over: AtomicBool::new(false),
        acknowledged: AtomicU64::new(0),
        rebalances: AtomicU64::new(0),
        consumer_errors: AtomicU64::new(0),
        commits_refused: AtomicU64::new(0),
        history: Mutex::new(History::keyed(partitions, keys)),
        processed: Mutex::new(Processed::new(partitions)),
        store: Mutex::new(Store::new(partitions, keys)),
        faults: Mutex::default(),
        plan,
    });
    let report = runtime(&run.plan)?.block_on(verify(Arc::clone(&run), broker, &progress));
    if run.plan.brokers.is_some() && report.is_err() && interrupt::requested() {
        // A topic that stays is named at the exit.
        let _deleted = runtime(&run.plan)?.block_on(delete_topic(&run));
    }
    drop(progress);
    drop(scratch);
    let mut report = report?;
    report.elapsed_s = began.elapsed().as_secs_f64();
    Ok(report)
}

fn runtime(plan: &VerifyPlan) -> Result<tokio::runtime::Runtime> {
    let cores = plan.cores.clone();
    let next = AtomicU64::new(0);
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(plan.cores.client_threads())
        .on_thread_start(move || {
            let thread = next.fetch_add(1, Ordering::Relaxed);
            pin_this_thread(cores.client_core(thread as usize));
        })
        .enable_all()
        .build()
        .context("cannot start the clients' runtime")
}

async fn verify(
    run: Arc<Run>,
    broker: Option<BrokerProcess>,
    progress: &Progress,
) -> Result<VerifyReport> {
    create_topic(&run).await?;
    if broker.is_none() {
        leftovers::add(&run.servers, &run.topic);
    }
    progress.step("producing, consuming and disturbing", run.plan.duration);
    let mut producing = Vec::new();
    for number in 0..run.plan.producers {
        let run = Arc::clone(&run);
        producing.push(tokio::spawn(
            async move { load::produce(&run, number).await },
        ));
    }
    let groups = Group::ALL.map(|group| churn::Members::new(&run, group));
    let churning = tokio::spawn(churn(Arc::clone(&run), groups));
    let killing = broker.map(|broker| {
        let run = Arc::clone(&run);
        std::thread::spawn(move || kill(&run, broker))
    });
    let producing_time = wait_out(&run, killing.as_ref()).await;
    let broker = match killing {
        Some(killing) => {
            let killed = tokio::task::spawn_blocking(move || killing.join());
            let killed = killed.await.context("the killer's thread")?;
            let Ok(killed) = killed else {
                bail!("the thread that kills the broker panicked");
            };
            Some(killed?)
        }
        None => None,
    };

    progress.step("catching up and reading the log", run.plan.duration / 10);
    let mut report = VerifyReport::new(&run.plan);
    for task in producing {
        let metrics = task.await.context("a producer panicked")??;
        report.retries += metrics.retries;
    }
    let groups = churning.await.context("the churn panicked")?;
    ensure_not_interrupted()?;

    let ends = ends(&run).await?;
    let caught_up = catch_up(&run, &ends).await;
    for group in groups {
        report.add_churn(group.end().await?);
    }
    report.records = read_log(&run, &ends).await?;
    let verdict = run.history().evaluate();
    report.acknowledged = verdict.acknowledged;
    report.records_per_s = report.acknowledged as f64 / producing_time.as_secs_f64();
    report.rebalances = run.rebalances.load(Ordering::Relaxed);
    report.consumer_errors = run.consumer_errors.load(Ordering::Relaxed);
    report.commits_refused = run.commits_refused.load(Ordering::Relaxed);
    report.catching_up_s = caught_up.as_secs_f64();
    let (processing, again) = run.processed().finish(&ends);
    let (storing, rejected) = run.store().finish(&ends);
    report.processed_again = again;
    report.refused_by_store = rejected;
    let mut faults = std::mem::take(&mut *run.faults());
    for of_part in [verdict.faults, processing, storing] {
        faults.add(of_part);
    }
    report.faults = faults;
    match broker {
        Some((broker, recoveries)) => {
            report.note_recoveries(recoveries);
            broker.stop()?;
        }
        None => delete_topic(&run).await?,
    }
    Ok(report)
}

type KillerThread = JoinHandle<Result<(BrokerProcess, Vec<Duration>)>>;

/// Stops the load after its duration, or when the broker fails permanently. Returns how long it
/// ran.
async fn wait_out(run: &Run, killing: Option<&KillerThread>) -> Duration {
    let began = Instant::now();
    // The thread that kills ends with the load, or with an error.
    let is_broken =
        || run.plan.kill_every.is_some() && killing.is_some_and(JoinHandle::is_finished);
    while began.elapsed() < run.plan.duration && !interrupt::requested() && !is_broken() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    run.over.store(true, Ordering::Relaxed);
    began.elapsed()
}

async fn create_topic(run: &Run) -> Result<()> {
    let admin = Admin::new(&run.config())
        .await
        .context("cannot reach the brokers")?;
    let mut configs = Vec::new();
    if let Some(durability) = run.plan.durability {
        configs.push(("durability".to_owned(), durability.to_string()));
    }
    let topic = NewTopic {
        name: run.topic.clone(),
        partitions: Some(run.plan.partitions),
        replication_factor: None,
        configs,
    };
    let created = corelog_testbed::topics::create(&admin, &topic).await;
    created.context("cannot create the topic")
}

async fn delete_topic(run: &Run) -> Result<()> {
    let admin = Admin::new(&run.config())
        .await
        .context("cannot reach the brokers")?;
    let deleted = corelog_testbed::topics::delete(&admin, &run.topic).await;
    deleted.context("cannot delete the topic")?;
    leftovers::remove(&run.servers, &run.topic);
    Ok(())
}

async fn churn(run: Arc<Run>, mut groups: [churn::Members; 2]) -> [churn::Members; 2] {
    let mut random = StdRng::seed_from_u64(run.plan.seed);
    while !run.is_over() {
        let Some(every) = run.plan.churn_every else {
            tokio::time::sleep(CHECK_INTERVAL).await;
            continue;
        };
        sleep_unless_over(&run, every.mul_f64(random.random_range(0.5..1.5))).await;
        if !run.is_over() {
            groups[random.random_range(0..2)].stir();
        }
    }
    groups
}

async fn sleep_unless_over(run: &Run, duration: Duration) {
    let until = Instant::now() + duration;
    while Instant::now() < until && !run.is_over() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Kills and restarts the broker repeatedly. Returns it with the time from each kill to the next
/// acknowledgement.
fn kill(run: &Run, mut broker: BrokerProcess) -> Result<(BrokerProcess, Vec<Duration>)> {
    let mut recoveries = Vec::new();
    let Some(every) = run.plan.kill_every else {
        return Ok((broker, recoveries));
    };
    let mut random = StdRng::seed_from_u64(run.plan.seed + 1);
    while !run.is_over() {
        let pause = every.mul_f64(random.random_range(0.5..1.5));
        let until = Instant::now() + pause;
        while Instant::now() < until && !run.is_over() {
            std::thread::sleep(CHECK_INTERVAL);
        }
        if run.is_over() {
            break;
        }
        let killed = Instant::now();
        broker.kill_and_restart()?;
        let before = run.acknowledged.load(Ordering::Relaxed);
        while run.acknowledged.load(Ordering::Relaxed) == before && !run.is_over() {
            ensure!(
                killed.elapsed() < RECOVERY,
                "no record was acknowledged for {} s after the broker was killed",
                RECOVERY.as_secs()
            );
            std::thread::sleep(Duration::from_millis(1));
        }
        recoveries.push(killed.elapsed());
    }
    Ok((broker, recoveries))
}

async fn reader(run: &Run) -> Result<Consumer> {
    Consumer::new(&run.config())
        .await
        .context("cannot start a reader")
}

/// The end of each partition's log.
async fn ends(run: &Run) -> Result<Vec<usize>> {
    let partitions = run.partitions();
    let ends = reader(run).await?.end_offsets(&partitions).await?;
    let ends = partitions.iter().map(|partition| {
        let end = ends.get(partition).context("a partition without an end")?;
        usize::try_from(end.get()).context("an end below zero")
    });
    ends.collect()
}

/// Waits, with a timeout, until both groups have processed everything.
async fn catch_up(run: &Run, ends: &[usize]) -> Duration {
    let began = Instant::now();
    while began.elapsed() < CATCHING_UP
        && (run.processed().through() != ends || run.store().all_next() != ends)
    {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    began.elapsed()
}

/// Reads the final log into the history, and returns the number of records.
async fn read_log(run: &Run, ends: &[usize]) -> Result<u64> {
    let mut consumer = reader(run).await?;
    let partitions = run.partitions();
    consumer.assign(&partitions).await?;
    for partition in &partitions {
        consumer.seek(partition, SeekTo::Beginning).await?;
    }
    let payloads = Payloads::new(run.plan.record_size);
    let total: usize = ends.iter().sum();
    let mut read = 0;
    let mut last = Instant::now();
    while read < total {
        let records = consumer.poll(READING).await?;
        ensure!(
            !records.is_empty() || last.elapsed() < READING,
            "reading the log back stalled after {read} of {total} records"
        );
        last = Instant::now();
        for record in &records {
            let id = run.stamp(&payloads, record).and_then(|(key, sequence)| {
                Some(RecordId {
                    stream: Stream::Key(key),
                    number: sequence.try_into().ok()?,
                })
            });
            run.history().find(place(record), id, record.leader_epoch);
        }
        read += records.len();
    }
    Ok(read as u64)
}

fn ensure_not_interrupted() -> Result<()> {
    ensure!(!interrupt::requested(), "interrupted: nothing was verified");
    Ok(())
}

/// A record's partition and offset.
fn place(record: &ConsumerRecord) -> (usize, usize) {
    (
        index(record.partition),
        usize::try_from(record.offset.get()).unwrap_or(0),
    )
}

fn index(partition: PartitionIndex) -> usize {
    usize::try_from(partition.get()).unwrap_or(0)
}
