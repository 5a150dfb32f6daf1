//! Fetcher tasks, one per (broker, shard), which fill the buffer using Fetch or Subscribe.
//!
//! A fetcher takes its targets from the assignment, and restarts when they change. It first
//! receives what is on its way, so a pause makes the broker send nothing twice. If it loses the
//! connection or a leader, it clears the routes so that the coordinator task looks them up again.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use corelog_protocol::native::{
    ApiKey, ApiVersionsRequest, FetchPartition, FetchPartitionResponse, FetchRequest,
    FetchResponse, Frame, SubscribeRequest,
};
use corelog_protocol::record::split_batches;
use corelog_protocol::{ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicId};
use tokio::sync::watch;
use tracing::debug;

use super::assignment::FetchTarget;
use super::buffer::{CompletedFetch, Content, FetchWindow};
use super::coordinator::{report_and_retry, report_and_stop};
use super::shared::Shared;
use crate::cluster::{LIVENESS_CHECK_INTERVAL, Node};
use crate::config::FetchMode;
use crate::connection::{Connection, Subscription};
use crate::error::{ConsumeError, RequestError, message_or_default};

/// The maximum bytes buffered per node: enough to overlap fetching with polling, yet small enough
/// to stay in the CPU cache.
const WINDOW_BYTES: u32 = 8 << 20;

/// Why a fetcher stops what it is doing.
enum StopReason {
    /// The assignment has changed: look at it again.
    Changed,
    /// The connection or the broker failed: the leaders must be looked up again.
    Failed(RequestError),
}

/// Runs until the consumer is closed.
pub(super) async fn run(node: Node, shared: Arc<Shared>) {
    let mut changes = shared.watch_changes();
    // The window outlives assignment changes, because previously fetched data still takes memory.
    let window = FetchWindow::new();
    loop {
        changes.borrow_and_update();
        let targets = shared.assignment().targets(node);
        if targets.is_empty() {
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        }
        let mut work = Fetcher {
            shared: &shared,
            node,
            target_indexes: targets.iter().map(FetchTarget::id).zip(0..).collect(),
            targets,
            window: Arc::clone(&window),
            window_bytes: window_bytes(&shared),
            has_failed_target: false,
        };
        let version = shared.cluster.image().version;
        let connecting = async { Ok(shared.cluster.node(node).await?) };
        let stop = match work.while_live(connecting).await {
            Ok(connection) => match shared.settings.fetch_mode {
                FetchMode::Fetch => work.fetch(&connection, &mut changes).await,
                FetchMode::Subscribe => work.subscribe(&connection, &mut changes).await,
            },
            Err(error) => StopReason::Failed(error),
        };
        if let StopReason::Failed(error) = stop {
            debug!(%node, %error, "fetching stopped");
            if error.is_access_denied() {
                for target in &work.targets {
                    report_and_retry(
                        &shared,
                        target.partition.clone(),
                        target.generation,
                        error.clone().into(),
                    );
                }
            }
            let mut assignment = shared.assignment();
            for target in &work.targets {
                assignment.forget_route(&target.partition, &target.route, version);
            }
            drop(assignment);
            shared.wake_coordinator.notify_one();
        }
    }
}

struct Fetcher<'a> {
    shared: &'a Arc<Shared>,
    node: Node,
    /// Where each partition is in `targets`.
    target_indexes: HashMap<(TopicId, PartitionIndex), usize>,
    targets: Vec<FetchTarget>,
    window: Arc<FetchWindow>,
    window_bytes: u64,
    /// The broker has answered a target with an error, which ends its part of a subscription.
    has_failed_target: bool,
}

fn window_bytes(shared: &Shared) -> u64 {
    WINDOW_BYTES.min(shared.share_bytes()).into()
}

