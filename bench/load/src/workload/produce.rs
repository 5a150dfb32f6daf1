//! Producers at full load, limited only by backpressure.

use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_protocol::PartitionIndex;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;
use corelog_testbed::payload::{Epoch, Payloads, Stamp};

use super::clients;
use super::session::{Session, Topic};
use super::start_barrier::{BarrierGuard, StartBarrier};
use super::tracker::Sent;
use crate::client::{Pauses, Record, Sender, Times};

/// Records between checks of the clock and at the deliveries.
const STRIDE: u64 = 64;

/// Kafka's own default since version 4.
pub(super) const LINGER_MS: u32 = 5;

/// Maximum record bytes sent before yielding to the producer's connections.
const LONGEST_BREATH: usize = 64 << 10;

/// What the session's producers shall send together.
pub struct FullLoad<'a> {
    pub topic: &'a Topic,
    /// Otherwise the producers' partitioner chooses.
    pub is_round_robin: bool,
    pub batch_bytes: usize,
    /// The number of the first producer, in its records' stamps.
    pub first_producer: usize,
    /// How long they send, at most, and how much.
    pub time: Option<Duration>,
    pub records: u64,
}

/// With `line`, timing starts once every producer has delivered a record. `progress` counts the
/// bytes acknowledged.
pub fn run(
    session: &Session,
    all: &FullLoad<'_>,
    line: Option<&StartBarrier<'_>>,
    progress: &AtomicU64,
) -> Result<Vec<Produced>> {
    let options = &session.options;
    let producers = options.producers as u64;
    let epoch = Epoch::now();
    clients::run(&options.cores, options.producers, |number| {
        let place = line.map(StartBarrier::place);
        async move {
            let linger_ms = options.linger_ms.unwrap_or(LINGER_MS);
            let sender = session
                .sender(all.batch_bytes, linger_ms, Some(progress))
                .await?;
            let mut payloads = Payloads::new(options.record_size);
            let left = u64::from((number as u64) < all.records % producers);
            let load = Load {
                topic: &all.topic.name,
                in_turn: all.is_round_robin.then_some(all.topic.partitions),
                number: u32::try_from(all.first_producer + number)
                    .context("fewer producers than 2^32")?,
                epoch,
                place,
                time: all.time,
                records: all.records / producers + left,
                breath: all.batch_bytes.min(LONGEST_BREATH),
            };
            produce(sender, &mut payloads, load).await
        }
    })
}

/// What a producer shall send.
struct Load<'a> {
    topic: &'a str,
    /// Send round-robin over this many partitions. `None` uses the producer's partitioner.
    in_turn: Option<i32>,
    /// The producer's number, in its records' stamps.
    number: u32,
    epoch: Epoch,
    /// The barrier to wait at after one unmeasured record. `None` starts immediately.
    place: Option<BarrierGuard<'a>>,
    /// How long it sends, at most, and how much.
    time: Option<Duration>,
    records: u64,
    /// Record bytes between yields, which let responses be processed.
    breath: usize,
}

impl Load<'_> {
    fn stamp(&self, sequence: u64, due: Duration) -> Stamp {
        Stamp {
            producer: self.number,
            sequence,
            due,
        }
    }

    fn partition(&self, sequence: u64) -> Option<PartitionIndex> {
        self.in_turn.map(|count| {
            let index = sequence % u64::try_from(count).unwrap_or(1).max(1);
            PartitionIndex::new(i32::try_from(index).unwrap_or(0))
        })
    }
}

/// One producer's results.
pub struct Produced {
    pub sent: u64,
    /// Records sent after the start barrier.
    pub measured: u64,
    pub acknowledged: u64,
    pub started: Instant,
    pub ended: Instant,
    /// From `send` to the acknowledgement, of one record in `STRIDE`.
    pub latencies: Latencies,
    /// The longest time without an acknowledgement, up to the last one.
    pub longest_pause: Duration,
}

impl Sent {
    pub fn of<'a>(produced: impl IntoIterator<Item = &'a Produced>) -> Self {
        let mut sent = Self::default();
        for it in produced {
            sent.extend(Self::of_one(it.sent, it.acknowledged));
        }
        sent
    }
}

/// Sends records until the load is done, then waits for every acknowledgement.
async fn produce(
    mut sender: Sender<'_>,
    payloads: &mut Payloads,
    mut load: Load<'_>,
) -> Result<Produced> {
    let (mut first, size) = (0, payloads.size());
    let mut latencies = Latencies::new();
    let started = match load.place.take() {
        None => Instant::now(),
        Some(place) => {
            let value = payloads.stamped(load.stamp(first, load.epoch.elapsed()));
            let handed_over = sender
                .send(load.topic, Record::new(load.partition(first), value))
                .await;
            handed_over.with_context(|| format!("producer {}", load.number))?;
            sender.flush().await?;
            first += 1;
            place.ready().await
        }
    };
    let until = load.time.map(|time| started + time);
    let mut measured = 0;
    let mut unsettled_bytes = 0;
    let mut due = load.epoch.elapsed();
    *sender.pauses() = Pauses::since(started);
    while measured < load.records {
        let is_timed = measured.is_multiple_of(STRIDE);
        if is_timed {
            let now = Instant::now();
            if interrupt::requested() || until.is_some_and(|until| now >= until) {
                break;
            }
            due = load.epoch.until(now);
        }
        let most = (STRIDE - measured % STRIDE).min(load.records - measured);
        let sequences = (first + measured)..(first + measured + most);
        let values = payloads.stamped_from(load.stamp(sequences.start, due), most as usize);
        unsettled_bytes += values.len() * size;
        measured += values.len() as u64;
        let records = sequences.map(|it| load.partition(it)).zip(values);
        let times = is_timed.then_some(Times { due, sent: due });
        let handed_over = sender.send_all(load.topic, records, times).await;
        handed_over.with_context(|| format!("producer {}", load.number))?;
        if unsettled_bytes >= load.breath {
            unsettled_bytes = 0;
            sender.take_ready().await?;
            record_arrivals(&mut sender, load.epoch, &mut latencies);
            tokio::task::yield_now().await;
        }
    }
    sender.flush().await?;
    let (acknowledged, ended) = (sender.acknowledged(), Instant::now());
    record_arrivals(&mut sender, load.epoch, &mut latencies);
    let longest_pause = sender.pauses().longest();
    sender.close().await?;
    Ok(Produced {
        sent: first + measured,
        measured,
        acknowledged,
        started,
        ended,
        longest_pause,
        latencies,
    })
}

fn record_arrivals(sender: &mut Sender<'_>, epoch: Epoch, latencies: &mut Latencies) {
    for (times, arrived) in sender.arrivals() {
        latencies.record(epoch.until(arrived).saturating_sub(times.sent));
    }
}
