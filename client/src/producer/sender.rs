//! Drains a node's ready partitions into pipelined Produce requests on one connection.
//!
//! The sender owns the connection's socket. Each poll reads and settles responses, drains
//! partitions into requests, and writes them. One timer serves all requests. It is not reset when a
//! request completes: when it fires, it is set for the oldest request and batch then in flight.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use corelog_protocol::Acks;
use corelog_protocol::native::{ApiKey, Frame, FrameLimits, ProducePartition, ProduceRequest};
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep};
use tracing::debug;

use super::accumulator::{Accumulator, DrainResult, Route};
use super::batch::SealedBatch;
use super::node::NodeQueue;
use super::settle::{
    InFlightBatch, expire_in_flight, fail, handle_oversized, settle, settle_written, timeout,
};
use super::shared::Shared;
use crate::connection::{Connection, Queued, TakenDriver};
use crate::error::{ConnectionError, RequestError};

/// An upper bound on a Produce request's metadata, excluding partitions and the transactional id.
const REQUEST_METADATA_BYTES: u32 = 64;
/// An upper bound on the encoding overhead of a transactional id.
const ID_METADATA_BYTES: usize = 16;
/// An upper bound on the metadata per partition.
const PARTITION_METADATA_BYTES: u32 = 48;

/// The failure reason for a possibly written batch that follows a failed one.
const LOST_ORDER: &str = "an earlier batch failed, and this one may have been written";

pub(super) struct Sender<'a> {
    queue: &'a Arc<NodeQueue>,
    shared: &'a Arc<Shared>,
    connection: Connection,
    driver: TakenDriver,
    limits: FrameLimits,
    max_partitions: usize,
    /// Oldest first.
    in_flight: VecDeque<InFlightRequest>,
    timer: Pin<&'a mut Sleep>,
    is_timer_set: bool,
    /// The partitions of the request that is being built.
    partitions: Vec<ProducePartition>,
    /// The batches of the partition that is being drained.
    drained: Vec<SealedBatch>,
    /// The emptied vectors of completed requests.
    spare: Vec<Vec<InFlightBatch>>,
}

struct InFlightRequest {
    queued: Queued,
    sent_at: Instant,
    /// In the order of the payload, without those that have expired.
    batches: Vec<InFlightBatch>,
}

