//! `--verify --transactions`: checks atomicity and exactly-once output under broker kills, client
//! crashes, zombies and delayed requests.
//!
//! ```text
//! appenders ──► topic `lists` ──► jobs ──► topic `outputs`
//!     ▲              │                          │
//!     └─ poll ◄──────┴──► readers ◄─────────────┘        every arrow leads through the proxy
//! ```
//!
//! | file | holds |
//! |---|---|
//! | `history` | the checker, without I/O |
//! | `appender`, `job` | the two kinds of transactional client |
//! | `client` | a client's thread, which can be paused, resumed and crashed |
//! | `supervisor` | restarts and client faults for one transactional id |
//! | `reader` | `read_committed` consumers |
//! | `topics` | topic settings |
//! | `proxy` | request delays |
//! | `outages` | the schedule of broker kills and delays |
//! | `on_cluster` | the same verification with `--cluster` |
//! | `report` | the report, and the required coverage |

mod appender;
mod client;
mod history;
mod job;
mod on_cluster;
mod outages;
mod proxy;
mod reader;
mod report;
mod supervisor;
mod topics;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use corelog_client::{ClientConfig, PartitionIndex, TopicPartition};
use corelog_testbed::interrupt;
use corelog_testbed::payload::{Payloads, Stamp};
use corelog_testbed::progress::Progress;
use corelog_testbed::scratch::Scratch;
use corelog_testbed::security::client_config;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;

use super::broker::{BrokerProcess, Setup};
use super::faults::{FaultKind, Faults};
use super::port::Port;
use super::{CHECK_INTERVAL, VerifyPlan};
use history::{History, Number, Pass};
use proxy::Proxy;
use reader::Reader;
use report::Events;
use supervisor::Role;
use topics::Topic;

pub(crate) use report::TransactionsReport;

/// How long a stall may last before it is a fault. Also the maximum extension of a run that lacks
/// required coverage.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// `transaction.timeout.ms` of all clients, and the jobs' session timeout. It must be shorter than
/// the kill interval, because a broker restart resets the session timers.
const TIMEOUT: Duration = Duration::from_secs(2);

/// State shared by all tasks of a run.
struct Run {
    plan: VerifyPlan,
    servers: String,
    /// A cluster has none.
    proxy: Option<Proxy>,
    payloads: Payloads,
    /// Nothing more is appended or disturbed.
    over: AtomicBool,
    /// The jobs are to end, too.
    caught_up: AtomicBool,
    history: Mutex<History>,
    events: Mutex<Events>,
    faults: Mutex<Faults>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Run {
    fn new(plan: VerifyPlan, servers: String, proxy: Option<Proxy>) -> Result<Arc<Self>> {
        let partitions = usize::try_from(plan.partitions).context("partitions")?;
        Ok(Arc::new(Self {
            servers,
            proxy,
            payloads: Payloads::new(plan.record_size),
            over: AtomicBool::new(false),
            caught_up: AtomicBool::new(false),
            history: Mutex::new(History::new(partitions, plan.producers)),
            events: Mutex::default(),
            faults: Mutex::default(),
            plan,
        }))
    }

    /// An error produces no report, so this reports the faults found before it.
    fn with_faults_so_far<T>(&self, result: Result<T>) -> Result<T> {
        if let Err(error) = &result {
            let mut found = lock(&self.faults).clone();
            found.add(self.history().faults().clone());
            ensure!(found.is_empty(), "{error:#}\nUntil then:\n{found}");
        }
        result
    }

    /// Short backoffs, so that clients are active again when their delayed requests arrive.
    fn config(&self) -> ClientConfig {
        client_config(&self.servers)
            .set("retry.backoff.ms", 10)
            .set("retry.backoff.max.ms", 200)
            .set("reconnect.backoff.ms", 10)
            .set("reconnect.backoff.max.ms", 200)
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed) || interrupt::requested()
    }

    /// An error ends the run at once.
    fn end_on_error<T>(&self, result: Result<T>) -> Result<T> {
        self.over.fetch_or(result.is_err(), Ordering::Relaxed);
        result
    }

    fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.history)
    }

    fn events(&self) -> MutexGuard<'_, Events> {
        lock(&self.events)
    }

    fn fault(&self, kind: FaultKind, what: impl FnOnce() -> String) {
        lock(&self.faults).note(kind, what);
    }

    /// An independent random stream for `whose`, derived from the seed.
    fn random(&self, whose: &str) -> StdRng {
        StdRng::seed_from_u64(self.plan.seed ^ u64::from(crc32c::crc32c(whose.as_bytes())) << 32)
    }

    fn partitions(&self, topic: Topic) -> Vec<TopicPartition> {
        (0..self.plan.partitions)
            .map(|index| TopicPartition::new(topic.name(), PartitionIndex::new(index)))
            .collect()
    }

    /// The number in a value, if every byte of it is right.
    fn number_in(&self, value: Option<&[u8]>) -> Option<Number> {
        Number::try_from(self.payloads.check(value?)?.sequence).ok()
    }

    async fn sleep_unless_over(&self, duration: Duration) {
        let until = Instant::now() + duration;
        while !self.is_over() && Instant::now() < until {
            tokio::time::sleep_until(until.min(Instant::now() + CHECK_INTERVAL).into()).await;
        }
    }
}

