//! The typed settings that each kind of client runs with, their defaults and their ranges.

use std::time::Duration;

use corelog_protocol::{Acks, Compression, IsolationLevel};

use super::parse_iso_duration;
use super::reader::ConfigReader;
use super::security::SecuritySettings;
use super::{ClientConfig, ConfigError, Role, TransactionSettings};

pub(super) const MAX_MS: u64 = i32::MAX as u64;
pub(super) const MAX_BYTES: u32 = 1 << 30;

/// Where a record without a key and without a partition goes (`partitioner`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Partitioner {
    /// `default`: one partition until its batch is full or sent, then another one, at random.
    Sticky,
    /// `round_robin`: the next partition for every record.
    RoundRobin,
}

/// The hash that maps a record key to a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyHash {
    /// Compatible with Kafka's Java client.
    Murmur2,
    /// Compatible with librdkafka's default.
    Crc32,
}

/// Where a consumer starts when it has no position, or one that the log no longer holds
/// (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoOffsetReset {
    /// `earliest`: at the log start offset.
    Earliest,
    /// `latest`: at the end of what is readable.
    Latest,
    /// `by_duration:` and an ISO 8601 duration, such as `by_duration:PT1H30M`: at the first record
    /// that is at most that old (KIP-1106).
    ByDuration(Duration),
    /// `none`: nowhere; `poll` returns an error.
    None,
}

/// How a consumer receives records (`fetch.mode`, specific to Corelog).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchMode {
    /// `subscribe`: the broker pushes batches as they commit, within the credit it was given.
    Subscribe,
    /// `fetch`: the consumer sends Fetch requests, as in Kafka.
    Fetch,
}

/// Exponential backoff from `first` to `max`, with jitter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BackoffSettings {
    pub(crate) first: Duration,
    pub(crate) max: Duration,
}

/// Connection settings common to all clients.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionSettings {
    pub(crate) bootstrap_servers: Vec<String>,
    pub(crate) prefers_bootstrap_address: bool,
    pub(crate) client_id: String,
    /// `client.rack`, of a consumer.
    pub(crate) rack: Option<String>,
    pub(crate) request_timeout: Duration,
    pub(crate) setup_timeout: Duration,
    pub(crate) metadata_max_age: Duration,
    pub(crate) retry_backoff: BackoffSettings,
    pub(crate) reconnect_backoff: BackoffSettings,
    pub(crate) send_buffer_bytes: Option<u32>,
    pub(crate) receive_buffer_bytes: Option<u32>,
    pub(crate) security: SecuritySettings,
}

impl ConnectionSettings {
    /// The names of these settings.
    pub(super) fn names() -> Vec<&'static str> {
        let config = ClientConfig::new().set("bootstrap.servers", "localhost:9190");
        let mut keys = ConfigReader::new(&config);
        Self::read(&mut keys).expect("every other setting has its default");
        keys.into_names()
    }

    pub(super) fn read(keys: &mut ConfigReader<'_>) -> Result<Self, ConfigError> {
        let servers = keys.text("bootstrap.servers").unwrap_or_default();
        let bootstrap_servers = parse_servers(servers)?;
        let retry_backoff = read_backoff(keys, "retry.backoff.ms", 100, "retry.backoff.max.ms")?;
        let reconnect_backoff =
            read_backoff(keys, "reconnect.backoff.ms", 50, "reconnect.backoff.max.ms")?;
        Ok(Self {
            bootstrap_servers,
            prefers_bootstrap_address: keys.choice(
                "prefer.bootstrap.address",
                false,
                &[("true", true), ("false", false)],
            )?,
            client_id: keys.text("client.id").unwrap_or("corelog").to_owned(),
            rack: None,
            request_timeout: keys.millis("request.timeout.ms", 30_000, 1..=MAX_MS)?,
            setup_timeout: keys.millis("socket.connection.setup.timeout.ms", 10_000, 1..=MAX_MS)?,
            metadata_max_age: keys.millis("metadata.max.age.ms", 300_000, 100..=MAX_MS)?,
            retry_backoff,
            reconnect_backoff,
            send_buffer_bytes: read_socket_buffer(keys, "send.buffer.bytes")?,
            receive_buffer_bytes: read_socket_buffer(keys, "receive.buffer.bytes")?,
            security: SecuritySettings::read(keys)?,
        })
    }
}

