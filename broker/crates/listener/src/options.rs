//! A shard's listener limits and timeouts, derived from the broker's configuration.

use std::sync::Arc;
use std::time::Duration;

use corelog_authentication::Verifier;
use corelog_config::{BrokerConfig, ByteSize};
use corelog_protocol::native::FrameLimits;
use corelog_runtime::tls::{ReloadSender, TlsPorts};

use crate::share::ShareSessions;
use crate::{AuditFile, ListenerNames, QuotaBuckets};

/// The receive budget is `shard.memory.bytes` divided by this.
const RECEIVE_SHARE: usize = 4;

#[derive(Clone, Debug)]
pub struct ListenerOptions {
    /// The largest native frame accepted, advertised in the Hello response.
    pub frame_limits: FrameLimits,
    /// The largest Kafka request accepted, for any API.
    pub kafka_request_max_bytes: usize,
    /// The broker-wide connection limit, unless a dynamic setting replaces it.
    pub max_connections: usize,
    /// All listeners of a broker must have the same.
    pub quota_buckets: Arc<QuotaBuckets>,
    /// The same for all shards of a broker.
    pub share_sessions: Arc<ShareSessions>,
    /// `audit.file`, once it is open.
    pub audit_file: Option<Arc<AuditFile>>,
    /// Shared by all listeners of a broker.
    pub verifier: Arc<Verifier>,
    /// Caps the connection limit, static or dynamic.
    pub file_budget: Option<FileBudget>,
    /// Per connection. At the limit the socket is not read until a response is sent.
    pub max_in_flight_requests: usize,
    /// Per connection: request bytes plus maximum response bytes. At the limit the socket is not
    /// read.
    pub max_in_flight_bytes: usize,
    /// The limit on bytes of frames being received or processed, across the shard's connections.
    pub receive_budget: usize,
    /// Per connection.
    pub max_subscriptions: usize,
    /// The cap on a fetch's `max_bytes`.
    pub max_fetch_bytes: usize,
    /// `offset.metadata.max.bytes`
    pub offset_metadata_max_bytes: usize,
    pub tls: TlsPorts,
    pub certificate_reloads: Option<ReloadSender>,
    /// From accept to the last byte of Hello.
    pub hello_timeout: Duration,
    /// The longest pause inside a frame.
    pub frame_timeout: Duration,
    /// How long a write may stall because the peer is not reading.
    pub send_timeout: Duration,
    /// A connection with no requests or subscriptions for this long is closed.
    pub idle_timeout: Duration,
    /// How often a silent peer is probed (TCP keepalive).
    pub keepalive: Duration,
    /// How long a closing connection waits for in-flight requests.
    pub drain_timeout: Duration,
    /// Known once the sockets are bound.
    pub names: ListenerNames,
}

/// How many connections the process's limit of open files leaves room for.
#[derive(Clone, Copy, Debug)]
pub struct FileBudget {
    pub connections: usize,
    pub open_files: u64,
}

const MAX_PENDING_REJECTIONS: usize = 64;

/// How many connections above the limit of `connections` may stay open to receive their error.
pub fn max_pending_rejections(connections: usize) -> usize {
    (connections / 8).clamp(4, MAX_PENDING_REJECTIONS)
}

impl Default for ListenerOptions {
    fn default() -> Self {
        Self::from(&BrokerConfig::default())
    }
}

impl From<&BrokerConfig> for ListenerOptions {
    fn from(config: &BrokerConfig) -> Self {
        Self {
            frame_limits: FrameLimits {
                max_metadata: in_u32(config.frame_metadata_max_bytes),
                max_payload: in_u32(config.socket_request_max_bytes),
            },
            kafka_request_max_bytes: in_memory(config.socket_request_max_bytes),
            max_connections: config.max_connections,
            quota_buckets: Arc::default(),
            share_sessions: Arc::default(),
            audit_file: None,
            verifier: Arc::default(),
            file_budget: None,
            max_in_flight_requests: config.connection_requests_max,
            max_in_flight_bytes: in_memory(config.connection_memory_bytes),
            receive_budget: in_memory(config.shard_memory_bytes) / RECEIVE_SHARE,
            max_subscriptions: config.connection_subscriptions_max,
            max_fetch_bytes: in_memory(config.fetch_max_bytes),
            offset_metadata_max_bytes: config.offset_metadata_max_bytes as usize,
            tls: TlsPorts::default(),
            certificate_reloads: None,
            hello_timeout: config.connection_hello_timeout,
            frame_timeout: config.connection_stall_timeout,
            // Lenient by default: a consumer may not read while it processes records.
            send_timeout: match config.is_chosen("connection.stall.timeout.ms") {
                true => config.connection_stall_timeout,
                false => config.connections_max_idle,
            },
            idle_timeout: config.connections_max_idle,
            keepalive: config.connection_keepalive,
            drain_timeout: config.shutdown_drain,
            names: ListenerNames::default(),
        }
    }
}

/// Config validation keeps these sizes far below `u32::MAX`.
fn in_u32(size: ByteSize) -> u32 {
    u32::try_from(size.get()).unwrap_or(u32::MAX)
}

fn in_memory(size: ByteSize) -> usize {
    usize::try_from(size.get()).unwrap_or(usize::MAX)
}