impl Fetcher<'_> {
    /// Fails once the broker is fenced, which happens long before the request times out.
    async fn while_live<T>(
        &self,
        response: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        let cluster = &self.shared.cluster;
        cluster.while_live(self.node.broker, response).await
    }

    /// Whether the targets still match the assignment.
    fn is_wanted(&self) -> bool {
        let now = self.shared.assignment().targets(self.node);
        !self.has_failed_target
            && self.window_bytes == window_bytes(self.shared)
            && now.len() == self.targets.len()
            && now
                .iter()
                .zip(&self.targets)
                .all(|(now, then)| now.is_same_stream(then))
    }

    async fn changed(&self, changes: &mut watch::Receiver<u64>) {
        while changes.changed().await.is_ok() {
            if !self.is_wanted() {
                return;
            }
        }
    }

    /// Whether the broker is known to have records to send.
    fn is_behind(&self) -> bool {
        let assignment = self.shared.assignment();
        let mut targets = self.targets.iter();
        targets.any(|it| assignment.known_end(&it.partition) > Some(it.offset))
    }

    fn partitions(&self) -> Vec<FetchPartition> {
        self.targets
            .iter()
            .map(|target| FetchPartition {
                topic_id: target.route.topic_id,
                partition: target.partition.partition,
                leader_epoch: target.route.leader_epoch,
                last_fetched_epoch: target.last_fetched_epoch,
                fetch_offset: target.offset,
                max_bytes: self.shared.settings.max_partition_fetch_bytes,
            })
            .collect()
    }

    /// Sends one Fetch at a time while the window has capacity.
    async fn fetch(
        &mut self,
        connection: &Connection,
        changes: &mut watch::Receiver<u64>,
    ) -> StopReason {
        let settings = &self.shared.settings;
        loop {
            while self.window.held() >= self.window_bytes {
                tokio::select! {
                    () = self.window.changed() => {}
                    () = self.changed(changes) => return StopReason::Changed,
                }
            }
            let request = FetchRequest {
                max_wait_ms: u32::try_from(settings.fetch_max_wait.as_millis()).unwrap_or(u32::MAX),
                min_bytes: settings.fetch_min_bytes,
                max_bytes: (self.shared.share_bytes().max(settings.fetch_min_bytes))
                    .min(settings.fetch_max_bytes),
                isolation: settings.isolation,
                partitions: self.partitions(),
            };
            let timeout = settings.connection.request_timeout + settings.fetch_max_wait;
            let pending = match connection.send_within(&request, timeout) {
                Ok(pending) => pending,
                Err(error) => return StopReason::Failed(error.into()),
            };
            let reply = tokio::select! {
                reply = self.while_live(pending.wait()) => reply,
                () = self.changed(changes), if !self.is_behind() => return StopReason::Changed,
            };
            let taken = match reply {
                Ok(frame) => self.take(connection, ApiKey::Fetch, &frame),
                Err(error) => Err(error),
            };
            if let Err(error) = taken {
                return StopReason::Failed(error);
            }
            if !self.is_wanted() {
                return StopReason::Changed;
            }
        }
    }

    /// Subscribes, and grants credit as data is polled. Outstanding credit and buffered bytes
    /// together make up the window.
    async fn subscribe(
        &mut self,
        connection: &Connection,
        changes: &mut watch::Receiver<u64>,
    ) -> StopReason {
        let settings = &self.shared.settings;
        let window_bytes = as_signed(self.window_bytes);
        let min_grant = (window_bytes / 4).max(1);
        let mut credit = loop {
            let capacity = window_bytes - as_signed(self.window.held());
            if capacity >= min_grant {
                break capacity;
            }
            tokio::select! {
                () = self.window.changed() => {}
                () = self.changed(changes) => return StopReason::Changed,
            }
        };
        let request = SubscribeRequest {
            credit_bytes: credit.unsigned_abs(),
            max_push_bytes: settings.max_partition_fetch_bytes,
            isolation: settings.isolation,
            partitions: self.partitions(),
        };
        let mut subscription = match connection.subscribe(&request) {
            Ok((subscription, accepted)) => match self.while_live(accepted.wait()).await {
                Ok(_) => subscription,
                Err(error) => return StopReason::Failed(error),
            },
            Err(error) => return StopReason::Failed(error.into()),
        };
        let quiet = match self
            .shared
            .cluster
            .image()
            .has_other_brokers(self.node.broker)
        {
            true => settings
                .connection
                .request_timeout
                .min(LIVENESS_CHECK_INTERVAL),
            false => settings.connection.request_timeout,
        };
        loop {
            let pushed = tokio::select! {
                pushed = tokio::time::timeout(quiet, subscription.next()) => pushed,
                () = self.window.changed() => {
                    let capacity = window_bytes - as_signed(self.window.held()) - credit;
                    if capacity >= min_grant {
                        if let Err(error) = subscription.grant(capacity.unsigned_abs()) {
                            return StopReason::Failed(error.into());
                        }
                        credit += capacity;
                    }
                    continue;
                }
                () = self.changed(changes) => {
                    return match self.unsubscribe(connection, subscription).await {
                        Ok(()) => StopReason::Changed,
                        Err(error) => StopReason::Failed(error),
                    };
                }
            };
            let result = match pushed {
                Ok(Ok(frame)) => {
                    // Batches are never split, so the last push may overshoot the credit.
                    credit -= as_signed(frame.payload.len() as u64);
                    self.take(connection, ApiKey::Subscribe, &frame)
                }
                Ok(Err(error)) => Err(error.into()),
                // The partitions may be idle or the broker dead. Probe it to find out.
                Err(_elapsed) => {
                    let response = connection.call(&ApiVersionsRequest {});
                    self.while_live(response).await.map(drop)
                }
            };
            if let Err(error) = result {
                return StopReason::Failed(error);
            }
        }
    }

    /// Ends a subscription, and takes what the broker has pushed until then.
    async fn unsubscribe(
        &mut self,
        connection: &Connection,
        mut subscription: Subscription,
    ) -> Result<(), RequestError> {
        let cluster = &self.shared.cluster;
        let response = subscription.end()?.wait();
        let mut ended = pin!(cluster.while_live(self.node.broker, response));
        loop {
            let frame = tokio::select! {
                frame = subscription.next() => frame?,
                ended = &mut ended => break drop(ended?),
            };
            self.take(connection, ApiKey::Subscribe, &frame)?;
        }
        while let Some(frame) = subscription.try_next() {
            self.take(connection, ApiKey::Subscribe, &frame)?;
        }
        Ok(())
    }

    /// Puts the batches of a reply or a push into the buffer.
    fn take(
        &mut self,
        connection: &Connection,
        api: ApiKey,
        frame: &Frame,
    ) -> Result<(), RequestError> {
        let response: FetchResponse = connection.decode(api, &frame.metadata)?;
        let parts = response
            .split_payload(&frame.payload)
            .map_err(|error| connection.malformed(api, &error))?;
        for (reply, bytes) in parts {
            if let Some(&position) = self.target_indexes.get(&(reply.topic_id, reply.partition)) {
                self.take_partition(position, reply, bytes);
            }
        }
        Ok(())
    }

    fn take_partition(&mut self, position: usize, response: &FetchPartitionResponse, bytes: Bytes) {
        let shared = self.shared;
        let target = &mut self.targets[position];
        if !shared.assignment().is_at_fetch_offset(target) {
            return shared.changed();
        }
        if let Some(hint) = response.hint {
            let node = Node {
                broker: hint.broker,
                shard: hint.shard,
            };
            let from = &target.route;
            if let Some(to) = from.by_hint(node, response.error != ErrorCode::None) {
                shared.assignment().reroute(&target.partition, from, to);
                shared.changed();
            }
        }
        if response.error != ErrorCode::None {
            self.has_failed_target = true;
            handle_partition_error(shared, target, response);
            return;
        }
        shared.cluster.stalls().served(&target.partition);
        if let Some((epoch, end_offset)) = response.diverging_epoch {
            if end_offset < target.offset {
                stop_with(shared, target, Content::Truncated(end_offset));
            } else {
                let mut assignment = shared.assignment();
                assignment.lower_fetched_epoch(&target.partition, target.generation, epoch);
                drop(assignment);
                shared.changed();
            }
            return;
        }
        let end = match shared.settings.isolation {
            IsolationLevel::ReadUncommitted => response.high_watermark,
            IsolationLevel::ReadCommitted => response.last_stable_offset,
        };
        shared.assignment().set_known_end(target, end);
        let checked = check_batches(&bytes, target.offset, shared.settings.check_crcs);
        if checked.bytes > 0 {
            shared.counters.add(checked.records, checked.bytes);
            // Hold the lock until the data is buffered, or another fetcher could buffer later
            // offsets first.
            let mut assignment = shared.assignment();
            if !assignment.fetched(target, checked.next_offset, checked.epoch) {
                drop(assignment);
                return shared.changed();
            }
            shared.buffer.push(CompletedFetch {
                partition: target.partition.clone(),
                generation: target.generation,
                content: Content::Batches {
                    permit: Some(self.window.permit(bytes.len())),
                    bytes: bytes.slice(..checked.bytes),
                    aborted: response.aborted.clone(),
                },
            });
        }
        if let Some(reason) = checked.corruption {
            let error = ConsumeError::Corrupt {
                partition: target.partition.clone(),
                offset: target.offset,
                reason,
            };
            report_and_stop(shared, target.partition.clone(), target.generation, error);
            shared.changed();
        }
    }
}