impl Sender<'_> {
    /// Sends until the connection closes, and settles all its requests. Nothing is sent on the next
    /// connection before that, which keeps each partition's order. Returns whether it was idle.
    pub(super) async fn run(
        connection: Connection,
        queue: &Arc<NodeQueue>,
        shared: &Arc<Shared>,
    ) -> bool {
        let Some(driver) = connection.take_driver() else {
            return true;
        };
        let mut sender = Sender {
            queue,
            shared,
            limits: connection.send_limits(),
            max_partitions: max_partitions(&connection.send_limits(), shared.transactional_id()),
            connection,
            driver,
            in_flight: VecDeque::new(),
            timer: pin!(tokio::time::sleep(Duration::ZERO)),
            is_timer_set: false,
            partitions: Vec::new(),
            drained: Vec::new(),
            spare: Vec::new(),
        };
        let error = poll_fn(|context| match sender.advance(context) {
            Ok(()) => Poll::Pending,
            Err(error) => Poll::Ready(error),
        })
        .await;
        sender.complete_written();
        let was_idle = sender.in_flight.is_empty();
        for mut request in sender.in_flight {
            let result = Err(error.clone().into());
            settle(&mut request.batches, result, queue, shared);
        }
        was_idle
    }

    /// Does all that needs no waiting. An error means that the connection is closed.
    fn advance(&mut self, context: &mut Context<'_>) -> Result<(), ConnectionError> {
        loop {
            self.driver.check_open(context)?;
            while let Poll::Ready(frame) = self.driver.poll_response(context)? {
                self.complete(frame)?;
            }
            while self.in_flight.len() < self.shared.settings.max_in_flight
                && let Poll::Ready(ready) = self.queue.poll_ready(context)
            {
                self.send(ready, context)?;
            }
            let written = self.driver.poll_write(context);
            if matches!(written, Poll::Ready(Err(_))) {
                // The broker's last responses and its Goodbye may have arrived since the reads above.
                while let Poll::Ready(frame) = self.driver.poll_response(context)? {
                    self.complete(frame)?;
                }
            }
            self.driver.check_write(written)?;
            if self.shared.settings.acks == Acks::None && self.complete_written() {
                continue;
            }
            if self.is_timer_set && self.timer.is_elapsed() {
                self.check_deadlines(context)?;
                continue;
            }
            match self.in_flight.is_empty() {
                true => self.queue.waited(),
                false => self.queue.waits(),
            }
            return Ok(());
        }
    }

    /// Settles the request that `frame` answers. Responses may overtake each other.
    fn complete(&mut self, frame: Frame) -> Result<(), ConnectionError> {
        let correlation_id = frame.header.correlation_id;
        let mut ids = self.in_flight.iter().map(|it| it.queued.correlation_id);
        let index = ids.position(|id| id == correlation_id);
        let Some(index) = index.filter(|_| self.shared.settings.acks != Acks::None) else {
            let address = self.connection.address();
            debug!(
                address,
                correlation_id, "response with an unknown correlation id"
            );
            return Ok(());
        };
        let result = match self.connection.check_response(ApiKey::Produce, frame) {
            Ok(frame) => Ok(self.connection.decode(ApiKey::Produce, &frame.metadata)?),
            Err(RequestError::Connection(error)) => return Err(error),
            Err(error) => Err(error),
        };
        let mut batches = self.remove(index);
        settle(&mut batches, result, self.queue, self.shared);
        self.spare.push(batches);
        Ok(())
    }

    /// With `acks=0`, settles the requests that the socket has taken. Returns whether there were
    /// any.
    fn complete_written(&mut self) -> bool {
        let before = self.in_flight.len();
        while self.shared.settings.acks == Acks::None
            && let Some(oldest) = self.in_flight.front()
            && self.driver.has_written(oldest.queued)
        {
            let mut batches = self.remove(0);
            settle_written(&mut batches, self.shared);
            self.spare.push(batches);
        }
        self.in_flight.len() < before
    }

    fn remove(&mut self, index: usize) -> Vec<InFlightBatch> {
        self.queue.waited();
        let request = match index {
            0 => self.in_flight.pop_front(),
            _ => self.in_flight.remove(index),
        };
        request.expect("the request is in flight").batches
    }

    /// Queues one request, if any of the `ready` partitions has a batch to send.
    fn send(&mut self, ready: usize, context: &mut Context<'_>) -> Result<(), ConnectionError> {
        let (shared, settings) = (self.shared, &self.shared.settings);
        let mut batches = self.spare.pop().unwrap_or_default();
        self.collect(ready, &mut batches);
        let Some(opened) = batches.iter().map(|it| it.batch.opened).min() else {
            self.spare.push(batches);
            return Ok(());
        };
        let request_timeout = settings.connection.request_timeout;
        let request = ProduceRequest {
            acks: settings.acks,
            timeout_ms: u32::try_from(request_timeout.as_millis()).unwrap_or(u32::MAX),
            transactional_id: shared.transactional_id(),
            partitions: &self.partitions,
        };
        shared.metrics.requests.add(1);
        let payload = batches.iter().map(|it| it.batch.finished());
        match self.driver.queue(&request, payload) {
            Ok(queued) => {
                let sent_at = Instant::now();
                self.in_flight.push_back(InFlightRequest {
                    queued,
                    sent_at,
                    batches,
                });
                let mut deadline = opened + settings.delivery_timeout;
                // A timer that is set already ends within one request timeout.
                if !self.is_timer_set {
                    deadline = deadline.min(sent_at + request_timeout);
                }
                self.wake_by(deadline, context);
                Ok(())
            }
            Err(error) => {
                settle(&mut batches, Err(error.clone().into()), self.queue, shared);
                match error {
                    ConnectionError::Unsendable { .. } => Ok(()),
                    closed => Err(closed),
                }
            }
        }
    }

    /// Drains ready partitions for one request, up to `max.request.size` and the broker's frame
    /// limits.
    fn collect(&mut self, ready: usize, batches: &mut Vec<InFlightBatch>) {
        let (queue, shared) = (self.queue, self.shared);
        shared.yield_due.store(false, Ordering::Relaxed);
        self.partitions.clear();
        let max_payload = usize::try_from(self.limits.max_payload).unwrap_or(usize::MAX);
        let mut capacity = shared.settings.max_request_bytes.min(max_payload);
        // A partition may add several batches, up to its fair share of the request.
        let share = capacity / ready;
        // Partitions with more to send go to the back of the list.
        let mut again = Vec::new();
        // One that is listed anew meanwhile waits too: a request names a partition only once.
        for _ in 0..ready {
            let Some(accumulator) = queue.ready().partitions.pop_front() else {
                break;
            };
            // A single batch may exceed `max.request.size`: it was checked uncompressed, and codecs
            // can add to it.
            let first_room = match batches.is_empty() {
                true => usize::MAX,
                false => capacity,
            };
            match accumulator.take(
                queue,
                first_room,
                capacity.min(share),
                shared.identity.current(),
                &shared.memory,
                &mut self.drained,
            ) {
                DrainResult::Batches { route, more } => {
                    if more {
                        again.push(Arc::clone(&accumulator));
                    }
                    let size: usize = self.drained.iter().map(|it| it.finished().len()).sum();
                    if size > max_payload {
                        for batch in self.drained.drain(..) {
                            handle_oversized(&accumulator, batch, max_payload, shared);
                        }
                        continue;
                    }
                    capacity = capacity.saturating_sub(size);
                    self.add_drained(&accumulator, &route, size, batches);
                }
                DrainResult::TooLarge => {
                    queue.ready().partitions.push_front(accumulator);
                    break;
                }
                DrainResult::Nothing => {}
                DrainResult::AwaitsFormerShard(former, topic_id) => {
                    shared.spawn(former.confirm_arrival(accumulator, topic_id, Arc::clone(shared)));
                }
                DrainResult::NeedsEpochAbove(old) => {
                    if !shared.bump_epoch(old) {
                        shared.list(&accumulator);
                    }
                }
                DrainResult::Uncertain(uncertain) => {
                    for batch in uncertain {
                        let error = timeout(&accumulator, &batch, Some(LOST_ORDER.to_owned()));
                        fail(batch, error, shared);
                    }
                    shared.list(&accumulator);
                }
                DrainResult::Elsewhere => shared.list(&accumulator),
            }
            if capacity == 0 || self.partitions.len() >= self.max_partitions {
                break;
            }
        }
        if !again.is_empty() {
            queue.ready().partitions.extend(again);
        }
    }

    /// Adds the drained batches, of `size` bytes, to the request as one partition.
    fn add_drained(
        &mut self,
        accumulator: &Arc<Accumulator>,
        route: &Route,
        size: usize,
        batches: &mut Vec<InFlightBatch>,
    ) {
        let (is_alone, mut records_before) = (self.drained.len() == 1, 0);
        for batch in self.drained.drain(..) {
            let records = i64::from(batch.records);
            batches.push(InFlightBatch {
                accumulator: Arc::clone(accumulator),
                batch,
                route: route.clone(),
                position: self.partitions.len(),
                records_before,
                is_alone,
            });
            records_before += records;
        }
        self.partitions.push(ProducePartition {
            topic_id: route.topic_id,
            partition: accumulator.partition().partition,
            leader_epoch: route.leader_epoch,
            length: u32::try_from(size).expect("a frame takes less"),
        });
    }

    /// Enforces `delivery.timeout.ms` and `request.timeout.ms`. A quota can delay a response for
    /// minutes, so batches expire while their request is in flight.
    fn check_deadlines(&mut self, context: &mut Context<'_>) -> Result<(), ConnectionError> {
        self.is_timer_set = false;
        let Some(oldest) = self.in_flight.front() else {
            return Ok(());
        };
        // Not the clock: if the runtime was not running since, responses have not been seen yet.
        let now = self.timer.deadline();
        let mut next = self
            .connection
            .check_deadline(ApiKey::Produce, oldest.sent_at, now)?;
        let delivery_timeout = self.shared.settings.delivery_timeout;
        let deadline = |it: &InFlightBatch| it.batch.opened + delivery_timeout;
        for request in &mut self.in_flight {
            for expired in request.batches.extract_if(.., |it| deadline(it) <= now) {
                expire_in_flight(expired, self.shared);
            }
            next = request
                .batches
                .iter()
                .map(deadline)
                .fold(next, Instant::min);
        }
        self.wake_by(next, context);
        Ok(())
    }

    fn wake_by(&mut self, deadline: Instant, context: &mut Context<'_>) {
        if !self.is_timer_set || deadline < self.timer.deadline() {
            self.timer.as_mut().reset(deadline);
            self.is_timer_set = true;
            // This only registers the task's waker, whatever is left of its budget.
            let _ = pin!(unconstrained(&mut self.timer)).poll(context);
        }
    }
}

