//! Delivery futures, and the batch result that they share.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker, ready};

use corelog_protocol::{Offset, Timestamp};

use crate::error::ProduceError;
use crate::record::{RecordMetadata, TopicPartition};

/// Where the broker put a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Written {
    /// None with `acks=0`.
    pub(super) base_offset: Option<Offset>,
    /// Set if the topic uses `LogAppendTime`.
    pub(super) log_append_time: Option<Timestamp>,
}

impl Written {
    /// The offset of the record at `index`.
    pub(super) fn offset(&self, index: u32) -> Option<Offset> {
        self.base_offset
            .and_then(|base| base.checked_add(i64::from(index)))
    }
}

pub(super) enum BatchResult {
    Written(Written),
    Failed(ProduceError),
    /// The batch was too large, and was split into these parts, in order.
    Split(Vec<Part>),
}

pub(super) struct Part {
    /// The index, in the batch that was split, of this part's first record.
    pub(super) first: u32,
    pub(super) outcome: Arc<BatchOutcome>,
}

/// A batch's result. It is set once, which wakes every waiting [`Delivery`].
pub(super) struct BatchOutcome {
    pub(super) partition: TopicPartition,
    batch_result: OnceLock<BatchResult>,
    wakers: Mutex<Wakers>,
}

/// The tasks that wait for a batch. Most batches have one, which needs no allocation.
#[derive(Default)]
struct Wakers {
    first: Option<Waker>,
    others: Vec<Waker>,
}

impl Wakers {
    /// Adds a waker and sets its `place`, or replaces the one at `place`.
    fn register(&mut self, place: &mut Option<usize>, waker: &Waker) {
        match (*place, &mut self.first) {
            (_, None) => (*place, self.first) = (Some(0), Some(waker.clone())),
            (None, Some(_)) => {
                self.others.push(waker.clone());
                *place = Some(self.others.len());
            }
            (Some(0), Some(first)) => first.clone_from(waker),
            (Some(place), Some(_)) => self.others[place - 1].clone_from(waker),
        }
    }
}

impl BatchOutcome {
    fn set(&self, batch_result: BatchResult) {
        if self.batch_result.set(batch_result).is_err() {
            return;
        }
        let wakers = std::mem::take(&mut *self.wakers());
        for waker in wakers.first.into_iter().chain(wakers.others) {
            waker.wake();
        }
    }

    fn is_settled(&self) -> bool {
        match self.batch_result.get() {
            None => false,
            Some(BatchResult::Split(parts)) => parts.iter().all(|part| part.outcome.is_settled()),
            Some(BatchResult::Written(_) | BatchResult::Failed(_)) => true,
        }
    }

    /// True if all its records are acknowledged.
    pub(super) fn is_written(&self) -> bool {
        self.is_settled() && self.failure().is_none()
    }

    /// Why records of it have failed, if some have.
    pub(super) fn failure(&self) -> Option<ProduceError> {
        match self.batch_result.get()? {
            BatchResult::Written(_) => None,
            BatchResult::Failed(error) => Some(error.clone()),
            BatchResult::Split(parts) => parts.iter().find_map(|part| part.outcome.failure()),
        }
    }

    fn wakers(&self) -> std::sync::MutexGuard<'_, Wakers> {
        self.wakers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn batch_result(&self) -> Option<&BatchResult> {
        self.batch_result.get()
    }

    /// Ready once the result is set. `place` is the caller's waker slot, reused across polls.
    pub(super) fn poll(
        &self,
        place: &mut Option<usize>,
        context: &mut Context<'_>,
    ) -> Poll<&BatchResult> {
        if let Some(batch_result) = self.batch_result.get() {
            return Poll::Ready(batch_result);
        }
        let mut wakers = self.wakers();
        // Check again under the lock: the result may have been set and the wakers taken.
        if let Some(batch_result) = self.batch_result.get() {
            return Poll::Ready(batch_result);
        }
        wakers.register(place, context.waker());
        Poll::Pending
    }
}

/// The sending half of a batch's result. Dropping it unsettled fails the batch with `Closed`, so no
/// delivery hangs.
pub(super) struct Completion {
    outcome: Arc<BatchOutcome>,
}

impl Completion {
    pub(super) fn new(partition: TopicPartition) -> Self {
        Self {
            outcome: Arc::new(BatchOutcome {
                partition,
                batch_result: OnceLock::new(),
                wakers: Mutex::default(),
            }),
        }
    }

    pub(super) fn settle(self, result: Result<Written, ProduceError>) {
        self.outcome.set(match result {
            Ok(written) => BatchResult::Written(written),
            Err(error) => BatchResult::Failed(error),
        });
    }

    /// Redirects the deliveries to the split parts, each given with the index of its first record.
    pub(super) fn split<'a>(self, parts: impl Iterator<Item = (u32, &'a Self)>) {
        let parts = parts.map(|(first, completion)| Part {
            first,
            outcome: Arc::clone(&completion.outcome),
        });
        self.outcome.set(BatchResult::Split(parts.collect()));
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.outcome.partition
    }

    pub(super) fn outcome(&self) -> &Arc<BatchOutcome> {
        &self.outcome
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if self.outcome.batch_result.get().is_none() {
            self.outcome.set(BatchResult::Failed(ProduceError::Closed));
        }
    }
}

/// Resolves when a batch and all its split parts have succeeded or failed.
pub(super) struct Settled {
    outcomes: Vec<(Arc<BatchOutcome>, Option<usize>)>,
}

