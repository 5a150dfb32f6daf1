//! The plan for a workload file of the OpenMessaging Benchmark: the file's load, scaled by the flags.

mod file;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, ensure};
use corelog_protocol::Durability;
use corelog_testbed::payload::Payloads;
use corelog_testbed::quantity::ByteSize;
use jiff::Timestamp;

use super::Plan;
use crate::args::Args;

pub(crate) use crate::args::Share;
pub(crate) use corelog_bench_load::openmessaging::{KeyDistributor, Load};
pub(crate) use file::read;

const BATCH: ByteSize = ByteSize(128 << 10);
const LINGER_MS: u32 = 1;

/// Each interval keeps its histograms, so a long run gets longer intervals.
const MOST_INTERVALS: u64 = 1000;
/// The same limit for a file that sets `sampleRateMillis`.
const MOST_SAMPLES: u64 = 20_000;

/// What such a file adds to a [`Plan`].
#[derive(Debug)]
pub(crate) struct OpenMessagingPlan {
    pub(crate) load: Load,
    pub(crate) payloads: Payloads,
    /// `None`: what the brokers do by default.
    pub(crate) durability: Option<Durability>,
    pub(crate) batch_size: ByteSize,
    pub(crate) linger_ms: u32,
    pub(crate) share: Share,
    /// `None`: as soon as the clients are ready.
    pub(crate) start: Option<Timestamp>,
}

pub(super) fn translate(args: &Args, path: &Path, available_cores: &[usize]) -> Result<Plan> {
    let (load, payloads) = read(path)?;
    let load = scaled(load, args)?;
    let base = Plan::new(args, available_cores)?;
    if let Some(name) = base.brokers.as_ref().and_then(|it| it.plain_streams()) {
        anyhow::bail!(
            "{} needs consumer groups, which {name} lacks",
            path.display()
        );
    }
    Ok(Plan {
        partitions: load.partitions_per_topic,
        record_size: load.message_bytes,
        producers: load.producers(),
        consumers: load.consumers(),
        openmessaging: Some(Arc::new(OpenMessagingPlan {
            load,
            payloads,
            durability: args.durability,
            batch_size: args.batch_size.unwrap_or(BATCH),
            linger_ms: args.linger_ms.unwrap_or(LINGER_MS),
            share: args.openmessaging.share.unwrap_or(Share::WHOLE),
            start: args.openmessaging.start_at,
        })),
        ..base
    })
}

/// `--duration` scales the warm-up too, and both it and `--rate` scale the backlog, so that
/// building the backlog takes the same part of the run.
fn scaled(mut load: Load, args: &Args) -> Result<Load> {
    let mut backlog = load.backlog_bytes as f64;
    if let Some(duration_ms) = args.duration.map(|seconds| seconds * 1000) {
        let factor = duration_ms as f64 / load.duration_ms as f64;
        load.warm_up_ms = (load.warm_up_ms as f64 * factor).round() as u64;
        load.duration_ms = duration_ms;
        backlog *= factor;
    }
    if let Some(rate) = args.rate {
        backlog *= rate as f64 / load.rate.unwrap_or(rate) as f64;
        load.rate = Some(rate);
    }
    let asked = args.openmessaging.backlog.map(|it| it.0 as u64);
    load.backlog_bytes = asked.unwrap_or(backlog.round() as u64);
    check_backlog(&load)?;
    load.sample_ms = sample_ms(&load)?;
    Ok(load)
}

fn sample_ms(load: &Load) -> Result<Option<u64>> {
    const DEFAULT_MS: u64 = 10_000;
    let Some(asked) = load.sample_ms else {
        let least = load.duration_ms.div_ceil(MOST_INTERVALS);
        return Ok((least > DEFAULT_MS).then(|| least.next_multiple_of(DEFAULT_MS)));
    };
    let least = load.duration_ms.div_ceil(MOST_SAMPLES);
    ensure!(
        asked >= least,
        "sampleRateMillis is {asked}, and must be at least {least} for a run of this length"
    );
    Ok(Some(asked))
}

fn check_backlog(load: &Load) -> Result<()> {
    ensure!(
        load.backlog_bytes == 0 || load.rate.is_some(),
        "a backlog needs a fixed rate: set producerRate above 0"
    );
    ensure!(
        load.backlog_bytes == 0 || load.consumers() > 0,
        "a backlog needs consumers: set subscriptionsPerTopic above 0"
    );
    Ok(())
}
