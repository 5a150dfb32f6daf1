//! The settings of old records: their deletion, their reads and tiered storage.

macro_rules! append_rows {
    ($($earlier:tt)*) => { broker_table! {
        $($earlier)*

        /// How often each partition is checked for retention and `segment.ms`. The checks are
        /// spread over the interval.
        "log.retention.check.interval.ms" =>
            log_retention_check_interval: Duration = Duration::from_secs(300),
            Allowed::millis(1, 86_400_000);

        /// Deleted segments are freed in steps of this size, so that appends do not stall. 2 GiB
        /// frees them at once. Steps grow if deletion falls behind the appends.
        "log.segment.delete.step.bytes" =>
            log_segment_delete_step_bytes: ByteSize = ByteSize::mib(1),
            Allowed::blocks(ByteSize::mib(1), ByteSize::gib(2));

        /// The limit on each shard's read-ahead while it appends, so that consumers of old records
        /// do not delay producers. A consumer exceeds it as needed to read twice as fast as its
        /// partition grows.
        "shard.read.ahead.max.bytes.per.second" =>
            shard_read_ahead_max_bytes_per_second: Option<ByteSize> = Some(ByteSize::mib(256)),
            Allowed::bytes(ByteSize::mib(32), ByteSize::gib(1024)).or_unlimited(-1);

        /// The object store of tiered topics, the same on all nodes. Defaults to the folder
        /// `remote` in `data.dir` for a single broker; a cluster has no default.
        "remote.log.storage.url" =>
            remote_log_storage_url: Option<String> = None,
            Allowed::OptionalText("`s3://BUCKET/PREFIX`, the same with `gs` or `az`, `file:///PATH`");

        /// The store's endpoint, region and keys, under the names of the crate `object_store`;
        /// never shown.
        "remote.log.storage.options" =>
            remote_log_storage_options: Option<Secret> = None,
            Allowed::OptionalText("`name=value`, separated by commas");

        /// The broker's memory for tiered storage, half for uploads and half for reads. It is allocated
        /// only when needed. With `remote.log.storage.url`, the default grows to half of
        /// `shard.memory.bytes` for each shard, up to 128 MiB each. It is at most a tenth of the memory.
        "remote.log.memory.bytes" =>
            remote_log_memory_bytes: ByteSize = ByteSize::mib(256),
            Allowed::bytes(ByteSize::mib(16), ByteSize::gib(1024));

        /// Records that have waited this long are uploaded, even from the active segment and
        /// before `remote.copy.lag.*`. This bounds what a restore loses.
        "remote.copy.max.lag.ms" =>
            remote_copy_max_lag: Option<Duration> = Some(Duration::from_secs(60 * 60)),
            Allowed::millis(1, i64::MAX as u64).or_unlimited(-1);

        /// How long objects stay after their topic is deleted or its tiering is switched off.
        "remote.log.delete.delay.ms" =>
            remote_log_delete_delay: Duration = Duration::from_secs(60 * 60),
            Allowed::millis(0, i64::MAX as u64);

        /// The compacted topics that are backed up to the store. `*` stands for any characters.
        "remote.backup.topics" =>
            remote_backup_topics: Option<String> = None,
            Allowed::OptionalText("names, separated by commas");

        /// Whether users are backed up to the store. Whoever reads the store can then try to crack
        /// their passwords.
        "remote.backup.users.enable" =>
            remote_backup_users_enable: bool = false,
            Allowed::Boolean;

        /// Takes the store's lease from a stopped copy of this cluster. A code works only once.
        "remote.log.lease.takeover" =>
            remote_log_lease_takeover: Option<String> = None,
            Allowed::OptionalText("the code that `/health` shows");

        /// The limit on a broker's uploads.
        "remote.log.manager.copy.max.bytes.per.second" =>
            remote_log_copy_max_bytes_per_second: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::bytes(1), ByteSize::bytes(i64::MAX as u64 - 1))
                .or_unlimited(i64::MAX);

        /// The limit on a broker's reads from the store.
        "remote.log.manager.fetch.max.bytes.per.second" =>
            remote_log_fetch_max_bytes_per_second: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::bytes(1), ByteSize::bytes(i64::MAX as u64 - 1))
                .or_unlimited(i64::MAX);

        /// Whether an empty replica of a tiered topic begins after the uploaded records, and not at
        /// its leader's first local one.
        "follower.fetch.last.tiered.offset.enable" =>
            follower_fetch_last_tiered_offset_enable: bool = false,
            Allowed::Boolean;
    } };
}

pub(super) use append_rows;
