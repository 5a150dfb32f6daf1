//! Tracks acknowledgements per run of consecutive records instead of per record.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use corelog_protocol::Offset;

use super::delivery::{BatchOutcome, BatchResult, Delivery, Part};
use crate::error::ProduceError;
use crate::record::TopicPartition;

/// The acknowledgements of many records, returned in send order.
///
/// Consecutive records of one batch share an entry and complete together. At millions of records
/// per second, this is much cheaper than awaiting a [`Delivery`] for each.
///
/// ```no_run
/// # async fn example(producer: &corelog_client::Producer) -> Result<(), Box<dyn std::error::Error>> {
/// use corelog_client::{Deliveries, ProducerRecord};
///
/// let mut deliveries = Deliveries::new();
/// for number in 0..1_000_000 {
///     let value = format!("line {number}");
///     deliveries.push(producer.send(ProducerRecord::to("lines").value(&value)).await?);
///     // What is acknowledged by now is looked at on the way.
///     while let Some(settled) = deliveries.take_settled() {
///         settled.result?;
///     }
/// }
/// while let Some(settled) = deliveries.next().await {
///     settled.result?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Default)]
pub struct Deliveries {
    runs: VecDeque<Run>,
    records: usize,
}

/// Consecutive records of one batch.
struct Run {
    outcome: Arc<BatchOutcome>,
    place: Option<usize>,
    /// The first one's index in the batch.
    first: u32,
    records: u32,
}

/// The result for consecutive records of one partition. Either all were written, or none.
#[derive(Clone, Debug)]
pub struct SettledRecords {
    /// The partition they were put into.
    pub partition: TopicPartition,
    /// The number of records.
    pub records: usize,
    /// The offset of the first record; the others follow contiguously. `None` with `acks=0`.
    pub result: Result<Option<Offset>, ProduceError>,
}

impl Deliveries {
    /// Creates an empty queue.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the delivery of the most recently sent record.
    #[inline]
    pub fn push(&mut self, delivery: Delivery) {
        if !self.extend_last_run(&delivery.outcome, delivery.index, 1) {
            self.runs.push_back(Run {
                first: delivery.index,
                records: 1,
                outcome: delivery.outcome,
                place: None,
            });
        }
    }

    /// Adds records that follow each other in one batch, from this index on.
    pub(super) fn push_run(&mut self, outcome: &Arc<BatchOutcome>, first: u32, records: u32) {
        if records > 0 && !self.extend_last_run(outcome, first, records) {
            self.runs.push_back(Run {
                first,
                records,
                outcome: Arc::clone(outcome),
                place: None,
            });
        }
    }

    /// Counts the records, and merges them into the last run if they are contiguous with it.
    #[inline]
    fn extend_last_run(&mut self, outcome: &Arc<BatchOutcome>, first: u32, records: u32) -> bool {
        self.records += records as usize;
        let last = self.runs.back_mut();
        let Some(last) = last.filter(|it| Arc::ptr_eq(&it.outcome, outcome) && it.end() == first)
        else {
            return false;
        };
        last.records += records;
        true
    }

    /// Records whose acknowledgements were not taken yet.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records
    }

    /// True if every acknowledgement was taken.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Waits for the result of the oldest records; `None` if the queue is empty. Cancel safe.
    pub async fn next(&mut self) -> Option<SettledRecords> {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<SettledRecords>> {
        while let Some(oldest) = self.runs.front_mut() {
            ready!(oldest.outcome.poll(&mut oldest.place, context));
            if let Some(settled) = self.take_settled() {
                return Poll::Ready(Some(settled));
            }
        }
        Poll::Ready(None)
    }

    /// Returns the result of the oldest records if it is available, without waiting.
    pub fn take_settled(&mut self) -> Option<SettledRecords> {
        loop {
            self.runs.front()?.outcome.batch_result()?;
            let run = self.runs.pop_front()?;
            let result = match run.outcome.batch_result()? {
                BatchResult::Written(written) => Ok(written.offset(run.first)),
                BatchResult::Failed(error) => Err(error.clone()),
                BatchResult::Split(parts) => {
                    for part in run.in_parts(parts).into_iter().rev() {
                        self.runs.push_front(part);
                    }
                    continue;
                }
            };
            let records = run.records as usize;
            self.records -= records;
            return Some(SettledRecords {
                partition: run.outcome.partition.clone(),
                records,
                result,
            });
        }
    }
}

