//! Logs whose appends wait before they are journaled, because no acknowledgement needs the disk.
//!
//! The more a log collects, the more likely it bypasses the journal and is written only once. Among
//! many busy logs each collects little, so their deferrals are *extended* to wider limits.
//!
//! Logs that fill together would reach a limit together. So they are released before it, in *steps*
//! of one journal group, which the appends themselves trigger. See "Deferral" in
//! `broker/docs/journal.md`.

mod limits;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use corelog_runtime::Instant;

use super::commit_queue::QueuedLog;
pub(crate) use limits::DeferralLimits;
use limits::{Limits, Waited};

/// The ring's headers for one append.
const HEADER_BYTES: u64 = 144;
/// Steps release at most this many times the bytes that were deferred.
const CATCH_UP: f64 = 1.125;
/// Steps release logs of equal rates at this part of their limits, once they are evenly spread.
/// Logs that fill together begin to leave at half of it. The others go on filling meanwhile, so the
/// last one waits e times as long as the first, and leaves near its limit.
const USUAL_PROGRESS: f64 = 0.75;
/// Any log is due in a step from this part of its limits on.
const LATE_PROGRESS: f64 = 0.875;
/// Logs this near to a limit are released with one that has reached it, to share a group.
const FULL_PROGRESS: f64 = 0.9375;
/// A step looks past this many logs that stay, and this many that were released before.
const SKIPPED_LOGS: usize = 32;
const SKIPPED_SLOTS: usize = 4096;
/// Releases outside the steps take the place of at most this many steps.
const MAX_DEBT_STEPS: u64 = 4;
/// An extension must promise this many times the smallest extent, since rates vary.
const EXTENT_MARGIN: f64 = 1.5;
/// One extended deferral keeps all later copies in the ring, which the kernel may write to the disk.
/// That pays while the other logs have at most this many times the bytes of the extended ones.
const OTHER_BYTES_FACTOR: i64 = 3;

/// A log's place among the deferred ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ticket(u64);

pub(super) struct DeferredLog {
    pub(super) log: QueuedLog,
    pub(super) bytes: usize,
    /// `bytes` with the ring's headers. All sums of the shard include them.
    ring_bytes: u64,
    since: Instant,
    /// The shard's total of deferred bytes at that time.
    total_before: u64,
    may_extend: bool,
}

pub(super) struct DeferredLogs {
    pub(super) limits: DeferralLimits,
    /// Oldest first. `None` for a log that was released early, but never at the front.
    logs: VecDeque<Option<DeferredLog>>,
    first_ticket: u64,
    /// The oldest log whose deferral is not extended, or the next ticket. All before it are extended.
    first_usual: u64,
    /// The ticket after the last one that was extended.
    extended_end: u64,
    count: usize,
    total_bytes: u64,
    total_at_step: u64,
    /// The bytes of the logs that wait, by whether their deferral is extended.
    waiting_bytes: [u64; 2],
    /// The bytes that steps may still release.
    credit: i64,
    /// Negative while too few of the recent bytes gain by an extension. See [`OTHER_BYTES_FACTOR`].
    extension_gain: i64,
}

