//! Connection timeouts.
//!
//! Time is counted in sweeps, which periodically check all of a shard's connections, so timeouts
//! cost a request no clock read and no timer.

use std::cell::Cell;
use std::time::Duration;

use super::close::CloseReason;
use super::options::ListenerOptions;

/// This many bytes, or the rest of the frame, must arrive within each frame timeout.
const PROGRESS_BYTES: usize = 64 * 1024;

/// What the connection's receiver is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReceiverState {
    AwaitingHello,
    BetweenFrames,
    /// Part of a frame has arrived and the rest is awaited.
    MidFrame,
    /// The broker has stopped reading, because of in-flight limits or memory.
    Muted,
}

/// A sweep's number.
pub(super) type Tick = u64;

#[derive(Debug)]
pub(super) struct TimeoutTracker {
    phase: Cell<ReceiverState>,
    since: Cell<Tick>,
    /// The current frame's received bytes at `since`, in units of [`PROGRESS_BYTES`].
    steps: Cell<usize>,
    sending_since: Cell<Option<Tick>>,
}

impl TimeoutTracker {
    pub(super) fn new(now: Tick) -> Self {
        Self {
            phase: Cell::new(ReceiverState::AwaitingHello),
            since: Cell::new(now),
            steps: Cell::new(0),
            sending_since: Cell::new(None),
        }
    }

    /// The Hello was accepted.
    pub(super) fn handshake_done(&self, now: Tick) {
        self.phase.set(ReceiverState::BetweenFrames);
        self.since.set(now);
    }

    pub(super) fn is_handshake_done(&self) -> bool {
        self.phase.get() != ReceiverState::AwaitingHello
    }

    /// Enters `phase`. Ignored during the handshake, whose timeout never restarts.
    pub(super) fn enter(&self, phase: ReceiverState, now: Tick) {
        if self.phase.get() != ReceiverState::AwaitingHello {
            self.phase.set(phase);
            self.since.set(now);
        }
    }

    /// Notes that `received` bytes of a frame have arrived. The timeout restarts only every
    /// [`PROGRESS_BYTES`], so trickling bytes does not extend it.
    pub(super) fn enter_frame(&self, received: usize, now: Tick) {
        let steps = received / PROGRESS_BYTES;
        if self.phase.get() != ReceiverState::MidFrame || self.steps.replace(steps) != steps {
            self.steps.set(steps);
            self.enter(ReceiverState::MidFrame, now);
        }
    }

    /// Restarts the idle timeout when a request completes.
    pub(super) fn served(&self, now: Tick) {
        if self.phase.get() == ReceiverState::BetweenFrames {
            self.since.set(now);
        }
    }

    /// A send to the peer begins (`Some`) or is over.
    pub(super) fn set_sending(&self, since: Option<Tick>) {
        self.sending_since.set(since);
    }

    /// Returns the expired timeout, if any. `is_used`: requests or subscriptions are active.
    pub(super) fn expired_timeout(
        &self,
        now: Tick,
        is_used: bool,
        limits: &Timeouts,
    ) -> Option<CloseReason> {
        if let Some(since) = self.sending_since.get()
            && limits.send.has_passed(since, now)
        {
            return Some(CloseReason::SendTimedOut(limits.send.duration));
        }
        let since = self.since.get();
        match self.phase.get() {
            ReceiverState::AwaitingHello if limits.hello.has_passed(since, now) => {
                Some(CloseReason::HelloTimedOut(limits.hello.duration))
            }
            ReceiverState::MidFrame if limits.frame.has_passed(since, now) => {
                Some(CloseReason::FrameTimedOut(limits.frame.duration))
            }
            ReceiverState::BetweenFrames if !is_used && limits.idle.has_passed(since, now) => {
                Some(CloseReason::Idle(limits.idle.duration))
            }
            _ => None,
        }
    }
}

/// A timeout in sweeps.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeout {
    duration: Duration,
    sweeps: u64,
}

impl Timeout {
    fn new(duration: Duration, interval: Duration) -> Self {
        let sweeps = duration.as_nanos().div_ceil(interval.as_nanos().max(1));
        Self {
            duration,
            // The wait began somewhere between two sweeps.
            sweeps: u64::try_from(sweeps).unwrap_or(u64::MAX - 1) + 1,
        }
    }

    fn has_passed(&self, since: Tick, now: Tick) -> bool {
        now.saturating_sub(since) >= self.sweeps
    }
}

