//! Delays a journal write (a group) until producers have sent all that they may have in flight.
//!
//! This applies only while the disk [lacks the bandwidth](corelog_log_scheduler::DiskScheduler::gathers_commits) to
//! write small appends twice. Producers then wait for acknowledgements, and answer each fsync with a
//! burst of requests. In one group, that burst has enough of each partition to bypass the journal.
//!
//! A group waits at most as long as the device takes for 8 MiB. Its partitions bypass the journal
//! if they have 24 KiB on average. Each bypass costs two operations, so some partitions stay in the
//! journal if IOPS are short too. From three segments on, one syncfs(2) replaces their fsyncs.

use std::cell::Cell;
use std::time::Duration;

use corelog_log_scheduler::ShardDisk;
use corelog_runtime::{Instant, now, sleep};

use super::forming::GATHERED_GROUP_BYTES;

/// A burst has ended after a pause in which the disk could write this, the default size of a
/// request.
const PAUSE_BYTES: u64 = 1 << 20;
/// A burst that is nearly as large as the recent ones needs only this fraction of that pause.
const FULL_PAUSE_DIVISOR: u32 = 8;
/// Other shards send no notifications.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Gathering {
    burst: Cell<Option<Burst>>,
    /// The size of the largest recent burst.
    full_bytes: Cell<usize>,
}

#[derive(Clone, Copy)]
struct Burst {
    began: Instant,
    /// The queued bytes of this shard and of all shards at the last look.
    own_bytes: usize,
    bytes: usize,
    /// When the burst last grew, or an fsync held back the responses that let it grow.
    grew: Instant,
}

impl Gathering {
    /// When to ask again, or a time up to `now` if the next group begins. It waits no longer than a
    /// full one takes to write.
    pub(super) fn deadline(&self, disk: &ShardDisk, own_bytes: usize, now: Instant) -> Instant {
        let (shards, earlier) = (disk.scheduler().gathered_commits(), self.burst.get());
        let counted = earlier.map_or(0, |it| it.own_bytes);
        let bytes = shards.add_to_burst(own_bytes.saturating_sub(counted));
        let paused = earlier.filter(|it| it.bytes == bytes && !shards.has_fsyncs());
        let burst = Burst {
            began: earlier.map_or(now, |it| it.began),
            own_bytes,
            bytes,
            grew: paused.map_or(now, |it| it.grew),
        };
        self.burst.set(Some(burst));
        let (mut pause, full) = (disk.transfer_time(PAUSE_BYTES), self.full_bytes.get());
        if full > 0 && bytes >= full - full / 10 {
            pause /= FULL_PAUSE_DIVISOR;
        }
        let latest = burst.began + disk.transfer_time(GATHERED_GROUP_BYTES as u64);
        let joins_others = shards.has_writes() && !shards.has_fsyncs();
        match joins_others {
            true => now,
            false => latest.min(burst.grew + pause).min(now + POLL_INTERVAL),
        }
    }

    /// A group has taken the burst.
    pub(super) fn end(&self) {
        let bytes = self.burst.take().map_or(0, |it| it.bytes);
        self.full_bytes.update(|full| bytes.max(full - full / 64));
    }
}

/// Delays a gathered group's fsync while other shards write their part of the same burst. Segments
/// share blocks of file system metadata, which are then written once for all.
pub(super) async fn wait_for_other_shards(disk: &ShardDisk) {
    let latest = now() + disk.transfer_time(GATHERED_GROUP_BYTES as u64);
    while disk.scheduler().gathered_commits().has_writes() && now() < latest {
        sleep(POLL_INTERVAL).await;
    }
}