fn as_signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// The valid prefix of a partition's fetched bytes.
pub(crate) struct ValidatedBatches {
    pub(crate) bytes: usize,
    pub(crate) next_offset: Offset,
    records: u64,
    epoch: Option<LeaderEpoch>,
    pub(crate) corruption: Option<String>,
}

/// Validates batch headers, offset order and, optionally, CRCs.
pub(crate) fn check_batches(bytes: &Bytes, from: Offset, check_crcs: bool) -> ValidatedBatches {
    let mut checked = ValidatedBatches {
        bytes: 0,
        next_offset: from,
        records: 0,
        epoch: None,
        corruption: None,
    };
    for batch in split_batches(bytes) {
        let sound = batch.and_then(|batch| {
            if check_crcs {
                batch.verify_crc()?;
            }
            Ok(batch)
        });
        let batch = match sound {
            Ok(batch) => batch,
            Err(error) => {
                checked.corruption = Some(error.to_string());
                break;
            }
        };
        // The first batch may start before the fetch offset, and compaction leaves gaps, but
        // offsets must increase.
        let goes_back = checked.bytes > 0 && batch.base_offset() < checked.next_offset;
        if goes_back || batch.next_offset() <= checked.next_offset {
            checked.corruption = Some(format!(
                "offsets {} to {} come after {}",
                batch.base_offset(),
                batch.last_offset(),
                checked.next_offset
            ));
            break;
        }
        checked.bytes += batch.size_in_bytes();
        if !batch.is_control() {
            checked.records += u64::from(batch.record_count());
        }
        checked.next_offset = batch.next_offset();
        checked.epoch = batch.partition_leader_epoch();
    }
    checked
}

