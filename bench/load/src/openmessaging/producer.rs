//! One producer, which sends each record when it is due, whatever became of the earlier ones.

use std::sync::atomic::Ordering::{Relaxed, Release};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_testbed::payload::Stamp;
use rand::distr::Alphanumeric;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::timer::Timer;
use super::{ClientThread, KeyDistributor, ShareRun};
use crate::client::{Record, Sender, Times};

/// As many keys, and as long, as the OpenMessaging Benchmark has.
const KEYS: usize = 10_000;
pub(super) type Key = [u8; 10];

/// Record bytes between two yields of a producer that is behind.
const BURST_BYTES: usize = 64 << 10;
/// How long after the end a producer that is behind goes on.
const CATCHING_UP: Duration = Duration::from_secs(2);
/// The longest sleep, after which a producer sees a new rate or end.
const LONGEST_SLEEP: Duration = Duration::from_millis(100);

/// The same in every thread and share.
pub(super) fn keys() -> Vec<Key> {
    let mut random = SmallRng::seed_from_u64(0);
    (0..KEYS)
        .map(|_| Key::default().map(|_| random.sample(Alphanumeric)))
        .collect()
}

/// The shortest sleep of each of a thread's producers, which bounds the CPU time of wake-ups.
pub(super) fn tick(producers: usize) -> Duration {
    Duration::from_micros(100 * producers.clamp(1, 10) as u64)
}

/// `number` counts the producers of all shares.
pub(super) async fn run(
    run: &ShareRun<'_>,
    thread: ClientThread<'_>,
    number: usize,
    keys: &[Key],
    tick: Duration,
) -> Result<()> {
    let controls = run.controls;
    let topic = &run.topics[number / run.load.producers_per_topic];
    let timer = Timer::new().context("cannot make a timer")?;
    let client = run
        .session
        .sender(run.batch_bytes, run.linger_ms, None)
        .await?;
    client.prepare(topic).await?;
    thread.counters.ready_producers.fetch_add(1, Relaxed);
    controls.until(|| controls.start.get().is_some()).await;
    let Some(&start) = controls.start.get() else {
        return client.close().await;
    };
    let mut producer = Producer {
        run,
        thread,
        client,
        timer,
        start,
        topic,
        number: number.try_into()?,
        keys,
        random: SmallRng::seed_from_u64(number as u64),
        pace: Pace::new(controls.rate(), number, run.load.producers()),
        value: Vec::new(),
    };
    while Instant::now() < start && !controls.is_stopped() {
        producer
            .sleep(start.saturating_duration_since(Instant::now()))
            .await?;
    }
    thread.recorder.borrow_mut().began(start.elapsed());
    producer.send_all(tick).await?;
    while producer.client.is_waiting() {
        let taken = producer.client.take_next().await;
        producer.record_arrivals();
        taken?;
    }
    thread.counters.finished_producers.fetch_add(1, Release);
    producer.client.close().await
}

struct Producer<'a> {
    run: &'a ShareRun<'a>,
    thread: ClientThread<'a>,
    client: Sender<'static>,
    timer: Timer,
    start: Instant,
    topic: &'a str,
    number: u32,
    keys: &'a [Key],
    random: SmallRng,
    pace: Pace,
    value: Vec<u8>,
}

