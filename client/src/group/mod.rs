//! The group consumer (KIP-848). The group coordinator, a broker shard, assigns partitions and
//! stores committed offsets.
//!
//! The member's state is in [`Membership`](membership::Membership). Three tasks on the
//! [background thread](crate::background) send heartbeats, fetch the start offsets of new
//! partitions, and commit offsets. Everything visible to the caller happens in `poll`: revoking and
//! adding partitions, and calling the listener.

mod callbacks;
mod commits;
mod heartbeats;
mod listener;
mod member;
mod member_assignment;
mod membership;
mod offsets;
mod polling;
mod positions;
mod run;
mod shared;
mod start_offsets;
mod transactional;
mod unfinished;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use corelog_collections::InsertAll;
use corelog_protocol::Offset;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream};
use tokio::time::Instant;

pub use listener::{Listening, Rebalance, RebalanceListener};
pub use offsets::CommittedOffset;
pub use run::Concurrency;
pub use transactional::GroupOffsets;
pub(crate) use transactional::TxnOffsetCommitError;
pub use unfinished::Progress;

use crate::background;
use crate::cluster::Cluster;
use crate::config::{ClientConfig, GroupSettings};
use crate::consumer::{Consumer, ConsumerBatch, ConsumerMetrics, ConsumerRecords, SeekTo};
use crate::error::{ConnectError, GroupError};
use crate::record::{ConsumerRecord, TopicPartition};
use callbacks::{Callback, Callbacks};
use commits::{Outcome, wait_for};
use member::{Member, names};
use member_assignment::Pending;
use membership::Subscription;
use polling::RevokeWhen;
use shared::Shared;

/// Consumes as a member of a group. Each partition of the subscribed topics is assigned to one
/// member. If that member leaves or dies, another resumes from the last committed offset.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use corelog_client::{ClientConfig, Concurrency, ConsumerRecord, GroupConsumer};
///
/// let config = ClientConfig::new()
///     .set("bootstrap.servers", "127.0.0.1:9190")
///     .set("group.id", "billing");
/// let mut consumer = GroupConsumer::new(&config).await?;
/// consumer.subscribe(["orders"])?;
/// let stop = async { drop(tokio::signal::ctrl_c().await) };
/// let handler = async |record: ConsumerRecord| {
///     println!("{}-{}: {:?}", record.partition, record.offset, record.value);
///     Ok(())
/// };
/// consumer.run_until(stop, Concurrency::in_key_order(100), handler).await?;
/// consumer.close().await?;
/// # Ok(())
/// # }
/// ```
///
/// # At-least-once processing
///
/// | with | a record counts as processed |
/// |---|---|
/// | [`run_until`](Self::run_until) | when its handler has succeeded |
/// | [`poll`](Self::poll) or [`stream`](Self::stream), and [`progress`](Self::progress) | when it is marked as done |
/// | `poll` or `stream` alone | at the next poll, commit or [`close`](Self::close) |
///
/// The last way skips records if their processing is cancelled or runs beside the next poll.
///
/// With `enable.auto.commit`, `poll` commits the processed records every `auto.commit.interval.ms`
/// and before it revokes a partition, and `close` commits them too. Without auto-commit, call
/// [`commit`](Self::commit) or one of its variants. A crash repeats what was not committed.
///
/// # Membership
///
/// Heartbeats and commits are sent by a thread that all members of a process share, over
/// connections that carry no records. So a member stays in its group however busy its runtime is,
/// as long as it polls within `max.poll.interval.ms`.
///
/// A dropped consumer commits nothing more. It leaves the group in the background if the process
/// lives on, unless it has a `group.member.id`.
///
/// # Exactly-once processing
///
/// If the results are records, commit them with the offsets in one transaction. Use
/// [`Transform`](crate::Transform), or [`offsets`](Self::offsets) in a custom loop.
///
/// If the results go to an external store, write the offsets there atomically with them, and seek
/// to the stored offsets in the listener's [`assigned`](RebalanceListener::assigned). The store
/// must reject writes that do not start at the stored offset, because a member may still deliver
/// records of a partition that it has unknowingly lost.
///
/// # Settings
///
/// The settings of a [`Consumer`], and:
///
/// | setting | default | meaning |
/// |---|---|---|
/// | `group.id` | required | the group's name |
/// | `group.instance.id` | none | enables static membership: an instance that restarts within the broker's session timeout keeps its partitions |
/// | `group.member.id` | random | a member that restarts under its old id has its partitions at once, even after a crash. The application must ensure that no two running consumers share one |
/// | `group.remote.assignor` | the group's | the broker-side assignor: `uniform` or `range` |
/// | `group.protocol` | `consumer` | the only supported protocol |
/// | `enable.auto.commit` | `true` | whether to commit positions automatically |
/// | `auto.commit.interval.ms` | 5000 | the auto-commit interval |
/// | `auto.offset.reset` | `latest` | where to start without a committed offset: `earliest`, `latest`, `by_duration:PT1H`, or `none`, which makes `poll` fail |
/// | `max.poll.interval.ms` | 300000 | a member that does not poll for this long leaves the group, and rejoins at its next poll; also the rebalance timeout |
/// | `max.poll.records` | 500 | maximum records per `poll` |
/// | `default.api.timeout.ms` | 60000 | timeout of commits and similar calls, and of joining in `poll` |
pub struct GroupConsumer {
    member: Member,
    callbacks: Callbacks,
}

