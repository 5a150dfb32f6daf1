use std::collections::BTreeMap;
use std::time::Duration;

use corelog_protocol::{
    BrokerId, Compression, Durability, PartitionIndex, TimestampType, nearest_name,
};

use super::layers::topic_default;
use super::table::{DidYouMean, InvalidValue, config_table};
use super::value::ConfigValue;
use super::{Allowed, ByteSize, Key};

/// The settings of a topic that list replicas.
pub const THROTTLED_REPLICAS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// Of topics and of brokers.
pub const MIN_IN_SYNC: &str = "min.insync.replicas";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// What people write for "never"; read as about 292 years.
const KAFKAS_LONGEST_MILLIS: u64 = i64::MAX as u64;
const LARGEST_FILE: ByteSize = ByteSize::bytes(i32::MAX as u64);
/// The largest array of Java, which is Kafka's limit for some sizes.
const LARGEST_ARRAY: ByteSize = ByteSize::bytes(i32::MAX as u64 - 8);

config_table! {
    /// The settings of one topic, resolved: what the topic sets, else what the broker sets, else
    /// the default. Names, defaults and meanings are Kafka's, except `durability` and
    /// `flush.bytes`, which are ours.
    #[derive(Clone, PartialEq, Debug)]
    pub struct TopicConfig {
        /// What an acknowledgement survives. `sync`: the batch is on the device (power loss).
        /// `written`: the write completed, no flush (death of the process). `memory`: it is in
        /// the leader's memory (nothing but other replicas).
        "durability" as "log.durability" =>
            durability: Durability = Durability::Sync,
            Allowed::OneOf(&["sync", "written", "memory"]);

        /// A segment file is closed, and the next one started, before it would grow past this.
        "segment.bytes" as "log.segment.bytes" =>
            segment_bytes: ByteSize = ByteSize::gib(1),
            Allowed::bytes(ByteSize::kib(16), LARGEST_FILE);

        /// A segment that holds records is closed after this long, even if it is not full.
        "segment.ms" as "log.roll.ms" =>
            segment_ms: Duration = DAY.saturating_mul(7),
            Allowed::millis(1, KAFKAS_LONGEST_MILLIS);

        /// The most that is subtracted at random from `segment.ms`, so that many partitions do
        /// not close their segments at the same moment; at most half of it.
        "segment.jitter.ms" as "log.roll.jitter.ms" =>
            segment_jitter_ms: Duration = Duration::ZERO,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS);

        /// The largest size of a segment's offset index, and of its list of aborted transactions; a
        /// segment is closed when one of them is full. Less than 4096 is as much as 4096.
        "segment.index.bytes" as "log.index.size.max.bytes" =>
            segment_index_bytes: ByteSize = ByteSize::mib(10),
            Allowed::bytes(ByteSize::bytes(4), LARGEST_FILE);

        /// An index entry is written for about every this many bytes of log.
        "index.interval.bytes" as "log.index.interval.bytes" =>
            index_interval_bytes: ByteSize = ByteSize::kib(4),
            Allowed::bytes(ByteSize::bytes(0), LARGEST_FILE);

        /// The largest record batch that a producer may send, as it comes (compressed). One that is larger
        /// than `segment.bytes` is refused, too.
        "max.message.bytes" as "message.max.bytes" =>
            max_message_bytes: ByteSize = ByteSize::bytes(1_048_588),
            Allowed::bytes(ByteSize::bytes(0), LARGEST_FILE);

        /// What happens to old records: `delete` drops segments by age and size, `compact` keeps
        /// the newest record of each key. Empty, all records stay.
        /// With `compact` every record needs a key.
        "cleanup.policy" as "log.cleanup.policy" =>
            cleanup_policy: CleanupPolicy = CleanupPolicy::DELETE,
            Allowed::AnyOf(&["delete", "compact"]);

        /// With `delete`, segments whose newest record is older than this are dropped, oldest first.
        /// The one being written is closed and dropped too when all its records are that old.
        "retention.ms" as "log.retention.ms" =>
            retention_ms: Option<Duration> = Some(DAY.saturating_mul(7)),
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS).or_unlimited(-1);

        /// With `delete`, the oldest segments are dropped while the rest of the partition still holds
        /// this much.
        "retention.bytes" as "log.retention.bytes" =>
            retention_bytes: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::bytes(0), ByteSize::bytes(i64::MAX as u64)).or_unlimited(-1);

        /// The codec of the batches on the disk. `producer` keeps them as they come; with any other, the core
        /// that owns the partition compresses batches that were sent in another codec again, which costs its time.
        "compression.type" as "compression.type" =>
            compression_type: CompressionType = CompressionType::Producer,
            Allowed::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]);

        /// With `compression.type=gzip`, how hard it tries; -1 is its own default.
        "compression.gzip.level" as "compression.gzip.level" =>
            compression_gzip_level: i32 = -1,
            Allowed::integer(-1, 9);

        /// With `compression.type=lz4`, how hard it tries.
        /// Kept with the topic and shown; there is one way to compress with lz4 here.
        "compression.lz4.level" as "compression.lz4.level" =>
            compression_lz4_level: i32 = 9,
            Allowed::integer(1, 17);

        /// With `compression.type=zstd`, how hard it tries.
        "compression.zstd.level" as "compression.zstd.level" =>
            compression_zstd_level: i32 = 3,
            Allowed::integer(-131_072, 22);

        /// The most that a batch may hold once it is decompressed, where the broker looks at its records.
        /// More than 32 MiB is as much as 32 MiB: a small batch can name any size.
        "max.decompressed.message.bytes" as "max.decompressed.message.bytes" =>
            max_decompressed_message_bytes: ByteSize = LARGEST_ARRAY,
            Allowed::bytes(ByteSize::bytes(1), LARGEST_ARRAY);

        /// Whose clock stamps the records: the producer's (`CreateTime`) or the leader's when it
        /// appends them (`LogAppendTime`).
        "message.timestamp.type" as "log.message.timestamp.type" =>
            message_timestamp_type: TimestampType = TimestampType::CreateTime,
            Allowed::OneOf(&["CreateTime", "LogAppendTime"]);

        /// With `CreateTime`, how far a record's timestamp may lie before the leader's clock.
        "message.timestamp.before.max.ms" as "log.message.timestamp.before.max.ms" =>
            message_timestamp_before_max_ms: Option<Duration> = None,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS - 1).or_unlimited(i64::MAX);

        /// With `CreateTime`, how far a record's timestamp may lie after the leader's clock.
        "message.timestamp.after.max.ms" as "log.message.timestamp.after.max.ms" =>
            message_timestamp_after_max_ms: Option<Duration> = Some(Duration::from_secs(60 * 60)),
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS - 1).or_unlimited(i64::MAX);

        /// With acks=all, a produce is refused while fewer replicas than this are in sync. A value above
        /// the number of replicas counts as that number. Where nobody sets it, a topic of three replicas
        /// or more has 2. It is the same on all brokers.
        "min.insync.replicas" as "min.insync.replicas" =>
            min_insync_replicas: u16 = 1,
            Allowed::integer(1, i16::MAX as i64);

        /// Below `sync`, unflushed records are flushed after this long.
        "flush.ms" as "log.flush.interval.ms" =>
            flush_ms: Option<Duration> = None,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS - 1).or_unlimited(i64::MAX);

        /// Below `sync`, the log is flushed when this many records are unflushed.
        "flush.messages" as "log.flush.interval.messages" =>
            flush_messages: Option<u64> = None,
            Allowed::integer(1, i64::MAX - 1).or_unlimited(i64::MAX);

        /// Below `sync`, the log is flushed when this many bytes are unflushed.
        "flush.bytes" as "log.flush.interval.bytes" =>
            flush_bytes: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::kib(4), ByteSize::bytes(i64::MAX as u64 - 1))
                .or_unlimited(i64::MAX);

        /// How long the files of a deleted segment stay, renamed to `.deleted`, before they are
        /// removed. On a full disk they go at once.
        "file.delete.delay.ms" as "log.segment.delete.delay.ms" =>
            file_delete_delay_ms: Duration = Duration::from_secs(60),
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS);

        /// With `compact`, how long a delete marker (a record without a value) stays after it was
        /// compacted for the first time.
        "delete.retention.ms" as "log.cleaner.delete.retention.ms" =>
            delete_retention_ms: Duration = DAY,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS);

        /// With `compact`, how long a record at least stays uncompacted.
        "min.compaction.lag.ms" as "log.cleaner.min.compaction.lag.ms" =>
            min_compaction_lag_ms: Duration = Duration::ZERO,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS);

        /// With `compact`, how long a record at most stays uncompacted. A segment is closed when
        /// its first record is this old, if `segment.ms` does not close it before.
        "max.compaction.lag.ms" as "log.cleaner.max.compaction.lag.ms" =>
            max_compaction_lag_ms: Option<Duration> = None,
            Allowed::millis(1, KAFKAS_LONGEST_MILLIS - 1).or_unlimited(i64::MAX);

        /// With `compact`, a log is compacted when more than this share of the bytes of its closed
        /// segments was not compacted yet.
        "min.cleanable.dirty.ratio" as "log.cleaner.min.cleanable.ratio" =>
            min_cleanable_dirty_ratio: f64 = 0.5,
            Allowed::Decimal { min: 0.0, max: 1.0 };

        /// Whether a replica that is not in sync may be elected when no other is left: that loses
        /// acknowledged records.
        "unclean.leader.election.enable" as "unclean.leader.election.enable" =>
            unclean_leader_election_enable: bool = false,
            Allowed::Boolean;

        /// Whether a new segment's space is reserved at once instead of in steps.
        /// Kept with the topic and shown; this version does not act on it yet.
        "preallocate" as "log.preallocate" =>
            preallocate: bool = false,
            Allowed::Boolean;

        /// Whether old segments move to tiered storage: there is none here.
        "remote.storage.enable" =>
            remote_storage_enable: bool = false,
            Allowed::False;

        /// With tiered storage, whether copying there has ended.
        /// Kept with the topic and shown; there is no tiered storage.
        "remote.log.copy.disable" =>
            remote_log_copy_disable: bool = false,
            Allowed::Boolean;

        /// With tiered storage, whether what is there goes when it is switched off.
        /// Kept with the topic and shown; there is no tiered storage.
        "remote.log.delete.on.disable" =>
            remote_log_delete_on_disable: bool = false,
            Allowed::Boolean;

        /// With tiered storage, how old a segment is before it is copied.
        /// Kept with the topic and shown; there is no tiered storage.
        "remote.copy.lag.ms" as "log.remote.copy.lag.ms" =>
            remote_copy_lag_ms: i64 = 0,
            Allowed::integer(-1, i64::MAX);

        /// With tiered storage, how much lies behind a segment before it is copied.
        /// Kept with the topic and shown; there is no tiered storage.
        "remote.copy.lag.bytes" as "log.remote.copy.lag.bytes" =>
            remote_copy_lag_bytes: i64 = -1,
            Allowed::integer(-1, i64::MAX);

        /// With tiered storage, how long records stay on the broker too; -2 is `retention.ms`.
        /// Kept with the topic and shown; there is no tiered storage.
        "local.retention.ms" as "log.local.retention.ms" =>
            local_retention_ms: i64 = -2,
            Allowed::integer(-2, i64::MAX);

        /// With tiered storage, how much stays on the broker too; -2 is `retention.bytes`.
        /// Kept with the topic and shown; there is no tiered storage.
        "local.retention.bytes" as "log.local.retention.bytes" =>
            local_retention_bytes: i64 = -2,
            Allowed::integer(-2, i64::MAX);

        /// Replicas whose leaders send them no more than `leader.replication.throttled.rate` while they catch up.
        "leader.replication.throttled.replicas" =>
            leader_replication_throttled_replicas: ReplicaList = ReplicaList::NONE,
            Allowed::Replicas;

        /// Replicas that fetch no more than `follower.replication.throttled.rate` while they catch up.
        "follower.replication.throttled.replicas" =>
            follower_replication_throttled_replicas: ReplicaList = ReplicaList::NONE,
            Allowed::Replicas;

        /// Whether share groups may put here what they could not process.
        /// Kept with the topic and shown; there are no share groups.
        "errors.deadletterqueue.group.enable" =>
            errors_deadletterqueue_group_enable: bool = false,
            Allowed::Boolean;
    }
}

