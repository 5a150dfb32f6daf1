//! Divides the memory of a machine or container among all that a broker holds, and derives the
//! defaults from that. `broker/docs/memory_account.md` says what bounds each part.
//!
//! Explicit settings are never changed. The broker and `corelog doctor` compute the same account.

use std::fmt;

use crate::{BrokerConfig, ByteSize};

const MIB: u64 = 1 << 20;

/// A shard's memory for journal groups that are being built and written.
pub const JOURNAL_BUFFER_BYTES: usize = 8 << 20;
/// The code, the metadata, and the threads that are no shards.
const PROCESS_BYTES: u64 = 20 * MIB;
/// A shard's io_uring or file threads, its mesh queues and its stack.
const RING_BYTES: u64 = 2 * MIB;
/// A shard's page cache ring at its largest.
const PAGE_CACHE_BYTES: u64 = 192 * MIB;
/// A partition's state, with the kernel's for its files.
const PARTITION_BYTES: u64 = 16 << 10;
/// An idle connection, with the kernel's part.
const CONNECTION_BYTES: u64 = 16 << 10;
const PRODUCER_BYTES: u64 = 180;
/// Connections, partitions and tiered storage each get up to this fraction of the limit.
const LARGE_PART_DIVISOR: u64 = 8;
/// Explicit socket buffers cause a warning unless this many can be full at once.
const BUSY_CONNECTIONS: u64 = 100;
/// The least `shard.memory.bytes` and `remote.log.memory.bytes`.
const SETTING_MIN: u64 = 16 * MIB;
/// Huge pages need this much memory per shard: with small records they add 50 %.
const HUGE_PAGES_MEMORY_MIN: u64 = 320 * MIB;
/// A broker does not start without this much for the process, and for each shard beyond its buffers.
const REQUIRED_PROCESS_BYTES: u64 = 32 * MIB;
const REQUIRED_SHARD_BYTES: u64 = 24 * MIB;
/// What the default of `remote.log.memory.bytes` grows by with each shard, at most.
const REMOTE_SHARD_BYTES: u64 = 128 * MIB;
/// The largest `log.cleaner.dedupe.buffer.size`.
const OFFSET_MAPS_MAX: u64 = 64 << 30;

/// What a broker may hold under its heaviest load. All sizes are in bytes.
#[derive(Clone, Debug, PartialEq)]
pub struct MemoryAccount {
    limit: u64,
    shards: u64,
    /// The settings, with their defaults fitted to the memory and the shards.
    fitted: Settings,
    /// The explicit setting that keeps `shard.memory.bytes` from being lower.
    cause: Option<(&'static str, ByteSize)>,
    may_extend_cache: bool,
    has_store: bool,
    partitions_max: u64,
}

#[derive(Clone, Debug, PartialEq)]
struct Settings {
    shard_memory: u64,
    io_memory: u64,
    request: u64,
    remote_memory: u64,
    /// A part of `shard_memory`, for all shards together.
    offset_maps: u64,
    producers: u64,
    connections: u64,
}

/// The limit is too low even for a light load.
#[derive(Debug, PartialEq)]
pub struct MemoryShortage {
    /// Such as ` with shard.memory.bytes = 1 GiB`; empty if no setting is the cause.
    pub because: String,
    pub needed_mib: u64,
}

impl MemoryAccount {
    /// The account of `shards` on a machine or in a container with `memory`. With `cores=all` it has
    /// fewer shards, if that makes it fit.
    pub fn new(config: &BrokerConfig, memory: u64, mut shards: usize) -> Self {
        let limit = config
            .memory_limit_bytes
            .map_or(memory, |it| it.get().min(memory));
        loop {
            let account = Self::of_shards(config, limit, shards as u64);
            // Whoever has sized the shards gets as many as can start.
            let is_enough = account.shortage().is_none()
                && (account.shards_fit() || config.is_chosen("shard.memory.bytes"));
            if is_enough || shards <= 1 || config.cores != crate::Cores::All {
                return account;
            }
            shards -= 1;
        }
    }

