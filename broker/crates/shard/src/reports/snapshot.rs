//! A snapshot of one shard's metrics, for `/metrics` and `/health`.

use corelog_protocol::ShardId;
use corelog_runtime::{IoEngine, SocketBuffers, thread_cpu_time};
use corelog_telemetry::metrics::ShardSnapshot;

use crate::state::ShardState;

impl ShardState {
    /// Combines the shard's own metrics with those of its log, buffer pool and coordinators.
    pub(crate) fn snapshot(&self) -> ShardSnapshot {
        let log = self.storage.log().all_stats();
        let mut snapshot = self.metrics.snapshot(self.id());
        self.share_groups.add_metrics(&mut snapshot);
        snapshot.counters.extend([
            (
                "journal_groups",
                "Groups of appends written to the commit journal.",
                log.journal_groups,
            ),
            (
                "journal_bytes",
                "Bytes written to the commit journal, padding included.",
                log.journal_bytes,
            ),
            (
                "journal_flushes",
                "Flushes of the commit journal.",
                log.journal_flushes,
            ),
            (
                "journal_flush_microseconds",
                "Time that flushes of the commit journal took.",
                log.journal_flush_micros,
            ),
            (
                "segment_bytes_written",
                "Bytes written from memory to segments.",
                log.segment_bytes,
            ),
            (
                "bypass_bytes",
                "Bytes that went straight to segments instead of through the journal.",
                log.bypass_bytes,
            ),
            (
                "berths_adopted",
                "Large appends that were received in the memory that is written.",
                log.berths_adopted,
            ),
            (
                "berths_copied",
                "Large appends that were received for another place in their log, and copied.",
                log.berths_copied,
            ),
            (
                "fetch_reread_bytes",
                "Bytes of records that responses released while they waited, and read again.",
                self.fetch_sessions.reread_bytes.get(),
            ),
            (
                "fetch_reread_failures",
                "Connections closed because the records of a response could not be read again.",
                self.fetch_sessions.reread_failures.get(),
            ),
            ("checkpoints", "Checkpoints written.", log.checkpoints),
            (
                "appends_refused_disk_full",
                "Appends refused because the disk was full.",
                self.storage.log().refused_for_room(),
            ),
            (
                "compactions",
                "Compactions of a log that ended.",
                log.compactions,
            ),
            (
                "compaction_failures",
                "Compactions that met a batch they could not read, or a full disk.",
                log.compaction_failures,
            ),
            (
                "compaction_read_bytes",
                "Bytes read by compactions.",
                log.compaction_read_bytes,
            ),
            (
                "compaction_written_bytes",
                "Bytes written by compactions.",
                log.compaction_written_bytes,
            ),
            (
                "compaction_microseconds",
                "Time that compactions took.",
                log.compaction_micros,
            ),
            (
                "segments_deleted",
                "Segments that left their log, by retention, DeleteRecords or a truncation.",
                log.segments_removed,
            ),
            (
                "segment_bytes_deleted",
                "Bytes of those segments.",
                log.segment_bytes_removed,
            ),
            (
                "producers_forgotten",
                "Idempotent producers forgotten because there were more than shard.producers.max.",
                log.producers_forgotten,
            ),
            (
                "log_read_bytes",
                "Bytes read from segments.",
                log.read_bytes,
            ),
            (
                "log_cached_read_bytes",
                "Bytes served from memory.",
                log.cached_read_bytes,
            ),
        ]);
        let (groups, waiting_heartbeats) = self.coordinators.groups().stats();
        snapshot.gauges.extend([
            ("groups", "Groups that are coordinated here.", groups),
            (
                "group_heartbeats_waiting",
                "Heartbeats of members that wait for something to be told.",
                waiting_heartbeats,
            ),
            (
                "journal_files_in_use",
                "Journal files with groups that no checkpoint covers.",
                log.journal_files_in_use,
            ),
            (
                "journal_flush_max_microseconds",
                "The longest flush of the commit journal since the start.",
                log.journal_flush_max_micros,
            ),
            (
                "memory_bytes",
                "Memory taken from the shard's buffer pool.",
                self.storage.pool().in_use() as u64,
            ),
            (
                "open_segment_files",
                "Segment files that are open.",
                log.open_files,
            ),
            (
                "producers",
                "Idempotent producers that partitions remember, each once for every partition.",
                log.producers,
            ),
            (
                "index_bytes",
                "Indexes of closed segments in memory, beside the buffer pool.",
                log.index_bytes,
            ),
            (
                "memory_tail_bytes",
                "A part of memory_bytes: the newest records of partitions, and behind those that \
                 wait for their segment the cache of those that do not.",
                log.tail_memory_bytes,
            ),
            (
                "tail_dirty_bytes",
                "Bytes of records in memory that the journal holds and their segment does not yet.",
                log.dirty_tail_bytes,
            ),
            (
                "memory_read_bytes",
                "A part of memory_bytes: what was read from segments or the store and is cached \
                 or being sent, and what was decompressed or copied for a read.",
                log.read_memory_bytes,
            ),
            (
                "memory_compaction_bytes",
                "A part of memory_bytes: key map and buffers of compactions.",
                log.compaction_memory_bytes,
            ),
            (
                "memory_lent_bytes",
                "What readers keep of tails and reads in memory until their sockets took it.",
                self.storage.log().fetch_memory().lent() as u64,
            ),
            (
                "memory_lent_limit_bytes",
                "The bound on the memory that readers hold.",
                self.storage.log().fetch_memory().limit() as u64,
            ),
            (
                "memory_budget_bytes",
                "The bound on the shard's buffer pool.",
                (self.storage.pool().budget() + self.storage.pool().extension()) as u64,
            ),
            (
                "memory_cache_bytes",
                "Records that stay in memory for readers, and are evicted when memory is needed.",
                self.storage.log().cache_bytes() as u64,
            ),
            (
                "memory_socket_bytes",
                "What the shard's sockets hold in the kernel. Measured only under a container's limit.",
                SocketBuffers::held_bytes() as u64,
            ),
            (
                "shard_uses_epoll",
                "1 when the shard runs without io_uring; `corelog doctor` names the remedy.",
                u64::from(IoEngine::current() == Some(IoEngine::Epoll)),
            ),
        ]);
        snapshot.gauges.extend([
            (
                "compaction_map_fill_percent",
                "How full the key map of the last compaction became.",
                log.compaction_map_fill_percent,
            ),
            (
                "compaction_dirtiest_percent",
                "The share of the dirtiest compacted log that was not compacted, when last looked.",
                log.compaction_dirtiest_percent,
            ),
            (
                "uncleanable_partitions",
                "Partitions that are not compacted any more because a batch could not be read.",
                log.uncleanable_partitions,
            ),
        ]);
        snapshot.counters.extend([
            (
                "scrub_bytes",
                "Bytes of segments that the scrub has checked.",
                self.scrub_stats.scrubbed_bytes.get(),
            ),
            (
                "segments_repaired",
                "Segments whose corrupt batches were replaced by another replica's.",
                self.scrub_stats.repaired_segments.get(),
            ),
        ]);
        snapshot.gauges.extend([
            (
                "scrub_lag_seconds",
                "For how long segments that are due have been waiting for the scrub.",
                self.scrub_stats.lag().as_secs(),
            ),
            (
                "corrupt_replicas",
                "Replicas with corrupt batches that are not repaired yet. The log names the offsets.",
                self.storage.log().corrupt_logs(),
            ),
        ]);
        let transactions = self.coordinators.transactions().stats();
        let ending_for = transactions.oldest_prepare_at.map(|since| since.elapsed());
        snapshot.gauges.extend([
            (
                "transactional_ids",
                "Transactional ids that are coordinated here.",
                transactions.ids,
            ),
            (
                "transactions_open",
                "Transactions that have begun and are neither committed nor aborted.",
                transactions.open,
            ),
            (
                "transaction_ending_max_seconds",
                "For how long the oldest committed or aborted transaction has lacked a marker.",
                ending_for.unwrap_or_default().as_secs(),
            ),
        ]);
        if self.id() == ShardId::new(0) {
            snapshot.gauges.push((
                "quarantined_folders",
                "Directories in quarantine/ that may hold the last copy of acknowledged records, and stay until an \
                 operator removes them. `corelog cluster describe` names them.",
                self.storage.quarantine().count() as u64,
            ));
        }
        // All shards share one file system. Only shard 0 reports it, so that sums are correct.
        if self.id() == ShardId::new(0)
            && let Some(free) = self.storage.log().free_space()
        {
            let gauges = [
                (
                    "disk_free_bytes",
                    "What is left of the data directory's file system.",
                    free.bytes,
                ),
                (
                    "disk_free_files",
                    "Files that can still be made on the data directory's file system (inodes).",
                    free.files,
                ),
                (
                    "disk_total_bytes",
                    "The size of the data directory's file system.",
                    free.total_bytes,
                ),
            ];
            // Some file systems do not report these.
            let counted = gauges.into_iter().filter(|(.., count)| *count < u64::MAX);
            snapshot.gauges.extend(counted);
        }
        snapshot.histograms.push((
            "journal_flush_seconds",
            "How long flushes of the commit journal took: what a produce waits for at durability sync. Long \
             ones come from the disk.",
            self.storage.log().flush_times(),
        ));
        snapshot.histograms.push((
            "handover_seconds",
            "How long the produces of a partition waited while it was handed over to another broker.",
            self.replicas.leader_transfers().pause_durations.snapshot(),
        ));
        snapshot.counters.extend([
            (
                "forwarded_produces",
                "Produces with acks=0 that were forwarded to their leader on another broker, for each partition.",
                self.produce_forwarding.forwarded.get(),
            ),
            (
                "forwarded_produce_failures",
                "Produces with acks=0 that could not be forwarded, or that their leader rejected.",
                self.produce_forwarding.failed.get(),
            ),
        ]);
        if let Some(tiering) = self.tiering.get() {
            tiering.shared.add_metrics(&mut snapshot);
        }
        self.add_disk_scheduler_metrics(&mut snapshot);
        snapshot.cpu_time = thread_cpu_time();
        let offline = self.replicas.offline() as u64;
        snapshot.gauges.push((
            "partitions_unusable",
            "Partitions that are not served because their files cannot be trusted or opened.",
            offline,
        ));
        snapshot.unusable_partitions = offline;
        snapshot.short_of_room = self.storage.log().short_of_room_for().is_some();
        snapshot.failure = self
            .storage
            .log()
            .failure()
            .map(|failure| failure.to_string());
        snapshot
    }

    fn add_disk_scheduler_metrics(&self, snapshot: &mut ShardSnapshot) {
        let disk = self.storage.log().disk_stats();
        snapshot.counters.extend([
            (
                "commits_delayed",
                "Commits that the disk scheduler held back.",
                disk.delayed_commits,
            ),
            (
                "commit_delay_microseconds",
                "Time for which the disk scheduler held commits back.",
                u64::try_from(disk.commit_delay.as_micros()).unwrap_or(u64::MAX),
            ),
        ]);
        // All shards share one scheduler.
        if self.id() == ShardId::new(0) {
            snapshot.gauges.extend([
                (
                    "disk_estimated_bytes_per_second",
                    "The bandwidth by which the disk scheduler plans.",
                    disk.bytes_per_second,
                ),
                (
                    "disk_estimated_iops",
                    "The IOPS by which the disk scheduler plans, or 0 while it knows no limit.",
                    disk.iops,
                ),
                (
                    "disk_saturated",
                    "1 when the disk was at one of its limits in the last seconds.",
                    u64::from(disk.is_saturated),
                ),
            ]);
        }
    }
}