impl Run {
    fn end(&self) -> u32 {
        self.first + self.records
    }

    /// Maps this run onto the parts of its split batch.
    fn in_parts(&self, parts: &[Part]) -> Vec<Self> {
        let ends = parts.iter().skip(1).map(|next| next.first);
        let parts = parts.iter().zip(ends.chain([u32::MAX]));
        let runs = parts.filter_map(|(part, end)| {
            let (first, end) = (self.first.max(part.first), self.end().min(end));
            (first < end).then(|| Self {
                outcome: Arc::clone(&part.outcome),
                place: None,
                first: first - part.first,
                records: end - first,
            })
        });
        runs.collect()
    }
}

impl fmt::Debug for Deliveries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deliveries")
            .field("records", &self.records)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use corelog_protocol::{PartitionIndex, Timestamp};

    use super::*;
    use crate::producer::delivery::{Completion, Written};

    fn batch() -> Completion {
        Completion::new(TopicPartition::new("orders", PartitionIndex::new(3)))
    }

    fn push(deliveries: &mut Deliveries, batch: &Completion, indexes: std::ops::Range<u32>) {
        for index in indexes {
            deliveries.push(Delivery::new(batch.outcome(), index, Timestamp::new(7)));
        }
    }

    fn write(batch: Completion, base_offset: i64) {
        batch.settle(Ok(Written {
            base_offset: Some(Offset::new(base_offset)),
            log_append_time: None,
        }));
    }

    fn count_and_offset(settled: Option<SettledRecords>) -> (usize, i64) {
        let settled = settled.unwrap();
        (settled.records, settled.result.unwrap().unwrap().get())
    }

    #[tokio::test]
    async fn records_are_acknowledged_by_the_batch_and_in_the_order_of_sending() {
        let mut deliveries = Deliveries::new();
        let (first, second) = (batch(), batch());
        push(&mut deliveries, &first, 0..3);
        push(&mut deliveries, &second, 0..1);
        push(&mut deliveries, &first, 3..5);
        assert_eq!((deliveries.len(), deliveries.runs.len()), (6, 3));
        write(second, 70);
        assert!(
            deliveries.take_settled().is_none(),
            "the first is not there"
        );
        write(first, 10);
        assert_eq!(count_and_offset(deliveries.next().await), (3, 10));
        assert_eq!(count_and_offset(deliveries.take_settled()), (1, 70));
        assert_eq!(count_and_offset(deliveries.next().await), (2, 13));
        assert!(deliveries.is_empty());
        assert!(deliveries.next().await.is_none());
    }

    #[tokio::test]
    async fn records_of_a_split_batch_are_acknowledged_by_the_part() {
        let mut deliveries = Deliveries::new();
        let whole = batch();
        // The batch's first record is somebody else's.
        push(&mut deliveries, &whole, 1..6);
        let (first, second) = (batch(), batch());
        whole.split([(0, &first), (3, &second)].into_iter());
        assert!(deliveries.take_settled().is_none());
        assert_eq!(deliveries.len(), 5);
        write(first, 10);
        assert_eq!(count_and_offset(deliveries.take_settled()), (2, 11));
        let waiting = tokio::spawn(async move { deliveries.next().await });
        tokio::task::yield_now().await;
        write(second, 40);
        assert_eq!(count_and_offset(waiting.await.unwrap()), (3, 40));
    }

    #[tokio::test]
    async fn records_of_a_failed_batch_fail_together() {
        let mut deliveries = Deliveries::new();
        let lost = batch();
        push(&mut deliveries, &lost, 0..4);
        drop(lost);
        let settled = deliveries.next().await.unwrap();
        assert_eq!(settled.records, 4);
        assert!(matches!(settled.result, Err(ProduceError::Closed)));
    }
}
