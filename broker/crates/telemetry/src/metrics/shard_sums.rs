//! How `/metrics?shards=sum` combines the shards' values of a gauge.
//!
//! Counters and histograms always add up. A gauge that is not listed here keeps its series for each
//! shard, because its sum may mean nothing.

/// How one value is made of two.
pub(super) type Combine<V> = fn(&mut V, V);

pub(super) fn add(sum: &mut u64, value: u64) {
    *sum = sum.saturating_add(value);
}

fn keep_largest(largest: &mut u64, value: u64) {
    *largest = value.max(*largest);
}

pub(super) fn of_gauge(name: &str) -> Option<Combine<u64>> {
    match name {
        // Each shard counts its own part.
        "connections"
        | "corrupt_replicas"
        | "group_heartbeats_waiting"
        | "groups"
        | "index_bytes"
        | "insecure_connections"
        | "memory_budget_bytes"
        | "memory_bytes"
        | "memory_cache_bytes"
        | "memory_compaction_bytes"
        | "memory_lent_bytes"
        | "memory_lent_limit_bytes"
        | "memory_read_bytes"
        | "memory_socket_bytes"
        | "memory_tail_bytes"
        | "open_segment_files"
        | "partitions"
        | "partitions_unusable"
        | "producers"
        | "produces_throttled"
        | "receive_bytes"
        | "requests_waiting_for_memory"
        | "remote_list_memory_bytes"
        | "remote_pending_bytes"
        | "remote_read_memory_bytes"
        | "share_memory_bytes"
        | "share_partitions"
        | "share_records_locked"
        | "subscriptions"
        | "tail_dirty_bytes"
        | "transactional_ids"
        | "transactions_open"
        | "uncleanable_partitions" => Some(add),
        // Flags, ages and ratios, and the files that are compared with one journal's limit.
        "compaction_dirtiest_percent"
        | "compaction_map_fill_percent"
        | "disk_full"
        | "journal_files_in_use"
        | "journal_flush_max_microseconds"
        | "log_directory_failed"
        | "remote_lag_seconds"
        | "scrub_lag_seconds"
        | "shard_uses_epoll"
        | "transaction_ending_max_seconds"
        // Values of the whole broker.
        | "disk_estimated_bytes_per_second"
        | "disk_estimated_iops"
        | "disk_free_bytes"
        | "disk_free_files"
        | "disk_saturated"
        | "disk_total_bytes"
        | "quarantined_folders"
        | "share_sessions" => Some(keep_largest),
        _ => None,
    }
}
