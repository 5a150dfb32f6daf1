//! Gathers all that is wrong with this node, for `/health` and the tools alike.

use corelog_collections::DynSort;
use corelog_telemetry::metrics::ClusterSnapshot;
use corelog_telemetry::{Trouble, TroubleKind};

use super::snapshots::ShardSnapshots;

/// Failures come first. `cluster` is `None` if the metadata thread is silent.
pub(super) fn of(collected: &ShardSnapshots, cluster: Option<ClusterSnapshot>) -> Vec<Trouble> {
    let mut troubles = of_shards(collected);
    match cluster {
        Some(cluster) => troubles.extend(cluster.troubles),
        None => troubles
            .push(TroubleKind::MetadataFailed.because("the metadata thread does not respond")),
    }
    troubles.dyn_sort_by_key(|it| it.kind.impact());
    troubles
}

fn of_shards(collected: &ShardSnapshots) -> Vec<Trouble> {
    let mut troubles = Vec::new();
    for shard in &collected.silent {
        troubles.push(TroubleKind::ShardSilent.because(format!("shard {shard} does not answer")));
    }
    if collected.shards.iter().any(|shard| shard.short_of_room) {
        troubles.push(TroubleKind::DiskFull.because(
            "the disk is full: produces are refused until there is room, reads and deletions \
             go on; delete topics or records, or make room",
        ));
    }
    for snapshot in &collected.shards {
        let shard = snapshot.shard;
        if let Some(failure) = &snapshot.failure {
            let message = format!("shard {shard}: the log directory refuses writes: {failure}");
            troubles.push(TroubleKind::LogWriteFailed.because(message));
        }
        let message = match snapshot.unusable_partitions {
            0 => continue,
            1 => format!("shard {shard}: a partition is not served; the log says why"),
            more => format!("shard {shard}: {more} partitions are not served; the log says why"),
        };
        troubles.push(TroubleKind::PartitionsUnusable.because(message));
    }
    let gauges = collected.shards.iter().flat_map(|shard| &shard.gauges);
    let corrupt = gauges.filter(|(name, ..)| *name == "corrupt_replicas");
    let corrupt: u64 = corrupt.map(|(.., count)| count).sum();
    if corrupt > 0 {
        troubles.push(TroubleKind::CorruptBatches.because(format!(
            "replicas with corrupt batches that are not repaired yet: {corrupt}; the log names the offsets"
        )));
    }
    if collected.has_lost_audit_events {
        troubles.push(TroubleKind::AuditEventsLost.because(
            "audit events were lost recently: audit.file is slow or unwritable, or clients \
             flood the audit log",
        ));
    }
    troubles
}