    /// With the largest `shard.memory.bytes` that fits, or else the least that the settings allow.
    fn of_shards(config: &BrokerConfig, limit: u64, shards: u64) -> Self {
        let (least, cause) = least_shard_memory(config);
        let with = |shard_memory| Self {
            limit,
            shards,
            fitted: Settings::new(config, limit, shards, shard_memory),
            cause,
            may_extend_cache: shard_memory == config.shard_memory_bytes.get()
                && !config.is_chosen("shard.memory.bytes"),
            has_store: config.remote_log_storage_url.is_some() || !config.lists_other_nodes(),
            partitions_max: config.partitions_max as u64,
        };
        let larger = Vec::from_iter(least / MIB + 1..=config.shard_memory_bytes.get() / MIB);
        let fitting = &larger[..larger.partition_point(|it| with(it * MIB).shards_fit())];
        let mut account = with(fitting.last().map_or(least, |it| it * MIB));
        // What tiered storage has gained by the shard count is no reason not to fit.
        let alone = Settings::new(config, limit, 1, account.fitted.shard_memory).remote_memory;
        let excess = account.fixed_total().saturating_sub(limit);
        let remote_memory = &mut account.fitted.remote_memory;
        *remote_memory = alone.max(remote_memory.saturating_sub(excess.next_multiple_of(MIB)));
        account
    }

    /// Fits the defaults in `config`, from which this account was made.
    pub fn apply(&self, config: &mut BrokerConfig) {
        let fitted = &self.fitted;
        config.shard_memory_bytes = ByteSize::bytes(fitted.shard_memory);
        config.shard_io_memory_bytes = ByteSize::bytes(fitted.io_memory);
        config.socket_request_max_bytes = ByteSize::bytes(fitted.request);
        config.remote_log_memory_bytes = ByteSize::bytes(fitted.remote_memory);
        config.log_cleaner_dedupe_buffer_size = ByteSize::bytes(fitted.offset_maps);
        config.shard_producers_max = fitted.producers as usize;
        config.max_connections = fitted.connections as usize;
    }

    pub fn limit(&self) -> u64 {
        self.limit
    }

    pub fn shards(&self) -> usize {
        self.shards as usize
    }

    /// Each part's name, which is a metric's label, and its size for the whole broker.
    pub fn parts(&self) -> Vec<(&'static str, u64)> {
        let mut parts = self.fixed_parts();
        parts.push(("cache_extension", self.shards * self.cache_extension()));
        parts
    }

    pub fn total(&self) -> u64 {
        self.fixed_total() + self.shards * self.cache_extension()
    }

    fn fixed_parts(&self) -> Vec<(&'static str, u64)> {
        let (memory, shards) = (self.fitted.shard_memory, self.shards);
        // One request at a time may exceed the budget for requests, of which it then takes 3/4.
        let large_request = self.fitted.request.saturating_sub(memory / 4 * 3 / 4);
        let kept_by_allocator = memory / 4
            + if self.uses_huge_pages() {
                24 * MIB
            } else {
                4 * MIB
            };
        vec![
            ("shard_buffers", shards * memory),
            ("large_requests", shards * large_request),
            ("journal_buffers", shards * JOURNAL_BUFFER_BYTES as u64),
            ("indexes", shards * 2 * Self::index_bytes(memory)),
            ("decoders", shards * (memory / 8).clamp(2 * MIB, 32 * MIB)),
            ("coordinators", shards * (memory / 8)),
            ("fetch_sessions", shards * (memory / 4)),
            ("producers", shards * self.fitted.producers * PRODUCER_BYTES),
            ("rings", shards * RING_BYTES),
            ("allocator", shards * kept_by_allocator),
            (
                "page_cache",
                (shards * PAGE_CACHE_BYTES).min(self.limit / 32),
            ),
            // The lists of objects take a quarter more.
            (
                "tiering",
                u64::from(self.has_store) * self.fitted.remote_memory / 4 * 5,
            ),
            ("connections", self.connection_bytes()),
            ("partitions", self.partitions() * PARTITION_BYTES),
            ("process", PROCESS_BYTES),
        ]
    }

    fn fixed_total(&self) -> u64 {
        self.fixed_parts().iter().map(|(_, bytes)| bytes).sum()
    }

