//! `--probe`: sends one record at a time and prints when each was acknowledged, so that an external
//! fault injector can measure failover time.

use std::io::{self, Write};
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use corelog_client::{Durability, PartitionIndex};
use corelog_testbed::cores;
use corelog_testbed::interrupt;

use crate::args::Args;
use crate::plan::Plan;
use crate::run::workload::clients;
use crate::run::workload::session::{Session, Topic};

const BATCH_BYTES: usize = 16 << 10;
/// Pause after each acknowledgement.
const REST: Duration = Duration::from_millis(1);

pub(crate) fn run(args: &Args) -> Result<()> {
    let plan = Plan::new(args, &cores::available())?;
    let servers = plan.brokers.clone().context("--probe needs --brokers")?;
    interrupt::watch()?;
    clients::run_one(&plan.cores, || async {
        let session = Session::new(&plan, servers.clone());
        let durability = args.durability.unwrap_or(Durability::Written);
        let topic = session.create_topic(durability, args.partitions.unwrap_or(1));
        let topic = topic.await?;
        let duration = Duration::from_secs(args.duration_s());
        let probed = probe(&session, &topic, plan.record_size, duration).await;
        probed.and(session.delete_topic(&topic).await)
    })
}

async fn probe(
    session: &Session<'_>,
    topic: &Topic,
    size: usize,
    duration: Duration,
) -> Result<()> {
    let bytes = AtomicU64::new(0);
    let mut sender = session.sender(BATCH_BYTES, 0, &bytes).await?;
    sender.prepare(&topic.name).await?;
    let (value, began) = (vec![b'p'; size], Instant::now());
    for partition in (0..topic.partitions).cycle() {
        if began.elapsed() > duration || interrupt::requested() {
            break;
        }
        let sent = seconds()?;
        let index = Some(PartitionIndex::new(partition));
        sender.send(&topic.name, index, &value).await?;
        sender.take_all().await?;
        let (name, acknowledged) = (&topic.name, seconds()?);
        writeln!(
            io::stdout(),
            "{name} {partition} {sent:.6} {acknowledged:.6}"
        )?;
        tokio::time::sleep(REST).await;
    }
    sender.close().await.map(drop)
}

/// Unix time in seconds.
fn seconds() -> Result<f64> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_secs_f64())
}
