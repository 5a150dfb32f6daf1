//! Runs a workload file of the OpenMessaging Benchmark, or one *share* of it: the part that one of
//! several processes runs.
//!
//! | file | holds |
//! |---|---|
//! | `supervisor` | starts and ends the load |
//! | `schedule` | share 1's decisions: the rate, the backlog and the end |
//! | `shares` | the topic through which the shares exchange their status |

mod schedule;
mod shares;
mod supervisor;

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use corelog_bench_load::openmessaging::ShareRun;
use corelog_bench_load::openmessaging::controls::Controls;
use corelog_bench_load::servers::Servers;
use corelog_bench_load::workload::clients;
use corelog_bench_load::workload::session::Session;
use corelog_protocol::{Compression, Durability};
use corelog_testbed::interrupt;
use corelog_testbed::quantity::Thousands;
use corelog_testbed::scratch::{Scratch, free_space};
use jiff::Timestamp;

use super::observation::{self, Observation};
use super::setup::warn_once;
use crate::plan::Plan;
use crate::plan::openmessaging::OpenMessagingPlan;
use crate::results::Report;
use crate::results::openmessaging::{Results, Traffic};
use supervisor::Supervisor;

/// How long an interrupted run may take to delete its topics.
const CLEANING_UP: Duration = Duration::from_secs(120);

/// The embedded broker's topics retain this part of the free disk space, since a search for the
/// highest rate writes without bound. A backlog must stay clear of retention.
const RETAINED: f64 = 0.7;
const BACKLOG_OF_EMBEDDED: f64 = 0.6;

/// What all parts of a run share.
struct Run<'a> {
    base: &'a Plan,
    plan: &'a OpenMessagingPlan,
    session: Session,
    /// The start of the names of its topics and groups.
    id: String,
    topics: Vec<String>,
    controls: Controls,
}

pub(super) fn run(
    base: &Plan,
    plan: &OpenMessagingPlan,
    servers: Servers,
    scratch: Option<&Scratch>,
) -> Result<Report> {
    let load = &plan.load;
    if let Some(start) = plan.start {
        let now = Timestamp::now();
        ensure!(
            now < start,
            "this --share process is late: --start-at {start} has passed, and the time is now \
             {now:.0}"
        );
    }
    let mut session = Session::new(base.session_options(), servers);
    // A producer's timer is one more file.
    let clients = (load.producers() * 3 / 2 + load.consumers()).div_ceil(plan.share.of);
    session.ensure_open_files(
        clients,
        1,
        "producers and consumers",
        "divide the workload with --share",
    )?;
    if let Some(scratch) = scratch {
        let retained = free_space(scratch.path())? as f64 * RETAINED;
        session.set_retention(Some(retained as usize / load.partitions()));
    }
    let mut notes = session.notes_on_settings();
    if base.compression != Compression::None && plan.payloads.repeat_within(plan.batch_size.0) {
        let note = "The file's payloads repeat within a full batch, so they compress better than distinct records would.";
        notes.push(note.to_owned());
    }
    warn_once(&notes);
    interrupt::extend_grace(CLEANING_UP);
    let observation = Observation::begin(base);
    let run = Run::new(base, plan, session)?;
    let runtime = clients::runtime()?;
    let results = runtime
        .block_on(run.prepare())
        .and_then(|()| runtime.block_on(run.durability()))
        .and_then(|it| run.measure(&runtime, it));
    runtime.block_on(run.clean_up());
    let report = Report {
        settings: observation::settings(base),
        notes,
        ..Report::default()
    };
    let report = observation.end(report, &run.session, scratch);
    Ok(report.with_openmessaging(results?))
}

impl<'a> Run<'a> {
    fn new(base: &'a Plan, plan: &'a OpenMessagingPlan, session: Session) -> Result<Self> {
        let id = match plan.start {
            // Shares that differ in a setting do not find each other.
            Some(start) => {
                let clients = (
                    base.acks,
                    base.compression,
                    plan.batch_size,
                    plan.linger_ms,
                    &base.client_settings,
                );
                let load = serde_json::to_string(&plan.load)?;
                let settings =
                    format!("{load} {clients:?} {:?} {}", plan.durability, plan.share.of);
                format!(
                    "corelog-bench-{}-{:08x}",
                    start.as_millisecond(),
                    crc32c::crc32c(settings.as_bytes())
                )
            }
            None => format!("corelog-bench-{:08x}", rand::random::<u32>()),
        };
        let clients = plan.share.clients(plan.load.producers()).count()
            + plan.share.clients(plan.load.consumers()).count();
        let threads = base.cores.client_threads().min(clients).max(1);
        Ok(Self {
            base,
            plan,
            session,
            topics: (0..plan.load.topics)
                .map(|it| format!("{id}-{it}"))
                .collect(),
            id,
            controls: Controls::new(threads, schedule::first_directive(&plan.load)),
        })
    }

    fn is_first_share(&self) -> bool {
        self.plan.share.number == 1
    }

    fn status_topic(&self) -> String {
        format!("{}-shares", self.id)
    }