/// The connection timeouts and the sweep interval.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    pub(super) interval: Duration,
    hello: Timeout,
    frame: Timeout,
    send: Timeout,
    idle: Timeout,
}

impl Timeouts {
    /// Sweeps every quarter of the shortest timeout, and at least once a second.
    pub(super) fn new(options: &ListenerOptions) -> Self {
        let interval = [
            options.hello_timeout,
            options.frame_timeout,
            options.send_timeout,
            options.idle_timeout,
        ]
        .into_iter()
        .fold(Duration::from_secs(4), Duration::min)
            / 4;
        let interval = interval.max(Duration::from_millis(1));
        let timeout = |duration| Timeout::new(duration, interval);
        Self {
            interval,
            hello: timeout(options.hello_timeout),
            frame: timeout(options.frame_timeout),
            send: timeout(options.send_timeout),
            idle: timeout(options.idle_timeout),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeouts() -> Timeouts {
        Timeouts::new(&ListenerOptions {
            hello_timeout: Duration::from_secs(1),
            frame_timeout: Duration::from_secs(2),
            send_timeout: Duration::from_secs(3),
            idle_timeout: Duration::from_secs(4),
            ..ListenerOptions::default()
        })
    }

    fn watch_after_handshake() -> TimeoutTracker {
        let watch = TimeoutTracker::new(0);
        watch.handshake_done(0);
        watch
    }

    /// The sweep, counted from the start of the wait, at which `watch` is found overdue.
    fn first_overdue(watch: &TimeoutTracker, is_used: bool) -> Option<Tick> {
        (0..100).find(|&now| watch.expired_timeout(now, is_used, &timeouts()).is_some())
    }

    #[test]
    fn each_phase_has_its_own_timeout() {
        let timeouts = timeouts();
        assert_eq!(timeouts.interval, Duration::from_millis(250));
        let watch = TimeoutTracker::new(0);
        assert_eq!(first_overdue(&watch, false), Some(5));
        watch.enter_frame(30, 4);
        assert_eq!(
            first_overdue(&watch, false),
            Some(5),
            "half a Hello is none"
        );
        watch.handshake_done(0);
        watch.enter_frame(30, 0);
        assert_eq!(first_overdue(&watch, true), Some(9));
        watch.enter(ReceiverState::BetweenFrames, 0);
        assert_eq!(first_overdue(&watch, false), Some(17));
        assert!(matches!(
            watch.expired_timeout(17, false, &timeouts),
            Some(CloseReason::Idle(_))
        ));
    }

    #[test]
    fn progress_starts_the_wait_again() {
        let watch = watch_after_handshake();
        watch.enter_frame(100, 0);
        watch.enter_frame(PROGRESS_BYTES, 8);
        assert_eq!(first_overdue(&watch, false), Some(17));
    }

    #[test]
    fn a_trickle_of_bytes_does_not_count_as_progress() {
        let watch = watch_after_handshake();
        watch.enter_frame(1, 0);
        for now in 1..9 {
            watch.enter_frame(1 + now as usize, now);
        }
        assert_eq!(first_overdue(&watch, false), Some(9));
    }

    #[test]
    fn a_connection_that_is_used_or_held_back_is_not_idle() {
        let watch = watch_after_handshake();
        watch.enter(ReceiverState::BetweenFrames, 0);
        assert_eq!(first_overdue(&watch, true), None);
        watch.enter(ReceiverState::Muted, 0);
        assert_eq!(first_overdue(&watch, false), None);
    }

    #[test]
    fn a_connection_is_idle_from_its_last_response() {
        let watch = watch_after_handshake();
        watch.enter(ReceiverState::BetweenFrames, 0);
        watch.served(30);
        assert_eq!(first_overdue(&watch, false), Some(30 + 17));
        watch.enter_frame(30, 40);
        watch.served(45);
        assert_eq!(
            first_overdue(&watch, false),
            Some(40 + 9),
            "a frame under way is none"
        );
    }

    #[test]
    fn a_peer_that_takes_no_bytes_is_overdue_in_any_phase() {
        let watch = watch_after_handshake();
        watch.enter(ReceiverState::Muted, 0);
        watch.set_sending(Some(2));
        assert_eq!(first_overdue(&watch, true), Some(2 + 13));
        watch.set_sending(None);
        assert_eq!(first_overdue(&watch, true), None);
    }
}
