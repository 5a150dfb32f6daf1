//! The settings of shards, the journal, the disk and compaction.

macro_rules! append_rows {
    ($($earlier:tt)*) => { broker_table! {
        $($earlier)*

        /// The broker fits its defaults to this much memory, if its machine and container have more.
        "memory.limit.bytes" =>
            memory_limit_bytes: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::mib(128), ByteSize::gib(65_536)).or_unlimited(-1);

        /// Buffer memory per shard; at the limit, producers wait. The default shrinks to fit the
        /// machine, whereas an explicit value that does not fit causes a warning or fails startup.
        /// At least twice `socket.request.max.bytes`. Unless it is set, the cache may also use spare
        /// memory.
        "shard.memory.bytes" =>
            shard_memory_bytes: ByteSize = ByteSize::mib(256),
            Allowed::bytes(ByteSize::mib(16), ByteSize::gib(1024));

        /// With the feature `glommio`: the part of a shard's memory registered with the kernel for
        /// disk I/O. 256 MiB add about half a second to startup. The default is capped at an eighth
        /// of `shard.memory.bytes`.
        "shard.io.memory.bytes" =>
            shard_io_memory_bytes: ByteSize = ByteSize::mib(10),
            Allowed::blocks(ByteSize::mib(1), ByteSize::gib(4));

        /// `auto` falls back to `epoll` where io_uring is unavailable; with `io_uring`, the broker
        /// does not start there.
        "io.engine" =>
            io_engine: IoEngineChoice = IoEngineChoice::Auto,
            IoEngineChoice::ALLOWED;

        /// The size of a shard's io_uring submission queue.
        "shard.ring.entries" =>
            shard_ring_entries: usize = 256,
            Allowed::integer(32, 4096);

        /// How long a shard busy-polls after its last request or I/O, to save the next wake-up.
        /// Ignored with the feature `glommio`.
        "shard.spin.us" =>
            shard_spin: Duration = Duration::ZERO,
            Allowed::Micros { min: 0, max: 1_000_000 };

        /// Messages in flight from one shard to another. At the limit, the sender waits.
        "shard.mesh.messages" =>
            shard_mesh_messages: usize = 1024,
            Allowed::integer(16, 65_536);

        /// Commands queued for one partition. At the limit, the connection is not read.
        "partition.mailbox.commands" =>
            partition_mailbox_commands: usize = 256,
            Allowed::integer(1, 65_536);

        /// Producer states per shard: one of about 180 bytes per idempotent producer and partition. At
        /// the limit the producers that have been idle longest are forgotten, and their retries become
        /// duplicates. Open transactions are never evicted; at 15/16 of the limit, no more can open.
        /// The default shrinks to fit the memory.
        "shard.producers.max" =>
            shard_producers_max: usize = 100_000,
            Allowed::integer(1_000, 1_000_000);

        /// A partition forgets an idempotent producer that has been idle for this long.
        "producer.id.expiration.ms" =>
            producer_id_expiration: Duration = Duration::from_secs(86_400),
            Allowed::millis(1, i32::MAX as u64);

        /// The size of each preallocated journal file; smaller if the disk is short of space.
        /// Larger files speed up appends to many partitions. Unless set explicitly, it is lowered to
        /// fit `journal.bytes`.
        "journal.file.bytes" =>
            journal_file_bytes: ByteSize = ByteSize::mib(64),
            Allowed::blocks(ByteSize::mib(4), ByteSize::gib(16));

        /// The most that all shards' journals take together, unless `journal.file.bytes` is set. Files
        /// stay at 4 MiB or more. Each shard's page cache ring takes as much as one to three more files,
        /// and at most 192 MiB. The default grows to an eighth of the disk, within a quarter of its free
        /// space, unless `journal.recovery.ms` is set.
        "journal.bytes" =>
            journal_bytes: ByteSize = ByteSize::gib(2),
            Allowed::bytes(ByteSize::mib(8), ByteSize::gib(1024));

        /// Journal files per shard.
        "journal.files" =>
            journal_files: usize = 4,
            Allowed::integer(2, 64);

        /// A partition's appends of at least this size go straight to the segment. The threshold is
        /// multiplied by the number of waiting partitions, up to 256 KiB, or more on a disk with few
        /// IOPS. Smaller appends bypass the journal too once enough of them wait.
        "journal.bypass.bytes" =>
            journal_bypass_bytes: ByteSize = ByteSize::kib(48),
            Allowed::bytes(ByteSize::kib(4), ByteSize::mib(1));

        /// Writes are fsynced after this long, whatever the topic's `durability`.
        "journal.flush.ms" =>
            journal_flush: Duration = Duration::from_secs(30),
            Allowed::millis(10, 3_600_000);

        /// The most bytes that bypass the journal between two checkpoints.
        "journal.checkpoint.bytes" =>
            journal_checkpoint_bytes: ByteSize = ByteSize::gib(4),
            Allowed::bytes(ByteSize::mib(16), ByteSize::gib(64));

        /// The target disk time for crash recovery. If set, startup measures the disk with 16 MiB,
        /// and the broker fsyncs early enough, or logs that it cannot.
        "journal.recovery.ms" =>
            journal_recovery: Option<Duration> = None,
            Allowed::Millis { min: 1, max: 3_600_000, unlimited: Some(-1) };

        /// The bandwidth of the data directory's disk, for reads and writes together. -1: the broker
        /// measures it under load.
        "disk.bytes.per.second" =>
            disk_bytes_per_second: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::mib(1), ByteSize::gib(1024)).or_unlimited(-1);

        /// The IOPS of the data directory's disk. -1: the broker measures them under load.
        "disk.iops" =>
            disk_iops: Option<u64> = None,
            Allowed::integer(50, 100_000_000).or_unlimited(-1);

        /// How often each segment is read and checked, so that corruption is repaired while other
        /// replicas are intact. The reads are spread over the interval. -1: never.
        "log.scrub.interval.ms" =>
            log_scrub_interval: Option<Duration> = Some(Duration::from_secs(14 * 24 * 60 * 60)),
            Allowed::Millis { min: 100, max: 31_536_000_000, unlimited: Some(-1) };

        /// Whether topics with `cleanup.policy=compact` are compacted.
        "log.cleaner.enable" =>
            log_cleaner_enable: bool = true,
            Allowed::Boolean;

        /// How long the cleaner sleeps when there is nothing to compact.
        "log.cleaner.backoff.ms" =>
            log_cleaner_backoff: Duration = Duration::from_secs(15),
            Allowed::millis(1, 86_400_000);

        /// Memory for compaction's offset maps, at 24 bytes per key. Split evenly over the shards,
        /// up to a quarter of `shard.memory.bytes` each. The default grows to give each that quarter.
        "log.cleaner.dedupe.buffer.size" =>
            log_cleaner_dedupe_buffer_size: ByteSize = ByteSize::mib(128),
            Allowed::bytes(ByteSize::mib(1), ByteSize::gib(64));

        /// How full an offset map may become. A fuller map is slower.
        "log.cleaner.io.buffer.load.factor" =>
            log_cleaner_io_buffer_load_factor: f64 = 0.9,
            Allowed::Decimal { min: 0.1, max: 0.95 };

        /// The size of compaction's reads and writes.
        "log.cleaner.io.buffer.size" =>
            log_cleaner_io_buffer_size: ByteSize = ByteSize::kib(512),
            Allowed::blocks(ByteSize::kib(64), ByteSize::mib(1));

        /// The limit on compaction's reads plus writes, which all shards share. Compaction yields to
        /// producers without it.
        "log.cleaner.io.max.bytes.per.second" =>
            log_cleaner_io_max_bytes_per_second: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::mib(1), ByteSize::gib(1024)).or_unlimited(-1);
    } };
}

pub(super) use append_rows;