    /// Share 1 creates the topics, and the others wait for them.
    async fn prepare(&self) -> Result<()> {
        let (plan, session) = (self.plan, &self.session);
        // The first request, which fails quickly if the brokers are not there.
        session.existing_topic().await?;
        if !self.is_first_share() {
            return self.wait_for_topics().await;
        }
        let durability = plan.durability;
        let (first, others) = self.topics.split_at(1);
        let partitions = plan.load.partitions_per_topic;
        ensure!(
            !session.has_topic(&first[0]).await?,
            "topic {} exists: another process runs --share 1 with this start time",
            first[0]
        );
        // The first topic shows the brokers' replication factor.
        session.create_topics(first, durability, partitions).await?;
        self.check_disk_space()?;
        session
            .create_topics(others, durability, partitions)
            .await?;
        if plan.share.of > 1 {
            session
                .create_topics(&[self.status_topic()], durability, 1)
                .await?;
        }
        ensure!(!interrupt::requested(), "interrupted");
        Ok(())
    }

    async fn durability(&self) -> Result<Durability> {
        match self.plan.durability {
            Some(durability) => Ok(durability),
            None => self.session.durability_of(&self.topics[0]).await,
        }
    }

    /// Does nothing in a share that created nothing.
    async fn clean_up(&self) {
        if self.session.delete_leftover_topics().await {
            self.session.try_delete_groups(&self.groups()).await;
        }
    }

    /// One for each subscription of each topic.
    fn groups(&self) -> Vec<String> {
        let name = |number| format!("{}-subscription-{number}", self.id);
        (0..self.plan.load.subscriptions()).map(name).collect()
    }

    async fn wait_for_topics(&self) -> Result<()> {
        let topic = self.status_topic();
        while !self.session.has_topic(&topic).await? {
            ensure!(!interrupt::requested(), "interrupted");
            ensure!(
                self.plan
                    .start
                    .is_some_and(|start| Timestamp::now() < start),
                "the process that runs share 1 has not created topic {topic} by the start time: \
                 start it with the same workload file and flags, and allow it more time"
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    fn check_disk_space(&self) -> Result<()> {
        let load = &self.plan.load;
        if load.backlog_bytes == 0 {
            return Ok(());
        }
        let replicas = self.session.replication().map_or(1, |it| it.factor);
        // All subscriptions read the same records.
        let needed =
            load.backlog_bytes as f64 * replicas as f64 / load.subscriptions_per_topic as f64;
        let mb = |bytes: f64| Thousands::of(bytes / 1e6);
        let Some(free) = self.session.free_disk_bytes()?.map(|it| it as f64) else {
            tracing::warn!(
                "the backlog takes {} MB of the brokers' disks, whose free space is not known",
                mb(needed)
            );
            return Ok(());
        };
        let usable = if self.base.brokers.is_some() {
            free
        } else {
            free * BACKLOG_OF_EMBEDDED
        };
        if needed > usable {
            bail!(
                "the backlog needs {} MB of disk space, and the brokers have room for {}: lower it \
                 with --backlog, --rate or --duration",
                mb(needed),
                mb(usable)
            );
        }
        Ok(())
    }

    /// Runs the clients on their threads, and the supervisor on this one.
    fn measure(
        &self,
        runtime: &tokio::runtime::Runtime,
        durability: Durability,
    ) -> Result<Results> {
        let (plan, controls) = (self.plan, &self.controls);
        let mut supervisor = runtime.block_on(Supervisor::new(self))?;
        let share = ShareRun {
            load: &plan.load,
            payloads: &plan.payloads,
            batch_bytes: plan.batch_size.0,
            linger_ms: plan.linger_ms,
            producers: plan.share.clients(plan.load.producers()).collect(),
            consumers: plan.share.clients(plan.load.consumers()).collect(),
            session: &self.session,
            topics: &self.topics,
            groups: &self.groups(),
            controls,
        };
        let (supervised, traffic) = thread::scope(|scope| {
            let clients = scope.spawn(|| share.run());
            let supervised = runtime.block_on(supervisor.supervise());
            controls.stop();
            (supervised, clients.join())
        });
        let mut all = Traffic::default();
        let traffic = traffic.map_err(|_| anyhow!("a client thread panicked"))?;
        traffic?.into_iter().for_each(|it| all.add(it));
        let is_complete = matches!(supervised, Ok(true));
        runtime.block_on(supervisor.leave(is_complete));
        let Some(end) = controls.end().filter(|it| !it.is_zero()) else {
            supervised?;
            bail!("interrupted before the start of the measurement");
        };
        let appended = match is_complete && self.is_first_share() {
            true => Some(
                runtime.block_on(
                    self.session
                        .appended(&self.topics, plan.load.partitions_per_topic),
                ),
            ),
            false => None,
        };
        let appended = appended
            .transpose()
            .context("cannot count the partitions' records");
        Ok(Results {
            load: plan.load.clone(),
            durability: Some(durability),
            batch_bytes: plan.batch_size.0,
            linger_ms: plan.linger_ms,
            share: plan.start.map(|_| plan.share),
            run_id: self.id.clone(),
            measured_ms: end
                .saturating_sub(plan.load.warm_up())
                .as_millis()
                .try_into()?,
            traffic: all,
            appended: appended.as_ref().ok().copied().flatten(),
            backlog: supervisor.schedule.backlog,
            highest_rate: supervisor.schedule.highest_rate(),
            was_rate_rising: supervisor.schedule.is_rate_rising(),
            clocks: supervisor.clocks(),
            is_complete,
            failure: supervised.and(appended).err().map(|it| format!("{it:#}")),
        })
    }
}
