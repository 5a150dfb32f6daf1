//! Consuming from the tail: the newest records, which the broker still holds in memory.
//!
//! A tailing consumer is limited by the producers' rate. To find the broker's limit, the newest
//! records of several partitions are read repeatedly. These slices alternate with those of a
//! loopback stream.

use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::TopicPartition;
use corelog_protocol::Durability;
use corelog_testbed::interrupt;
use corelog_testbed::payload::{Epoch, Payloads, Stamp};

use super::Suite;
use super::slice::{Slice, middle_of};
use super::throughput::LINGER_MS;
use crate::results::{Activity, Throughput};
use crate::run::client::Sender;
use crate::run::workload::clients;
use crate::run::workload::consume::{
    Consumed, OffsetRange, read_ahead, read_repeatedly, share_out,
};

/// Minimum partition count, so that a pass is long compared with the round trip that starts it.
const LEAST_PARTITIONS: i32 = 16;

/// Bytes per partition: well within the broker's in-memory tail.
const BYTES_EACH: usize = 2 << 20;

const BATCH: usize = 256 << 10;

/// Records between checks of the deliveries.
const STRIDE: u64 = 64;

/// Slices per median.
const SLICES: u32 = 3;

/// What each of several consumers reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readers {
    /// Its share of the partitions.
    Share,
    /// All of them, as the others do.
    All,
}

impl Suite<'_> {
    pub(super) fn consume_from_the_tail(
        &mut self,
        durability: Durability,
        readers: Readers,
    ) -> Result<Option<Throughput>> {
        if interrupt::requested() {
            return Ok(None);
        }
        let topic = self.topic(durability, self.plan.partitions.max(LEAST_PARTITIONS))?;
        let before = self.ends(&topic)?;
        let time = self.plan.times.tail;
        self.progress.step("consume from the tail", time);
        let filled = self.fill(&before)?;
        let stretches = self.written_since(&before, filled)?;
        // Check every record once here, since the timed passes only count batches.
        let (_, tracker) = self.read_all(&stretches)?;
        if !interrupt::requested() {
            let verdict = tracker.account(&[filled], filled);
            self.verdict.add(verdict.context("consume from the tail")?);
        }
        let mut slices = Vec::new();
        let mut streams = Vec::new();
        for _ in 0..SLICES {
            slices.push(self.read_tail(&stretches, readers, time / SLICES)?);
            if self.ceilings.is_some() {
                streams.push(self.loopback_stream(time / SLICES)?);
            }
        }
        self.delete(&topic)?;
        if interrupt::requested() {
            return Ok(None);
        }
        let what = match readers {
            Readers::Share => self.row(None, Activity::Tail),
            Readers::All => self.row(Some(durability), Activity::FanOut),
        };
        if let (Some(ceilings), Some(stream)) = (&mut self.ceilings, middle_of(&streams)) {
            ceilings.loopback_stream_mb_per_s = stream;
        }
        let mut figure = self.figure(what, &slices, |reached| self.loopback_ceiling(reached));
        figure.stands_beside(&streams);
        Ok(Some(figure))
    }

    /// Writes the records to be read into every partition; returns how many.
    fn fill(&self, partitions: &[OffsetRange]) -> Result<u64> {
        let record_size = self.plan.record_size;
        let records = (BYTES_EACH / record_size).max(1) as u64;
        let session = &self.session;
        clients::run_one(&self.plan.cores, || async move {
            let unseen = AtomicU64::new(0);
            let mut sender = session.sender(BATCH, LINGER_MS, &unseen).await?;
            let mut payloads = Payloads::new(record_size);
            let mut sequence = 0;
            for partition in partitions {
                let next = sequence + records;
                send_to(&mut sender, partition, &mut payloads, sequence..next).await?;
                sequence = next;
            }
            sender.flush().await?;
            sender.close().await?;
            Ok(sequence)
        })
    }

    /// One slice: pass after pass until its time is over.
    fn read_tail(
        &self,
        stretches: &[OffsetRange],
        readers: Readers,
        time: Duration,
    ) -> Result<Slice> {
        let consumers = self.plan.consumers;
        let (session, progress) = (&self.session, self.progress.bytes());
        let (consumed, observed) = self.watched_from_start(consumers, |line| {
            clients::run(&self.plan.cores, consumers, |number| {
                let place = line.place();
                async move {
                    let mut receiver = session.receiver().await?;
                    let mine = match readers {
                        Readers::Share => share_of_tail(stretches, number, consumers),
                        Readers::All => stretches.to_vec(),
                    };
                    read_ahead(&mut receiver, &mine).await?;
                    let until = place.ready().await + time;
                    let is_over = || Instant::now() >= until;
                    read_repeatedly(&mut receiver, &mine, is_over, progress).await
                }
            })
        })?;
        let consumed: Vec<&Consumed> = consumed.iter().collect();
        Ok(Slice::of_consumers(&consumed, observed))
    }
}

/// Like [`share_out`], but surplus consumers reread other consumers' ranges.
fn share_of_tail(stretches: &[OffsetRange], number: usize, consumers: usize) -> Vec<OffsetRange> {
    if consumers > stretches.len() {
        vec![stretches[number % stretches.len()].clone()]
    } else {
        share_out(stretches, number, consumers)
    }
}

async fn send_to(
    sender: &mut Sender<'_>,
    stretch: &OffsetRange,
    payloads: &mut Payloads,
    sequences: Range<u64>,
) -> Result<()> {
    let epoch = Epoch::now();
    for sequence in sequences {
        let value = payloads.stamped(Stamp {
            producer: 0,
            sequence,
            due: epoch.elapsed(),
        });
        let TopicPartition { topic, partition } = &stretch.partition;
        sender.send(topic, Some(*partition), value).await?;
        if sequence % STRIDE == 0 {
            sender.take_ready().await?;
        }
    }
    Ok(())
}