    fn fits(&self) -> bool {
        self.fixed_total() <= self.limit
    }

    /// Whether it would fit if tiered storage and producers had no more than by default. A generous
    /// limit for them may never be reached, so it costs a warning and not the shards' memory.
    fn shards_fit(&self) -> bool {
        let mut usual = self.clone();
        let fitted = &mut usual.fitted;
        fitted.remote_memory = fitted.remote_memory.min(max_remote_memory(self.limit));
        fitted.producers = fitted
            .producers
            .min(fitted.shard_memory / 8 / PRODUCER_BYTES);
        usual.fits()
    }

    fn required(&self) -> u64 {
        REQUIRED_PROCESS_BYTES + self.shards * (REQUIRED_SHARD_BYTES + self.fitted.shard_memory)
    }

    /// A shard's limit for the indexes of closed segments, and again for those of active ones.
    pub fn index_bytes(shard_memory: u64) -> u64 {
        (shard_memory / 16).min(16 * MIB)
    }

    /// For all connections: their state, TLS and socket buffers.
    pub fn connection_bytes(&self) -> u64 {
        self.limit / LARGE_PART_DIVISOR
    }

    /// A shard's budgets for the socket buffers of clients, and of other nodes.
    pub fn socket_budgets(&self) -> (u64, u64) {
        let of_shard = self.connection_bytes() / self.shards;
        (of_shard / 4 * 3, of_shard / 4)
    }

    /// How many replicas the account has room for.
    pub fn partitions(&self) -> u64 {
        (self.limit / LARGE_PART_DIVISOR / PARTITION_BYTES).min(self.partitions_max)
    }

    /// The most that each shard may cache beyond `shard.memory.bytes`: what no other part has, until
    /// the broker holds half of the limit.
    pub fn cache_extension(&self) -> u64 {
        let unassigned = self.limit.saturating_sub(self.fixed_total());
        let below_half = (self.limit / 2).saturating_sub(self.required());
        match self.may_extend_cache {
            true => unassigned.min(below_half) / self.shards,
            false => 0,
        }
    }

    pub fn uses_huge_pages(&self) -> bool {
        self.limit / self.shards >= HUGE_PAGES_MEMORY_MIN
    }

    /// The resident memory above which the allocator returns freed blocks at once. That costs page
    /// faults, so full buffers alone stay below it, however large they were set.
    pub fn release_threshold(&self) -> u64 {
        let above_buffers = self.required().midpoint(self.limit);
        (self.limit / 8 * 5).max(above_buffers.min(self.required() / 8 * 9))
    }

    /// Why the broker cannot start, if it cannot.
    pub fn shortage(&self) -> Option<MemoryShortage> {
        (self.required() > self.limit).then(|| MemoryShortage {
            because: self.cause.map_or(String::new(), |(name, value)| {
                format!(" with {name} = {value}")
            }),
            needed_mib: self.required().div_ceil(MIB),
        })
    }

    /// What does not fit, each with its remedy. `config` has the settings before [`Self::apply`].
    pub fn warnings(&self, config: &BrokerConfig) -> Vec<(String, String)> {
        let remedy = |lower: &[&str]| match lower {
            [] => "Raise the memory limit.".to_owned(),
            _ => format!("Raise the memory limit, or lower {}.", lower.join(" or ")),
        };
        let mut warnings = Vec::new();
        if !self.fits() {
            let mut settings = vec!["remote.log.memory.bytes", "shard.producers.max"];
            settings.retain(|it| config.is_chosen(it));
            settings.extend(self.cause.map(|(name, _)| name));
            settings.extend((self.shards > 1).then_some("cores"));
            let what = format!(
                "Under heavy load the broker may need {} MiB of memory and be killed: there are {} MiB.",
                self.total().div_ceil(MIB),
                self.limit / MIB
            );
            warnings.push((what, remedy(&settings)));
        }
        let (connections, part) = (self.fitted.connections, self.connection_bytes());
        let busy = connections.min(BUSY_CONNECTIONS);
        // Linux doubles a buffer's size.
        let buffer = |size: Option<ByteSize>| size.map_or(0, |it| 2 * it.get());
        for (name, count, each) in [
            ("max.connections", connections, CONNECTION_BYTES),
            (
                "socket.send.buffer.bytes",
                busy,
                buffer(config.socket_send_buffer_bytes),
            ),
            (
                "socket.receive.buffer.bytes",
                busy,
                buffer(config.socket_receive_buffer_bytes),
            ),
        ] {
            if count * each > part {
                let what = format!(
                    "With this {name}, {count} connections may take {} MiB of memory, and {} MiB are set aside for them.",
                    (count * each).div_ceil(MIB),
                    part / MIB
                );
                warnings.push((what, remedy(&[name])));
            }
        }
        warnings
    }
}

impl fmt::Display for MemoryAccount {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "The memory account totals {} MiB, and there are {} MiB (shards: {}, shard.memory.bytes: {}, \
             room for {} partitions).",
            self.total() / MIB,
            self.limit / MIB,
            self.shards,
            ByteSize::bytes(self.fitted.shard_memory),
            self.partitions()
        )
    }
}

