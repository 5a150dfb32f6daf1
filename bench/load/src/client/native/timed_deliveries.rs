//! Takes the acknowledgements of timed records in the order in which they arrive, so that a slow
//! partition does not add to the latencies of the others.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Instant;

use corelog_client::{Delivery, ProduceError};
use foldhash::HashMap;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use crate::client::Times;

/// A partition acknowledges in order, so only its oldest record in flight is waited for.
#[derive(Default)]
pub(super) struct TimedDeliveries {
    oldest: FuturesUnordered<InFlight>,
    /// By partition; `None` if it has nothing in `oldest` either.
    newer: HashMap<i32, Option<VecDeque<InFlight>>>,
}

struct InFlight {
    delivery: Delivery,
    partition: i32,
    times: Times,
}

impl Future for InFlight {
    type Output = Result<(i32, Times), ProduceError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = self.delivery.poll_unpin(context);
        polled.map_ok(|_| (self.partition, self.times))
    }
}

impl TimedDeliveries {
    pub(super) fn is_empty(&self) -> bool {
        self.oldest.is_empty()
    }

    pub(super) fn push(&mut self, delivery: Delivery, times: Times) {
        let partition = delivery.partition().partition.get();
        let record = InFlight {
            delivery,
            partition,
            times,
        };
        match self.newer.entry(partition).or_default() {
            Some(newer) => newer.push_back(record),
            none => {
                *none = Some(VecDeque::new());
                self.oldest.push(record);
            }
        }
    }

    /// Waits for acknowledgements of one partition, and adds them to `arrivals`. Cancel safe.
    pub(super) async fn take(
        &mut self,
        arrivals: &mut Vec<(Times, Instant)>,
    ) -> Result<(), ProduceError> {
        let Some(acknowledged) = self.oldest.next().await else {
            return Ok(());
        };
        let ((partition, times), now) = (acknowledged?, Instant::now());
        arrivals.push((times, now));
        let newer = self.newer.entry(partition).or_default();
        while let Some(mut record) = newer.as_mut().and_then(VecDeque::pop_front) {
            let Some(acknowledged) = (&mut record).now_or_never() else {
                self.oldest.push(record);
                return Ok(());
            };
            arrivals.push((acknowledged?.1, now));
        }
        *newer = None;
        Ok(())
    }
}
