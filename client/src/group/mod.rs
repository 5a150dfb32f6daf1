//! The group consumer (KIP-848). The group coordinator, a broker shard, assigns partitions and
//! stores committed offsets.
//!
//! The member's state is in [`Membership`](membership::Membership). Three background tasks send
//! heartbeats, fetch the start offsets of new partitions, and commit offsets. Everything visible to
//! the caller happens in `poll`: revoking and adding partitions, and calling the listener.

mod commits;
mod heartbeats;
mod listener;
mod member;
mod member_assignment;
mod membership;
mod offsets;
mod shared;
mod start_offsets;
mod transactional;

use std::collections::{BTreeMap, BTreeSet, HashMap};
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
pub use transactional::GroupOffsets;
pub(crate) use transactional::TxnOffsetCommitError;

use crate::cluster::Cluster;
use crate::config::{ClientConfig, GroupSettings};
use crate::consumer::{Consumer, ConsumerBatch, ConsumerRecords, SeekTo};
use crate::error::{ConnectError, ConsumeError, GroupError};
use crate::record::{ConsumerRecord, TopicPartition};
use commits::Outcome;
use member::{Member, names};
use member_assignment::Pending;
use membership::Subscription;
use shared::Shared;

/// Consumes as a member of a group. Each partition of the subscribed topics is assigned to one
/// member. If that member leaves or dies, another resumes from the last committed offset.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// use corelog_client::{ClientConfig, GroupConsumer};
///
/// let config = ClientConfig::new()
///     .set("bootstrap.servers", "127.0.0.1:9190")
///     .set("group.id", "billing");
/// let mut consumer = GroupConsumer::new(&config).await?;
/// consumer.subscribe(["orders"])?;
/// for record in consumer.poll(Duration::from_secs(1)).await? {
///     println!("{}-{}: {:?}", record.partition, record.offset, record.value);
/// }
/// consumer.close().await?;
/// # Ok(())
/// # }
/// ```
///
/// # At-least-once processing
///
/// With `enable.auto.commit`, `poll` commits the records returned by earlier polls every
/// `auto.commit.interval.ms` and before it revokes a partition. [`close`](Self::close) commits too.
/// An application that processes all records before it polls again loses none, but may see
/// duplicates after a crash. Without auto-commit, call [`commit`](Self::commit) or one of its
/// variants.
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
    listener: Option<Box<dyn RebalanceListener>>,
}