impl Producer<'_> {
    async fn send_all(&mut self, tick: Duration) -> Result<()> {
        let controls = self.run.controls;
        let burst = BURST_BYTES.div_ceil(self.run.load.message_bytes);
        while !controls.is_stopped() {
            let (mut now, end) = (self.start.elapsed(), controls.end());
            self.pace.change(controls.rate(), now);
            let is_before_end = |due| end.is_none_or(|end| due < end);
            if !is_before_end(self.pace.due()) || !is_before_end(now.saturating_sub(CATCHING_UP)) {
                break;
            }
            let woke = now;
            for _ in 0..burst {
                let due = self.pace.due();
                if due > woke || !is_before_end(due) {
                    break;
                }
                let stamp = Stamp {
                    producer: self.number,
                    sequence: self.client.sent(),
                    due,
                };
                self.thread.recorder.borrow_mut().sent(stamp, now, end);
                self.send(stamp, now).await?;
                now = self.start.elapsed();
            }
            if self.pace.due() > woke {
                self.sleep(self.pace.due().max(woke + tick).saturating_sub(now))
                    .await?;
            } else {
                let taken = self.client.take_ready().await;
                self.record_arrivals();
                taken?;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn send(&mut self, stamp: Stamp, now: Duration) -> Result<()> {
        let run = self.run;
        let key = match run.load.key_distributor {
            KeyDistributor::NoKey => None,
            KeyDistributor::KeyRoundRobin => Some(stamp.sequence as usize % KEYS),
            KeyDistributor::RandomNano => Some(self.random.random_range(0..KEYS)),
        };
        run.payloads.copy_stamped(stamp, now, &mut self.value);
        let record = Record {
            key: key.map(|it| &self.keys[it][..]),
            times: Some(Times {
                due: stamp.due,
                sent: now,
            }),
            ..Record::new(None, &self.value)
        };
        self.client.send(self.topic, record).await?;
        self.pace.advance();
        self.thread.counters.sent.fetch_add(1, Relaxed);
        Ok(())
    }

    /// Takes acknowledgements meanwhile.
    async fn sleep(&mut self, time: Duration) -> Result<()> {
        self.timer.set(time.min(LONGEST_SLEEP))?;
        loop {
            tokio::select! {
                biased;
                taken = self.client.take_next(), if self.client.is_waiting() => {
                    self.record_arrivals();
                    taken?;
                }
                expired = self.timer.expired() => return Ok(expired?),
            }
        }
    }

    fn record_arrivals(&mut self) {
        let mut count = 0;
        for (times, arrived) in self.client.arrivals() {
            count += 1;
            let mut recorder = self.thread.recorder.borrow_mut();
            recorder.acknowledged(times, arrived - self.start, self.run.controls.end());
        }
        self.thread.counters.acknowledged.fetch_add(count, Relaxed);
    }
}

/// The due times of one producer's records. All producers together make an even stream.
struct Pace {
    rate: u64,
    number: u64,
    producers: u64,
    /// When the rate last changed.
    origin: Duration,
    /// The next record's place in the stream of all producers since then.
    place: u64,
    due: Duration,
}

impl Pace {
    fn new(rate: u64, number: usize, producers: usize) -> Self {
        let mut pace = Self {
            rate,
            number: number as u64,
            producers: producers as u64,
            origin: Duration::ZERO,
            place: 0,
            due: Duration::ZERO,
        };
        pace.move_to(pace.number);
        pace
    }

    fn due(&self) -> Duration {
        self.due
    }

    fn advance(&mut self) {
        self.move_to(self.place + self.producers);
    }

    /// Only the search changes the rate. It lowers it when producers are behind, so the records that
    /// are overdue then are never sent.
    fn change(&mut self, rate: u64, now: Duration) {
        if rate != self.rate {
            self.origin = if rate < self.rate {
                now
            } else {
                self.due.min(now)
            };
            self.rate = rate;
            self.move_to(self.number);
        }
    }

    fn move_to(&mut self, place: u64) {
        let nanos = place % self.rate * 1_000_000_000 / self.rate;
        self.place = place;
        self.due = self.origin + Duration::new(place / self.rate, nanos as u32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_take_turns_and_a_lower_rate_drops_what_is_overdue() {
        let mut pace = Pace::new(1000, 2, 4);
        let mut next = |change: Option<(u64, u64)>| {
            if let Some((rate, now_ms)) = change {
                pace.change(rate, Duration::from_millis(now_ms));
            }
            let due = pace.due().as_millis();
            pace.advance();
            due
        };
        assert_eq!(
            [next(None), next(None), next(Some((1000, 900)))],
            [2, 6, 10]
        );
        assert_eq!([next(Some((100, 900))), next(None)], [920, 960]);
    }
}
