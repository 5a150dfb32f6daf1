//! `--verify --transactions`: proves that transactions are whole and outputs are written once, while the broker is
//! killed, clients crash or come back as zombies, and requests arrive late.
//!
//! ```text
//! appenders ──► topic `lists` ──► jobs ──► topic `outputs`
//!     ▲              │                          │
//!     └─ poll ◄──────┴──► readers ◄─────────────┘        every arrow leads through the proxy
//! ```
//!
//! | file | holds |
//! |---|---|
//! | `history` | the judgement: plain state, without clients |
//! | `appender`, `job` | the two kinds of client with a transactional id |
//! | `client` | the thread of one of them, which can be stopped, continued and crashed |
//! | `seat` | who has a transactional id, and what befalls it |
//! | `reader` | consumers at `read_committed` |
//! | `topics` | their settings |
//! | `proxy` | late bytes |
//! | `outages` | when the broker is killed, and which requests are late |
//! | `report` | the verdict, and what has to have happened for one |

mod appender;
mod client;
mod history;
mod job;
mod outages;
mod proxy;
mod reader;
mod report;
mod seat;
mod topics;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use corelog_client::{ClientConfig, PartitionIndex, TopicPartition};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;

use super::broker::{BrokerProcess, Setup};
use super::faults::{FaultKind, Faults};
use super::{LOOK, VerifyPlan};
use crate::interrupt;
use crate::progress::Progress;
use crate::scratch::Scratch;
use crate::workload::payload::{Payloads, Stamp};
use history::{History, Number, Pass};
use proxy::Proxy;
use reader::Reader;
use report::Events;
use seat::Role;
use topics::Topic;

pub(crate) use report::TransactionsReport;

/// How long anything may stand still before that is a fault; also how much longer than planned a run goes on for what
/// has not happened yet.
const PATIENCE: Duration = Duration::from_secs(60);
/// `transaction.timeout.ms` of all clients, and the session time-out of the jobs. Every start of the broker sets the
/// sessions' clocks back, so they have to be shorter than the time between two kills.
const TIMEOUT: Duration = Duration::from_secs(2);

/// What all tasks and threads of a run share.
struct Run {
    plan: VerifyPlan,
    proxy: Proxy,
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
    /// Clients come back quickly, so that they are at work again when their late requests arrive.
    fn config(&self) -> ClientConfig {
        ClientConfig::new()
            .set("bootstrap.servers", self.proxy.address())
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

    /// Random numbers that are nobody else's.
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
            tokio::time::sleep_until(until.min(Instant::now() + LOOK).into()).await;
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

/// Runs the whole proof. The report says what held; an error means that it could not be found out.
pub(crate) fn run(plan: VerifyPlan) -> Result<TransactionsReport> {
    let began = Instant::now();
    let progress = Progress::start(plan.duration + plan.duration / 10);
    let scratch = Scratch::create(&plan.data_dir)?;
    interrupt::remove_at_exit(scratch.path());
    let runtime = super::runtime(&plan)?;
    let proxy = runtime.block_on(Proxy::start())?;
    let broker = BrokerProcess::start(Setup {
        folder: scratch.join("broker"),
        cores: plan.cores.broker.clone(),
        session: TIMEOUT,
        advertised_port: proxy.address().port(),
    })?;
    proxy.lead_to(broker.servers().parse().context("the broker's address")?);
    let partitions = usize::try_from(plan.partitions).context("partitions")?;
    let run = Arc::new(Run {
        proxy,
        payloads: Payloads::new(plan.record_size),
        over: AtomicBool::new(false),
        caught_up: AtomicBool::new(false),
        history: Mutex::new(History::new(partitions, plan.producers)),
        events: Mutex::default(),
        faults: Mutex::default(),
        plan,
    });
    if let Err(error) = runtime.block_on(verify(&run, broker, &progress)) {
        let mut found = lock(&run.faults).clone();
        found.add(run.history().faults().clone());
        ensure!(found.is_empty(), "{error:#}\nUntil then:\n{found}");
        return Err(error);
    }
    Ok(TransactionsReport::of(&run, began.elapsed()))
}

async fn verify(run: &Arc<Run>, broker: BrokerProcess, progress: &Progress) -> Result<()> {
    topics::create(run).await?;
    progress.step("appending, processing and disturbing", run.plan.duration);
    let lists = tokio::spawn(reader::read_along(Arc::clone(run), Topic::Lists));
    let outputs = tokio::spawn(reader::read_along(Arc::clone(run), Topic::Outputs));
    let seats = |role, count| -> Vec<_> {
        let keep = |index| tokio::spawn(seat::keep(Arc::clone(run), role, index));
        (0..count).map(keep).collect()
    };
    let appenders = seats(Role::Appender, run.plan.producers);
    let jobs = seats(Role::Job, run.plan.group);
    let trapping = tokio::spawn(outages::set_traps(Arc::clone(run)));
    // Not one of the runtime's threads: the brokers that it starts would inherit the clients' core.
    let killing = std::thread::spawn({
        let run = Arc::clone(run);
        move || run.end_on_error(outages::kill(&run, broker))
    });
    wait_out(run).await;
    let killed = killing.join();
    let mut broker = killed.map_err(|_| anyhow!("the killer's thread panicked"))??;
    ensure!(!interrupt::requested(), "interrupted: nothing was judged");

    progress.step("catching up and reading all", run.plan.duration / 10);
    trapping.await.context("the traps' task panicked")?;
    join_all(appenders).await?;
    let lists = lists.await.context("a reader panicked")??;
    let outputs = outputs.await.context("a reader panicked")??;
    catch_up(run, lists, outputs).await?;
    run.caught_up.store(true, Ordering::Relaxed);
    join_all(jobs).await?;

    // What counts is what a start makes of the files.
    broker.kill_and_restart()?;
    for topic in [Topic::Lists, Topic::Outputs] {
        let mut reader = Reader::of_all(run, topic, Pass::Last).await?;
        reader.read_to_the_end(run).await?;
    }
    broker.stop()
}

/// Ends the load when it has lasted long enough and, within patience, all has happened that is to be proved.
async fn wait_out(run: &Run) {
    run.sleep_unless_over(run.plan.duration).await;
    let began = Instant::now();
    while !run.is_over() && began.elapsed() < PATIENCE && !report::not_tested(run).is_empty() {
        run.sleep_unless_over(10 * LOOK).await;
    }
    run.over.store(true, Ordering::Relaxed);
}

async fn join_all(seats: Vec<JoinHandle<Result<()>>>) -> Result<()> {
    for seat in seats {
        seat.await.context("a seat's task panicked")??;
    }
    Ok(())
}

/// Waits until every number in the lists has an output, or none has come for too long: the history tells which lack one.
async fn catch_up(run: &Run, mut lists: Reader, mut outputs: Reader) -> Result<()> {
    lists.read_to_the_end(run).await?;
    let mut moved = Instant::now();
    while run.history().waiting_for_output() > 0 && moved.elapsed() < PATIENCE {
        let before = run.history().waiting_for_output();
        outputs.poll(run, LOOK).await?;
        if run.history().waiting_for_output() < before {
            moved = Instant::now();
        }
    }
    Ok(())
}