/// `cleanup.policy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanupPolicy {
    pub delete: bool,
    pub compact: bool,
}

impl CleanupPolicy {
    pub const DELETE: Self = Self {
        delete: true,
        compact: false,
    };
}

impl ConfigValue for CleanupPolicy {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        let mut policy = Self {
            delete: false,
            compact: false,
        };
        // Neither is a choice, too: nothing ever goes.
        for word in text.split(',').filter(|_| !text.trim().is_empty()) {
            match word.trim() {
                "delete" => policy.delete = true,
                "compact" => policy.compact = true,
                _ => return None,
            }
        }
        Some(policy)
    }

    fn text(&self, _: &Allowed) -> String {
        match (self.delete, self.compact) {
            (true, true) => "compact,delete",
            (false, true) => "compact",
            (true, false) => "delete",
            (false, false) => "",
        }
        .to_owned()
    }
}

/// `compression.type`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompressionType {
    /// Batches stay as they come.
    Producer,
    /// Kafka says `uncompressed` for no codec.
    Codec(Compression),
}

impl ConfigValue for CompressionType {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        match text.trim() {
            "producer" => Some(Self::Producer),
            "uncompressed" => Some(Self::Codec(Compression::None)),
            "none" => None,
            codec => codec.parse().ok().map(Self::Codec),
        }
    }

    fn text(&self, _: &Allowed) -> String {
        match self {
            Self::Producer => "producer",
            Self::Codec(Compression::None) => "uncompressed",
            Self::Codec(codec) => codec.name(),
        }
        .to_owned()
    }
}