impl DeferredLogs {
    pub(super) fn new(limits: DeferralLimits) -> Self {
        Self {
            limits,
            logs: VecDeque::new(),
            first_ticket: 0,
            first_usual: 0,
            extended_end: 0,
            count: 0,
            total_bytes: limits.phase_bytes,
            total_at_step: 0,
            waiting_bytes: [0; 2],
            credit: 0,
            extension_gain: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn push(&mut self, log: QueuedLog, may_extend: bool, now: Instant) -> Ticket {
        self.count += 1;
        self.logs.push_back(Some(DeferredLog {
            log,
            bytes: 0,
            ring_bytes: 0,
            since: now,
            total_before: self.total_bytes,
            may_extend,
        }));
        Ticket(self.next_ticket() - 1)
    }

    /// Counts an append of a log that may wait. Returns whether that log still does.
    #[inline]
    pub(super) fn add(&mut self, ticket: Ticket, bytes: usize) -> bool {
        let ring_bytes = bytes as u64 + HEADER_BYTES;
        self.total_bytes += ring_bytes;
        let is_extended = ticket.0 < self.first_usual;
        let limit = self.limits.log_bytes(is_extended);
        match self.slot(ticket) {
            Some(Some(log)) if log.bytes + bytes < limit => {
                log.bytes += bytes;
                log.ring_bytes += ring_bytes;
            }
            _ => return false,
        }
        self.waiting_bytes[usize::from(is_extended)] += ring_bytes;
        if is_extended {
            self.add_gain(OTHER_BYTES_FACTOR * ring_bytes.cast_signed());
        }
        true
    }

    /// Returns `None` if the log was released before.
    pub(super) fn release(&mut self, ticket: Ticket) -> Option<DeferredLog> {
        let released = self.slot(ticket)?.take()?;
        let (bytes, is_extended) = (released.ring_bytes, ticket.0 < self.first_usual);
        self.count -= 1;
        self.waiting_bytes[usize::from(is_extended)] -= bytes;
        let max_debt = (MAX_DEBT_STEPS * self.limits.step_bytes).cast_signed();
        self.credit = (self.credit - bytes.cast_signed()).max(-max_debt);
        if !is_extended {
            self.add_gain(-bytes.cast_signed());
        }
        self.skip_released();
        Some(released)
    }

    pub(super) fn release_oldest(&mut self) -> Option<DeferredLog> {
        self.release(Ticket(self.first_ticket))
    }

    /// Whether this deferral, or a later one, was extended.
    #[inline]
    pub(super) fn was_extended(&self, ticket: Ticket) -> bool {
        ticket.0 < self.extended_end
    }

    /// When to call [`Self::release_full`]. No log that is deferred after `now` needs it earlier.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let oldest = self.get(self.first_ticket)?.since + self.limits_of(self.first_ticket).age;
        let usual = self.get(self.first_usual).map_or(now, |it| it.since);
        Some(oldest.min(usual + self.limits.usual.age))
    }

    /// Releases or extends the deferrals that have reached a limit.
    pub(super) fn release_full(&mut self, now: Instant, enter: &mut dyn FnMut(DeferredLog)) {
        let is_full = |this: &Self, ticket| {
            let limits = this.limits_of(ticket);
            let waited = this.get(ticket).map(|log| this.waited(log, now));
            waited.is_some_and(|it| limits.progress(it) >= FULL_PROGRESS)
        };
        while is_full(self, self.first_usual) {
            if !self.try_extend(now) {
                enter(self.release(Ticket(self.first_usual)).expect("it waits"));
            }
        }
        while is_full(self, self.first_ticket) {
            enter(self.release_oldest().expect("it waits"));
        }
    }

    #[inline]
    pub(super) fn is_step_due(&self) -> bool {
        self.total_bytes - self.total_at_step >= self.limits.step_bytes
    }

    /// Releases due logs, with little more bytes than were deferred since the last step.
    pub(super) fn step(&mut self, now: Instant, enter: &mut dyn FnMut(DeferredLog)) {
        self.credit += ((self.total_bytes - self.total_at_step) as f64 * CATCH_UP) as i64;
        self.total_at_step = self.total_bytes;
        self.release_full(now, enter);
        let usual = self.release_due(self.first_usual, self.next_ticket(), now, enter);
        let extended = self.release_due(self.first_ticket, self.first_usual, now, enter);
        if usual && extended {
            self.credit = self.credit.min(0);
        }
    }

    /// Releases or extends the due ones among the first of these tickets. Returns whether the credit
    /// was enough.
    fn release_due(
        &mut self,
        from: u64,
        to: u64,
        now: Instant,
        enter: &mut dyn FnMut(DeferredLog),
    ) -> bool {
        let (mut skipped_logs, mut skipped_slots) = (0, 0);
        for ticket in from..to {
            if skipped_logs == SKIPPED_LOGS || skipped_slots == SKIPPED_SLOTS {
                break;
            }
            let Some(log) = self.get(ticket) else {
                skipped_slots += 1;
                continue;
            };
            let bytes = log.ring_bytes.cast_signed();
            // Only the oldest usual deferral can be extended.
            if !self.is_due(ticket, self.waited(log, now))
                || ticket > self.first_usual && self.gains_by_extension(log, now)
            {
                skipped_logs += 1;
            } else if ticket != self.first_usual || !self.try_extend(now) {
                if bytes > self.credit {
                    return false;
                }
                enter(self.release(Ticket(ticket)).expect("it waits"));
            }
        }
        true
    }

    fn is_due(&self, ticket: u64, waited: Waited) -> bool {
        let [usual, extended] = self.waiting_bytes;
        let waiting = match ticket < self.first_usual {
            true => usual + extended,
            // Logs that one step can take need not leave early.
            false => usual.saturating_sub(self.limits.step_bytes),
        };
        // This is 1 for logs that fill together, and 1/2 for evenly spread ones.
        let still_waiting = (waiting as f64 / waited.shard_bytes.max(1) as f64).min(1.0);
        let progress = self.limits_of(ticket).progress(waited);
        progress >= LATE_PROGRESS || progress * still_waiting >= USUAL_PROGRESS / 2.0
    }

    /// Whether a log of a busy shard has too little for an extent now, but at its rate would have
    /// enough after an extension.
    fn gains_by_extension(&self, log: &DeferredLog, now: Instant) -> bool {
        let (limits, waited) = (&self.limits, self.waited(log, now));
        let widest = limits.widest(self.count);
        let expected = log.bytes as f64 * USUAL_PROGRESS / widest.progress(waited);
        log.may_extend
            && log.bytes < widest.log_bytes / 2
            && limits.is_busy(waited)
            && expected >= limits.min_extent_bytes as f64 * EXTENT_MARGIN
    }

    /// Extends the oldest usual deferral if that pays. Returns whether it did.
    fn try_extend(&mut self, now: Instant) -> bool {
        let oldest = self.get(self.first_usual);
        let Some(log) = oldest.filter(|log| self.gains_by_extension(log, now)) else {
            return false;
        };
        let (bytes, waited) = (log.ring_bytes, self.waited(log, now));
        self.add_gain(OTHER_BYTES_FACTOR * bytes.cast_signed());
        if self.extension_gain < 0 {
            return false;
        }
        self.limits.want_ring_for(waited, self.count);
        let [usual, extended] = self.waiting_bytes;
        self.waiting_bytes = [usual - bytes, extended + bytes];
        self.first_usual += 1;
        self.extended_end = self.first_usual;
        self.skip_released();
        true
    }

    #[inline]
    fn add_gain(&mut self, bytes: i64) {
        let most = self.limits.usual.shard_bytes.cast_signed();
        self.extension_gain = (self.extension_gain + bytes).clamp(-most, most);
    }

    fn skip_released(&mut self) {
        while self.first_usual < self.next_ticket() && self.get(self.first_usual).is_none() {
            self.first_usual += 1;
        }
        while self.logs.front().is_some_and(Option::is_none) {
            self.logs.pop_front();
            self.first_ticket += 1;
        }
    }

    fn limits_of(&self, ticket: u64) -> Limits {
        match ticket < self.first_usual {
            true => self.limits.extended(self.count),
            false => self.limits.usual,
        }
    }

    fn waited(&self, log: &DeferredLog, now: Instant) -> Waited {
        Waited {
            age: now - log.since,
            log_bytes: log.bytes,
            shard_bytes: self.total_bytes - log.total_before,
        }
    }

    fn next_ticket(&self) -> u64 {
        self.first_ticket + self.logs.len() as u64
    }

    fn get(&self, ticket: u64) -> Option<&DeferredLog> {
        let index = ticket.checked_sub(self.first_ticket)?;
        self.logs.get(usize::try_from(index).ok()?)?.as_ref()
    }

    #[inline]
    fn slot(&mut self, ticket: Ticket) -> Option<&mut Option<DeferredLog>> {
        let index = ticket.0.checked_sub(self.first_ticket)?;
        self.logs.get_mut(usize::try_from(index).ok()?)
    }
}
