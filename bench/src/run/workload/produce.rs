//! One producer at full load, limited only by backpressure.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_protocol::PartitionIndex;
use corelog_testbed::interrupt;
use corelog_testbed::latency::Latencies;
use corelog_testbed::payload::{Epoch, Payloads, Stamp};

use super::start_barrier::BarrierGuard;
use crate::run::client::{Pauses, Sender};

/// Records between checks of the clock and at the deliveries.
const STRIDE: u64 = 64;

/// What a producer shall send.
pub(crate) struct Load<'a> {
    pub(crate) topic: &'a str,
    /// Send round-robin over this many partitions. `None` uses the producer's partitioner.
    pub(crate) in_turn: Option<i32>,
    /// The producer's number, in its records' stamps.
    pub(crate) number: u32,
    pub(crate) epoch: Epoch,
    /// The barrier to wait at after one unmeasured record. `None` starts immediately.
    pub(crate) place: Option<BarrierGuard<'a>>,
    /// How long it sends, at most, and how much.
    pub(crate) time: Option<Duration>,
    pub(crate) records: u64,
    /// Record bytes between yields, which let responses be processed.
    pub(crate) breath: usize,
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
pub(crate) struct Produced {
    pub(crate) sent: u64,
    /// Records sent after the start barrier.
    pub(crate) measured: u64,
    pub(crate) acknowledged: u64,
    pub(crate) started: Instant,
    pub(crate) ended: Instant,
    /// From `send` to the acknowledgement, of one record in [`STRIDE`].
    pub(crate) latencies: Latencies,
    /// The longest time without an acknowledgement, up to the last one.
    pub(crate) longest_pause: Duration,
}

/// Sends records until the load is done, then waits for every acknowledgement.
pub(crate) async fn produce(
    mut sender: Sender<'_>,
    payloads: &mut Payloads,
    mut load: Load<'_>,
) -> Result<Produced> {
    let mut first = 0;
    let started = match load.place.take() {
        None => Instant::now(),
        Some(place) => {
            let value = payloads.stamped(load.stamp(first, load.epoch.elapsed()));
            let handed_over = sender.send(load.topic, load.partition(first), value).await;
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
        if measured.is_multiple_of(STRIDE) {
            let now = Instant::now();
            if interrupt::requested() || until.is_some_and(|until| now >= until) {
                break;
            }
            sender.time_next(now);
            due = load.epoch.elapsed();
        }
        let most = (STRIDE - measured % STRIDE).min(load.records - measured);
        let sequences = (first + measured)..(first + measured + most);
        let stamps = sequences.clone().map(|it| load.stamp(it, due));
        let values = payloads.stamped_together(stamps);
        unsettled_bytes += values.iter().map(|value| value.len()).sum::<usize>();
        measured += values.len() as u64;
        let partitions = sequences.map(|it| load.partition(it));
        let handed_over = sender.send_all(load.topic, partitions.zip(values)).await;
        handed_over.with_context(|| format!("producer {}", load.number))?;
        if unsettled_bytes >= load.breath {
            unsettled_bytes = 0;
            sender.take_ready().await?;
            tokio::task::yield_now().await;
        }
    }
    sender.flush().await?;
    let (acknowledged, ended) = (sender.acknowledged(), Instant::now());
    Ok(Produced {
        sent: first + measured,
        measured,
        acknowledged,
        started,
        ended,
        longest_pause: sender.pauses().longest(),
        latencies: sender.close().await?,
    })
}