impl fmt::Debug for GroupConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupConsumer")
            .field("cluster", &self.member.shared.cluster)
            .field("group", &self.member.shared.settings.group_id)
            .field("member_id", &self.member_id())
            .field("assignment", &self.assignment())
            .finish_non_exhaustive()
    }
}

/// A pending commit. Dropping it does not cancel the commit.
#[derive(Debug)]
#[must_use = "await it to see commit errors, or drop it to ignore them"]
pub struct PendingCommit {
    outcome: Outcome,
}

impl Future for PendingCommit {
    type Output = Result<(), GroupError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.outcome)
            .poll(context)
            .map(|outcome| outcome.unwrap_or(Err(GroupError::Closed)))
    }
}

impl GroupConsumer {
    /// Validates the config and connects to the cluster, retrying for up to
    /// `default.api.timeout.ms`. Records are fetched on the current tokio runtime.
    ///
    /// # Errors
    /// A setting is unknown, missing or out of range, or no bootstrap server responds.
    pub async fn new(config: &ClientConfig) -> Result<Self, ConnectError> {
        Self::start(GroupSettings::read(config)?).await
    }

    pub(crate) fn start(settings: GroupSettings) -> BoxFuture<'static, Result<Self, ConnectError>> {
        Box::pin(async move {
            let consumer = &settings.consumer;
            let cluster =
                Cluster::connect(consumer.connection.clone(), consumer.api_timeout).await?;
            let reader = Consumer::start(consumer.clone(), Arc::clone(&cluster));
            let background = background::runtime();
            let background = background.map_err(|it| ConnectError::NoThread(Arc::new(it)))?;
            let shared = Shared::new(settings, cluster, reader.positions(), background);
            Ok(Self {
                member: Member::start(Arc::new(shared), reader),
                callbacks: Callbacks::default(),
            })
        })
    }

    /// Replaces the subscription with these topics. The member joins immediately, and must be
    /// polled from then on. A nonexistent topic is assigned once it is created.
    ///
    /// # Errors
    /// [`GroupError::EmptySubscription`].
    pub fn subscribe<T: Into<String>>(
        &mut self,
        topics: impl IntoIterator<Item = T>,
    ) -> Result<(), GroupError> {
        let topics: BTreeSet<String> = topics.into_iter().map(Into::into).insert_all();
        for topic in &topics {
            self.member
                .shared
                .cluster
                .track_topic(&topic.as_str().into());
        }
        let cluster = &self.member.shared.cluster;
        cluster.warn_of_missing_topics(topics.clone());
        self.subscribe_to(Subscription {
            topics,
            pattern: String::new(),
        })
    }

    /// Replaces the subscription with all current and future topics whose whole name matches a
    /// regex. The coordinator evaluates it, so an invalid regex fails the next `poll`.
    ///
    /// # Errors
    /// [`GroupError::EmptySubscription`].
    pub fn subscribe_pattern(&mut self, pattern: impl Into<String>) -> Result<(), GroupError> {
        self.subscribe_to(Subscription {
            topics: BTreeSet::new(),
            pattern: pattern.into(),
        })
    }

    fn subscribe_to(&mut self, subscription: Subscription) -> Result<(), GroupError> {
        if subscription == Subscription::default() {
            return Err(GroupError::EmptySubscription);
        }
        self.member
            .shared
            .change(|membership| membership.subscribe(subscription, Instant::now()));
        Ok(())
    }

    /// Sets the rebalance listener, replacing any previous one.
    pub fn set_rebalance_listener(&mut self, listener: impl RebalanceListener + 'static) {
        self.callbacks.set_listener(listener);
    }

    /// Returns a handle that marks records as processed. A record that is polled from now on is
    /// committed only once it is marked, so the application must mark every record, also those that
    /// it skips.
    #[must_use]
    pub fn progress(&mut self) -> Progress {
        self.member.awaits_marks = true;
        let shared = Arc::clone(&self.member.shared);
        Progress { shared }
    }

    /// Returns up to `max.poll.records` records as soon as any are available, or none after
    /// `timeout`. First applies assignment changes, and auto-commits if due.
    ///
    /// # Errors
    /// A partition cannot be read (see [`Consumer::poll`]), the group cannot be joined, or there is
    /// no subscription. After a refusal, such as a denial, later polls join again every
    /// `retry.backoff.max.ms`. Only `FENCED_INSTANCE_ID` lasts until the next subscription.
    pub async fn poll(&mut self, timeout: Duration) -> Result<ConsumerRecords, GroupError> {
        let limit = self.member.shared.settings.consumer.max_poll_records;
        self.poll_records(timeout, limit).await
    }

    async fn poll_records(
        &mut self,
        timeout: Duration,
        limit: usize,
    ) -> Result<ConsumerRecords, GroupError> {
        let mut records = Vec::new();
        self.poll_with(timeout, RevokeWhen::Now, |it| {
            it.take_records(limit, &mut records)
        })
        .await?;
        Ok(records)
    }

    /// Like [`poll`](Self::poll), with whole batches that are not decoded: up to `limit` of them.
    /// The two may be mixed.
    ///
    /// # Errors
    /// See [`poll`](Self::poll).
    pub async fn poll_batches(
        &mut self,
        timeout: Duration,
        limit: usize,
    ) -> Result<Vec<ConsumerBatch>, GroupError> {
        let mut batches = Vec::new();
        self.poll_with(timeout, RevokeWhen::Now, |it| {
            it.take_batches(limit, &mut batches)
        })
        .await?;
        Ok(batches)
    }

    /// Like [`poll`](Self::poll), but never revokes partitions. `None` means that the caller must
    /// call [`rebalance`](Self::rebalance).
    pub(crate) async fn poll_until_rebalance(
        &mut self,
        timeout: Duration,
    ) -> Result<Option<ConsumerRecords>, GroupError> {
        let limit = self.member.shared.settings.consumer.max_poll_records;
        let mut records = Vec::new();
        let polled = self.poll_with(timeout, RevokeWhen::Later, |it| {
            it.take_records(limit, &mut records)
        });
        Ok(polled.await?.then_some(records))
    }

    /// Counts as a poll, and takes no records. True if [`rebalance`](Self::rebalance) is due.
    ///
    /// New partitions join the [`assignment`](Self::assignment), but none leaves it, so the caller
    /// can end its transaction first.
    ///
    /// # Errors
    /// The group cannot be joined, or there is no subscription.
    pub async fn must_rebalance(&mut self) -> Result<bool, GroupError> {
        let polled = self.poll_with(Duration::ZERO, RevokeWhen::Later, |_| Ok(true));
        Ok(!polled.await?)
    }

    /// The partitions that the group wants for other members, sorted. Until
    /// [`rebalance`](Self::rebalance) this member owns them, and gets no new ones. It is fenced if it
    /// keeps them for `max.poll.interval.ms`. Empty once it has lost its partitions.
    #[must_use]
    pub fn pending_revocation(&self) -> Vec<TopicPartition> {
        let pending = self.member.shared.membership().member_assignment.pending();
        let mut partitions = match pending {
            Pending::Revoke(leaving) => names(&leaving),
            Pending::Lost(_) | Pending::Take | Pending::Nothing => Vec::new(),
        };
        partitions.sort_unstable();
        partitions
    }

    /// Tells the group for which partitions of other members this one keeps a copy of the state.
    /// When such a partition loses its owner, the `uniform` assignor gives it to one of the members
    /// that have named it, and restores the balance when that member next changes its list. So take
    /// a partition off the list once it is assigned.
    ///
    /// The list is cut at 8 KiB, which is over a thousand partitions.
    /// [`Admin::group_standbys`](crate::Admin::group_standbys) reads it.
    pub fn set_standbys(&mut self, partitions: &BTreeSet<TopicPartition>) {
        self.member
            .shared
            .change(|membership| membership.set_standbys(partitions));
    }

    /// Releases lost and revoked partitions, as [`poll`](Self::poll) does. A revocation that waits
    /// for a commit of this consumer is completed by a later call.
    pub async fn rebalance(&mut self) {
        self.reconcile(RevokeWhen::Now).await;
    }

    /// Returns an endless stream of records, which continues after errors. Unless records are
    /// marked through [`progress`](Self::progress), one counts as processed when the next one is
    /// requested.
    pub fn stream(&mut self) -> impl Stream<Item = Result<ConsumerRecord, GroupError>> + Send + '_ {
        stream::unfold((self, false), |(consumer, must_pause)| async move {
            if must_pause {
                tokio::time::sleep(consumer.member.shared.cluster.settings().retry_backoff.max)
                    .await;
            }
            loop {
                match consumer.poll_records(Duration::from_secs(3600), 1).await {
                    Ok(mut records) => {
                        if let Some(record) = records.pop() {
                            return Some((Ok(record), (consumer, false)));
                        }
                    }
                    Err(error) => {
                        // Some errors of the group would come again at once.
                        let must_pause = !matches!(error, GroupError::Consume(_));
                        return Some((Err(error), (consumer, must_pause)));
                    }
                }
            }
        })
    }

    /// The assigned partitions, sorted.
    #[must_use]
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.member.reader.assignment()
    }

    /// The client-generated member id.
    #[must_use]
    pub fn member_id(&self) -> String {
        self.member.shared.membership().member_id().to_owned()
    }

    /// Stops fetching a partition and returning its records, until [`resume`](Self::resume) or
    /// until it is revoked.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn pause(&mut self, partition: &TopicPartition) -> Result<(), GroupError> {
        Ok(self.member.reader.pause(partition)?)
    }

    /// Resumes a paused partition.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn resume(&mut self, partition: &TopicPartition) -> Result<(), GroupError> {
        Ok(self.member.reader.resume(partition)?)
    }

    /// Sets a partition's position. Targets other than an explicit offset are resolved in the
    /// background.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub async fn seek(&mut self, partition: &TopicPartition, to: SeekTo) -> Result<(), GroupError> {
        Ok(self.member.reader.seek(partition, to).await?)
    }

    /// The offset of the next record that `poll` returns; `None` while it is being looked up.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>, GroupError> {
        Ok(self.member.reader.position(partition)?)
    }

    /// Returns a handle to this consumer's metrics, which has the lag without a request.
    #[must_use]
    pub fn metrics(&self) -> ConsumerMetrics {
        let shared = Arc::downgrade(&self.member.shared);
        let first_unfinished =
            move |it: &TopicPartition| Some(shared.upgrade()?.unfinished().first(it)?.offset);
        (self.member.reader.metrics()).until_finished(Arc::new(first_unfinished))
    }

    /// Queries the leader for the end offset, and returns its distance from the position. `None`
    /// while the position is being resolved.
    ///
    /// # Errors
    /// The partition is not assigned, or `default.api.timeout.ms` expires.
    pub fn lag(
        &self,
        partition: &TopicPartition,
    ) -> impl Future<Output = Result<Option<u64>, GroupError>> + Send {
        self.member.lag(partition)
    }

    /// Returns the group's committed offsets for these partitions, which need not be assigned to
    /// this member. `None` if there is no commit.
    ///
    /// # Errors
    /// A partition does not exist, or `default.api.timeout.ms` expires.
    pub fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> impl Future<Output = Result<HashMap<TopicPartition, Option<CommittedOffset>>, GroupError>> + Send
    {
        self.member.committed(partitions)
    }

    /// Commits the processed records: all polled ones, unless they have to be marked. Returns
    /// once the commit is durable. A commit that races with a rebalance is retried while the member
    /// still owns the partitions.
    ///
    /// # Errors
    /// [`GroupError::NotOwned`] or [`GroupError::Fenced`] if partitions were reassigned. Also fails
    /// if the commit is rejected, or `default.api.timeout.ms` expires.
    pub fn commit(&self) -> impl Future<Output = Result<(), GroupError>> + Send {
        let shared = &self.member.shared;
        async move { wait_for(shared.commit_processed(|_| ())).await }
    }

    /// Commits these offsets. Each is the next offset to consume: the last processed offset plus
    /// one.
    ///
    /// # Errors
    /// See [`commit`](Self::commit). If one partition fails, others may still be committed.
    pub fn commit_offsets(
        &self,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> impl Future<Output = Result<(), GroupError>> + Send {
        let shared = &self.member.shared;
        async move { wait_for(shared.commit_offsets(offsets)?).await }
    }

    /// Like [`commit`](Self::commit), without waiting. Commits are sent in call order, and those that
    /// wait are merged, so committing each record is cheap.
    ///
    /// # Errors
    /// None. [`PendingCommit`] resolves to the result of the commit.
    pub fn commit_async(&self) -> Result<PendingCommit, GroupError> {
        let outcome = self.member.shared.commit_processed(|_| ());
        Ok(PendingCommit { outcome })
    }

    /// Like [`commit_offsets`](Self::commit_offsets), without waiting.
    ///
    /// # Errors
    /// [`GroupError::NotOwned`].
    pub fn commit_offsets_async(
        &self,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<PendingCommit, GroupError> {
        let outcome = self.member.shared.commit_offsets(offsets)?;
        Ok(PendingCommit { outcome })
    }

    /// Returns all positions, for [`Producer::commit_offsets`](crate::Producer::commit_offsets).
    /// All polled records count as processed once that transaction commits. Requires
    /// `enable.auto.commit=false` and `isolation.level=read_committed`. The latter also makes the
    /// consumer wait for stable offsets before it starts on a partition.
    ///
    /// If a partition was revoked or lost with polled but uncommitted records, these offsets fail
    /// every transaction until [`rewind`](Self::rewind), because its next owner reprocesses those
    /// records.
    #[must_use]
    pub fn offsets(&self) -> GroupOffsets {
        self.member.shared.offsets(BTreeMap::new())
    }

    /// Like [`offsets`](Self::offsets), with `instead` overriding some positions.
    pub(crate) fn offsets_with_overrides(
        &self,
        instead: BTreeMap<TopicPartition, CommittedOffset>,
    ) -> GroupOffsets {
        self.member.shared.offsets(instead)
    }

    /// Like [`offsets`](Self::offsets), with explicit offsets.
    #[must_use]
    pub fn offsets_at(&self, offsets: &[(TopicPartition, CommittedOffset)]) -> GroupOffsets {
        GroupOffsets::of_member(&self.member.shared, offsets.iter().cloned())
    }

    /// Like [`offsets_at`](Self::offsets_at), for partitions of any topic that are read by whoever
    /// is assigned `owned`. The transaction commits only while this member owns that partition.
    /// These offsets are sent even if unchanged, so they also fence a transaction without input.
    ///
    /// Ownership is as of this call. If `owned` was lost and assigned again since the records were
    /// read, another member may have processed them, and nothing refuses these offsets. So abort
    /// the transaction whenever `owned` leaves the [`assignment`](Self::assignment). To see that
    /// every time, use [`must_rebalance`](Self::must_rebalance) and
    /// [`rebalance`](Self::rebalance): a single `poll` can release a partition and regain it.
    #[must_use]
    pub fn offsets_tied_to(
        &self,
        owned: &TopicPartition,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> GroupOffsets {
        GroupOffsets::tied_to(&self.member.shared, owned, offsets.iter().cloned())
    }

    /// Seeks every partition to its committed offset or, if there is none, to this member's initial
    /// position. Call it after [`Producer::abort`](crate::Producer::abort) to reprocess the aborted
    /// transaction's input.
    ///
    /// # Errors
    /// `default.api.timeout.ms` expires. No position has changed in that case.
    pub async fn rewind(&mut self) -> Result<(), GroupError> {
        self.member.rewind().await
    }

    /// Auto-commits if enabled, waits for pending commits, revokes all partitions and leaves the
    /// group, so that other members need not wait for the session timeout. A static member leaves
    /// temporarily.
    ///
    /// # Errors
    /// The final commit or the leave request failed. The consumer is closed regardless.
    pub async fn close(mut self) -> Result<(), GroupError> {
        self.unsubscribe().await
    }

    /// Like [`close`](Self::close), but the consumer can [`subscribe`](Self::subscribe) again.
    ///
    /// # Errors
    /// See [`close`](Self::close). The partitions are revoked regardless.
    pub async fn unsubscribe(&mut self) -> Result<(), GroupError> {
        let start = Instant::now();
        // Release lost partitions first, so that they are not committed.
        self.reconcile(RevokeWhen::Now).await;
        let committed = self.member.finish_commits().await;
        let owned = self.member.shared.membership().member_assignment.owned();
        if !owned.is_empty() {
            self.member.reader.withhold(&names(&owned));
            self.call(&Callback::Revoked(owned)).await;
        }
        let member = &mut self.member;
        member.revocation = None;
        member.give_up(&member.reader.assignment());
        let (shared, settings) = (&member.shared, &member.shared.settings);
        shared.change(|membership| membership.leave(Instant::now()));
        let departed = shared.until(|it| !it.is_leaving());
        let departed =
            tokio::time::timeout_at(start + settings.consumer.api_timeout, departed).await;
        committed.and(departed.map_err(|_| GroupError::Timeout {
            group: settings.group_id.clone(),
            action: "leaving",
            waited: start.elapsed(),
            reason:
                "the coordinator has not responded: the member's session will time out".to_owned(),
        }))
    }
}
