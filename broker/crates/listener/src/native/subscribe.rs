//! Subscribe, SubscribeCredit and Unsubscribe: pushes record batches as they become readable.
//!
//! Each subscription is a task that keeps one long-polling fetch per partition and pushes the
//! results. Two limits apply:
//! - credit, in payload bytes, granted by the client and consumed by pushes. Only a single batch
//!   may overdraw it, because batches cannot be split;
//! - the bytes queued in the connection's outbox, which bounds the memory pinned by a client that
//!   grants credit but does not read.
//!
//! A partition error or a preferred read replica is pushed once, and removes the partition from the
//! subscription.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_log::MemoryWait;
use corelog_protocol::native::ApiKey;
use corelog_protocol::native::messages::{
    FetchPartition, FetchResponse, SubscribeCreditRequest, SubscribeRequest, SubscribeResponse,
    UnsubscribeRequest, UnsubscribeResponse,
};
use corelog_protocol::{ErrorCode, IsolationLevel};
use corelog_replica::partition::{FetchCommand, FetchOutcome, batch_end};
use corelog_runtime::{Instant, Notify, Task};
use corelog_security::Operation;
use corelog_shard::{Reader, Router};
use corelog_telemetry::metrics::ShardMetrics;
use corelog_types::ApiError;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::connection::Connection;
use super::fetch::partition_response;
use super::outbox::{Outgoing, Reply};
use super::receiver::Request;
use super::request::{Response, decode};
use crate::access::{Access, Traffic};
use crate::flow::FlowControl;
use crate::partition_reads::topic_partition;
use crate::server::ProtocolConnection;

/// Partitions that all subscriptions of one connection may have. Each holds a waiting fetch.
const MAX_PARTITIONS: usize = 16 * 1024;
/// How long a fetch waits for records before it is reissued.
const FETCH_WAIT: Duration = Duration::from_secs(30);
/// Shorter for a consumer that may be on a follower, which it must leave if that drops out of the
/// ISR.
const FOLLOWER_FETCH_WAIT: Duration = Duration::from_secs(3);
/// The delay before reissuing a fetch that returned early and empty, because its partition is at
/// the limit of waiting fetches.
const FETCH_BACKOFF: Duration = Duration::from_millis(50);

/// The subscriptions of one connection, by the correlation id of their Subscribe.
#[derive(Default)]
pub(super) struct Subscriptions {
    by_id: RefCell<BTreeMap<u32, Subscription>>,
}

struct Subscription {
    credit: Rc<Credit>,
    partitions: usize,
    metrics: Rc<ShardMetrics>,
    /// Dropped to end the subscription.
    _task: Task<()>,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.metrics.subscriptions.decrement();
    }
}

impl Subscriptions {
    pub(super) fn is_empty(&self) -> bool {
        self.by_id.borrow().is_empty()
    }

    /// After this nothing more is pushed.
    pub(super) fn end_all(&self) {
        let ended = self.by_id.take();
        drop(ended);
    }
}

/// Bytes that may be pushed. Below zero after a batch that was larger than what was left.
struct Credit {
    bytes: Cell<i64>,
    granted: Notify,
}

impl Credit {
    fn new(bytes: u64) -> Self {
        Self {
            bytes: Cell::new(i64::try_from(bytes).unwrap_or(i64::MAX)),
            granted: Notify::new(),
        }
    }

    fn grant(&self, bytes: u64) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.bytes.set(self.bytes.get().saturating_add(bytes));
        self.granted.notify_waiters();
    }

    fn take(&self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.bytes.set(self.bytes.get().saturating_sub(bytes));
    }

    /// Bytes left; zero when overdrawn.
    fn left(&self) -> usize {
        usize::try_from(self.bytes.get()).unwrap_or(0)
    }

    /// Waits for credit.
    async fn some(&self) -> usize {
        loop {
            match self.left() {
                0 => self.granted.notified().await,
                left => return left,
            }
        }
    }
}

