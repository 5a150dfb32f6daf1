//! Where the outcomes of a produce request's partitions go.
//!
//! Each partition holds a ticket for one slot of its request's outcomes. A ticket keeps them alive,
//! and they are reused only once none is left. So a stale ticket cannot complete another request.

use std::cell::{Cell, Ref, RefCell};
use std::fmt;
use std::num::NonZeroUsize;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};

use corelog_protocol::ErrorCode;
use corelog_runtime::{Phase, TurnHook, at_end_of_turn};
use corelog_types::ApiError;

use super::canary::{Canary, is_planted};
use super::request::{Outcome, ProduceOutcome};

/// The outcomes of one request, in the order in which their tickets were issued.
#[derive(Default)]
pub struct ProduceOutcomes {
    /// Grows as tickets are used, so that a slot is written only once.
    slots: RefCell<Vec<Option<ProduceOutcome>>>,
    issued: Cell<usize>,
    /// The tickets that have not been used yet.
    open: Cell<usize>,
    waiter: Cell<Option<Waiter>>,
}

enum Waiter {
    Task(Waker),
    Hook(Rc<dyn TurnHook>),
    /// A connection refers to its shard's partitions, and they to their tickets.
    Connection(Weak<dyn TurnHook>),
}

/// The right to set one outcome. If it is dropped unused, that is an error for the client to retry.
pub struct ProduceTicket {
    outcomes: Option<Rc<ProduceOutcomes>>,
    /// One more than its slot, so that an optional ticket takes no more room.
    number: NonZeroUsize,
}

impl ProduceOutcomes {
    #[inline]
    pub fn ticket(self: &Rc<Self>) -> ProduceTicket {
        let number = NonZeroUsize::MIN.saturating_add(self.issued.get());
        self.issued.set(number.get());
        self.open.set(self.open.get() + 1);
        ProduceTicket {
            outcomes: Some(Rc::clone(self)),
            number,
        }
    }

    #[inline]
    pub fn is_complete(&self) -> bool {
        self.open.get() == 0
    }

    /// Schedules `hook` once all tickets are used. None may be issued afterwards.
    #[inline]
    pub fn on_complete(&self, hook: Rc<dyn TurnHook>) {
        match self.is_complete() {
            true => at_end_of_turn(Phase::SendResponses, hook),
            false => self.waiter.set(Some(Waiter::Hook(hook))),
        }
    }

    /// Like [`ProduceOutcomes::on_complete`], but does not keep `connection` alive.
    #[inline]
    pub fn notify(&self, connection: &Rc<impl TurnHook + 'static>) {
        let weak = Rc::downgrade(connection);
        match self.is_complete() {
            true => at_end_of_turn(Phase::SendResponses, connection.clone()),
            false => self.waiter.set(Some(Waiter::Connection(weak))),
        }
    }

    /// Like [`ProduceOutcomes::on_complete`], for a task.
    pub fn poll_complete(&self, context: &Context<'_>) -> Poll<()> {
        if self.is_complete() {
            return Poll::Ready(());
        }
        self.waiter.set(Some(Waiter::Task(context.waker().clone())));
        Poll::Pending
    }

    /// # Panics
    /// If that ticket is not used yet.
    #[inline]
    pub fn get(&self, slot: usize) -> Ref<'_, ProduceOutcome> {
        Ref::map(self.slots.borrow(), |slots| {
            slots[slot].as_ref().expect("the ticket was used")
        })
    }

    /// Like [`ProduceOutcomes::get`], but only once.
    #[inline]
    pub fn take(&self, slot: usize) -> ProduceOutcome {
        let outcome = self.slots.borrow_mut()[slot].take();
        outcome.expect("the ticket was used")
    }

    /// Prefetches these outcomes at depth 0, and their first slot at depth 1: see
    /// [`TurnHook::prefetch`].
    #[inline]
    pub fn prefetch(&self, depth: usize) {
        if depth == 0 {
            corelog_runtime::prefetch(self);
        } else if let Some(first) = self.slots.borrow().first() {
            corelog_runtime::prefetch(first);
        }
    }

    /// The number of tickets issued.
    pub fn slots(&self) -> usize {
        self.issued.get()
    }

    /// Empties these outcomes for another request, and returns the bytes that they keep. `None` if a
    /// ticket or anything else still refers to them.
    #[inline]
    pub fn recycle(self: &mut Rc<Self>) -> Option<usize> {
        if is_planted(Canary::StaleTicketKept) {
            self.slots.take();
            self.issued.take();
            self.open.take();
            return Some(0);
        }
        let this = Rc::get_mut(self)?;
        this.issued.set(0);
        let slots = this.slots.get_mut();
        slots.clear();
        Some(size_of::<Self>() + slots.capacity() * size_of::<Option<ProduceOutcome>>())
    }

    #[inline]
    fn set(&self, slot: usize, outcome: ProduceOutcome) {
        let mut slots = self.slots.borrow_mut();
        if slot == slots.len() {
            slots.push(Some(outcome));
        } else {
            if slot > slots.len() {
                slots.resize_with(self.issued.get(), || None);
            }
            assert!(slots[slot].is_none(), "a slot has one ticket");
            slots[slot] = Some(outcome);
        }
        self.open.set(self.open.get() - 1);
        if self.is_complete() {
            match self.waiter.take() {
                Some(Waiter::Task(waker)) => waker.wake(),
                Some(Waiter::Hook(hook)) => at_end_of_turn(Phase::SendResponses, hook),
                Some(Waiter::Connection(connection)) => {
                    if let Some(connection) = connection.upgrade() {
                        at_end_of_turn(Phase::SendResponses, connection);
                    }
                }
                None => {}
            }
        }
    }
}

impl ProduceTicket {
    /// Runs no code of the request's owner, so the caller may hold borrows.
    #[inline]
    pub fn complete(mut self, outcome: ProduceOutcome) {
        if let Some(outcomes) = self.outcomes.take() {
            outcomes.set(self.slot(), outcome);
        }
    }

    #[inline]
    pub fn reject(self, rejection: ApiError) {
        self.complete(Outcome::rejected(rejection, None));
    }

    #[inline]
    fn slot(&self) -> usize {
        self.number.get() - 1
    }
}

impl Drop for ProduceTicket {
    #[inline]
    fn drop(&mut self) {
        if let Some(outcomes) = self.outcomes.take() {
            outcomes.set(self.slot(), gone());
        }
    }
}

impl fmt::Debug for ProduceTicket {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ProduceTicket({})", self.slot())
    }
}

/// The outcome of a produce whose partition was dropped, by topic deletion or shutdown.
#[cold]
fn gone() -> ProduceOutcome {
    let reason = "the partition was closed before it responded; the records may have been appended";
    Outcome::rejected(ApiError::new(ErrorCode::NotLeaderOrFollower, reason), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_reused_only_after_their_last_ticket() {
        let mut outcomes = Rc::<ProduceOutcomes>::default();
        let (first, second) = (outcomes.ticket(), outcomes.ticket());
        second.reject(ApiError::new(ErrorCode::InvalidRecord, "invalid"));
        assert!(!outcomes.is_complete());
        assert_eq!(outcomes.recycle(), None);

        drop(first);
        assert!(outcomes.is_complete());
        let errors = [0, 1].map(|slot| outcomes.get(slot).error_code());
        assert_eq!(
            errors,
            [ErrorCode::NotLeaderOrFollower, ErrorCode::InvalidRecord]
        );
        assert!(outcomes.recycle().is_some());
        assert_eq!(outcomes.slots(), 0);
    }
}
