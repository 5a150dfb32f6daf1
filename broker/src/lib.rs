//! Corelog's broker: one shard per core over io_uring and direct I/O.
//!
//! This crate is a facade over those under `broker/crates`. They are internal: only what is named
//! here is public. A type that is re-exported under two names keeps the second for compatibility.

pub mod broker;

/// The version, and what it was built from in parentheses.
const BUILT_VERSION: &str = env!("BUILT_VERSION");

/// The data directory: its lock, identity and layout. All calls block.
pub mod data_dir {
    pub use corelog_datadir::data_dir::{DataDir, DataDirError, FolderLock, Ports};
}

/// Runs the startup checks on a data directory's `meta.properties` and `metadata/`. They only read,
/// so they also work on a backup and beside a running broker.
pub mod folder_check {
    pub use corelog_datadir::folder_check::{Assignment, CheckError, check_metadata};
}

/// Offline access to a data directory's metadata, to recover a cluster whose quorum is lost.
pub mod metadata_copy {
    pub use corelog_datadir::metadata_copy::{
        CopyError, CopyStatus, CopyStatus as Reach, MetadataCopy,
    };
}

/// The broker's and the topics' configuration, each as one declarative table.
pub mod config {
    pub use corelog_config::released::TopicConfig;
    pub use corelog_config::{
        Allowed, Assignor, Assignors, BrokerConfig, ByteSize, CLEANER_BACKOFF, Chosen,
        CleanupPolicy, ClientAuth, ClientMetricsConfig, ClusterNodes, ClusterNodesError,
        CompressionType, ConfigDescription, ConfigError, ConfigLayers, ConnectionOverrides,
        Contradiction, Cores, CoresError, Endpoints, GroupConfig, ImportSecurity, InvalidValue,
        IoEngineChoice, Key, ListenAddress, Origin, ProcessRoles, SaslMechanisms, Secret,
        SecurityProtocol, SecurityProtocols, SettingError, Settings, TopicConfigError, ValueSource,
        ValueType,
    };
}

/// One shard's logs: the files of its partitions and the commit journal they share.
pub mod log {
    pub use corelog_log::released::{LogConfig, LogOptions, LogStats, NewPartition};
    pub use corelog_log::{
        AppendError, AppendInfo, CompactionConfig, CompactionOptions, CreatedLogs, DirSnapshot,
        DirSnapshot as View, DiskScheduler, FetchMemory, FetchMemory as Lending, FetchPermit,
        FetchPermit as Loan, Generation, JournalOptions, KnownTopics, LogError, LogExtent,
        LogFailure, LogSlice, MemoryWait, MemoryWait as Room, PartitionLog, PartitionStart,
        ReadBatches, ReadError, ReadLimits, ReadLimits as Portion, RearrangeError, Recovered,
        RecoveryError, Retained, RetentionRules, SegmentOverview, ShardFile, ShardLog, Suspect,
        recover, recover_telling,
    };
    pub use corelog_types::TopicPartition;

    /// Deprecated: the earlier name of [`DiskScheduler`].
    pub use corelog_log::DiskScheduler as FlushPace;

    /// Offline access to a log's files, for the operator's tools.
    pub mod inspect {
        pub use corelog_log::inspect::{
            ABORTED_EXTENSION, Aborted, BLOCK, CHECKSUMS_EXTENSION, Checkpoint, Checkpointed,
            Checksums, DATA_FOLDER, ENTRY_HEADER_BYTES, GROUP_HEADER_BYTES, IndexBuilder,
            JOURNAL_FOLDER, JournalEntry, JournalGroup, OffsetEntry, PartitionPlace,
            ProducerTransactions, ProducersOfLog, RememberedProducer, RememberedProducers,
            ReplicaMarks, START_CHECKPOINT, SavedBlocks, Scan, SegmentManifest, Summary, TimeEntry,
            aborted_entries, base_offset_of, offset_entries, saved_blocks, time_entries,
        };
        #[doc(hidden)]
        pub use corelog_log::quarantine_stem;
    }

    /// Parts of the log that `benches/parts.rs` times alone. Nothing else calls them from here.
    #[doc(hidden)]
    pub mod parts {
        pub use corelog_log::parts::{Index, JournalGroup};
    }
}

/// Logging to standard error. Kafka's tools can change the loggers' levels at run time.
pub mod logging {
    pub use corelog_telemetry::logging::{
        LevelError, ROOT, check_levels, levels, set_levels, start,
    };
}