/// Replicas by partition and broker, such as `0:1,1:1`; `*` for all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaList(String);

impl ReplicaList {
    const NONE: Self = Self(String::new());

    pub fn contains(&self, partition: PartitionIndex, broker: BrokerId) -> bool {
        let is = |text: &str, number: i32| text.trim().parse() == Ok(number);
        let mut replicas = self.0.split(',').filter_map(|it| it.split_once(':'));
        self.0 == "*" || replicas.any(|it| is(it.0, partition.get()) && is(it.1, broker.get()))
    }
}

impl ConfigValue for ReplicaList {
    fn parse(text: &str, _: &Allowed) -> Option<Self> {
        let is_number = |text: &str| text.trim().parse::<u32>().is_ok();
        let is_replica = |text: &str| {
            let numbers = text.split_once(':');
            numbers.is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
        };
        let text = text.trim();
        let is_list = matches!(text, "" | "*") || text.split(',').all(is_replica);
        is_list.then(|| Self(text.to_owned()))
    }

    fn text(&self, _: &Allowed) -> String {
        self.0.clone()
    }
}

/// Why a topic's settings were refused.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum TopicConfigError {
    #[error("`{key}` is not a topic setting{}", DidYouMean(nearest_setting(.key)))]
    UnknownKey { key: String },
    #[error(transparent)]
    Invalid(#[from] InvalidValue),
}

