//! Starts the producers and consumers of one latency measurement.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use corelog_testbed::latency::Latencies;
use corelog_testbed::payload::{Epoch, Payloads};
use corelog_testbed::progress::Progress;

use super::clients;
use super::consume::{Consumed, OffsetRange, read_repeatedly, share_out};
use super::end_to_end::{LatencyRun, Pace, Sent, Until, receive, send};
use super::session::{Session, Topic};
use super::start_barrier::StartBarrier;
use super::steady::SteadyRecorder;
use super::tracker::RecordTracker;

/// A producer that waits for nothing sends each record at once.
const LINGER_MS: u32 = 0;

/// What the session's producers and consumers shall exchange.
pub struct Exchange<'a> {
    pub topic: &'a Topic,
    /// Where the consumers start.
    pub ends: &'a [OffsetRange],
    /// What one more consumer reads meanwhile, repeatedly.
    pub backlog: &'a [OffsetRange],
    /// Records a second of all producers. `None`: one record at a time.
    pub rate: Option<u64>,
    pub time: SendWindow,
    pub until: Until,
    pub steady: Option<&'a SteadyRecorder>,
}

/// How long records are sent, and in batches of at most which size.
#[derive(Clone, Copy)]
pub struct SendWindow {
    /// Records due before this are not measured. Both durations start once every producer's first
    /// record has arrived.
    pub warm_up: Duration,
    pub total: Duration,
    pub batch_bytes: usize,
}

/// The result of one client task.
pub enum Outcome {
    Sent(Sent, Latencies),
    Received(Latencies, RecordTracker),
    CaughtUp(Consumed),
}

impl Exchange<'_> {
    /// Producers are the first tasks, so that their numbers start at zero. The backlog consumer is
    /// the last. Also returns how far the slowest client was behind the schedule at the end.
    pub fn run(
        &self,
        session: &Session,
        line: &StartBarrier<'_>,
        progress: &Progress,
    ) -> Result<(Vec<Outcome>, Duration)> {
        let Self {
            topic,
            ends,
            backlog,
            rate,
            time,
            until,
            steady,
        } = *self;
        let options = &session.options;
        let producers = options.producers;
        let consumers = match until {
            Until::Consumed => options.consumers.min(ends.len()),
            Until::Acknowledged => 0,
        };
        let exchange = &LatencyRun {
            epoch: Epoch::now(),
            line,
            warm_up: time.warm_up,
            total: time.total,
            awaited: AtomicUsize::new(consumers),
            sending: AtomicUsize::new(producers),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            lag_us: AtomicU64::new(0),
            latencies_end: until,
            recent: progress.latencies(),
            steady,
        };
        let pace = match rate {
            None => Pace::OneAtATime,
            Some(rate) => Pace::Every(Duration::from_secs_f64(producers as f64 / rate as f64)),
        };
        let tasks = producers + consumers + usize::from(!backlog.is_empty());
        let outcomes = clients::run(&options.cores, tasks, |task| {
            let sending = (task < producers).then(|| (exchange.sending(), line.place()));
            async move {
                let mut payloads = Payloads::new(options.record_size);
                let Some((sending, place)) = sending else {
                    let number = task - producers;
                    let mut receiver = session.receiver().await?;
                    if number == consumers {
                        let (unseen, bytes) = (AtomicU64::new(0), progress.bytes());
                        let has_begun = || exchange.has_begun();
                        read_repeatedly(&mut receiver, backlog, has_begun, &unseen).await?;
                        let is_over = || exchange.is_over();
                        let read = read_repeatedly(&mut receiver, backlog, is_over, bytes);
                        return Ok(Outcome::CaughtUp(read.await?));
                    }
                    let mine = share_out(ends, number, consumers);
                    let (latencies, tracker) =
                        receive(&mut receiver, &mine, &payloads, exchange).await?;
                    return Ok(Outcome::Received(latencies, tracker));
                };
                let linger_ms = options.linger_ms.unwrap_or(LINGER_MS);
                let mut sender = session.sender(time.batch_bytes, linger_ms, None).await?;
                let number = u32::try_from(task).context("fewer producers than 2^32")?;
                let whose = (&*topic.name, number);
                let (sent, latencies) =
                    send(&mut sender, whose, &mut payloads, pace, place, exchange).await?;
                drop(sending);
                sender.close().await?;
                Ok(Outcome::Sent(sent, latencies))
            }
        })?;
        let lag = Duration::from_micros(exchange.lag_us.load(Ordering::Relaxed));
        Ok((outcomes, lag))
    }
}
