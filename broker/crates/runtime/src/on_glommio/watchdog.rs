//! Works around glommio 0.9 parking while tasks are runnable.
//!
//! Before each round of tasks, glommio arms a preemption timer. If the thread is descheduled until
//! that timer fires, the round ends before its first task. The executor concludes that it is idle,
//! and parks until the next event, which on a quiet shard may never come. A longer timer makes this
//! rarer, but delays I/O completions on a busy shard.
//!
//! glommio does not park if a task's timer has expired. So the watchdog keeps several timers armed,
//! the first shorter than the preemption interval: whenever a round is lost, one has expired. The
//! others, at doubling intervals, bound the stall if the earlier ones are lost with the round. An
//! idle executor uses longer intervals to save wake-ups.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use glommio::timer::Timer;

/// How long tasks run before the rings are polled.
pub(crate) const PREEMPT_INTERVAL: Duration = Duration::from_millis(2);

const BUSY_PERIOD: Duration = Duration::from_micros(1_500);
const IDLE_PERIOD: Duration = Duration::from_millis(100);
const _: () = assert!(BUSY_PERIOD.as_micros() < PREEMPT_INTERVAL.as_micros());

/// Timers set at once: the last is 2,048 periods away.
const TIMERS: u32 = 12;

/// The executor counts as idle if at most this many tasks ran in a period, including the watchdog.
const IDLE_TASKS: u64 = 4;

struct WatchdogTimer {
    timer: Timer,
    due: Instant,
}

impl WatchdogTimer {
    fn set(period: Duration, context: &mut Context<'_>) -> Self {
        let due = Instant::now() + period;
        let mut timer = Timer::new(period);
        // Polling arms the timer. If it has already expired, run again to renew it.
        if Pin::new(&mut timer).poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
        Self { timer, due }
    }

    /// Sets the timer again once it has expired or less than half of its period is left.
    fn renew(&mut self, period: Duration, context: &mut Context<'_>) {
        let left = self.due.saturating_duration_since(Instant::now());
        if left < period / 2 || left > period || Pin::new(&mut self.timer).poll(context).is_ready()
        {
            *self = Self::set(period, context);
        }
    }
}

/// Runs for as long as the executor.
pub(crate) async fn keep_awake() {
    let mut timers: Vec<WatchdogTimer> = Vec::new();
    poll_fn(|context| {
        let tasks = glommio::executor().executor_stats().tasks_executed();
        let first = if tasks > IDLE_TASKS {
            BUSY_PERIOD
        } else {
            IDLE_PERIOD
        };
        for index in 0..TIMERS {
            let period = first * 2_u32.pow(index);
            match timers.get_mut(index as usize) {
                Some(entry) => entry.renew(period, context),
                None => timers.push(WatchdogTimer::set(period, context)),
            }
        }
        Poll::<()>::Pending
    })
    .await;
}