impl Settings {
    fn new(config: &BrokerConfig, limit: u64, shards: u64, shard_memory: u64) -> Self {
        let fit = |name, value: u64, most: u64| match value <= most || config.is_chosen(name) {
            true => value,
            false => most,
        };
        // The shards divide these evenly, so a fixed default would leave less for each on more cores.
        let grow = |name, value: ByteSize, for_each: u64| {
            let wanted = shards * for_each / MIB * MIB;
            match wanted <= value.get() || config.is_chosen(name) {
                true => value.get(),
                false => wanted,
            }
        };
        // The folder that a single broker has by default needs no deep read-ahead.
        let for_store = match config.remote_log_storage_url {
            Some(_) => REMOTE_SHARD_BYTES.min(shard_memory / 2),
            None => 0,
        };
        let large_part = limit / LARGE_PART_DIVISOR;
        // Small shards on a large machine are no reason to forget producers.
        let for_producers = match config.is_chosen("shard.memory.bytes") {
            true => large_part,
            false => shard_memory / 8,
        };
        Self {
            shard_memory,
            io_memory: fit(
                "shard.io.memory.bytes",
                config.shard_io_memory_bytes.get(),
                shard_memory / 8 / MIB * MIB,
            ),
            request: fit(
                "socket.request.max.bytes",
                config.socket_request_max_bytes.get(),
                shard_memory / 2,
            ),
            remote_memory: fit(
                "remote.log.memory.bytes",
                grow(
                    "remote.log.memory.bytes",
                    config.remote_log_memory_bytes,
                    for_store,
                ),
                max_remote_memory(limit),
            ),
            offset_maps: grow(
                "log.cleaner.dedupe.buffer.size",
                config.log_cleaner_dedupe_buffer_size,
                (shard_memory / 4).min(OFFSET_MAPS_MAX / shards),
            ),
            producers: fit(
                "shard.producers.max",
                config.shard_producers_max as u64,
                for_producers / PRODUCER_BYTES,
            ),
            connections: fit(
                "max.connections",
                config.max_connections as u64,
                large_part / CONNECTION_BYTES,
            ),
        }
    }
}

/// The cap on the default of `remote.log.memory.bytes`.
fn max_remote_memory(limit: u64) -> u64 {
    SETTING_MIN.max(limit / LARGE_PART_DIVISOR / 5 * 4 / MIB * MIB)
}

/// The least `shard.memory.bytes`, and the setting that demands it.
fn least_shard_memory(config: &BrokerConfig) -> (u64, Option<(&'static str, ByteSize)>) {
    if config.is_chosen("shard.memory.bytes") {
        let memory = config.shard_memory_bytes;
        return (memory.get(), Some(("shard.memory.bytes", memory)));
    }
    let request = match config.is_chosen("socket.request.max.bytes") {
        true => ("socket.request.max.bytes", config.socket_request_max_bytes),
        false => ("message.max.bytes", config.topic_defaults.max_message_bytes),
    };
    // One request may use at most half of a shard's memory.
    let least = 2 * request.1.get();
    (
        least.max(SETTING_MIN),
        (least > SETTING_MIN).then_some(request),
    )
}

#[cfg(test)]
mod tests;