pub(super) fn subscribe(
    connection: &Rc<Connection>,
    request: &Request,
) -> Result<Response, ApiError> {
    let subscribe: SubscribeRequest = decode(request)?;
    let id = request.header.correlation_id;
    let options = &connection.server.options;
    let mut by_id = connection.subscriptions.by_id.borrow_mut();
    if by_id.contains_key(&id) {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!("subscription {id} exists already on this connection"),
        ));
    }
    if by_id.len() >= options.max_subscriptions {
        return Err(ApiError::new(
            ErrorCode::ThrottlingQuotaExceeded,
            format!(
                "this connection has {} subscriptions, which is the limit \
                 (connection.subscriptions.max)",
                options.max_subscriptions
            ),
        ));
    }
    let partitions: usize = by_id.values().map(|it| it.partitions).sum();
    if partitions + subscribe.partitions.len() > MAX_PARTITIONS {
        return Err(ApiError::new(
            ErrorCode::ThrottlingQuotaExceeded,
            format!("the subscriptions of one connection may have {MAX_PARTITIONS} partitions"),
        ));
    }
    let credit = Rc::new(Credit::new(subscribe.credit_bytes));
    let partitions = subscribe.partitions.len();
    let pusher = Pusher {
        id,
        router: connection.server.router.clone(),
        access: Rc::clone(&connection.access),
        flow: Rc::clone(&connection.flow),
        partitions,
        reader: connection.reader().cloned(),
        credit: Rc::clone(&credit),
        max_push_bytes: (subscribe.max_push_bytes as usize)
            .min(options.max_fetch_bytes)
            .clamp(1, connection.outbox.push_limit()),
        isolation: subscribe.isolation,
    };
    // The task runs later, so the response precedes the first push.
    let task = corelog_runtime::spawn(pusher.run(Rc::clone(connection), subscribe.partitions));
    let metrics = Rc::clone(connection.server.router.metrics());
    metrics.subscriptions.increment();
    by_id.insert(
        id,
        Subscription {
            credit,
            partitions,
            metrics,
            _task: task,
        },
    );
    Ok(Response::Reply(Reply::Subscribe(SubscribeResponse {})))
}

/// Handles SubscribeCredit, which has no response. An unknown subscription is ignored: it may have
/// just ended.
pub(super) fn credit(connection: &Connection, request: &Request) -> Result<Response, ApiError> {
    let SubscribeCreditRequest {
        subscription,
        bytes,
    } = decode(request)?;
    if let Some(subscription) = connection.subscriptions.by_id.borrow().get(&subscription) {
        subscription.credit.grant(bytes);
    }
    Ok(Response::Nothing)
}

/// Handles Unsubscribe. No push follows the response. An unknown subscription is ignored.
pub(super) fn unsubscribe(
    connection: &Connection,
    request: &Request,
) -> Result<Response, ApiError> {
    let UnsubscribeRequest { subscription } = decode(request)?;
    let ended = connection
        .subscriptions
        .by_id
        .borrow_mut()
        .remove(&subscription);
    drop(ended);
    Ok(Response::Reply(Reply::Unsubscribe(UnsubscribeResponse {})))
}

struct Pusher {
    id: u32,
    router: Router,
    access: Rc<Access>,
    flow: Rc<FlowControl>,
    partitions: usize,
    reader: Option<Reader>,
    credit: Rc<Credit>,
    max_push_bytes: usize,
    isolation: IsolationLevel,
}

/// The result of one partition's fetch.
struct Arrival {
    partition: FetchPartition,
    /// The fetch's size limit.
    max_bytes: usize,
    outcome: FetchOutcome,
}

impl Pusher {
    async fn run(self, connection: Rc<Connection>, partitions: Vec<FetchPartition>) {
        let mut fetches: FuturesUnordered<_> =
            partitions.into_iter().map(|it| self.next(it)).collect();
        while let Some(arrival) = fetches.next().await {
            if let Some(partition) = self.push(&connection, arrival).await {
                fetches.push(self.next(partition));
            }
        }
    }