/// Per-shard metrics and their Prometheus encoding.
pub mod metrics {
    pub use corelog_telemetry::metrics::{
        CommittedOffset, Counter, ForwardedFetchStats, ForwardedFetchStats as SentOfPartition,
        Gauge, Histogram, HistogramSnapshot, LabeledCounter, LabeledSnapshot, Page, PartitionStats,
        PartitionStats as PartitionFigures, RequestKind, RequestTimes, Sent, ShardMetrics,
        ShardSnapshot, ShardStats, ShardStats as ShardFigures, Times,
    };
    use corelog_telemetry::metrics::{NodeStats, encode_page};

    /// The text that `/metrics` serves. Most metrics have the label `shard`. A shard that did not
    /// respond is only reported as down.
    pub fn encode(page: Page) -> String {
        let revision = corelog_server::revision_of(crate::BUILT_VERSION);
        encode_page(page, NodeStats::default(), revision)
    }
}

/// One partition on the shard that owns it.
pub mod partition {
    #[doc(hidden)]
    pub use corelog_replica::partition::{
        Assignment, Divergence, Divergence as Finding, DivergenceCheck, DivergenceCheck as Verdict,
        FollowerCommand, FollowerCommand as Step, FollowerOffsets, FollowerOffsets as Reached,
        FollowerPosition, FollowerPosition as Position, IsrChange, IsrChange as InSyncChange,
        Leader, ReplicaBatch, ReplicaBatch as Share,
    };
    pub use corelog_replica::partition::{
        CopiedData, DeleteRecordsCommand, DeleteRecordsOutcome, DescribeOutcome,
        DescribeProducersOutcome, FetchCommand, FetchOutcome, Fetched, FetchedData,
        ListOffsetsCommand, ListOffsetsOutcome, ListedOffset, OffsetSpec,
        OffsetSpec as OffsetQuestion, Outcome, Partition, PartitionOffsets,
        PartitionOffsets as Marks, PartitionSize, ProduceCommand, ProduceOutcome, Produced,
        ProducerDescription, SubmittedProduce,
    };
    pub use corelog_types::{
        ApiError, ApiError as Refusal, RecordRejection, RecordRejection as RecordRefusal,
    };
}

/// The machine, as the rest of the broker sees it: executors, clock, tasks, sockets, direct files,
/// buffers, and the mesh between shards.
pub mod runtime {
    pub use corelog_runtime::{
        AcceptedSocket, Alarm, AlignedBuffer, AppendBuffer, BLOCK, BufferPool, BufferSlice,
        CachedFile, Charge, Closed, Connection, Device, DirEntry, Elapsed, Event, ExecutorOptions,
        File, FileEnd, Finding, FreeSpace, Instant, Listener, ListeningSocket, MAX_IO,
        MachineReport, Notified, Notify, OpenMode, OutOfBudget, Part, PartRead, Permit, ReadBuffer,
        ReadHalf, ResourceLimits, ResourceLimits as Allowance, Semaphore, Severity, ShardThread,
        ShutdownSignal, SmallFile, Storage, Task, TrailingBytes, TrailingBytes as Behind, WaitFor,
        WriteHalf, available_cpus, beside, launch_shard, now, open_descriptors, probe_machine,
        raise_open_files_limit, random_u64, sleep, sleep_until, spawn, thread_cpu_time, timeout,
        unix_millis, use_small_pages, yield_now,
    };
    pub use mesh::{Mesh, MeshFull, MeshPort, MeshSender, Progress, latest, remote};
    pub use sim::{SimulatedDisk, Simulator};

    /// Messages between shards.
    pub mod mesh {
        pub use corelog_runtime::mesh::{Mesh, MeshFull, MeshPort, MeshSender, Progress};

        /// A watch channel across threads, which publishes the metadata image to the shards.
        pub mod latest {
            pub use corelog_runtime::mesh::latest::{Publisher, Subscriber, channel};
        }

        /// A oneshot channel across threads, for the response to a mesh message.
        pub mod remote {
            pub use corelog_runtime::mesh::remote::{ReplyReceiver, ReplySender, channel};
        }
    }

    /// The simulator: a deterministic executor, a virtual clock, and a disk and a network with
    /// fault injection.
    pub mod sim {
        pub use corelog_runtime::sim::{
            DirectorySnapshot, DirectorySnapshot as FolderCopy, DiskCounters, Fault, Machine,
            NetworkFaults, NetworkFaults as Weather, Operation, SimulatedDisk, SimulatedNetwork,
            Simulator, World,
        };
    }

    /// One value from one task to another of the same executor.
    pub mod oneshot {
        pub use corelog_runtime::oneshot::{Receiver, Sender, channel};
    }

    /// A bounded queue between the tasks of one executor: many senders, one receiver.
    pub mod queue {
        pub use corelog_runtime::queue::{Receiver, Sender, TrySendError, bounded};
    }
}
