//! Subscribe, SubscribeCredit and Unsubscribe: pushes record batches as they become readable.
//!
//! Each subscription is a task that long-polls a [`FetchSession`] and pushes the
//! results. Two limits apply:
//! - credit, in payload bytes, granted by the client and consumed by pushes. Only a single batch
//!   may overdraw it, because batches cannot be split;
//! - the bytes queued in the connection's outbox, which bounds what is read for a client that
//!   grants credit but does not read.
//!
//! A partition error or a preferred read replica is pushed once, and removes the partition from the
//! subscription.
//!
//! A connection's unsent records may take a sixteenth of the fetch memory, up to 4 MiB. Each
//! subscription may add as much again before it stops reading.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use corelog_protocol::native::ApiKey;
use corelog_protocol::native::messages::{
    FetchPartition, SubscribeCreditRequest, SubscribeRequest, SubscribeResponse,
    UnsubscribeRequest, UnsubscribeResponse,
};
use corelog_protocol::{ErrorCode, IsolationLevel};
use corelog_replica::partition::{FetchOutcome, batch_end};
use corelog_runtime::{Notify, Task};
use corelog_runtime::{Phase, at_end_of_turn};
use corelog_security::Operation;
use corelog_shard::{FetchParams, FetchSession};
use corelog_telemetry::metrics::ShardMetrics;
use corelog_types::ApiError;

use super::connection::Connection;
use super::fetch::topic_partition;
use super::outbox::{Outgoing, Reply};
use super::receiver::Request;
use super::request::{Response, decode};
use crate::access::Traffic;
use crate::server::ProtocolConnection;

/// Partitions that all subscriptions of one connection may have.
const MAX_PARTITIONS: usize = 16 * 1024;
/// How long a fetch waits for records before it is reissued, and how often rights to silent
/// partitions are checked.
const FETCH_WAIT: Duration = Duration::from_secs(30);
/// Shorter for a consumer that may be on a follower, which it must leave if that drops out of the
/// ISR.
const FOLLOWER_FETCH_WAIT: Duration = Duration::from_secs(3);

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
            format!(
                "the subscriptions of one connection may have at most {MAX_PARTITIONS} partitions"
            ),
        ));
    }
    let credit = Rc::new(Credit::new(subscribe.credit_bytes));
    let partitions = subscribe.partitions.len();
    let pusher = Pusher {
        id,
        session: FetchSession::new(&connection.server.router),
        connection: Rc::clone(connection),
        credit: Rc::clone(&credit),
        max_push_bytes: (subscribe.max_push_bytes as usize)
            .min(options.max_fetch_bytes)
            .min(options.frame_limits.max_payload as usize)
            .clamp(1, connection.outbox.push_limit()),
        isolation: subscribe.isolation,
    };
    // The task runs later, so the response precedes the first push.
    let task = corelog_runtime::spawn(pusher.run(subscribe.partitions));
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
    connection: Rc<Connection>,
    session: FetchSession,
    credit: Rc<Credit>,
    max_push_bytes: usize,
    isolation: IsolationLevel,
}

impl Pusher {
    async fn run(mut self, partitions: Vec<FetchPartition>) {
        let connection = Rc::clone(&self.connection);
        let Connection {
            access,
            outbox,
            flow,
            ..
        } = &*connection;
        self.session.set_reader(connection.reader());
        let max_push_bytes = u32::try_from(self.max_push_bytes).unwrap_or(u32::MAX);
        for (slot, mut position) in partitions.into_iter().enumerate() {
            position.max_bytes = position.max_bytes.clamp(1, max_push_bytes);
            self.session.set(slot, position);
        }
        let mut next_check = corelog_runtime::now();
        while !self.session.is_empty() && !flow.is_closing() {
            if let Some(throttle) = access.throttle(Traffic::Fetch) {
                Box::pin(access.wait_out(throttle, flow)).await;
            }
            outbox.wait_for_push_capacity().await;
            let credit = self.credit.some().await;
            let now = corelog_runtime::now();
            if now >= next_check {
                next_check = now + FETCH_WAIT;
                self.remove_denied();
            }
            let params = FetchParams {
                isolation: self.isolation,
                min_bytes: 1,
                max_bytes: credit
                    .min(outbox.push_limit())
                    .min(access.max_fetch_bytes()),
                max_wait: connection
                    .reader()
                    .map_or(FETCH_WAIT, |_| FOLLOWER_FETCH_WAIT),
                only_first_exceeds: true,
            };
            let mut outcomes = self.session.fetch(params).await;
            for (slot, outcome) in outcomes.drain(..) {
                if self.has_news(&outcome) {
                    self.push(slot, outcome);
                }
            }
            self.session.recycle(outcomes);
        }
    }

    fn remove_denied(&mut self) {
        for slot in 0..self.session.slots() {
            if let Some(position) = self.session.position(slot)
                && let Err(denial) = self
                    .connection
                    .access
                    .check_topic_id(Operation::Read, position.topic_id)
            {
                self.push(slot, FetchOutcome::rejected(denial, None));
            }
        }
    }

    /// Offsets alone are not pushed.
    fn has_news(&self, outcome: &FetchOutcome) -> bool {
        let router = &self.connection.server.router;
        let Ok(fetched) = &outcome.result else {
            return true;
        };
        !fetched.data.is_empty()
            || fetched.diverging_epoch.is_some()
            || router.preferred_read_replica(outcome).is_some()
    }

    /// Pushes an outcome. Records advance the partition, and anything else removes it.
    fn push(&mut self, slot: usize, mut outcome: FetchOutcome) {
        let connection = &self.connection;
        if let Err(close) = connection.authenticator.admit_request() {
            return connection.close(close);
        }
        let mut position = self.session.position(slot).expect("it is subscribed");
        if outcome.result.is_ok()
            && let Err(denial) = connection
                .access
                .check_topic_id(Operation::Read, position.topic_id)
        {
            outcome = FetchOutcome::rejected(denial, None);
        }
        let limit = connection.server.options.frame_limits.max_payload as usize;
        let bytes = outcome.result.as_ref().map_or(0, |it| it.data.len());
        if bytes > limit {
            let message = format!(
                "the batch at offset {} has {bytes} bytes, and socket.request.max.bytes allows {limit}: raise it",
                position.fetch_offset
            );
            outcome =
                FetchOutcome::rejected(ApiError::new(ErrorCode::MessageTooLarge, message), None);
        }
        let data = outcome.result.as_ref().map(|it| &it.data);
        let (end, bytes) = data.map_or((None, 0), |it| (batch_end(it), it.len()));
        let mut push = connection.server.shared.fetch_replies.take();
        push.add(
            &connection.server.router,
            topic_partition(&position),
            outcome,
        );
        match end {
            Some(end) => {
                position.fetch_offset = end.next_offset;
                // With the client's initial epoch, reading past that epoch's end would look like
                // divergence.
                position.last_fetched_epoch = end.leader_epoch;
                self.session.set(slot, position);
            }
            None => self.session.remove(slot),
        }
        self.credit.take(bytes);
        connection.access.charge_fetch(bytes);
        let push = Outgoing::new((ApiKey::Subscribe.code(), self.id), Reply::Push(push), None);
        connection.outbox.push(push);
        match connection.sender.is_blocked.get() {
            // The blocked write may have to release these records.
            true => connection.flow.task.wake(),
            false => at_end_of_turn(Phase::SendRecords, connection.clone()),
        }
    }
}
