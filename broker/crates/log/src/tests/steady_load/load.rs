//! The devices, and the loads on them.
//!
//! A producer sends 200 requests a second to 100 partitions, on one shard or four. The first ten
//! seconds do not count. At 30, 60 and 80 % of what the device can take:
//!
//! - no 100 ms may submit more bytes or operations than the device serves in that time;
//! - the p99 must be within 1.5 times that of a device with the same access time and no limits;
//! - the disk may write 1.1 bytes per byte at `written` (1.15 with 3,000 partitions), and 2.2 at
//!   `sync`.
//!
//! Loads of 1 and 30 % meet five stalls of 50 ms to 5 s. From 100 ms after the device could have
//! caught up, each second's p50 and p99 must be within 1.5 times the highest without stalls.
//!
//! Not simulated: retention, the scrub, CPU time, the file system's own journal, and the
//! write-back of the page cache ring.

use std::time::Duration;

use corelog_protocol::Durability;

use crate::tests::shared_disk::{CLOUD_VOLUME, Limits, NVME_DRIVE, SPINNING_DISK};

const SOLID_STATE_DRIVE: Limits = (500_000_000, 50_000);
const USUAL_INTERVAL: Duration = Duration::from_millis(5);
const USUAL_PARTITIONS: usize = 100;
const MAX_BATCHES_PER_REQUEST: usize = 100;
const MIN_BATCH_BYTES: usize = 4000;
/// A request that nearly fills a journal group.
const LARGE_REQUEST_BYTES: f64 = 750_000.0;
/// The most of the device's time that the bytes and the requests' fsyncs may take.
const MAX_BUSY_PERCENT: f64 = 85.0;

/// Keyed records at a constant rate. All partitions get equal batches in turn, so they fill together.
pub(super) struct Load {
    /// `DEVICE/DURABILITY/PERCENT[/SHARDS[/PARTITIONS]]`.
    pub(super) name: String,
    pub(super) device: Limits,
    pub(super) durability: Durability,
    /// Of what the device can take.
    pub(super) percent: u32,
    pub(super) shards: u16,
    pub(super) partitions: usize,
    /// The time between two requests.
    pub(super) interval: Duration,
    /// One, whose requests span all shards, or one for each shard. They send in turn.
    pub(super) connections: usize,
    /// Several shards share one shard's journal space, or their checkpoints would be minutes apart.
    pub(super) shares_journal: bool,
}

impl Load {
    /// The loads that `CORELOG_TEST_LOADS` names, or else the `usual` ones. `all` stands for each
    /// device and durability at these `percents`, on one shard and on four.
    pub(super) fn selected(usual: &str, percents: &[u32]) -> Vec<Load> {
        let names = std::env::var("CORELOG_TEST_LOADS").unwrap_or_else(|_| usual.to_owned());
        if names != "all" {
            return names.split_whitespace().map(Load::named).collect();
        }
        let mut loads = Vec::new();
        for device in ["volume", "ssd", "hdd"] {
            for durability in ["sync", "written"] {
                for percent in percents {
                    let name = |shards| format!("{device}/{durability}/{percent}/{shards}");
                    loads.extend([1, 4].map(|shards| Load::named(&name(shards))));
                }
            }
        }
        loads
    }

    pub(super) fn named(name: &str) -> Load {
        let parts: Vec<_> = name.split('/').collect();
        assert!(parts.len() >= 3, "{name} is not DEVICE/DURABILITY/PERCENT");
        Load {
            name: name.to_owned(),
            device: match parts[0] {
                "volume" => CLOUD_VOLUME,
                "ssd" => SOLID_STATE_DRIVE,
                "nvme" => NVME_DRIVE,
                "hdd" => SPINNING_DISK,
                other => panic!("{other} is not volume, ssd, nvme or hdd"),
            },
            durability: match parts[1] {
                "sync" => Durability::Sync,
                "written" => Durability::Written,
                other => panic!("{other} is not sync or written"),
            },
            percent: parts[2].parse().unwrap(),
            shards: parts.get(3).map_or(1, |it| it.parse().unwrap()),
            partitions: parts
                .get(4)
                .map_or(USUAL_PARTITIONS, |it| it.parse().unwrap()),
            interval: USUAL_INTERVAL,
            connections: 1,
            shares_journal: true,
        }
    }

    /// Keeps the load within its part of the IOPS too. At `sync` a request takes a write and an
    /// fsync on each of its shards, and too many of those fill a device at any rate of bytes.
    pub(super) fn fit_to_iops(&mut self) {
        if self.durability != Durability::Sync {
            return;
        }
        let (_, iops) = self.device;
        let percent_per_operation = 100.0 / (f64::from(iops) * self.interval.as_secs_f64());
        if f64::from(self.percent) + f64::from(self.shards) * percent_per_operation
            > MAX_BUSY_PERCENT
        {
            self.connections = self.shards.into();
        }
        if 2.0 * percent_per_operation > 100.0 {
            self.interval =
                Duration::from_secs_f64(LARGE_REQUEST_BYTES / self.bytes_per_second() as f64);
        }
    }

    /// A spinning disk needs the default journals to hold the longest stall's records until it has
    /// written them out.
    pub(super) fn fit_to_stalls(&mut self) {
        self.shares_journal = self.device != SPINNING_DISK;
    }

    /// The journal space of all shards, in that of one by default.
    pub(super) fn journals(&self) -> u16 {
        if self.shares_journal { 1 } else { self.shards }
    }

    /// What a device can take is a constant. For the spinning disk it follows from the log's design.
    pub(super) fn bytes_per_second(&self) -> u64 {
        let capacity = match (self.device, self.durability) {
            // A megabyte takes 1.3 seeks in the journal, 1 in a segment, 0.8 for checkpoints, and
            // 1.3 for fsyncs.
            (SPINNING_DISK, Durability::Sync) => 34_000_000,
            // It takes 2.4 for extents and their fsyncs, 0.8 for groups, and 0.5 for checkpoints.
            (SPINNING_DISK, _) => 40_000_000,
            // Small batches are written to the journal and to their segments.
            ((bandwidth, _), Durability::Sync) => bandwidth / 2,
            ((bandwidth, _), _) => bandwidth,
        };
        capacity * u64::from(self.percent) / 100
    }

    /// The number of batches in a request, and the bytes of each.
    pub(super) fn request(&self) -> (usize, usize) {
        let bytes = (self.bytes_per_second() as f64 * self.interval.as_secs_f64()) as usize;
        let most = MAX_BATCHES_PER_REQUEST.min(self.partitions / self.connections);
        let batches = (bytes / MIN_BATCH_BYTES).clamp(1, most);
        (batches, bytes / batches)
    }

    /// The most that the disk may write for each byte of the load.
    pub(super) fn max_disk_bytes(&self) -> f64 {
        match self.durability {
            Durability::Sync => 2.2,
            // Of the 1.4 that a broker may write, the rest is for two write-backs of the ring in 30 s.
            _ if self.partitions > USUAL_PARTITIONS => 1.15,
            _ => 1.1,
        }
    }
}
