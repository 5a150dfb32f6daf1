//! Notices when the shards' counts of lost audit events grow.

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::ShardId;
use corelog_telemetry::metrics::ShardSnapshot;

/// Long enough for any monitor to see a loss.
const REPORTED_FOR: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct AuditLosses {
    counts: BTreeMap<ShardId, u64>,
    /// As an uptime.
    reported_until: Duration,
}

impl AuditLosses {
    /// Takes the current counts, and returns whether one has grown lately.
    pub(super) fn are_recent(&mut self, shards: &[ShardSnapshot], uptime: Duration) -> bool {
        for snapshot in shards {
            let known = self.counts.entry(snapshot.shard).or_default();
            if let Some(&(.., count)) = snapshot.counters.iter().find(|it| it.0 == "audit_lost")
                && count > *known
            {
                (*known, self.reported_until) = (count, uptime + REPORTED_FOR);
            }
        }
        uptime < self.reported_until
    }
}

#[cfg(test)]
mod tests {
    use corelog_telemetry::metrics::ShardMetrics;

    use super::*;

    #[test]
    fn a_loss_is_reported_for_ten_minutes() {
        let (metrics, mut losses) = (ShardMetrics::default(), AuditLosses::default());
        for (seconds, lost, expected) in
            [(0, 0, false), (1, 2, true), (600, 0, true), (601, 0, false)]
        {
            metrics.audit_lost.add(lost);
            let shards = [metrics.snapshot(ShardId::new(0))];
            assert_eq!(
                losses.are_recent(&shards, Duration::from_secs(seconds)),
                expected
            );
        }
    }
}
