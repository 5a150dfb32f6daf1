//! The shard's periodic maintenance: enforces retention, rolls idle segments, expires idle
//! producers and aborts hanging transactions.
//!
//! Each partition is visited once per `log.retention.check.interval.ms`. Visits are spread evenly
//! over the interval, so ten thousand partitions cause no burst and appends never queue behind
//! other partitions' deletions. Each shard starts at a random phase.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::time::Duration;

use corelog_runtime::{ShutdownSignal, Task, random_u64, spawn};
use corelog_types::TopicPartition;
use futures_util::future::select;
use futures_util::{StreamExt, stream};

use crate::maintenance::retention_interval::RetentionInterval;
use crate::replicas::PartitionSlot;
use crate::routing::router::Router;

/// Visits overlap, so that on a saturated disk many new log start offsets share one fsync.
const MAX_CONCURRENT_VISITS: usize = 256;

/// The handle to the housekeeping task.
pub(crate) struct Housekeeping {
    task: RefCell<Option<Task<()>>>,
    shutdown: ShutdownSignal,
}

impl Housekeeping {
    pub(crate) fn new() -> Self {
        Self {
            task: RefCell::default(),
            shutdown: ShutdownSignal::new(),
        }
    }

    pub(crate) fn start(&self, router: Router, interval: Duration) {
        assert!(self.task.borrow().is_none(), "housekeeping is started once");
        let task = spawn(run(router, interval, self.shutdown.clone()));
        *self.task.borrow_mut() = Some(task);
    }

    /// Waits for the task to finish its current partitions.
    pub(crate) async fn stop(&self) {
        self.shutdown.trigger();
        if let Some(task) = self.task.take() {
            task.await;
        }
    }
}

async fn run(router: Router, interval: Duration, stop: ShutdownSignal) {
    let phase = random_u64() as f64 / u64::MAX as f64;
    let interval = RetentionInterval::new(&router, interval, &stop);
    let rounds = async {
        if interval.pause(phase).await {
            while round(&router, &interval).await {}
        }
    };
    select(pin!(rounds), pin!(interval.watch_disk())).await;
}

/// Visits every partition once. Returns false if stopped.
async fn round(router: &Router, interval: &RetentionInterval<'_>) -> bool {
    let shard = &router.shard;
    // Hold ids only, so that a partition deleted meanwhile is not kept alive.
    let ids = shard.replicas.ids();
    let part = 1.0 / ids.len().max(1) as f64;
    shard.storage.log().refill_reserve().await;
    let needs_checkpoint = &Cell::new(false);
    stream::iter(ids.iter().enumerate())
        .take_while(|&(index, _)| async move { index == 0 || interval.pause(part).await })
        .for_each_concurrent(MAX_CONCURRENT_VISITS, |(_, id)| async move {
            if visit(router, *id).await {
                needs_checkpoint.set(true);
            }
        })
        .await;
    if !interval.pause(part).await {
        return false;
    }
    if needs_checkpoint.get()
        && let Err(error) = shard.storage.log().checkpoint_for_retention().await
    {
        tracing::warn!("cannot remove the files of deleted segments yet: {error}");
    }
    true
}

/// Maintains one partition. Returns whether its deleted segments wait for a checkpoint.
async fn visit(router: &Router, id: TopicPartition) -> bool {
    let shard = &router.shard;
    let Some(PartitionSlot::Open(partition)) = shard.replicas.get(id) else {
        return false;
    };
    if shard.storage.log().failure().is_some() {
        return false;
    }
    let mut needs_checkpoint = false;
    // Wait for current metadata, since retention may have been raised while the broker was down.
    // The exception is a full disk, where fetching the metadata may itself need space.
    if shard.is_registered() || shard.storage.log().is_disk_full().await {
        match partition.enforce_retention().await {
            Ok(waits) => needs_checkpoint = waits,
            Err(rejection) => {
                let reason = &rejection.message;
                tracing::warn!(partition = %id, "retention was not enforced: {reason}");
            }
        }
        shard.metrics.retention_checks.increment();
    }
    partition.forget_idle_producers();
    if let Err(rejection) = router.abort_hanging_transactions(id, &partition).await {
        let reason = &rejection.message;
        tracing::warn!(partition = %id, "cannot abort possibly hanging transactions: {reason}");
    }
    needs_checkpoint
}