/// Settings of a [`Producer`](crate::Producer).
#[derive(Clone, Debug)]
pub(crate) struct ProducerSettings {
    pub(crate) connection: ConnectionSettings,
    pub(crate) acks: Acks,
    /// `enable.idempotence`
    pub(crate) idempotent: bool,
    pub(crate) batch_bytes: usize,
    pub(crate) linger: Duration,
    pub(crate) buffer_bytes: usize,
    pub(crate) max_block: Duration,
    pub(crate) compression: Compression,
    pub(crate) max_in_flight: usize,
    pub(crate) max_request_bytes: usize,
    pub(crate) retries: u32,
    pub(crate) delivery_timeout: Duration,
    pub(crate) partitioner: Partitioner,
    pub(crate) key_hash: KeyHash,
    pub(crate) transactions: Option<TransactionSettings>,
}

impl ProducerSettings {
    pub(crate) fn read(config: &ClientConfig) -> Result<Self, ConfigError> {
        let mut keys = ConfigReader::new(config);
        let settings = Self::read_keys(&mut keys)?;
        keys.finish(Role::Producer)?;
        Ok(settings)
    }

    pub(super) fn read_keys(keys: &mut ConfigReader<'_>) -> Result<Self, ConfigError> {
        let connection = ConnectionSettings::read(keys)?;
        let linger = keys.millis("linger.ms", 5, 0..=MAX_MS)?;
        let least_delivery = linger + connection.request_timeout;
        let default_delivery = Duration::from_secs(120).max(least_delivery);
        let delivery_timeout = keys.millis(
            "delivery.timeout.ms",
            u64::try_from(default_delivery.as_millis()).unwrap_or(u64::MAX),
            1..=MAX_MS,
        )?;
        if delivery_timeout < least_delivery {
            return Err(ConfigError::InvalidValue {
                name: "delivery.timeout.ms",
                value: delivery_timeout.as_millis().to_string(),
                expected: format!(
                    "at least linger.ms + request.timeout.ms = {}",
                    least_delivery.as_millis()
                ),
            });
        }
        let acks = keys.choice(
            "acks",
            Acks::All,
            &[
                ("all", Acks::All),
                ("-1", Acks::All),
                ("1", Acks::Leader),
                ("0", Acks::None),
            ],
        )?;
        let max_in_flight = keys.number("max.in.flight.requests.per.connection", 5, 1..=1024)?;
        let retries = keys.number("retries", i32::MAX as u32, 0..=i32::MAX as u32)?;
        let by_default = (Partitioner::Sticky, KeyHash::Murmur2);
        let (partitioner, key_hash) = keys.choice(
            "partitioner",
            by_default,
            &[
                ("default", by_default),
                ("murmur2_random", by_default),
                ("round_robin", (Partitioner::RoundRobin, KeyHash::Murmur2)),
                ("consistent_random", (Partitioner::Sticky, KeyHash::Crc32)),
            ],
        )?;
        let lacking = read_idempotence(keys, acks, retries, max_in_flight)?;
        Ok(Self {
            connection,
            acks,
            idempotent: lacking.is_none(),
            batch_bytes: keys.number("batch.size", DEFAULT_BATCH_BYTES, 0..=MAX_BYTES as usize)?,
            linger,
            buffer_bytes: keys.number("buffer.memory", 32 << 20, 16 << 10..=1 << 40)?,
            max_block: keys.millis("max.block.ms", 60_000, 0..=MAX_MS)?,
            compression: keys.choice(
                "compression.type",
                Compression::None,
                &[
                    ("none", Compression::None),
                    ("gzip", Compression::Gzip),
                    ("snappy", Compression::Snappy),
                    ("lz4", Compression::Lz4),
                    ("zstd", Compression::Zstd),
                ],
            )?,
            max_in_flight,
            max_request_bytes: keys.number(
                "max.request.size",
                1 << 20,
                1024..=MAX_BYTES as usize,
            )?,
            retries,
            delivery_timeout,
            partitioner,
            key_hash,
            transactions: TransactionSettings::read(keys, lacking)?,
        })
    }
}

