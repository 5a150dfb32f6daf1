//! `corelog mirror run`. Its tasks share one thread, and the table of `Topic`s:
//!
//! | task | job |
//! |---|---|
//! | `discovery` | copies ACLs, creates mirrors, and compares their partitions and settings |
//! | `positions` | finds where a partition continues, at the start and after every error |
//! | `fetcher`, one for each broker of the source | copies batches |
//! | `copy_groups` | copies the groups' offsets and settings |
//! | `list_source_ends` | finds the lag, whatever the fetches get |
//! | `reports` | writes the state topic |
//! | `monitor` | prints progress and problems, and renders the metrics |
//!
//! No error ends a copier that has started.

mod discovery;
mod fetcher;
mod lost_markers;
mod metrics;
mod monitor;
mod partition;
mod positions;
mod progress;
mod promoted;
mod reports;
mod topic;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashSet};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use corelog_client::{Admin, BrokerId, TopicPartition};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::arguments::RunArguments;
use super::groups::{GroupCopy, running_groups};
use super::now;
use super::offsets::SourceTopics;
use super::problem::{Failure, Problem};
use super::source::Source;
use super::source::topics::OffsetSpec;
use super::state_topic::StateTopic;
use crate::args::{Format, Global};
use crate::interrupt::Interrupt;
use crate::output;
use crate::rate_limiter::RateLimiter;
pub use metrics::MetricsPage;
pub use monitor::print_event;
use partition::Fault;
use topic::{Topic, Topics};

const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Bounds the size of a report.
const MAX_REPORTED_GROUPS: usize = 100;

struct Copier<'a> {
    arguments: &'a RunArguments,
    format: Format,
    source: Source,
    source_cluster_id: String,
    admin: Admin,
    state: StateTopic,
    limiter: Option<RateLimiter>,

    topics: RefCell<Topics>,
    /// The chosen topics that have no mirror.
    refusals: RefCell<BTreeMap<String, Problem>>,
    discovery_failure: RefCell<Option<Failure>>,
    groups_failure: RefCell<Option<Failure>>,
    reports_failure: RefCell<Option<Failure>>,

    /// The source's brokers that have a fetcher.
    fetchers: RefCell<HashSet<BrokerId>>,
    /// Grows whenever a partition must join or leave a fetch session.
    generation: Cell<u64>,
    fetchers_due: Notify,
    positions_due: Notify,
    reports_due: Notify,

    /// The fetch responses with something to append.
    responses: Cell<u64>,
}

/// Copies until the process is interrupted.
pub fn run<'a>(
    source: Source,
    source_cluster_id: String,
    admin: Admin,
    arguments: &'a RunArguments,
    global: &'a Global,
    page: &'a MetricsPage,
) -> LocalBoxFuture<'a, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let state = StateTopic::connect(&admin, global).await?;
        state.refresh().await?;
        let copier = Copier {
            arguments,
            format: global.format,
            source,
            source_cluster_id,
            admin,
            state,
            limiter: arguments.rate.map(RateLimiter::new),
            topics: RefCell::default(),
            refusals: RefCell::default(),
            discovery_failure: RefCell::default(),
            groups_failure: RefCell::default(),
            reports_failure: RefCell::default(),
            fetchers: RefCell::default(),
            generation: Cell::default(),
            fetchers_due: Notify::new(),
            positions_due: Notify::new(),
            reports_due: Notify::new(),
            responses: Cell::default(),
        };
        if arguments.copy_again {
            copier.forget_promotions().await?;
        }
        copier.run_until(Interrupt::listen()?, page).await;
        copier.refusals.take();
        drop(
            timeout(
                LAST_REPORT_TIMEOUT,
                copier.state.write(copier.changed_reports()),
            )
            .await,
        );
        Ok(ExitCode::SUCCESS)
    })
}

