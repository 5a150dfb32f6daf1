//! Samples the cluster at an interval, and keeps the latest sample and the history for all tabs.

use std::sync::Arc;
use std::time::Duration;

use corelog_client::Admin;
use futures_util::future::LocalBoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::history::History;
use super::sample::{Sample, now};
use crate::args::Global;

/// The interval is at least this many times the duration of a round.
const INTERVAL_PER_ROUND: u32 = 10;
/// The quickest of this many rounds counts, so that only lasting slowness stretches the interval.
const ROUNDS_COMPARED: usize = 5;

pub struct Sampler {
    configured_interval: Duration,
    latest: watch::Sender<Latest>,
}

pub struct Latest {
    pub sample: Arc<Sample>,
    pub history: History,
    pub interval: Duration,
    /// Why the rounds since `sample` have failed.
    pub stale: Option<String>,
}

impl Sampler {
    pub fn new(first: Sample, interval: Duration) -> Self {
        let mut history = History::default();
        history.record(first.at, first.points());
        Self {
            configured_interval: interval,
            latest: watch::Sender::new(Latest {
                sample: Arc::new(first),
                history,
                interval,
                stale: None,
            }),
        }
    }

    /// A read lock. It is not `Send`, so no handler can hold it across an await.
    pub fn latest(&self) -> watch::Ref<'_, Latest> {
        self.latest.borrow()
    }

    pub fn sample(&self) -> Arc<Sample> {
        Arc::clone(&self.latest().sample)
    }

    pub fn run<'a>(&'a self, admin: &'a Admin, global: &'a Global) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let mut admin = admin.clone();
            let mut durations = [Duration::ZERO; ROUNDS_COMPARED];
            let mut next = Instant::now() + self.configured_interval;
            loop {
                sleep_until(next).await;
                let (start, previous) = (Instant::now(), self.sample());
                let taken = Sample::take(
                    &mut admin,
                    global,
                    Some(&previous),
                    self.configured_interval,
                )
                .await;
                durations.rotate_right(1);
                durations[0] = match &taken {
                    Ok(sample) if sample.has_all_coordinators() => sample.duration,
                    // Timeouts are no load on the cluster, and the end of an outage must show soon.
                    _ => Duration::ZERO,
                };
                let interval = stretched(self.configured_interval, &durations);
                next = start + interval;
                self.latest.send_modify(|latest| {
                    latest.interval = interval;
                    latest.stale = taken.as_ref().err().map(ToString::to_string);
                    match taken {
                        Ok(sample) => {
                            latest.history.record(sample.at, sample.points());
                            latest.sample = Arc::new(sample);
                        }
                        Err(_) => latest.history.record(now(), Vec::new()),
                    }
                });
            }
        })
    }
}

fn stretched(interval: Duration, rounds: &[Duration]) -> Duration {
    let quickest = rounds.iter().min().copied().unwrap_or_default();
    interval.max(quickest * INTERVAL_PER_ROUND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_slowness_stretches_the_interval() {
        let seconds = Duration::from_secs;
        assert_eq!(stretched(seconds(5), &[2, 2, 0].map(seconds)), seconds(5));
        assert_eq!(stretched(seconds(5), &[2, 2, 1].map(seconds)), seconds(10));
    }
}
