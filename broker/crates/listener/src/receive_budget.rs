//! A shard's memory budget for incoming frames, shared by its connections.
//!
//! A frame is charged until its request completes. When the budget is exhausted, connections stop
//! reading, which applies backpressure; no request is rejected.
//!
//! A frame is *reserved* in full, in one step, and never waits again. A frame whose length is not
//! yet trusted is first charged in proportion to the bytes received, from a pool that is never
//! waited on. If that pool runs out, the frame waits for a full reservation. So partial frames
//! cannot deadlock each other.
//!
//! Small frames have their own pools, so that they do not queue behind large ones.
//!
//! Frames of up to 4 KiB have 1/16 of the budget, and frames of up to 256 KiB another 1/16. Partial
//! frames have 1/8, and are charged twice the bytes received. Any frame may use the remaining 3/4,
//! but only one at a time may exceed a third of that. A length is trusted if the connection has
//! just delivered a frame of similar length. No timeout runs while a frame waits for its
//! reservation.

use std::cell::Cell;
use std::rc::Rc;

use corelog_runtime::{Permit, Semaphore};
use corelog_shard::canary::{Canary, is_planted};
use corelog_telemetry::metrics::ShardMetrics;
use futures_util::FutureExt;

use super::frame_buffer::HEAD_STEP;

/// The longest frame that does not wait behind large ones.
const SMALL_FRAME: usize = 256 << 10;

#[derive(Debug)]
pub struct ReceiveBudget {
    /// For frames up to `HEAD_STEP`, which are complete before they are charged.
    tiny: Semaphore,
    small: Semaphore,
    longest_small: usize,
    /// For frames of any length.
    main: Semaphore,
    /// Longer frames reserve only this much, because the frame size limit may exceed the budget.
    largest_reservation: usize,
    /// Allows one frame above half of `largest_reservation` to be reserved or queued. A second
    /// would block the queue until the first had arrived.
    huge: Semaphore,
    /// For the received part of frames whose length is not yet trusted.
    partial: Semaphore,
    /// The number of frames admitted without a permit.
    overdrawn: Cell<usize>,
    in_use: Cell<usize>,
    metrics: Rc<ShardMetrics>,
}

impl ReceiveBudget {
    pub fn new(limit: usize, metrics: Rc<ShardMetrics>) -> Rc<Self> {
        let sixteenth = (limit / 16).max(HEAD_STEP);
        Rc::new(Self {
            tiny: Semaphore::new(sixteenth),
            small: Semaphore::new(sixteenth),
            longest_small: SMALL_FRAME.min(sixteenth / 4),
            main: Semaphore::new(12 * sixteenth),
            largest_reservation: 8 * sixteenth,
            huge: Semaphore::new(1),
            partial: Semaphore::new(2 * sixteenth),
            overdrawn: Cell::new(0),
            in_use: Cell::new(0),
            metrics,
        })
    }

    /// An empty charge for a new frame.
    pub(super) fn begin(self: &Rc<Self>) -> ReceiveCharge {
        ReceiveCharge {
            budget: Rc::clone(self),
            permit: None,
            huge: None,
            is_overdrawn: false,
            bytes: 0,
        }
    }

    /// The bytes of all charges.
    pub(super) fn in_use(&self) -> usize {
        self.in_use.get()
    }

    /// Whether more than a sixteenth of the budget is in use.
    pub(super) fn is_busy(&self) -> bool {
        self.in_use.get() > self.largest_reservation / 8
    }

    /// Whether any frame is waiting for memory, or has overdrawn the budget.
    pub(super) fn is_exhausted(&self) -> bool {
        self.overdrawn.get() > 0
            || [&self.main, &self.small, &self.tiny, &self.huge]
                .into_iter()
                .any(Semaphore::has_line)
    }

    /// Charges a whole frame of at most [`HEAD_STEP`], if that needs no waiting.
    #[inline]
    pub(super) fn try_charge(self: &Rc<Self>, length: usize) -> Option<ReceiveCharge> {
        let permit = self.try_reserve(length).ok()?;
        let mut charge = self.begin();
        charge.permit = Some(permit);
        charge.set_bytes(length);
        Some(charge)
    }

    async fn reserve(&self, length: usize) -> Permit {
        match self.try_reserve(length) {
            Ok(permit) => permit,
            Err((pool, bytes)) => self.wait_for(pool, bytes).await,
        }
    }

    async fn wait_for(&self, pool: &Semaphore, permits: usize) -> Permit {
        let _waiting = self.metrics.added().requests_waiting_for_memory.raise();
        pool.acquire(permits).await
    }

    /// The error says where to wait, and for how much.
    #[inline]
    fn try_reserve(&self, length: usize) -> Result<Permit, (&Semaphore, usize)> {
        let own = match length {
            ..=HEAD_STEP => &self.tiny,
            _ if length <= self.longest_small => &self.small,
            _ => &self.main,
        };
        let bytes = match is_planted(Canary::RequestsNotCharged) {
            true => 1,
            false => length.min(self.largest_reservation),
        };
        let permit = own
            .try_acquire(bytes)
            .or_else(|| self.main.try_acquire(bytes));
        permit.ok_or((own, bytes))
    }
}

