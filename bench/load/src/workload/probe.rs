//! Sends one record at a time to each partition in turn, and prints when it was acknowledged.

use std::io::{self, Write};
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use corelog_client::PartitionIndex;
use corelog_testbed::interrupt;

use super::clients;
use super::session::{Session, Topic};
use crate::client::Record;

const BATCH_BYTES: usize = 16 << 10;
/// Pause after each acknowledgement.
const REST: Duration = Duration::from_millis(1);

pub fn run(session: &Session, topic: &Topic, duration: Duration) -> Result<()> {
    clients::run_one(&session.options.cores, || {
        interrupt::unless_failed(probe(session, topic, duration))
    })
}

async fn probe(session: &Session, topic: &Topic, duration: Duration) -> Result<()> {
    let mut sender = session.sender(BATCH_BYTES, 0, None).await?;
    sender.prepare(&topic.name).await?;
    let (value, began) = (vec![b'p'; session.options.record_size], Instant::now());
    for partition in (0..topic.partitions).cycle() {
        if began.elapsed() > duration || interrupt::requested() {
            break;
        }
        let sent = seconds()?;
        let index = Some(PartitionIndex::new(partition));
        sender.send(&topic.name, Record::new(index, &value)).await?;
        sender.take_all().await?;
        let (name, acknowledged) = (&topic.name, seconds()?);
        writeln!(
            io::stdout(),
            "{name} {partition} {sent:.6} {acknowledged:.6}"
        )?;
        tokio::time::sleep(REST).await;
    }
    sender.close().await
}

/// Unix time in seconds.
fn seconds() -> Result<f64> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_secs_f64())
}
