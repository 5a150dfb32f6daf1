//! The metrics of a shard's log, its buffer pool and the data directory.

use corelog_telemetry::metrics;
use corelog_telemetry::metrics::{AddMetric, ShardSnapshot};

use crate::storage::ShardStorage;

impl ShardStorage {
    pub(super) fn add_metrics(&self, snapshot: &mut ShardSnapshot) {
        let (log, pool) = (self.log(), self.pool());
        let (stats, disk) = (log.all_stats(), log.disk_stats());
        metrics! {
            to snapshot;
            /// Groups of appends written to the commit journal.
            counter journal_groups = stats.journal_groups;
            /// Bytes written to the commit journal, padding included.
            counter journal_bytes = stats.journal_bytes;
            /// Flushes of the commit journal.
            counter journal_flushes = stats.journal_flushes;
            /// Time that flushes of the commit journal took.
            counter journal_flush_microseconds = stats.journal_flush_micros;
            /// Bytes written from memory to segments.
            counter segment_bytes_written = stats.segment_bytes;
            /// Bytes that went straight to segments instead of through the journal.
            counter bypass_bytes = stats.bypass_bytes;
            /// Large appends that were received in the memory that is written.
            counter berths_adopted = stats.berths_adopted;
            /// Large appends that were received for another place in their log, and copied.
            counter berths_copied = stats.berths_copied;
            /// Checkpoints written.
            counter checkpoints = stats.checkpoints;
            /// Appends refused because the disk was full.
            counter appends_refused_disk_full = log.refused_for_room();
            /// Compactions of a log that ended.
            counter compactions = stats.compactions;
            /// Compactions that met a batch they could not read, or a full disk.
            counter compaction_failures = stats.compaction_failures;
            /// Bytes read by compactions.
            counter compaction_read_bytes = stats.compaction_read_bytes;
            /// Bytes written by compactions.
            counter compaction_written_bytes = stats.compaction_written_bytes;
            /// Time that compactions took.
            counter compaction_microseconds = stats.compaction_micros;
            /// Segments that left their log, by retention, DeleteRecords or a truncation.
            counter segments_deleted = stats.segments_removed;
            /// Bytes of those segments.
            counter segment_bytes_deleted = stats.segment_bytes_removed;
            /// Idempotent producers forgotten because there were more than shard.producers.max.
            counter producers_forgotten = stats.producers_forgotten;
            /// Bytes read from segments.
            counter log_read_bytes = stats.read_bytes;
            /// Bytes served from memory.
            counter log_cached_read_bytes = stats.cached_read_bytes;
            /// Commits that the disk scheduler held back.
            counter commits_delayed = disk.delayed_commits;
            /// Time for which the disk scheduler held commits back.
            counter commit_delay_microseconds = disk.commit_delay.as_micros();
            /// Journal files with groups that no checkpoint covers.
            gauge journal_files_in_use = stats.journal_files_in_use;
            /// The longest flush of the commit journal since the start.
            gauge journal_flush_max_microseconds = stats.journal_flush_max_micros;
            /// Memory taken from the shard's buffer pool.
            gauge memory_bytes = pool.in_use();
            /// Segment files that are open.
            gauge open_segment_files = stats.open_files;
            /// Idempotent producers that partitions remember, each once for every partition.
            gauge producers = stats.producers;
            /// Indexes of closed segments in memory, beside the buffer pool.
            gauge index_bytes = stats.index_bytes;
            /// A part of memory_bytes: the newest records of partitions, and behind those that wait
            /// for their segment the cache of those that do not.
            gauge memory_tail_bytes = stats.tail_memory_bytes;
            /// Bytes of records in memory that the journal holds and their segment does not yet.
            gauge tail_dirty_bytes = stats.dirty_tail_bytes;
            /// A part of memory_bytes: what was read from segments or the store and is cached or
            /// being sent, and what was decompressed or copied for a read.
            gauge memory_read_bytes = stats.read_memory_bytes;
            /// A part of memory_bytes: key map and buffers of compactions.
            gauge memory_compaction_bytes = stats.compaction_memory_bytes;
            /// What readers keep of tails and reads in memory until their sockets took it.
            gauge memory_lent_bytes = log.fetch_memory().lent();
            /// The bound on the memory that readers hold.
            gauge memory_lent_limit_bytes = log.fetch_memory().limit();
            /// The bound on the shard's buffer pool.
            gauge memory_budget_bytes = pool.budget() + pool.extension();
            /// Records that stay in memory for readers, and are evicted when memory is needed.
            gauge memory_cache_bytes = log.cache_bytes();
            /// How full the key map of the last compaction became.
            gauge compaction_map_fill_percent = stats.compaction_map_fill_percent;
            /// The share of the dirtiest compacted log that was not compacted, when last looked.
            gauge compaction_dirtiest_percent = stats.compaction_dirtiest_percent;
            /// Partitions that are not compacted any more because a batch could not be read.
            gauge uncleanable_partitions = stats.uncleanable_partitions;
            /// Replicas with corrupt batches that are not repaired yet. The log names the offsets.
            gauge corrupt_replicas = log.corrupt_logs();
            /// How long flushes of the commit journal took: what a produce waits for at durability
            /// sync. Long ones come from the disk.
            histogram journal_flush_seconds = log.flush_times();
        }

        snapshot.short_of_room = log.short_of_room_for().is_some();
        snapshot.failure = log.failure().map(|failure| failure.to_string());
        // All shards share one file system. Only shard 0 reports it, so that sums are correct.
        if snapshot.shard.get() == 0 {
            self.add_disk_metrics(snapshot);
        }
    }

    fn add_disk_metrics(&self, snapshot: &mut ShardSnapshot) {
        let disk = self.log().disk_stats();
        metrics! {
            to snapshot;
            /// The bandwidth by which the disk scheduler plans.
            gauge disk_estimated_bytes_per_second = disk.bytes_per_second;
            /// The IOPS by which the disk scheduler plans, or 0 while it knows no limit.
            gauge disk_estimated_iops = disk.iops;
            /// 1 when the disk was at one of its limits in the last seconds.
            gauge disk_saturated = disk.is_saturated;
            /// Directories in quarantine/ that may hold the last copy of acknowledged records, and
            /// stay until an operator removes them. `corelog cluster describe` names them.
            gauge quarantined_folders = self.quarantine().count();
        }

        if let Some(free) = self.log().free_space() {
            let others = snapshot.gauges.len();
            metrics! {
                to snapshot;
                /// What is left of the data directory's file system.
                gauge disk_free_bytes = free.bytes;
                /// Files that can still be made on the data directory's file system (inodes).
                gauge disk_free_files = free.files;
                /// The size of the data directory's file system.
                gauge disk_total_bytes = free.total_bytes;
            }
            // Some file systems do not report these.
            let unknown = snapshot.gauges.extract_if(others.., |it| it.2 == u64::MAX);
            unknown.for_each(drop);
        }
    }
}
