//! Consumers: one that checks every record, and one that takes whole batches.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use corelog_client::TopicPartition;
use corelog_protocol::Offset;
use corelog_testbed::interrupt;
use corelog_testbed::payload::Payloads;

use super::clients;
use super::session::Session;
use super::tracker::RecordTracker;
use crate::client::{Received, Receiver};

/// How long a consumer waits for the next records before it gives up.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Poll timeout, and so the interval between interrupt checks.
const POLL: Duration = Duration::from_millis(200);

/// The part of a partition to be read.
#[derive(Clone, Debug)]
pub struct OffsetRange {
    pub(crate) partition: TopicPartition,
    pub(crate) start: Offset,
    pub(crate) end: Offset,
}

impl OffsetRange {
    /// The number of records in the range.
    pub fn length(&self) -> u64 {
        u64::try_from(self.end.get() - self.start.get()).unwrap_or(0)
    }
}

/// What a consumer read, and when.
pub struct Consumed {
    pub records: u64,
    /// Bytes of the records' values, or of the batches where records were not looked at.
    pub bytes: u64,
    pub started: Instant,
    pub ended: Instant,
}

impl Consumed {
    pub(crate) fn start() -> Self {
        let now = Instant::now();
        Self {
            records: 0,
            bytes: 0,
            started: now,
            ended: now,
        }
    }

    /// Records a poll's result, and adds its bytes to `progress`.
    fn add(&mut self, received: Received, progress: &AtomicU64) {
        self.records += received.records;
        self.bytes += received.bytes;
        progress.fetch_add(received.bytes, Ordering::Relaxed);
    }
}

/// Which consumer reads which ranges.
pub(crate) fn share_out(
    stretches: &[OffsetRange],
    consumer: usize,
    consumers: usize,
) -> Vec<OffsetRange> {
    let mine = stretches.iter().skip(consumer).step_by(consumers);
    mine.cloned().collect()
}

/// Shares the ranges out to the session's consumers, and returns what each has read.
pub fn read_all(
    session: &Session,
    stretches: &[OffsetRange],
    payloads: &Payloads,
    progress: &AtomicU64,
) -> Result<Vec<(Consumed, RecordTracker)>> {
    let consumers = session.options.consumers.min(stretches.len());
    clients::run(&session.options.cores, consumers, |number| {
        let mine = share_out(stretches, number, consumers);
        async move {
            let mut receiver = session.receiver().await?;
            read_back(&mut receiver, &mine, payloads, progress).await
        }
    })
}

/// Reads all ranges once, tracking every record.
async fn read_back(
    receiver: &mut Receiver,
    stretches: &[OffsetRange],
    payloads: &Payloads,
    progress: &AtomicU64,
) -> Result<(Consumed, RecordTracker)> {
    let (mut tracker, mut checker) = (RecordTracker::default(), payloads.checker());
    let mut consumed = Consumed::start();
    let mut way = ReadProgress::begin(receiver, stretches).await?;
    while !way.is_done() && !interrupt::requested() {
        let received = receiver.poll(POLL, |partition, _, value| {
            tracker.enter(partition.get(), checker.check(value));
        });
        consumed.add(received.await?, progress);
        way.look(receiver)?;
    }
    consumed.ended = Instant::now();
    Ok((consumed, tracker))
}

/// Reads all ranges repeatedly until it is over. Batches are validated, their CRC included, but the
/// records in them are only counted.
pub(crate) async fn read_repeatedly(
    receiver: &mut Receiver,
    stretches: &[OffsetRange],
    is_over: impl Fn() -> bool,
    progress: &AtomicU64,
) -> Result<Consumed> {
    let mut consumed = Consumed::start();
    while !is_over() && !interrupt::requested() {
        read_through(receiver, stretches, &is_over, &mut consumed, progress).await?;
    }
    consumed.ended = Instant::now();
    Ok(consumed)
}

/// An unmeasured pass that keeps client startup out of the measurement.
pub(crate) async fn read_ahead(receiver: &mut Receiver, stretches: &[OffsetRange]) -> Result<()> {
    let (mut unmeasured, unseen) = (Consumed::start(), AtomicU64::new(0));
    read_through(receiver, stretches, || false, &mut unmeasured, &unseen).await
}

async fn read_through(
    receiver: &mut Receiver,
    stretches: &[OffsetRange],
    is_over: impl Fn() -> bool,
    consumed: &mut Consumed,
    progress: &AtomicU64,
) -> Result<()> {
    let mut way = ReadProgress::begin(receiver, stretches).await?;
    while !way.is_done() && !is_over() && !interrupt::requested() {
        consumed.add(receiver.poll_batches(POLL).await?, progress);
        way.look(receiver)?;
    }
    Ok(())
}

/// Makes a consumer read the partitions of `stretches` from an offset of each on.
pub(crate) async fn start_at(
    receiver: &mut Receiver,
    stretches: &[OffsetRange],
    offset: impl Fn(&OffsetRange) -> Offset,
) -> Result<()> {
    let place = |stretch: &OffsetRange| (stretch.partition.clone(), offset(stretch));
    let places: Vec<_> = stretches.iter().map(place).collect();
    receiver.start_at(&places).await
}

/// How far a consumer has come through its ranges.
struct ReadProgress {
    left: Vec<OffsetRange>,
    position_sum: i64,
    moved_at: Instant,
}

impl ReadProgress {
    async fn begin(receiver: &mut Receiver, stretches: &[OffsetRange]) -> Result<Self> {
        let left: Vec<OffsetRange> = stretches
            .iter()
            .filter(|stretch| stretch.start < stretch.end)
            .cloned()
            .collect();
        start_at(receiver, &left, |stretch| stretch.start).await?;
        Ok(Self {
            left,
            position_sum: 0,
            moved_at: Instant::now(),
        })
    }

    fn is_done(&self) -> bool {
        self.left.is_empty()
    }

    /// Drops the completed ranges. Fails if progress stalls.
    fn look(&mut self, receiver: &Receiver) -> Result<()> {
        let mut left = Vec::with_capacity(self.left.len());
        let mut sum = 0;
        for stretch in self.left.drain(..) {
            let reached = receiver.position(&stretch.partition)?;
            sum += reached.map_or(0, Offset::get);
            if reached.is_none_or(|reached| reached < stretch.end) {
                left.push(stretch);
            }
        }
        self.left = left;
        if sum != self.position_sum {
            self.position_sum = sum;
            self.moved_at = Instant::now();
        }
        match self.left.first() {
            Some(stuck) if self.moved_at.elapsed() > TIMEOUT => bail!(
                "{}: no record came within {} s; the consumer is at offset {:?} of {}",
                stuck.partition,
                TIMEOUT.as_secs(),
                receiver.position(&stuck.partition)?.map(Offset::get),
                stuck.end
            ),
            _ => Ok(()),
        }
    }
}
