//! The load that a workload file describes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// What all shares of a run do together. Part of the JSON report.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Load {
    pub name: String,
    pub topics: usize,
    pub partitions_per_topic: i32,
    pub key_distributor: KeyDistributor,
    pub message_bytes: usize,
    /// CRC-32C of the file's payloads; 0 for random letters.
    pub payload_crc: u32,
    pub producers_per_topic: usize,
    pub subscriptions_per_topic: usize,
    pub consumers_per_subscription: usize,
    /// Records a second of all producers. `None` searches for the highest.
    pub rate: Option<u64>,
    /// Unread bytes of all subscriptions at which paused consumers resume. 0: they never pause.
    pub backlog_bytes: u64,
    /// The part of the backlog that must be read before the test's duration counts.
    pub backlog_drain_ratio: f64,
    pub warm_up_ms: u64,
    pub duration_ms: u64,
    /// The length of a report's intervals, if the file sets it or the run is long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum KeyDistributor {
    #[default]
    NoKey,
    KeyRoundRobin,
    RandomNano,
}

impl Load {
    pub fn producers(&self) -> usize {
        self.topics * self.producers_per_topic
    }

    pub fn subscriptions(&self) -> usize {
        self.topics * self.subscriptions_per_topic
    }

    pub fn consumers(&self) -> usize {
        self.subscriptions() * self.consumers_per_subscription
    }

    pub fn partitions(&self) -> usize {
        self.topics * self.partitions_per_topic.unsigned_abs() as usize
    }

    pub fn warm_up(&self) -> Duration {
        Duration::from_millis(self.warm_up_ms)
    }

    pub fn duration(&self) -> Duration {
        Duration::from_millis(self.duration_ms)
    }

    /// The length of a report's intervals. By default that benchmark's ten seconds, or one in a short run.
    pub fn interval(&self) -> Duration {
        let default_ms = if self.duration_ms < 100_000 {
            1000
        } else {
            10_000
        };
        Duration::from_millis(self.sample_ms.unwrap_or(default_ms))
    }
}