/// Reads `enable.idempotence`. As in Kafka, it defaults to on, and a conflicting setting disables
/// it unless it was set explicitly. If it is off, returns the setting needed to enable it.
fn read_idempotence(
    keys: &mut ConfigReader<'_>,
    acks: Acks,
    retries: u32,
    max_in_flight: usize,
) -> Result<Option<&'static str>, ConfigError> {
    const NAME: &str = "enable.idempotence";
    let is_asked_for = keys.text(NAME).is_some();
    let wanted = keys.choice(NAME, true, &[("true", true), ("false", false)])?;
    let hindrance = if acks != Acks::All {
        "acks=all"
    } else if retries == 0 {
        "retries above 0"
    } else if max_in_flight > IN_FLIGHT_MAX {
        "max.in.flight.requests.per.connection of at most 5"
    } else {
        return Ok((!wanted).then_some("enable.idempotence=true"));
    };
    if wanted && is_asked_for {
        return Err(ConfigError::InvalidValue {
            name: NAME,
            value: "true".to_owned(),
            expected: format!("false, or {hindrance}"),
        });
    }
    Ok(Some(hindrance))
}

/// The size of the broker's deduplication window per producer and partition.
const IN_FLIGHT_MAX: usize = 5;

/// Kafka's default is 16 KiB. Larger batches cost nothing at low rates, where `linger.ms` closes
/// them, and save client and broker CPU at high rates. Client CPU per 1 KiB record, sent to a
/// loopback sink: 975 ns at 16 KiB, 451 ns at 128 KiB, 368 ns at 1 MiB.
const DEFAULT_BATCH_BYTES: usize = 128 << 10;

/// Settings of a [`Consumer`](crate::Consumer).
#[derive(Clone, Debug)]
pub(crate) struct ConsumerSettings {
    pub(crate) connection: ConnectionSettings,
    pub(crate) api_timeout: Duration,
    pub(crate) fetch_min_bytes: u32,
    pub(crate) fetch_max_bytes: u32,
    pub(crate) fetch_max_wait: Duration,
    pub(crate) max_partition_fetch_bytes: u32,
    pub(crate) max_poll_records: usize,
    pub(crate) auto_offset_reset: AutoOffsetReset,
    pub(crate) isolation: IsolationLevel,
    pub(crate) check_crcs: bool,
    pub(crate) fetch_mode: FetchMode,
}

impl ConsumerSettings {
    pub(crate) fn read(config: &ClientConfig) -> Result<Self, ConfigError> {
        let mut keys = ConfigReader::new(config);
        let settings = Self::read_keys(&mut keys)?;
        keys.finish(Role::Consumer)?;
        Ok(settings)
    }

    /// The settings of every consumer, in a group or alone.
    pub(super) fn read_keys(keys: &mut ConfigReader<'_>) -> Result<Self, ConfigError> {
        let mut connection = ConnectionSettings::read(keys)?;
        connection.rack = super::group::name(keys, "client.rack")?;
        Ok(Self {
            connection,
            api_timeout: keys.millis("default.api.timeout.ms", 60_000, 1..=MAX_MS)?,
            fetch_min_bytes: keys.number("fetch.min.bytes", 1, 0..=MAX_BYTES)?,
            fetch_max_bytes: keys.number("fetch.max.bytes", 50 << 20, 1024..=MAX_BYTES)?,
            fetch_max_wait: keys.millis("fetch.max.wait.ms", 500, 0..=MAX_MS)?,
            max_partition_fetch_bytes: keys.number(
                "max.partition.fetch.bytes",
                1 << 20,
                1024..=MAX_BYTES,
            )?,
            max_poll_records: keys.number("max.poll.records", 500, 1..=i32::MAX as usize)?,
            auto_offset_reset: read_offset_reset(keys)?,
            isolation: keys.choice(
                "isolation.level",
                IsolationLevel::ReadUncommitted,
                &[
                    ("read_uncommitted", IsolationLevel::ReadUncommitted),
                    ("read_committed", IsolationLevel::ReadCommitted),
                ],
            )?,
            check_crcs: keys.choice("check.crcs", true, &[("true", true), ("false", false)])?,
            fetch_mode: keys.choice(
                "fetch.mode",
                FetchMode::Subscribe,
                &[
                    ("subscribe", FetchMode::Subscribe),
                    ("fetch", FetchMode::Fetch),
                ],
            )?,
        })
    }
}

