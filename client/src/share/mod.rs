//! The share consumer (KIP-932).
//!
//! Each run is one member of the group. The caller's task runs the handlers. All requests are sent
//! by the [background thread](crate::background), so locks are renewed while handlers compute.
//!
//! | file | contents |
//! |---|---|
//! | `run` | the caller's side: starts handlers, and records their outcomes |
//! | `member` | heartbeats, and the routes of the assigned partitions |
//! | `session` | the share session with one shard |
//! | `acquired` | decodes the acquired records of a response |
//! | `locks` | the records that one session holds, and their acknowledgements |
//! | `shared` | the state that both sides share |

mod acquired;
mod locks;
mod member;
mod run;
mod session;
mod shared;

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt;
use std::pin::pin;
use std::sync::Arc;

use corelog_collections::InsertAll;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::runtime::Handle;

use crate::cluster::Cluster;
use crate::config::{ClientConfig, ShareSettings};
use crate::error::{ConfigError, ConnectError, RunError};
use crate::handler::{self, YieldTimer};
use crate::record::ConsumerRecord;
use run::Run;

/// Works a queue as a member of a share group. Members share partitions, and each record is
/// acknowledged by itself. A record is handled at least once, in no fixed order.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use corelog_client::{ClientConfig, ConsumerRecord, NotAccepted, ShareConsumer};
///
/// let config = ClientConfig::new()
///     .set("bootstrap.servers", "127.0.0.1:9190")
///     .set("group.id", "workers");
/// let consumer = ShareConsumer::new(&config, ["jobs"]).await?;
/// let stop = async { drop(tokio::signal::ctrl_c().await) };
/// let handler = async |job: ConsumerRecord| {
///     let job = job.value.ok_or(NotAccepted::Reject)?;
///     println!("{job:?}");
///     Ok(())
/// };
/// consumer.run_until(stop, 100, handler).await?;
/// # Ok(())
/// # }
/// ```
///
/// # Settings
///
/// The connection settings of [`ClientConfig`], and those below. Where a new group starts, and how
/// often a record is delivered, are settings of the group: see `corelog config describe --group`.
///
/// | setting | default | meaning |
/// |---|---|---|
/// | `group.id` | required | the group's name |
/// | `client.rack` | none | shown in the group's description |
/// | `max.poll.interval.ms` | 300000 | the time limit of a handler |
/// | `max.poll.records` | 500 | maximum records in a response |
/// | `fetch.max.bytes` | 52428800 | no fetch is sent while the waiting records have this many bytes |
/// | `fetch.max.wait.ms` | 500 | how long a fetch waits for a record, which also delays a stop |
/// | `check.crcs` | `true` | whether to verify batch CRCs |
/// | `default.api.timeout.ms` | 60000 | timeout of connecting |
pub struct ShareConsumer {
    settings: ShareSettings,
    topics: BTreeSet<String>,
    cluster: Arc<Cluster>,
    background: Handle,
}

/// What a [`ShareConsumer`]'s handler returns as its error in order to give a record back. The run
/// goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotAccepted {
    /// The record is delivered again at once. After `share.delivery.count.limit` deliveries, it
    /// counts as rejected.
    #[error("the record is released for another attempt")]
    Release,
    /// The record goes to the group's dead-letter topic, or is dropped if the group has none.
    #[error("the record is rejected")]
    Reject,
}

impl ShareConsumer {
    /// Validates the config and connects to the cluster, retrying for up to
    /// `default.api.timeout.ms`. A nonexistent topic is consumed once it is created.
    ///
    /// # Errors
    /// A setting is unknown, missing or out of range, `topics` is empty, or no bootstrap server
    /// responds.
    pub async fn new<T: Into<String>>(
        config: &ClientConfig,
        topics: impl IntoIterator<Item = T>,
    ) -> Result<Self, ConnectError> {
        let settings = ShareSettings::read(config)?;
        let topics: BTreeSet<String> = topics.into_iter().map(Into::into).insert_all();
        if topics.is_empty() {
            let name = "a topic to read";
            return Err(ConfigError::MissingValue { name }.into());
        }
        let background = crate::background::runtime();
        let background = background.map_err(|it| ConnectError::NoThread(Arc::new(it)))?;
        let cluster = Cluster::connect(settings.connection.clone(), settings.api_timeout).await?;
        Ok(Self {
            settings,
            topics,
            cluster,
            background,
        })
    }

    /// Joins the group, calls `handler` for up to `limit` records at a time until `stop` resolves,
    /// and leaves the group. A limit of 0 counts as 1.
    ///
    /// | the handler returns | its record | the run |
    /// |---|---|---|
    /// | `Ok(())` | is accepted | goes on |
    /// | [`NotAccepted`] | is released or rejected | goes on |
    /// | any other error | is released | ends, because a failing handler would soon use up the deliveries of every record |
    ///
    /// - **Locks** are renewed while a handler runs, unless the group forbids that. They end when a
    ///   partition's leader changes, so a job must be safe to repeat.
    /// - **Fetching ahead.** The consumer asks for the records that its free handlers can take, and
    ///   for as many more as it has handled in the last half second. While it wants any, it asks each
    ///   shard for at least one.
    /// - **Stopping** handles all records that were fetched, and waits for their acknowledgements.
    ///   With a `limit` below the number of shards, that can take as long as several jobs.
    /// - **Cancelling** this call releases its unfinished records at once. That counts as a
    ///   delivery, even for a record that no handler has seen.
    /// - **Threads.** The handlers share the caller's task. One that computes much should spawn its
    ///   work and await it.
    ///
    /// # Errors
    /// [`RunError::Handler`] if a handler fails, or takes longer than `max.poll.interval.ms`. The
    /// run then ends as after a stop. Wait before the next one, which delivers the failed records
    /// again. [`RunError::Group`] after an error
    /// that is not retriable, such as a denial, or if an acknowledgement fails after the stop. One
    /// that fails earlier is logged as a warning. The consumer can be run again.
    pub async fn run_until<F>(
        &self,
        stop: impl Future<Output = ()>,
        limit: usize,
        mut handler: impl FnMut(ConsumerRecord) -> F,
    ) -> Result<(), RunError>
    where
        F: Future<Output = Result<(), Box<dyn Error + Send + Sync>>>,
    {
        let (mut stop, limit) = (pin!(stop), limit.max(1));
        let mut run = Run::begin(self, limit);
        let (mut running, mut timer) = (FuturesUnordered::new(), YieldTimer::new());
        loop {
            timer.yield_when_due().await;
            while running.len() < limit
                && let Some((started, record)) = run.next_record()
            {
                let handled = handler::call(&mut handler, record, self.settings.max_poll_interval);
                running.push(handled.map(move |result| (started, result)));
            }
            if !run.expects_records() && running.is_empty() {
                return run.end().await;
            }
            tokio::select! {
                biased;
                () = &mut stop, if !run.is_stopped() => run.stop(Ok(())),
                Some((started, result)) = running.next() => run.finish(started, result),
                () = run.changed() => {}
            }
        }
    }
}

impl fmt::Debug for ShareConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareConsumer")
            .field("cluster", &self.cluster)
            .field("group", &self.settings.group_id)
            .field("topics", &self.topics)
            .finish_non_exhaustive()
    }
}
