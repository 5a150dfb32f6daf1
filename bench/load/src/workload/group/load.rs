//! A steady load during rebalances. Records are sent round-robin, so that every partition always
//! has new records and any consumer pause is visible.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use corelog_client::PartitionIndex;
use corelog_testbed::payload::{Epoch, Payloads, Stamp};

use super::{CHECK_INTERVAL, GroupRun};
use crate::client::{Record, Sender};

/// What a producer of the load has sent.
pub struct Sent {
    pub records: u64,
    pub acknowledged: u64,
    /// How long the load lasted.
    pub elapsed: Duration,
}

/// Sends `rate` records per second from when all members have joined until the load ends.
pub(crate) async fn send(
    sender: &mut Sender<'_>,
    topic: &str,
    number: u32,
    rate: f64,
    payloads: &mut Payloads,
    gathering: &GroupRun,
) -> Result<Sent> {
    sender.prepare(topic).await?;
    while !gathering.is_going() && !gathering.is_broken_off() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    let partitions = gathering.stretches.len().max(1) as u64;
    let (began, epoch) = (Instant::now(), Epoch::now());
    let mut sent = 0;
    while !gathering.over.load(Ordering::Acquire) && !gathering.is_broken_off() {
        let due = (began.elapsed().as_secs_f64() * rate) as u64;
        while sent < due {
            let value = payloads.stamped(Stamp {
                producer: number,
                sequence: sent,
                due: epoch.elapsed(),
            });
            let partition = i32::try_from((u64::from(number) + sent) % partitions)
                .context("fewer partitions than 2^31")?;
            gathering.sent.fetch_add(1, Ordering::AcqRel);
            sent += 1;
            let partition = PartitionIndex::new(partition);
            sender
                .send(topic, Record::new(Some(partition), value))
                .await?;
        }
        sender.take_ready().await?;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    let elapsed = began.elapsed();
    sender.flush().await?;
    gathering.sending.fetch_sub(1, Ordering::AcqRel);
    Ok(Sent {
        records: sent,
        acknowledged: sender.acknowledged(),
        elapsed,
    })
}