impl Settled {
    pub(super) fn of(outcome: &Arc<BatchOutcome>) -> Self {
        Self {
            outcomes: vec![(Arc::clone(outcome), None)],
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.outcomes
            .iter()
            .all(|(outcome, _)| outcome.is_settled())
    }
}

impl Future for Settled {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        while let Some((outcome, place)) = self.outcomes.last_mut() {
            let parts = match ready!(outcome.poll(place, context)) {
                BatchResult::Split(parts) => {
                    parts.iter().map(|part| Arc::clone(&part.outcome)).collect()
                }
                BatchResult::Written(_) | BatchResult::Failed(_) => Vec::new(),
            };
            self.outcomes.pop();
            self.outcomes
                .extend(parts.into_iter().map(|part| (part, None)));
        }
        Poll::Ready(())
    }
}

/// A future for one record's acknowledgement. Dropping it does not cancel the send.
/// [`Deliveries`](crate::Deliveries) tracks many records more cheaply.
#[must_use = "a record is delivered whether or not this is awaited, but only this tells whether it was"]
pub struct Delivery {
    pub(super) outcome: Arc<BatchOutcome>,
    place: Option<usize>,
    /// The record's place in its batch.
    pub(super) index: u32,
    timestamp: Timestamp,
}

impl Delivery {
    #[inline]
    pub(super) fn new(outcome: &Arc<BatchOutcome>, index: u32, timestamp: Timestamp) -> Self {
        Self {
            outcome: Arc::clone(outcome),
            place: None,
            index,
            timestamp,
        }
    }

    fn metadata(&self, written: &Written) -> RecordMetadata {
        let partition = &self.outcome.partition;
        RecordMetadata {
            topic: Arc::clone(&partition.topic),
            partition: partition.partition,
            offset: written.offset(self.index),
            timestamp: written.log_append_time.unwrap_or(self.timestamp),
        }
    }

    /// The partition that the record was put into.
    #[must_use]
    pub fn partition(&self) -> &TopicPartition {
        &self.outcome.partition
    }
}

impl Future for Delivery {
    type Output = Result<RecordMetadata, ProduceError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        loop {
            let part = match ready!(this.outcome.poll(&mut this.place, context)) {
                BatchResult::Written(written) => return Poll::Ready(Ok(this.metadata(written))),
                BatchResult::Failed(error) => return Poll::Ready(Err(error.clone())),
                BatchResult::Split(parts) => {
                    let mut parts = parts.iter().rev();
                    let mine = parts.find(|part| part.first <= this.index);
                    mine.map(|part| (part.first, Arc::clone(&part.outcome)))
                }
            };
            let (first, outcome) = part.expect("the first part begins with record 0");
            this.index -= first;
            this.outcome = outcome;
            this.place = None;
        }
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery")
            .field("partition", &self.outcome.partition)
            .field("index", &self.index)
            .field("settled", &self.outcome.is_settled())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::PartitionIndex;

    use super::*;

    fn completion() -> Completion {
        Completion::new(TopicPartition::new("orders", PartitionIndex::new(3)))
    }

    #[tokio::test]
    async fn every_record_of_a_batch_gets_its_own_offset() {
        let completion = completion();
        let deliveries: Vec<Delivery> = (0..3)
            .map(|index| Delivery::new(completion.outcome(), index, Timestamp::new(7)))
            .collect();
        let waiting = tokio::spawn(futures_util::future::join_all(deliveries));
        tokio::task::yield_now().await;
        completion.settle(Ok(Written {
            base_offset: Some(Offset::new(100)),
            log_append_time: None,
        }));
        let offsets: Vec<i64> = waiting
            .await
            .unwrap()
            .into_iter()
            .map(|result| result.unwrap().offset.unwrap().get())
            .collect();
        assert_eq!(offsets, [100, 101, 102]);
    }

    #[tokio::test]
    async fn records_of_a_split_batch_follow_their_part() {
        let whole = completion();
        let deliveries: Vec<Delivery> = (0..5)
            .map(|index| Delivery::new(whole.outcome(), index, Timestamp::new(7)))
            .collect();
        let settled = Settled::of(whole.outcome());
        let waiting = tokio::spawn(futures_util::future::join_all(deliveries));
        tokio::task::yield_now().await;
        let (first, second) = (completion(), completion());
        whole.split([(0, &first), (3, &second)].into_iter());
        assert!(!settled.is_settled());
        for (part, base) in [(second, 40), (first, 10)] {
            part.settle(Ok(Written {
                base_offset: Some(Offset::new(base)),
                log_append_time: None,
            }));
        }
        settled.await;
        let offsets: Vec<i64> = waiting
            .await
            .unwrap()
            .into_iter()
            .map(|result| result.unwrap().offset.unwrap().get())
            .collect();
        assert_eq!(offsets, [10, 11, 12, 40, 41]);
    }

    #[tokio::test]
    async fn a_batch_that_is_dropped_fails_as_closed() {
        let completion = completion();
        let delivery = Delivery::new(completion.outcome(), 0, Timestamp::new(7));
        drop(completion);
        assert!(matches!(delivery.await, Err(ProduceError::Closed)));
    }

    #[tokio::test]
    async fn a_delivery_polled_again_keeps_one_place_in_the_list() {
        let completion = completion();
        let mut deliveries =
            [0, 1].map(|index| Delivery::new(completion.outcome(), index, Timestamp::new(7)));
        for index in [0, 0, 1, 0, 1] {
            assert!(futures_util::poll!(&mut deliveries[index]).is_pending());
        }
        assert_eq!(completion.outcome().wakers().others.len(), 1);
    }
}