fn value_of(payloads: &mut Payloads, number: Number) -> &[u8] {
    payloads.stamped(Stamp {
        producer: 0,
        sequence: number.into(),
        due: Duration::ZERO,
    })
}

/// Runs the verification. Violations go in the report; an error means that the run was
/// inconclusive.
pub(crate) fn run(plan: VerifyPlan) -> Result<TransactionsReport> {
    let began = Instant::now();
    let progress = Progress::start(plan.duration + plan.duration / 10);
    let scratch = Scratch::create(&plan.data_dir)?;
    interrupt::remove_at_exit(scratch.path());
    if let Some(cluster) = &plan.cluster {
        return on_cluster::run(&plan, cluster, scratch, &progress);
    }
    let runtime = super::runtime(&plan)?;
    let port = Port::reserve()?;
    let broker = BrokerProcess::start(Setup {
        folder: scratch.join("broker"),
        cores: plan.cores.broker.clone(),
        session: TIMEOUT,
        advertised_port: port.address.port(),
    })?;
    let address = broker.servers().parse().context("the broker's address")?;
    let proxy = runtime.block_on(async { Proxy::start(&port, address) })?;
    let run = Run::new(plan, port.address.to_string(), Some(proxy))?;
    run.with_faults_so_far(runtime.block_on(verify(&run, broker, &progress)))?;
    Ok(TransactionsReport::of(&run, None, began.elapsed()))
}

async fn verify(run: &Arc<Run>, broker: BrokerProcess, progress: &Progress) -> Result<()> {
    topics::create(run).await?;
    progress.step("appending, processing and disturbing", run.plan.duration);
    let clients = Clients::start(run);
    let trapping = tokio::spawn(outages::set_traps(Arc::clone(run)));
    // Not one of the runtime's threads: the brokers that it starts would inherit the clients' core.
    let killing = std::thread::spawn({
        let run = Arc::clone(run);
        move || run.end_on_error(outages::kill(&run, broker))
    });
    run.sleep_unless_over(run.plan.duration).await;
    wait_for_all_events(run).await;
    let killed = killing.join();
    let mut broker = killed.map_err(|_| anyhow!("the thread that kills the broker panicked"))??;
    ensure!(!interrupt::requested(), "interrupted: nothing was verified");

    progress.step("catching up and reading all", run.plan.duration / 10);
    trapping.await.context("the traps' task panicked")?;
    clients.finish(run).await?;

    // Restart first, so that the final read checks the recovered state.
    broker.kill_and_restart()?;
    read_last(run).await?;
    broker.stop()
}

/// The client tasks of the load phase.
struct Clients {
    lists: JoinHandle<Result<Reader>>,
    outputs: JoinHandle<Result<Reader>>,
    appenders: Vec<JoinHandle<Result<()>>>,
    jobs: Vec<JoinHandle<Result<()>>>,
}

impl Clients {
    fn start(run: &Arc<Run>) -> Self {
        let seats = |role, count| -> Vec<_> {
            let keep = |index| tokio::spawn(supervisor::keep(Arc::clone(run), role, index));
            (0..count).map(keep).collect()
        };
        Self {
            lists: tokio::spawn(reader::read_along(Arc::clone(run), Topic::Lists)),
            outputs: tokio::spawn(reader::read_along(Arc::clone(run), Topic::Outputs)),
            appenders: seats(Role::Appender, run.plan.producers),
            jobs: seats(Role::Job, run.plan.group),
        }
    }

    /// When the load is over: lets the jobs catch up, and ends them.
    async fn finish(self, run: &Run) -> Result<()> {
        join_all(self.appenders).await?;
        let lists = self.lists.await.context("a reader panicked")??;
        let outputs = self.outputs.await.context("a reader panicked")??;
        catch_up(run, lists, outputs).await?;
        run.caught_up.store(true, Ordering::Relaxed);
        join_all(self.jobs).await
    }
}

async fn read_last(run: &Run) -> Result<()> {
    for topic in [Topic::Lists, Topic::Outputs] {
        let mut reader = Reader::of_all(run, topic, Pass::Last).await?;
        reader.read_to_the_end(run).await?;
    }
    Ok(())
}

/// Stops the load once all required scenarios have occurred, or on timeout.
async fn wait_for_all_events(run: &Run) {
    let began = Instant::now();
    while !run.is_over()
        && began.elapsed() < PROGRESS_TIMEOUT
        && !report::not_tested(run).is_empty()
    {
        run.sleep_unless_over(10 * CHECK_INTERVAL).await;
    }
    run.over.store(true, Ordering::Relaxed);
}

async fn join_all(seats: Vec<JoinHandle<Result<()>>>) -> Result<()> {
    for supervisor in seats {
        supervisor.await.context("a seat's task panicked")??;
    }
    Ok(())
}

/// Waits until every number has an output or progress stalls. The history reports missing outputs.
async fn catch_up(run: &Run, mut lists: Reader, mut outputs: Reader) -> Result<()> {
    lists.read_to_the_end(run).await?;
    let mut moved = Instant::now();
    while run.history().waiting_for_output() > 0 && moved.elapsed() < PROGRESS_TIMEOUT {
        let before = run.history().waiting_for_output();
        outputs.poll(run, CHECK_INTERVAL).await?;
        if run.history().waiting_for_output() < before {
            moved = Instant::now();
        }
    }
    Ok(())
}
