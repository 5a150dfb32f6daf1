//! `--verify --transactions`: checks atomicity and exactly-once output under broker kills, client
//! crashes, zombies and delayed requests.
//!
//! ```text
//! appenders ──► topic `lists` ──► jobs ──► topic `outputs`
//!     ▲              │                          │
//!     └─ poll ◄──────┴──► readers ◄─────────────┘        every arrow leads through the proxy
//! ```
//!
//! With `--cluster` there is no proxy: the faults of the brokers delay the requests.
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
//! | `outages` | the schedule of those delays |
//! | `report` | the report, and the required coverage |

mod appender;
mod client;
mod history;
mod job;
mod outages;
mod proxy;
mod reader;
mod report;
mod supervisor;
mod topics;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::ClientConfig;
use corelog_testbed::payload::{Payloads, Stamp};
use corelog_testbed::security::client_config;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::task::JoinSet;

use crate::cluster::{Cluster, ClusterReport, session_settings};
use crate::faults::Faults;
use crate::port::Port;
use crate::rig::{self, Rig};
use crate::waiting::{self, ensure_not_interrupted};
use crate::{CHECK_INTERVAL, VerifyPlan, join, lock};
use history::{History, Number, Pass};
use proxy::Proxy;
use reader::Reader;
use report::{Events, TransactionsReport};
use supervisor::Role;
use topics::Topic;

/// How long a stall may last before it is a fault. Also the maximum extension of a run that lacks
/// required coverage.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
/// `transaction.timeout.ms` of all clients, and the jobs' session timeout. It must be shorter than
/// the kill interval, because a broker restart resets the session timers.
const TIMEOUT: Duration = Duration::from_secs(2);

type Run = crate::run::Run<Lists>;

/// The state of this workload.
struct Lists {
    /// A cluster has none.
    proxy: Option<Proxy>,
    history: Mutex<History>,
    events: Mutex<Events>,
}

impl Run {
    /// An error ends the load at once.
    fn end_on_error<T>(&self, result: Result<T>) -> Result<T> {
        result.inspect_err(|_| self.end_load())
    }

    fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.workload.history)
    }

    fn events(&self) -> MutexGuard<'_, Events> {
        lock(&self.workload.events)
    }

    /// An independent random stream for `whose`, derived from the seed.
    fn random(&self, whose: &str) -> StdRng {
        StdRng::seed_from_u64(self.plan.seed ^ u64::from(crc32c::crc32c(whose.as_bytes())) << 32)
    }

    /// The number in a value, if every byte of it is right.
    fn number_in(&self, value: Option<&[u8]>) -> Option<Number> {
        Number::try_from(self.payloads.check(value?)?.sequence).ok()
    }
}

fn value_of(payloads: &mut Payloads, number: Number) -> &[u8] {
    payloads.stamped(Stamp {
        producer: 0,
        sequence: number.into(),
        due: Duration::ZERO,
    })
}

/// Short backoffs, so that clients are active again when their delayed requests arrive.
fn config(servers: &str) -> ClientConfig {
    client_config(servers)
        .set("retry.backoff.ms", 10)
        .set("retry.backoff.max.ms", 200)
        .set("reconnect.backoff.ms", 10)
        .set("reconnect.backoff.max.ms", 200)
}

pub(crate) fn run(plan: &VerifyPlan) -> Result<TransactionsReport> {
    let port = plan.cluster.is_none().then(Port::reserve).transpose()?;
    let mut settings = session_settings(TIMEOUT);
    if let Some(port) = &port {
        settings += &format!("advertised.port = {}\n", port.address.port());
    }
    rig::run(plan, &settings, async |rig| {
        let cluster = rig.cluster.as_ref().context("the brokers are external")?;
        let (mut servers, mut proxy) = (rig.servers.clone(), None);
        if let Some(port) = &port {
            proxy = Some(Proxy::start(port, servers.parse()?)?);
            servers = port.address.to_string();
        }
        let lists = Lists {
            proxy,
            history: Mutex::new(History::new(plan.partitions.try_into()?, plan.producers)),
            events: Mutex::default(),
        };
        let run = Run::new(rig, config(&servers), lists);
        let verified = run.end_on_error(verify(rig, cluster, &run).await);
        let compared = verified.map_err(|error| {
            let mut found = run.faults().clone();
            found.add(run.history().faults().clone());
            found.added_to(error)
        })?;
        Ok(TransactionsReport::of(&run, cluster, compared))
    })
}

/// Returns the comparison of the replicas, if there are several brokers.
async fn verify(rig: &Rig<'_>, cluster: &Cluster, run: &Arc<Run>) -> Result<Option<ClusterReport>> {
    let (plan, progress) = (rig.plan, &rig.progress);
    topics::create(run).await?;
    progress.step("appending, processing and disturbing", plan.duration);
    let seats = |role, count| -> JoinSet<_> {
        let keep = |index| supervisor::keep(Arc::clone(run), role, index);
        (0..count).map(keep).collect()
    };
    let lists = tokio::spawn(reader::read_along(Arc::clone(run), Topic::Lists));
    let outputs = tokio::spawn(reader::read_along(Arc::clone(run), Topic::Outputs));
    let mut ending_with_load = seats(Role::Appender, plan.producers);
    let jobs = seats(Role::Job, plan.group);
    let trapping = tokio::spawn(outages::set_traps(Arc::clone(run)));
    if plan.is_tiered() {
        ending_with_load.spawn(reader::read_old_records(Arc::clone(run)));
    }
    // The load goes on until all required scenarios have occurred.
    let is_covered = || {
        run.events().recoveries = cluster.recoveries();
        run.is_over() || report::not_tested(run).is_empty()
    };
    let loading = async {
        run.sleep_unless_over(plan.duration).await;
        // For a single broker, one of the scenarios is a kill.
        if plan.cluster.is_none() {
            waiting::until(PROGRESS_TIMEOUT, is_covered).await;
        }
        Ok(())
    };
    cluster.disturb(run, loading).await?;
    if plan.cluster.is_some() {
        waiting::until(PROGRESS_TIMEOUT, is_covered).await;
    }
    run.end_load();
    ensure_not_interrupted()?;

    progress.step("catching up and reading all", plan.duration / 10);
    trapping.await.context("the traps' task panicked")?;
    cluster.wait_until_in_sync().await?;
    join(ending_with_load).await?;
    let lists = lists.await.context("a reader panicked")??;
    let outputs = outputs.await.context("a reader panicked")??;
    catch_up(run, lists, outputs).await?;
    run.caught_up.store(true, Ordering::Relaxed);
    join(jobs).await?;

    if plan.cluster.is_none() {
        // Restart first, so that the final read checks the recovered state.
        cluster.kill_and_restart_one().await?;
        read_last(run).await?;
        return cluster.stop_one().await.map(|()| None);
    }
    let (topic, mut faults) = (Topic::Lists.name(), Faults::default());
    cluster.wait_until_tiered(topic).await?;
    read_last(run).await?;
    let compared = cluster.stop_and_compare(topic, &mut faults).await;
    run.faults().add(faults);
    compared.map(Some)
}

async fn read_last(run: &Run) -> Result<()> {
    for topic in [Topic::Lists, Topic::Outputs] {
        let mut reader = Reader::of_all(run, topic, Pass::Last).await?;
        reader.read_to_the_end(run).await?;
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