/// A pending commit. Dropping it does not cancel the commit.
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
    /// `default.api.timeout.ms`. Background tasks run on the current tokio runtime.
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
            let shared = Arc::new(Shared::new(settings, cluster));
            let tasks = [
                tokio::spawn(heartbeats::run(Arc::clone(&shared))).abort_handle(),
                tokio::spawn(start_offsets::run(Arc::clone(&shared))).abort_handle(),
                tokio::spawn(commits::run(Arc::clone(&shared))).abort_handle(),
            ];
            Ok(Self {
                member: Member::new(shared, reader, tasks),
                listener: None,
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
        self.listener = Some(Box::new(listener));
    }

    /// Returns up to `max.poll.records` records as soon as any are available, or none after
    /// `timeout`. First applies assignment changes, and auto-commits if due.
    ///
    /// # Errors
    /// A partition cannot be read (it stays stopped until a seek), the group cannot be joined, or
    /// there is no subscription.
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
        self.poll_with(timeout, RevokeWhen::Now, |reader| {
            reader.take_records(limit, &mut records)?;
            Ok(!records.is_empty())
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
        self.poll_with(timeout, RevokeWhen::Now, |reader| {
            reader.take_batches(limit, &mut batches)?;
            Ok(!batches.is_empty())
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
        let polled = self.poll_with(timeout, RevokeWhen::Later, |reader| {
            reader.take_records(limit, &mut records)?;
            Ok(!records.is_empty())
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

    /// Returns false, without polling, if a deferred revocation is pending.
    async fn poll_with(
        &mut self,
        timeout: Duration,
        revoke_when: RevokeWhen,
        mut take: impl FnMut(&mut Consumer) -> Result<bool, ConsumeError>,
    ) -> Result<bool, GroupError> {
        let deadline = Instant::now() + timeout.min(crate::TIMEOUT_MAX);
        let _polling = PollGuard::begin(&self.member.shared);
        let within = self.member.shared.settings.consumer.api_timeout;
        loop {
            // Records returned by earlier polls count as processed.
            self.member.commit_when_due();
            if self.member.is_behind() && !self.reconcile(revoke_when).await {
                return Ok(false);
            }
            let error = self
                .member
                .shared
                .membership()
                .error(Instant::now(), within);
            if let Some(error) = error {
                return Err(error);
            }
            if take(&mut self.member.reader)? {
                return Ok(true);
            }
            let next_commit = self.member.next_commit().unwrap_or(deadline);
            let Member {
                reader, changes, ..
            } = &mut self.member;
            tokio::select! {
                () = reader.arrived() => {}
                _ = changes.changed() => self.member.is_behind = true,
                () = tokio::time::sleep_until(next_commit.min(deadline)) => {
                    if Instant::now() >= deadline {
                        return Ok(true);
                    }
                }
            }
        }
    }

    /// Reconciles with the target assignment, without waiting for the coordinator. Returns false if
    /// partitions must be released but `revoke_when` defers that.
    fn reconcile(&mut self, revoke_when: RevokeWhen) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Self { member, listener } = self;
            loop {
                if !member.to_announce.is_empty() {
                    let partitions = member.to_announce.clone();
                    if let Some(listener) = listener {
                        let rebalance = Rebalance { member };
                        listener.assigned(rebalance, &partitions).await;
                    }
                    member.to_announce.clear();
                }
                let pending = member.shared.membership().member_assignment.pending();
                match pending {
                    Pending::Lost(_) | Pending::Revoke(_) if revoke_when == RevokeWhen::Later => {
                        return false;
                    }
                    Pending::Lost(lost) => {
                        let lost = names(&lost);
                        member.revocation = None;
                        member.give_up(&lost);
                        if let Some(listener) = listener {
                            listener.lost(&lost).await;
                        }
                        member
                            .shared
                            .change(|membership| membership.member_assignment.clear_lost());
                    }
                    // Finish a revocation in progress, even if the partitions were reassigned to this
                    // member.
                    _ if member.revocation.is_some() => {
                        let Some(leaving) = member.revocable() else {
                            // The commit task signals a change when it completes.
                            member.is_behind = false;
                            return true;
                        };
                        let partitions = names(&leaving);
                        if let Some(listener) = listener {
                            let rebalance = Rebalance { member };
                            listener.revoked(rebalance, &partitions).await;
                        }
                        member.give_up(&partitions);
                        member.revocation = None;
                        member
                            .shared
                            .change(|membership| membership.member_assignment.revoked(&leaving));
                    }
                    Pending::Revoke(leaving) => member.begin_revocation(leaving),
                    Pending::Take => member.add_assigned(),
                    Pending::Nothing => {
                        member.is_behind = false;
                        return true;
                    }
                }
            }
        })
    }

    /// Returns an endless stream of records, which continues after errors. A record counts as
    /// processed when the next one is requested.
    pub fn stream(&mut self) -> impl Stream<Item = Result<ConsumerRecord, GroupError>> + Send + '_ {
        stream::unfold(self, |consumer| async move {
            loop {
                match consumer.poll_records(Duration::from_secs(3600), 1).await {
                    Ok(mut records) => {
                        if let Some(record) = records.pop() {
                            return Some((Ok(record), consumer));
                        }
                    }
                    Err(error) => return Some((Err(error), consumer)),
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
        self.member.seek(partition, to).await
    }

    /// The offset of the next record that `poll` returns; `None` while it is being looked up.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>, GroupError> {
        self.member.position(partition)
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

    /// Commits the position of every partition, marking all polled records as processed. Returns
    /// once the commit is durable. A commit that races with a rebalance is retried while the member
    /// still owns the partitions.
    ///
    /// # Errors
    /// [`GroupError::NotOwned`] or [`GroupError::Fenced`] if partitions were reassigned. Also fails
    /// if the commit is rejected, or `default.api.timeout.ms` expires.
    pub fn commit(&self) -> impl Future<Output = Result<(), GroupError>> + Send {
        self.member.commit()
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
        self.member.commit_offsets(offsets)
    }

    /// Like [`commit`](Self::commit), without waiting. Commits are sent in call order.
    ///
    /// # Errors
    /// [`GroupError::TooManyCommits`]. [`PendingCommit`] resolves to the result of the commit
    /// itself.
    pub fn commit_async(&self) -> Result<PendingCommit, GroupError> {
        let outcome = self.member.push(self.member.positions())?;
        Ok(PendingCommit { outcome })
    }

    /// Like [`commit_offsets`](Self::commit_offsets), without waiting.
    ///
    /// # Errors
    /// Like [`commit_async`](Self::commit_async), and [`GroupError::NotOwned`].
    pub fn commit_offsets_async(
        &self,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<PendingCommit, GroupError> {
        let offsets = self.member.named_offsets(offsets)?;
        let outcome = self.member.push(offsets)?;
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
        self.member.offsets()
    }

    /// Like [`offsets`](Self::offsets), with `instead` overriding some positions.
    pub(crate) fn offsets_with_overrides(
        &self,
        instead: BTreeMap<TopicPartition, CommittedOffset>,
    ) -> GroupOffsets {
        self.member.offsets_with_overrides(instead)
    }

    /// Like [`offsets`](Self::offsets), with explicit offsets.
    #[must_use]
    pub fn offsets_at(&self, offsets: &[(TopicPartition, CommittedOffset)]) -> GroupOffsets {
        GroupOffsets::of_member(&self.member, offsets.iter().cloned())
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
        GroupOffsets::tied_to(&self.member, owned, offsets.iter().cloned())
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
        let Self { member, listener } = self;
        let owned = names(&member.shared.membership().member_assignment.owned());
        member.reader.withhold(&owned);
        if let Some(listener) = listener
            && !owned.is_empty()
        {
            listener.revoked(Rebalance { member }, &owned).await;
        }
        member.revocation = None;
        let assigned = member.reader.assignment();
        member.give_up(&assigned);
        member
            .shared
            .change(|membership| membership.leave(Instant::now()));
        let departed = self.wait_until_departed(start).await;
        committed.and(departed)
    }

    async fn wait_until_departed(&mut self, start: Instant) -> Result<(), GroupError> {
        let settings = &self.member.shared.settings;
        let deadline = start + settings.consumer.api_timeout;
        let mut changes = self.member.shared.watch();
        loop {
            changes.borrow_and_update();
            if !self.member.shared.membership().is_leaving() {
                return Ok(());
            }
            let changed = tokio::time::timeout_at(deadline, changes.changed()).await;
            if changed.is_err() {
                return Err(GroupError::Timeout {
                    group: settings.group_id.clone(),
                    action: "leaving",
                    waited: start.elapsed(),
                    reason: "the coordinator has not responded: the member's session will time out"
                        .to_owned(),
                });
            }
        }
    }
}

/// When a poll releases revoked and lost partitions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RevokeWhen {
    Now,
    /// When the transaction that has read them has ended.
    Later,
}

/// Suspends the poll timeout while the caller is in `poll`.
struct PollGuard {
    shared: Arc<Shared>,
}

impl PollGuard {
    fn begin(shared: &Arc<Shared>) -> Self {
        if shared.membership().poll_began(Instant::now()) {
            shared.wake_heartbeat.notify_one();
        }
        Self {
            shared: Arc::clone(shared),
        }
    }
}

impl Drop for PollGuard {
    fn drop(&mut self) {
        self.shared.membership().poll_ended(Instant::now());
    }
}
