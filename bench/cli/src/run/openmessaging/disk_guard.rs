//! Ends a run before it fills the disks of external brokers, whose topics have no retention by size.

use anyhow::{Result, ensure};
use corelog_testbed::quantity::Thousands;

use super::Run;

/// The brokers are asked again once this part of their free space is written. It is small, because
/// brokers on one disk each report all of it.
const WRITTEN_BETWEEN_CHECKS: f64 = 0.1;
/// The part of the free space at the start that a run leaves.
const RESERVE: f64 = 0.1;

pub(super) struct DiskGuard {
    free_at_start: u64,
    /// In acknowledged records.
    next_check: u64,
}

impl DiskGuard {
    /// `None` unless this share has to watch, and the brokers tell their free space.
    pub(super) async fn new(run: &Run<'_>) -> Result<Option<Self>> {
        if run.plan.base.brokers.is_none() || !run.is_first_share() {
            return Ok(None);
        }
        let free = run.session.free_disk_bytes().await?;
        Ok(free.map(|free| Self {
            free_at_start: free,
            next_check: records_between_checks(run, free),
        }))
    }

    pub(super) async fn check(&mut self, run: &Run<'_>, acknowledged: u64) -> Result<()> {
        if acknowledged < self.next_check {
            return Ok(());
        }
        // A broker that is away must not end the run.
        let free = run.session.free_disk_bytes().await.ok().flatten();
        let reserve = (self.free_at_start as f64 * RESERVE) as u64;
        self.next_check = acknowledged + records_between_checks(run, free.unwrap_or(reserve));
        ensure!(
            free.is_none_or(|free| free > reserve),
            "the brokers' disks have only {} MB left: lower --duration or --rate, or set \
             `log.retention.bytes` on the brokers",
            Thousands(free.unwrap_or(0) / 1_000_000)
        );
        Ok(())
    }
}

fn records_between_checks(run: &Run<'_>, free: u64) -> u64 {
    let replicas = run.session.replication().map_or(1, |it| it.factor);
    (free as f64 * WRITTEN_BETWEEN_CHECKS / (replicas * run.plan.load.message_bytes) as f64) as u64
}
