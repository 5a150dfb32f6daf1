//! Writes a few records to each partition, and reads them repeatedly from the broker's memory.

use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use anyhow::Result;
use corelog_client::TopicPartition;
use corelog_testbed::interrupt::unless_failed;
use corelog_testbed::payload::{Epoch, Payloads, Stamp};

use super::clients;
use super::consume::{Consumed, OffsetRange, read_ahead, read_repeatedly, share_out};
use super::produce::LINGER_MS;
use super::session::Session;
use super::start_barrier::StartBarrier;
use crate::client::{Record, Sender};

/// Bytes per partition: well within the broker's in-memory tail.
const BYTES_EACH: usize = 2 << 20;

const BATCH: usize = 256 << 10;

/// Records between checks of the deliveries.
const STRIDE: u64 = 64;

/// What each of several consumers reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// Its share of the partitions.
    Share,
    /// All of them, as the others do.
    All,
}

/// Writes the records to be read into every partition; returns how many.
pub fn fill(session: &Session, partitions: &[OffsetRange]) -> Result<u64> {
    let record_size = session.options.record_size;
    let records = (BYTES_EACH / record_size).max(1) as u64;
    clients::run_one(&session.options.cores, || {
        unless_failed(async move {
            let mut sender = session.sender(BATCH, LINGER_MS, None).await?;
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
    })
}

/// Each of the session's consumers waits at `line`, and then reads pass after pass for `time`.
pub fn read(
    session: &Session,
    stretches: &[OffsetRange],
    readers: Readers,
    time: Duration,
    line: &StartBarrier<'_>,
    progress: &AtomicU64,
) -> Result<Vec<Consumed>> {
    let consumers = session.options.consumers;
    clients::run(&session.options.cores, consumers, |number| {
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
        sender
            .send(topic, Record::new(Some(*partition), value))
            .await?;
        if sequence % STRIDE == 0 {
            sender.take_ready().await?;
        }
    }
    Ok(())
}