/// Settings of an [`Admin`](crate::Admin).
#[derive(Clone, Debug)]
pub(crate) struct AdminSettings {
    pub(crate) connection: ConnectionSettings,
    pub(crate) api_timeout: Duration,
    /// `request.timeout.ms`, if it was set.
    pub(crate) request_timeout: Option<Duration>,
    /// Set by `Admin::with_timeouts`.
    pub(crate) change_timeout: Option<Duration>,
}

impl AdminSettings {
    /// The response timeout for requests that change the cluster. They cannot be retried, and the
    /// broker responds only when the change is complete, so the default is the timeout of the whole
    /// call.
    pub(crate) fn change_timeout(&self) -> Duration {
        let said = self.request_timeout.or(self.change_timeout);
        said.unwrap_or(self.api_timeout)
    }

    pub(crate) fn read(config: &ClientConfig) -> Result<Self, ConfigError> {
        let mut keys = ConfigReader::new(config);
        let connection = ConnectionSettings::read(&mut keys)?;
        let is_set = config.get("request.timeout.ms").is_some();
        let settings = Self {
            request_timeout: is_set.then_some(connection.request_timeout),
            change_timeout: None,
            connection,
            api_timeout: keys.millis("default.api.timeout.ms", 60_000, 1..=MAX_MS)?,
        };
        keys.finish(Role::Admin)?;
        Ok(settings)
    }
}

fn read_offset_reset(keys: &mut ConfigReader<'_>) -> Result<AutoOffsetReset, ConfigError> {
    const NAME: &str = "auto.offset.reset";
    let text = keys.text(NAME).unwrap_or("latest");
    let found = match text {
        "earliest" => Some(AutoOffsetReset::Earliest),
        "latest" => Some(AutoOffsetReset::Latest),
        "none" => Some(AutoOffsetReset::None),
        other => other
            .strip_prefix("by_duration:")
            .and_then(parse_iso_duration)
            .map(AutoOffsetReset::ByDuration),
    };
    found.ok_or_else(|| ConfigError::InvalidValue {
        name: NAME,
        value: text.to_owned(),
        expected: "one of earliest, latest, none, by_duration:P[nD][T[nH][nM][n.nS]]".to_owned(),
    })
}

fn parse_servers(text: &str) -> Result<Vec<String>, ConfigError> {
    let servers: Vec<String> = text
        .split(',')
        .map(str::trim)
        .filter(|server| !server.is_empty())
        .map(str::to_owned)
        .collect();
    if servers.is_empty() {
        return Err(ConfigError::MissingValue {
            name: "bootstrap.servers",
        });
    }
    for server in &servers {
        let valid = server
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
        if !valid {
            return Err(ConfigError::InvalidValue {
                name: "bootstrap.servers",
                value: server.clone(),
                expected: "a list of host:port separated by commas".to_owned(),
            });
        }
    }
    Ok(servers)
}

/// `-1` leaves the size of the socket's buffer to the operating system.
fn read_socket_buffer(
    keys: &mut ConfigReader<'_>,
    name: &'static str,
) -> Result<Option<u32>, ConfigError> {
    let bytes: i64 = keys.number(name, -1, -1..=i64::from(MAX_BYTES))?;
    Ok(u32::try_from(bytes).ok())
}

fn read_backoff(
    keys: &mut ConfigReader<'_>,
    first_name: &'static str,
    default_first_ms: u64,
    max_name: &'static str,
) -> Result<BackoffSettings, ConfigError> {
    let first = keys.millis(first_name, default_first_ms, 0..=MAX_MS)?;
    let max = keys.millis(max_name, 1_000, 0..=MAX_MS)?;
    // As in Kafka, a first wait above the maximum makes the wait constant.
    Ok(BackoffSettings {
        first: first.min(max),
        max,
    })
}