impl Copier<'_> {
    async fn run_until(&self, mut interrupt: Interrupt, page: &MetricsPage) {
        let tasks: [LocalBoxFuture<'_, ()>; 6] = [
            Box::pin(discovery::run(self)),
            Box::pin(positions::run(self)),
            Box::pin(self.copy_groups()),
            Box::pin(self.list_source_ends()),
            Box::pin(reports::run(self)),
            Box::pin(monitor::run(self, page)),
        ];
        let mut tasks = FuturesUnordered::from_iter(tasks);
        loop {
            tokio::select! {
                _ = tasks.next() => {}
                () = self.fetchers_due.notified() => {
                    for broker in self.topics.borrow().leaders() {
                        if self.fetchers.borrow_mut().insert(broker) {
                            tasks.push(Box::pin(fetcher::run(self, broker)));
                        }
                    }
                }
                () = interrupt.came() => return,
            }
        }
    }

    /// Tells the tasks that partitions were added, removed, suspended or resumed.
    fn partitions_changed(&self) {
        self.generation.set(self.generation.get() + 1);
        self.fetchers_due.notify_one();
        self.positions_due.notify_one();
    }

    fn fail(&self, topic: &mut Topic, partition: &TopicPartition, fault: Fault) {
        match fault {
            Fault::Retry(error) => topic
                .partition(partition)
                .suspend(error, now(), Instant::now()),
            Fault::Stop(stop) => {
                topic
                    .stop
                    .get_or_insert((stop.problem(partition.partition), stop.is_permanent()));
                self.reports_due.notify_one();
            }
        }
        self.partitions_changed();
    }

    /// The failures that belong to no single topic.
    fn shared_failures(&self) -> impl Iterator<Item = Failure> {
        let failures = [
            &self.discovery_failure,
            &self.groups_failure,
            &self.reports_failure,
        ];
        failures.into_iter().filter_map(|it| it.borrow().clone())
    }

    async fn source_topics(&self, names: Option<&[&str]>) -> anyhow::Result<SourceTopics> {
        let metadata = self.source.metadata(names).await;
        metadata
            .map(SourceTopics::new)
            .context("cannot read the source")
    }

    async fn copy_groups(&self) {
        loop {
            sleep(self.arguments.interval).await;
            let error = self
                .copy_groups_once()
                .await
                .err()
                .map(|it| output::chain(&it));
            Failure::update(&mut self.groups_failure.borrow_mut(), error, now());
        }
    }

    async fn copy_groups_once(&self) -> anyhow::Result<()> {
        let mirrors = self.topics.borrow().copied_ends();
        let copy = GroupCopy {
            source: &self.source,
            admin: &self.admin,
            state: &self.state,
            mirrors,
            excluded: &self.arguments.source.excluded_groups,
            require_stable: false,
        };
        let mut listed = self.source.groups().await;
        listed.groups.retain(|it| copy.includes(&it.id));
        let refused = copy.copy_settings(&listed.groups).await;
        for line in refused.iter().flatten() {
            print_event(self.format, "note", line, json!({}));
        }
        let has_promoted = self
            .topics
            .borrow()
            .by_name
            .values()
            .any(|it| it.is_promoted());
        let watched = if has_promoted {
            &listed.groups[..]
        } else {
            &[]
        };
        let mut running = running_groups(&self.source, watched).await;
        let mut copied = copy.run(listed.groups).await;
        let is_complete = listed.error.is_none() && copied.failed.is_empty();
        for (name, topic) in &mut self.topics.borrow_mut().by_name {
            if let Some(moved) = copied.moved.remove(name).or(is_complete.then(Vec::new)) {
                topic.moved_groups = moved;
                topic.moved_groups.truncate(MAX_REPORTED_GROUPS);
            }
            if let Ok(running) = &mut running {
                let is_left = topic.is_promoted() && !topic.has_successor;
                topic.groups_left_behind =
                    running.remove(name).filter(|_| is_left).unwrap_or_default();
                topic.groups_left_behind.truncate(MAX_REPORTED_GROUPS);
            }
        }
        if let Some(error) = listed.error {
            return Err(error).context("cannot list the source's groups");
        }
        copied.failed.pop().map_or(Ok(()), |it| Err(it.1))?;
        running.context("cannot describe the source's groups")?;
        refused.map(drop)
    }

    /// A fetch shows the source's end only if the source answers it in full.
    async fn list_source_ends(&self) {
        loop {
            sleep(self.arguments.interval).await;
            let (at, mut asked, mut ids) = (now(), Vec::new(), Vec::new());
            for (name, topic, _) in self
                .topics
                .borrow()
                .partitions()
                .filter(|it| it.2.leader.is_some())
            {
                asked.push(name);
                ids.push((topic.mirror.id, topic.mirror.source_topic_id));
            }
            let mut names = Vec::from_iter(asked.iter().map(|it| &*it.topic));
            names.dedup();
            // The other tasks report a source that does not answer.
            let Ok(leaders) = self.source_topics(Some(&names)).await else {
                continue;
            };
            let ends = leaders
                .offsets(&self.source, &asked, OffsetSpec::Latest)
                .await;
            let mut topics = self.topics.borrow_mut();
            for (name, (id, source_id)) in asked.iter().zip(ids) {
                if let (Ok(end), Some(topic)) = (&ends[name], topics.copying(name, id))
                    && leaders.has_id(&name.topic, source_id)
                    && leaders.0[&name.topic].partitions.len() <= topic.partitions.len()
                {
                    topic.partition(name).listed(*end, at);
                }
            }
        }
    }
}
