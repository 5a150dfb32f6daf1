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

/// The name is the same for topics and brokers.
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
    #[derive(PartialEq, Debug)]
    pub struct TopicConfig {
        /// When a replica has a record. `sync`: after fsync, surviving a power cut. `written`:
        /// after the write, surviving a process crash. `memory`: at once.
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

        /// The largest random amount subtracted from `segment.ms`; at most half of it.
        "segment.jitter.ms" as "log.roll.jitter.ms" =>
            segment_jitter_ms: Duration = Duration::ZERO,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS);

        /// A segment is closed when its offset or transaction index reaches this size. Values below
        /// 4096 count as 4096.
        "segment.index.bytes" as "log.index.size.max.bytes" =>
            segment_index_bytes: ByteSize = ByteSize::mib(10),
            Allowed::bytes(ByteSize::bytes(4), LARGEST_FILE);

        /// Bytes of log between index entries.
        "index.interval.bytes" as "log.index.interval.bytes" =>
            index_interval_bytes: ByteSize = ByteSize::kib(4),
            Allowed::bytes(ByteSize::bytes(0), LARGEST_FILE);

        /// The largest record batch, after compression. It must also fit `segment.bytes`.
        "max.message.bytes" as "message.max.bytes" =>
            max_message_bytes: ByteSize = ByteSize::bytes(1_048_588),
            Allowed::bytes(ByteSize::bytes(0), LARGEST_FILE);

        /// `delete` drops segments by age and size. `compact` keeps each key's newest record, and
        /// requires keys. Empty keeps everything.
        "cleanup.policy" as "log.cleanup.policy" =>
            cleanup_policy: CleanupPolicy = CleanupPolicy::DELETE,
            Allowed::AnyOf(&["delete", "compact"]);

        /// With `delete`, segments whose newest record is older than this are dropped, including
        /// the active one.
        "retention.ms" as "log.retention.ms" =>
            retention_ms: Option<Duration> = Some(DAY.saturating_mul(7)),
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS).or_unlimited(-1);

        /// With `delete`, the oldest segments are dropped while the rest of the partition still holds
        /// this much.
        "retention.bytes" as "log.retention.bytes" =>
            retention_bytes: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::bytes(0), ByteSize::bytes(i64::MAX as u64)).or_unlimited(-1);

        /// The codec on disk. Anything but `producer` recompresses batches of other codecs, on the
        /// partition's shard.
        "compression.type" as "compression.type" =>
            compression_type: CompressionType = CompressionType::Producer,
            Allowed::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]);

        /// The level for `compression.type=gzip`; -1 is gzip's default.
        "compression.gzip.level" as "compression.gzip.level" =>
            compression_gzip_level: i32 = -1,
            Allowed::integer(-1, 9);

        /// The level for `compression.type=lz4`. Has no effect: there is only one level.
        "compression.lz4.level" as "compression.lz4.level" =>
            compression_lz4_level: i32 = 9,
            Allowed::integer(1, 17);

        /// The level for `compression.type=zstd`.
        "compression.zstd.level" as "compression.zstd.level" =>
            compression_zstd_level: i32 = 3,
            Allowed::integer(-131_072, 22);

        /// The largest record in a compressed batch, where the broker validates its records.
        "max.decompressed.message.bytes" as "max.decompressed.message.bytes" =>
            max_decompressed_message_bytes: ByteSize = LARGEST_ARRAY,
            Allowed::bytes(ByteSize::bytes(1), LARGEST_ARRAY);

        /// Whether records carry the producer's or the leader's time.
        "message.timestamp.type" as "log.message.timestamp.type" =>
            message_timestamp_type: TimestampType = TimestampType::CreateTime,
            Allowed::OneOf(&["CreateTime", "LogAppendTime"]);

        /// With `CreateTime`, how far a timestamp may be in the past.
        "message.timestamp.before.max.ms" as "log.message.timestamp.before.max.ms" =>
            message_timestamp_before_max_ms: Option<Duration> = None,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS - 1).or_unlimited(i64::MAX);

        /// With `CreateTime`, how far a timestamp may be in the future.
        "message.timestamp.after.max.ms" as "log.message.timestamp.after.max.ms" =>
            message_timestamp_after_max_ms: Option<Duration> = Some(Duration::from_secs(60 * 60)),
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS - 1).or_unlimited(i64::MAX);

        /// The smallest ISR that accepts `acks=all`, capped at the replication factor. Defaults to
        /// 2 with three or more replicas, otherwise 1. Cannot be set per broker.
        "min.insync.replicas" as "min.insync.replicas" =>
            min_insync_replicas: u16 = 1,
            Allowed::integer(1, i16::MAX as i64);

        /// With a `durability` other than `sync`, records are fsynced after this long.
        "flush.ms" as "log.flush.interval.ms" =>
            flush_ms: Option<Duration> = None,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS - 1).or_unlimited(i64::MAX);

        /// With a `durability` other than `sync`, the log is fsynced after this many records, before
        /// the last is acknowledged.
        "flush.messages" as "log.flush.interval.messages" =>
            flush_messages: Option<u64> = None,
            Allowed::integer(1, i64::MAX - 1).or_unlimited(i64::MAX);

        /// With a `durability` other than `sync`, the log is fsynced after this many bytes.
        "flush.bytes" as "log.flush.interval.bytes" =>
            flush_bytes: Option<ByteSize> = None,
            Allowed::bytes(ByteSize::kib(4), ByteSize::bytes(i64::MAX as u64 - 1))
                .or_unlimited(i64::MAX);

        /// How long the files of a deleted segment or topic stay, unless the disk needs the space.
        "file.delete.delay.ms" as "log.segment.delete.delay.ms" =>
            file_delete_delay_ms: Duration = Duration::from_secs(60),
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS);

        /// How long a tombstone stays after its first compaction.
        "delete.retention.ms" as "log.cleaner.delete.retention.ms" =>
            delete_retention_ms: Duration = DAY,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS);

        /// The shortest time that a record stays uncompacted.
        "min.compaction.lag.ms" as "log.cleaner.min.compaction.lag.ms" =>
            min_compaction_lag_ms: Duration = Duration::ZERO,
            Allowed::millis(0, KAFKAS_LONGEST_MILLIS);

        /// The longest time that a record stays uncompacted. Closes the active segment if
        /// necessary.
        "max.compaction.lag.ms" as "log.cleaner.max.compaction.lag.ms" =>
            max_compaction_lag_ms: Option<Duration> = None,
            Allowed::millis(1, KAFKAS_LONGEST_MILLIS - 1).or_unlimited(i64::MAX);

        /// A log is compacted when more than this share of its closed segments' bytes is dirty.
        "min.cleanable.dirty.ratio" as "log.cleaner.min.cleanable.ratio" =>
            min_cleanable_dirty_ratio: f64 = 0.5,
            Allowed::Decimal { min: 0.0, max: 1.0 };

        /// Whether a replica outside the ISR and ELR may be elected as a last resort, losing
        /// acknowledged records.
        "unclean.leader.election.enable" as "unclean.leader.election.enable" =>
            unclean_leader_election_enable: bool = false,
            Allowed::Boolean;

        /// Whether a new segment is allocated whole. Has no effect: space is reserved in steps.
        "preallocate" as "log.preallocate" =>
            preallocate: bool = false,
            Allowed::Boolean;

        /// Whether old records are kept in `remote.log.storage.url`. Not for compacted topics.
        "remote.storage.enable" =>
            remote_storage_enable: bool = false,
            Allowed::Boolean;

        /// Stops uploads; what is in the store stays readable. Local retention must equal retention.
        "remote.log.copy.disable" =>
            remote_log_copy_disable: bool = false,
            Allowed::Boolean;

        /// Allows switching `remote.storage.enable` off, which deletes the records in the store.
        "remote.log.delete.on.disable" =>
            remote_log_delete_on_disable: bool = false,
            Allowed::Boolean;

        /// A closed segment is uploaded at this age, or by `remote.copy.lag.bytes`; -1 is the local
        /// retention time. `remote.copy.max.lag.ms` overrides both.
        "remote.copy.lag.ms" as "log.remote.copy.lag.ms" =>
            remote_copy_lag_ms: i64 = 0,
            Allowed::integer(-1, i64::MAX);

        /// A closed segment is uploaded once this much follows it, or by `remote.copy.lag.ms`; -1
        /// is the local retention size. `remote.copy.max.lag.ms` overrides both.
        "remote.copy.lag.bytes" as "log.remote.copy.lag.bytes" =>
            remote_copy_lag_bytes: i64 = -1,
            Allowed::integer(-1, i64::MAX);

        /// How long uploaded segments stay on disk; -2 is `retention.ms`, and -1 no limit.
        "local.retention.ms" as "log.local.retention.ms" =>
            local_retention_ms: i64 = -2,
            Allowed::integer(-2, i64::MAX);

        /// The local size above which uploaded segments are dropped; -2 is `retention.bytes`, and
        /// -1 no limit.
        "local.retention.bytes" as "log.local.retention.bytes" =>
            local_retention_bytes: i64 = -2,
            Allowed::integer(-2, i64::MAX);

        /// The leaders to which `leader.replication.throttled.rate` applies.
        "leader.replication.throttled.replicas" =>
            leader_replication_throttled_replicas: ReplicaList = ReplicaList::NONE,
            Allowed::Replicas;

        /// The followers to which `follower.replication.throttled.rate` applies.
        "follower.replication.throttled.replicas" =>
            follower_replication_throttled_replicas: ReplicaList = ReplicaList::NONE,
            Allowed::Replicas;

        /// Whether share groups may use this topic for dead letters.
        "errors.deadletterqueue.group.enable" =>
            errors_deadletterqueue_group_enable: bool = false,
            Allowed::Boolean;
    }
    added {}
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
        // The empty policy is valid, and keeps everything.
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

/// Why a topic's settings were rejected.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TopicConfigError {
    #[error("`{key}` is not a topic setting{}", DidYouMean(nearest_setting(.key)))]
    UnknownKey { key: String },
    #[error(transparent)]
    Invalid(#[from] InvalidValue),
}

/// Suggests a topic setting for a broker-level or misspelled name.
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

    /// `value` as stored and described: verbatim, except that units are expanded (`7d` becomes
    /// `604800000`). Declarative tools compare the description with what they wrote.
    pub fn canonical(name: &str, value: &str) -> Result<String, TopicConfigError> {
        let key = Self::known_key(name)?;
        let mut config = Self::default();
        key.set(&mut config, value)?;
        let may_have_unit = matches!(key.allowed, Allowed::Bytes { .. } | Allowed::Millis { .. })
            || key.without_unit(value).is_some();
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