/// Clears the route on a retriable error. Other errors go to `poll` first.
fn handle_partition_error(shared: &Shared, target: &FetchTarget, answer: &FetchPartitionResponse) {
    let code = answer.error;
    if code == ErrorCode::OffsetOutOfRange {
        stop_with(shared, target, Content::OutOfRange(target.offset));
    } else if code.is_retriable() {
        debug!(partition = %target.partition, %code, "the leader is looked up again");
        let why = format!(
            "{code}: {}",
            message_or_default(code, answer.error_message.as_ref())
        );
        shared
            .cluster
            .stalls()
            .record_rejection(&target.partition, &why);
        let version = shared.cluster.image().version;
        shared
            .assignment()
            .forget_route(&target.partition, &target.route, version);
        shared.changed();
    } else {
        let error = ConsumeError::Broker {
            partition: target.partition.clone(),
            code,
            message: message_or_default(code, answer.error_message.as_ref()),
        };
        report_and_retry(shared, target.partition.clone(), target.generation, error);
        shared.changed();
    }
}

/// Stops fetching a partition, and queues `content` behind its buffered records.
fn stop_with(shared: &Shared, target: &FetchTarget, content: Content) {
    shared
        .assignment()
        .stop(&target.partition, target.generation);
    shared.buffer.push(CompletedFetch {
        partition: target.partition.clone(),
        generation: target.generation,
        content,
    });
    shared.changed();
}
