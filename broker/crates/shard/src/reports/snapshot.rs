//! A snapshot of one shard's metrics, for `/metrics` and `/health`.

use corelog_runtime::{IoEngine, SocketBuffers, thread_cpu_time};
use corelog_telemetry::metrics;
use corelog_telemetry::metrics::{AddMetric, ShardSnapshot};

use crate::state::ShardState;

impl ShardState {
    /// Combines the shard's own metrics with those of its parts.
    pub(crate) fn snapshot(&self) -> ShardSnapshot {
        let mut snapshot = self.metrics.snapshot(self.id());
        self.storage.add_metrics(&mut snapshot);
        self.share_groups.add_metrics(&mut snapshot);
        if let Some(tiering) = self.tiering.get() {
            tiering.shared.add_metrics(&mut snapshot);
        }
        snapshot.cpu_time = thread_cpu_time();
        snapshot.unusable_partitions = self.replicas.offline() as u64;

        let (groups, waiting_heartbeats) = self.coordinators.groups().stats();
        let transactions = self.coordinators.transactions().stats();
        let ending_for = transactions.oldest_prepare_at.map(|since| since.elapsed());
        metrics! {
            to snapshot;
            /// Bytes of records that responses released while they waited, and read again.
            counter fetch_reread_bytes = self.fetch_sessions.reread_bytes.get();
            /// Connections closed because the records of a response could not be read again.
            counter fetch_reread_failures = self.fetch_sessions.reread_failures.get();
            /// Bytes of segments that the scrub has checked.
            counter scrub_bytes = self.scrub_stats.scrubbed_bytes.get();
            /// Segments whose corrupt batches were replaced by another replica's.
            counter segments_repaired = self.scrub_stats.repaired_segments.get();
            /// Produces with acks=0 that were forwarded to their leader on another broker, for each
            /// partition.
            counter forwarded_produces = self.produce_forwarding.forwarded.get();
            /// Produces with acks=0 that could not be forwarded, or that their leader rejected.
            counter forwarded_produce_failures = self.produce_forwarding.failed.get();
            /// Groups that are coordinated here.
            gauge groups = groups;
            /// Heartbeats of members that wait for something to be told.
            gauge group_heartbeats_waiting = waiting_heartbeats;
            /// What the shard's sockets hold in the kernel. Measured only under a container's
            /// limit.
            gauge memory_socket_bytes = SocketBuffers::held_bytes();
            /// 1 when the shard runs without io_uring; `corelog doctor` names the remedy.
            gauge shard_uses_epoll = IoEngine::current() == Some(IoEngine::Epoll);
            /// For how long segments that are due have been waiting for the scrub.
            gauge scrub_lag_seconds = self.scrub_stats.lag().as_secs();
            /// Transactional ids that are coordinated here.
            gauge transactional_ids = transactions.ids;
            /// Transactions that have begun and are neither committed nor aborted.
            gauge transactions_open = transactions.open;
            /// For how long the oldest committed or aborted transaction has lacked a marker.
            gauge transaction_ending_max_seconds = ending_for.unwrap_or_default().as_secs();
            /// Partitions that are not served because their files cannot be trusted or opened.
            gauge partitions_unusable = snapshot.unusable_partitions;
            /// How long the produces of a partition waited while it was handed over to another
            /// broker.
            histogram handover_seconds = self.replicas.leader_transfers().pause_durations.snapshot();
        }
        snapshot
    }
}
