//! The local node's identity and credentials, and rate-limited warnings about peers.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use corelog_config::{BrokerConfig, NodeLogin, NodeLogins, Secret, SecurityProtocols};
use corelog_protocol::BrokerId;
use corelog_runtime::Instant;
use corelog_runtime::tls::TlsContext;
use corelog_telemetry::log_rate_limiter::LogRateLimiter;

use super::addresses::Addresses;
use super::call::Endpoint;
use super::resolver::Resolver;

/// Identical warnings are logged once per interval, because a rejected node retries several times a
/// second.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// The state shared by all peer connections of one thread.
pub(super) struct Node {
    pub(super) id: BrokerId,
    /// The current secret, then any previous one. `None` stands for `logins`.
    pub(super) secrets: Vec<Option<Secret>>,
    logins: Option<NodeLogins>,
    pub(super) protocols: SecurityProtocols,
    pub(super) tls: Option<TlsContext>,
    pub(super) cluster_id: RefCell<Option<String>>,
    pub(super) addresses: Addresses,
    /// The local port at which a caller's address is not checked.
    pub(super) port_for_unlisted_nodes: Option<u16>,
    /// The native ports that serve no client without a login.
    pub(super) closed_ports: Vec<u16>,
    /// The hosts of the listeners that serve clients without a login.
    pub(super) open_hosts: Vec<String>,
    /// The warning about trusting remote nodes without a secret was logged.
    pub(super) has_warned: Cell<bool>,
    /// The warnings logged within [`REPEAT_AFTER`]. The rate limiter bounds their number.
    pub(super) logged: RefCell<Vec<(String, Instant)>>,
    log_rate_limiter: RefCell<LogRateLimiter>,
}

impl Node {
    pub(super) fn new(config: &BrokerConfig, tls: Option<TlsContext>, resolver: Resolver) -> Self {
        let ports = config.client_ports();
        let closed = config
            .native_ports()
            .filter(|(_, port)| !port.admits_anonymous());
        let open = ports.iter().filter(|(_, port)| port.admits_anonymous());
        Self {
            id: config.broker_id,
            secrets: config.cluster_secrets(),
            logins: config.node_logins(),
            protocols: config.peer_protocols(),
            tls,
            cluster_id: RefCell::new(config.cluster_id.clone()),
            addresses: Addresses::new(config.cluster_nodes.clone(), resolver),
            port_for_unlisted_nodes: config.port_for_unlisted_nodes(),
            closed_ports: closed.map(|(it, _)| it.port).collect(),
            open_hosts: open.map(|(it, _)| it.address().host().to_owned()).collect(),
            has_warned: Cell::new(false),
            logged: RefCell::default(),
            log_rate_limiter: RefCell::default(),
        }
    }

    /// What a caller without `cluster.secret` must prove. `None` if nothing suffices.
    pub(super) fn login(&self, endpoint: Endpoint) -> Option<&NodeLogin> {
        self.logins.as_ref().map(|logins| match endpoint {
            Endpoint::Metadata => &logins.metadata,
            Endpoint::Shard(_) => &logins.records,
        })
    }

    /// Rejects a caller whose cluster id differs from ours, if both are known.
    pub(super) fn check_cluster(&self, from: BrokerId, theirs: Option<&str>) -> Result<(), String> {
        match (self.cluster_id.borrow().as_deref(), theirs) {
            (Some(ours), Some(theirs)) if ours != theirs => Err(format!(
                "node {} belongs to cluster {ours}, and node {from} to cluster {}: correct \
                 `cluster.nodes`, or start the one that is to change its cluster with an empty data directory, \
                 and keep the old directory, which has its records. \
                 If the controllers have lost their disks, empty nothing: see \"Lost controllers\" in \
                 broker/docs/faults.md",
                self.id,
                theirs.escape_debug()
            )),
            _ => Ok(()),
        }
    }

    /// Logs a warning, unless it was logged recently.
    pub(super) fn warn(&self, reason: String) {
        let now = corelog_runtime::now();
        let mut logged = self.logged.borrow_mut();
        logged.retain(|(_, at)| now - *at < REPEAT_AFTER);
        if logged.iter().all(|(it, _)| *it != reason)
            && let Some(suppressed) = self.log_rate_limiter.borrow_mut().allow(now)
        {
            tracing::warn!(suppressed, "{reason}");
            logged.push((reason, now));
        }
    }
}