    /// Waits for credit and then for records.
    async fn next(&self, partition: FetchPartition) -> Arrival {
        loop {
            if let Some(throttle) = self.access.throttle(Traffic::Fetch) {
                Box::pin(self.access.wait_out(throttle, &self.flow)).await;
            }
            let max_bytes = self
                .credit
                .some()
                .await
                .min(self.max_push_bytes)
                .min(self.access.max_fetch_bytes().div_ceil(self.partitions))
                .min(partition.max_bytes.max(1) as usize);
            let deadline = corelog_runtime::now()
                + self
                    .reader
                    .as_ref()
                    .map_or(FETCH_WAIT, |_| FOLLOWER_FETCH_WAIT);
            let outcome = self.fetch(&partition, max_bytes, deadline).await;
            let is_empty = match &outcome.result {
                Ok(fetched) => fetched.data.is_empty() && fetched.diverging_epoch.is_none(),
                Err(_) => false,
            };
            if !is_empty || self.router.preferred_read_replica(&outcome).is_some() {
                return Arrival {
                    partition,
                    max_bytes,
                    outcome,
                };
            }
            if corelog_runtime::now() < deadline {
                corelog_runtime::sleep(FETCH_BACKOFF).await;
            }
        }
    }

    async fn fetch(
        &self,
        partition: &FetchPartition,
        max_bytes: usize,
        deadline: Instant,
    ) -> FetchOutcome {
        if let Err(denial) = self
            .access
            .check_topic_id(Operation::Read, partition.topic_id)
        {
            return FetchOutcome::rejected(denial, None);
        }
        let command = FetchCommand {
            topic_partition: topic_partition(partition),
            leader_epoch: partition.leader_epoch,
            last_fetched_epoch: partition.last_fetched_epoch,
            fetch_offset: partition.fetch_offset,
            max_bytes,
            may_exceed: true,
            min_bytes: 1,
            deadline,
            isolation: self.isolation,
            room: MemoryWait::Awaited,
        };
        self.router.fetch_for(self.reader.as_ref(), command).await
    }

    /// Pushes a fetch result. Returns the partition's next position if it stays subscribed.
    async fn push(&self, connection: &Connection, arrival: Arrival) -> Option<FetchPartition> {
        let Arrival {
            mut partition,
            max_bytes,
            mut outcome,
        } = arrival;
        connection.outbox.wait_for_push_capacity().await;
        if let Err(close) = connection.authenticator.admit_request() {
            connection.close(close);
            return None;
        }
        if outcome.result.is_ok()
            && let Err(denial) = self.access.recheck_read(partition.topic_id)
        {
            outcome = FetchOutcome::rejected(denial, None);
        }
        let (mut continues, mut bytes) = (false, 0);
        if let Ok(fetched) = &outcome.result
            && let Some(end) = batch_end(&fetched.data)
        {
            bytes = fetched.data.len();
            // Other partitions used up the credit meanwhile. Refetch with what is left, so that
            // only a single batch can overdraw.
            let left = self.credit.left();
            if left < bytes && left < max_bytes {
                return Some(partition);
            }
            let (id, from) = (topic_partition(&partition), partition.fetch_offset);
            self.router.count_sent(id, from, &fetched.data);
            partition.fetch_offset = end.next_offset;
            // With the client's initial epoch, reading past that epoch's end would look like
            // divergence.
            partition.last_fetched_epoch = end.leader_epoch;
            continues = true;
        }
        self.credit.take(bytes);
        self.access.charge(Traffic::Fetch, || bytes);
        let (response, data) =
            partition_response(&self.router, topic_partition(&partition), outcome);
        let push = FetchResponse {
            partitions: vec![response],
        };
        let push = Outgoing::new(
            (ApiKey::Subscribe.code(), self.id),
            Reply::Push(push, vec![data]),
            None,
        );
        connection.record_held(&push);
        connection.outbox.push(push);
        connection.flow.sender.wake();
        continues.then_some(partition)
    }
}