/// A frame's share of the budget, given back on drop.
#[derive(Debug)]
pub(super) struct ReceiveCharge {
    budget: Rc<ReceiveBudget>,
    permit: Option<Permit>,
    huge: Option<Permit>,
    is_overdrawn: bool,
    bytes: usize,
}

impl ReceiveCharge {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Tries to grow a partial frame's charge to `bytes` without waiting.
    pub(super) fn try_grow_to(&mut self, bytes: usize) -> bool {
        if bytes <= self.bytes {
            return true;
        }
        let has_grown = match &mut self.permit {
            Some(permit) => permit.try_grow_to(bytes),
            None => {
                self.permit = self.budget.partial.try_acquire(bytes);
                self.permit.is_some()
            }
        };
        if has_grown {
            self.set_bytes(bytes);
        }
        has_grown
    }

    /// Reserves the whole frame if it is not charged yet, waiting in FIFO order.
    pub(super) async fn reserve(&mut self, length: usize) {
        if self.bytes < length {
            if length > self.budget.largest_reservation / 2 && self.huge.is_none() {
                self.huge = Some(self.budget.wait_for(&self.budget.huge, 1).await);
            }
            self.permit = Some(self.budget.reserve(length).await);
            self.set_bytes(length);
        }
    }

    /// Charges a frame that one long read has delivered whole. Waiting would free no memory, and
    /// would delay the request past its timeout. An overdraft cannot grow, because reads are short
    /// until it ends.
    pub(super) fn reserve_or_overdraw(&mut self, length: usize) {
        if self.reserve(length).now_or_never().is_none() {
            self.is_overdrawn = true;
            self.budget.overdrawn.update(|frames| frames + 1);
            self.set_bytes(length);
        }
    }

    #[inline]
    fn set_bytes(&mut self, bytes: usize) {
        let in_use = self.budget.in_use.get() + bytes - std::mem::replace(&mut self.bytes, bytes);
        self.budget.in_use.set(in_use);
        self.budget.metrics.receive_bytes.set(in_use as u64);
    }
}

impl Drop for ReceiveCharge {
    fn drop(&mut self) {
        self.set_bytes(0);
        if self.is_overdrawn {
            self.budget.overdrawn.update(|frames| frames - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use corelog_runtime::{Simulator, yield_now};
    use futures_util::future::join_all;

    use super::*;

    const MIB: usize = 1 << 20;
    const LIMIT: usize = 16 * MIB;

    fn reserve_now(budget: &Rc<ReceiveBudget>, length: usize) -> Option<ReceiveCharge> {
        let mut charge = budget.begin();
        charge.reserve(length).now_or_never()?;
        Some(charge)
    }

    #[test]
    fn frames_that_arrive_side_by_side_all_complete_within_the_budget() {
        let budget = ReceiveBudget::new(LIMIT, Rc::default());
        let frames = (0..100).map(async |_| {
            let mut charge = budget.begin();
            for sixteenths in 1..=16 {
                if !charge.try_grow_to(sixteenths * MIB / 16) {
                    charge.reserve(MIB).await;
                }
                assert!(budget.in_use.get() <= LIMIT);
                yield_now().await;
            }
        });
        Simulator::new(0).run(join_all(frames));
        assert_eq!(budget.in_use.get(), 0);
    }

    #[test]
    fn small_frames_do_not_wait_behind_large_ones() {
        let budget = ReceiveBudget::new(LIMIT, Rc::default());
        let (first, mut second) = (
            [8, 2].map(|it| reserve_now(&budget, it * MIB)),
            budget.begin(),
        );
        let mut second = pin!(second.reserve(3 * MIB));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(budget.is_exhausted());
        assert!(reserve_now(&budget, MIB).is_none(), "nobody overtakes");
        let small: Vec<_> = std::iter::from_fn(|| reserve_now(&budget, SMALL_FRAME)).collect();
        assert_eq!(small.len(), 4);
        assert!(reserve_now(&budget, HEAD_STEP).is_some());
        drop(first);
        assert!(second.now_or_never().is_some());
    }

    #[test]
    fn one_frame_at_a_time_may_be_larger_than_the_budget() {
        let budget = ReceiveBudget::new(LIMIT, Rc::default());
        let first = reserve_now(&budget, 2 * LIMIT).expect("nothing else is reserved");
        assert_eq!(budget.in_use.get(), 2 * LIMIT);
        let mut second = budget.begin();
        let mut second = pin!(second.reserve(2 * LIMIT));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(reserve_now(&budget, MIB).is_some(), "others go on");
        drop(first);
        assert!(second.now_or_never().is_some());
    }

    #[test]
    fn a_frame_that_has_arrived_overdraws_the_budget_and_makes_reads_short() {
        let budget = ReceiveBudget::new(LIMIT, Rc::default());
        let mut charges = Vec::new();
        while !budget.is_exhausted() {
            assert!(budget.in_use.get() <= LIMIT);
            let mut charge = budget.begin();
            charge.reserve_or_overdraw(LIMIT / 8);
            assert_eq!(charge.bytes(), LIMIT / 8);
            charges.push(charge);
        }
        charges.pop();
        assert!(!budget.is_exhausted());
    }
}
