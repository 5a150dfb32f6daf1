//! The plan for a workload file of the OpenMessaging Benchmark: the file's load, scaled by the flags.

mod file;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use corelog_protocol::Durability;
use corelog_testbed::payload::Payloads;
use corelog_testbed::quantity::ByteSize;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Plan;
use crate::args::Args;

pub(crate) use crate::args::Share;
pub(crate) use file::read;

const BATCH: ByteSize = ByteSize(128 << 10);
const LINGER_MS: u32 = 1;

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
    /// Brokers, cores and the clients' other settings.
    pub(crate) base: Plan,
}

/// What all shares of a run do together. Part of the JSON report.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) name: String,
    pub(crate) topics: usize,
    pub(crate) partitions_per_topic: i32,
    pub(crate) key_distributor: KeyDistributor,
    pub(crate) message_bytes: usize,
    /// CRC-32C of the payloads.
    pub(crate) payload_crc: u32,
    pub(crate) producers_per_topic: usize,
    pub(crate) subscriptions_per_topic: usize,
    pub(crate) consumers_per_subscription: usize,
    /// Records a second of all producers. `None` searches for the highest.
    pub(crate) rate: Option<u64>,
    /// Unread bytes of all subscriptions at which paused consumers resume. 0: they never pause.
    pub(crate) backlog_bytes: u64,
    /// The part of the backlog that must be read before the test's duration counts.
    pub(crate) backlog_drain_ratio: f64,
    pub(crate) warm_up_ms: u64,
    pub(crate) duration_ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum KeyDistributor {
    #[default]
    NoKey,
    KeyRoundRobin,
    RandomNano,
}

impl OpenMessagingPlan {
    pub(crate) fn new(args: &Args, path: &Path, available_cores: &[usize]) -> Result<Self> {
        let (load, payloads) = read(path)?;
        let load = load.scaled(args)?;
        let mut base = Plan::new(args, available_cores)?;
        if let Some(name) = base.brokers.as_ref().and_then(|it| it.plain_streams()) {
            anyhow::bail!(
                "{} needs consumer groups, which {name} lacks",
                path.display()
            );
        }
        base.partitions = load.partitions_per_topic;
        base.record_size = load.message_bytes;
        (base.producers, base.consumers) = (load.producers(), load.consumers());
        Ok(Self {
            load,
            payloads,
            durability: args.durability,
            batch_size: args.batch_size.unwrap_or(BATCH),
            linger_ms: args.linger_ms.unwrap_or(LINGER_MS),
            share: args.openmessaging.share.unwrap_or(Share::WHOLE),
            start: args.openmessaging.start_at,
            base,
        })
    }
}

impl Load {
    /// `--duration` scales the warm-up too, and both it and `--rate` scale the backlog, so that
    /// building the backlog takes the same part of the run.
    fn scaled(mut self, args: &Args) -> Result<Self> {
        let mut backlog = self.backlog_bytes as f64;
        if let Some(duration_ms) = args.duration.map(|seconds| seconds * 1000) {
            let factor = duration_ms as f64 / self.duration_ms as f64;
            self.warm_up_ms = (self.warm_up_ms as f64 * factor).round() as u64;
            self.duration_ms = duration_ms;
            backlog *= factor;
        }
        if let Some(rate) = args.rate {
            backlog *= rate as f64 / self.rate.unwrap_or(rate) as f64;
            self.rate = Some(rate);
        }
        let asked = args.openmessaging.backlog.map(|it| it.0 as u64);
        self.backlog_bytes = asked.unwrap_or(backlog.round() as u64);
        self.check_backlog()?;
        Ok(self)
    }

    fn check_backlog(&self) -> Result<()> {
        ensure!(
            self.backlog_bytes == 0 || self.rate.is_some(),
            "a backlog needs a fixed rate: set producerRate above 0"
        );
        ensure!(
            self.backlog_bytes == 0 || self.consumers() > 0,
            "a backlog needs consumers: set subscriptionsPerTopic above 0"
        );
        Ok(())
    }

    pub(crate) fn producers(&self) -> usize {
        self.topics * self.producers_per_topic
    }

    pub(crate) fn subscriptions(&self) -> usize {
        self.topics * self.subscriptions_per_topic
    }

    pub(crate) fn consumers(&self) -> usize {
        self.subscriptions() * self.consumers_per_subscription
    }

    pub(crate) fn partitions(&self) -> usize {
        self.topics * self.partitions_per_topic.unsigned_abs() as usize
    }

    pub(crate) fn warm_up(&self) -> Duration {
        Duration::from_millis(self.warm_up_ms)
    }

    pub(crate) fn duration(&self) -> Duration {
        Duration::from_millis(self.duration_ms)
    }

    /// The length of a report's intervals: that benchmark's ten seconds, or one in a short run.
    pub(crate) fn interval(&self) -> Duration {
        Duration::from_secs(if self.duration_ms < 100_000 { 1 } else { 10 })
    }
}