/// The topic setting that may have been meant: the broker has it under another name, or it is mistyped.
fn nearest_setting(wanted: &str) -> Option<&'static str> {
    let of_broker = topic_default(wanted).map(|(_, key)| key.name);
    of_broker.or_else(|| nearest_name(wanted, TopicConfig::KEYS.iter().map(|key| key.name)))
}

impl TopicConfig {
    /// The settings in force for a topic that sets `explicit` on a broker whose own defaults are
    /// `self`.
    pub fn with_explicit(
        &self,
        explicit: &BTreeMap<String, String>,
    ) -> Result<Self, TopicConfigError> {
        let mut config = self.clone();
        for (name, value) in explicit {
            Self::known_key(name)?.set(&mut config, value)?;
        }
        Ok(config)
    }

    /// `value` as it is stored and described: as it was given, but for numbers, of which `7d` becomes
    /// `604800000`. Who declares topics compares what is described with what they wrote.
    pub fn canonical(name: &str, value: &str) -> Result<String, TopicConfigError> {
        let key = Self::known_key(name)?;
        let mut config = Self::default();
        key.set(&mut config, value)?;
        let may_have_unit = matches!(key.allowed, Allowed::Bytes { .. } | Allowed::Millis { .. });
        let has_unit = may_have_unit && value.trim().parse::<i64>().is_err();
        Ok(match has_unit {
            true => key.get(&config),
            false => value.to_owned(),
        })
    }

    fn known_key(name: &str) -> Result<&'static Key<Self>, TopicConfigError> {
        Self::key(name).ok_or_else(|| TopicConfigError::UnknownKey {
            key: name.to_owned(),
        })
    }
}