/// The maximum number of partitions per request; at least 1.
fn max_partitions(limits: &FrameLimits, transactional_id: Option<&str>) -> usize {
    let id_bytes = transactional_id.map_or(0, |id| id.len() + ID_METADATA_BYTES);
    let capacity = limits.max_metadata.saturating_sub(REQUEST_METADATA_BYTES);
    let capacity = capacity.saturating_sub(u32::try_from(id_bytes).unwrap_or(u32::MAX));
    usize::try_from(capacity / PARTITION_METADATA_BYTES).map_or(usize::MAX, |most| most.max(1))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::native::{FRAME_HEADER_BYTES, FrameKind, encode_frame};
    use corelog_protocol::{LeaderEpoch, PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_request_that_names_as_many_partitions_as_allowed_fits_its_frame() {
        let long = "x".repeat(999);
        let ids = [None, Some("x"), Some(&*long)];
        for (count, transactional_id) in [1, 2, 3, 1000]
            .into_iter()
            .flat_map(|it| ids.map(|id| (it, id)))
        {
            let partition = ProducePartition {
                topic_id: TopicId::random(),
                partition: PartitionIndex::new(i32::MAX),
                leader_epoch: Some(LeaderEpoch::new(i32::MAX)),
                length: u32::MAX,
            };
            let request = ProduceRequest {
                acks: Acks::All,
                timeout_ms: u32::MAX,
                transactional_id,
                partitions: &vec![partition; count],
            };
            let frame = encode_frame(FrameKind::Request, 1, &request, 0).unwrap();
            let metadata = u32::try_from(frame.len() - FRAME_HEADER_BYTES).unwrap();
            let limits = FrameLimits {
                max_metadata: metadata,
                ..FrameLimits::default()
            };
            assert!(
                max_partitions(&limits, transactional_id) <= count,
                "{metadata} bytes"
            );
        }
    }
}
