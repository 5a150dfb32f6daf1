//! Decides whether a new client connection is within the limits. Used on the accepting shard.
//!
//! The limits are dynamic settings. Lowering one closes no connection.

use std::cell::RefCell;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use corelog_config::BrokerConfig;
use corelog_metadata::MetadataImage;
use corelog_shard::{ConnectionLimit, ConnectionPermit};

use super::close::CloseReason;
use super::options::{FileBudget, ListenerOptions};

/// How many native connections from the broker's own host are exempt from the dynamic limits. Those
/// survive a restart, so otherwise one that is too low could not be undone.
const RESERVED_CONNECTIONS: usize = 4;

pub(super) struct ConnectionQuotas {
    static_config: BrokerConfig,
    file_budget: Option<FileBudget>,
    /// The image at the last check, and the configuration with its dynamic settings.
    effective: RefCell<(Weak<MetadataImage>, BrokerConfig)>,
}

impl ConnectionQuotas {
    pub(super) fn new(config: &BrokerConfig, options: &ListenerOptions) -> Self {
        let mut static_config = config.clone();
        static_config.max_connections = options.max_connections;
        Self {
            effective: RefCell::new((Weak::new(), static_config.clone())),
            static_config,
            file_budget: options.file_budget,
        }
    }

    /// The limit that one more connection from `address` would exceed; the rate only if no other.
    pub(super) fn exceeded(
        &self,
        image: &Arc<MetadataImage>,
        counts: &ConnectionLimit,
        address: IpAddr,
    ) -> Option<CloseReason> {
        let (seen, config) = &mut *self.effective.borrow_mut();
        if seen.as_ptr() != Arc::as_ptr(image) {
            *seen = Arc::downgrade(image);
            *config = self
                .static_config
                .clone()
                .with_changed(|name| image.changed(name));
        }
        self.exceeded_in(config, counts, address)
    }

    /// One of the [`RESERVED_CONNECTIONS`], if the static limits allow it.
    pub(super) fn reserved_permit(
        &self,
        counts: &ConnectionLimit,
        address: IpAddr,
    ) -> Option<ConnectionPermit> {
        match self.exceeded_in(&self.static_config, counts, address) {
            Some(_) => None,
            None => counts.reserved_permit(RESERVED_CONNECTIONS),
        }
    }

    fn exceeded_in(
        &self,
        config: &BrokerConfig,
        counts: &ConnectionLimit,
        address: IpAddr,
    ) -> Option<CloseReason> {
        if let Some(budget) = self.file_budget
            && counts.open() >= budget.connections
        {
            return Some(CloseReason::NoFileLeft {
                limit: budget.connections,
                open_files: budget.open_files,
            });
        }
        let limit = config.max_connections;
        if counts.open() >= limit {
            return Some(CloseReason::TooManyConnections { limit });
        }
        let limit = config.max_connections_per_ip_overrides.get(address);
        let limit = limit.unwrap_or(config.max_connections_per_ip);
        if counts.open_from(address) >= limit {
            return Some(CloseReason::TooManyFromAddress { address, limit });
        }
        let limit = config.max_connection_creation_rate;
        (counts.admitted_this_second() >= limit).then_some(CloseReason::ConnectionRate { limit })
    }
}

#[cfg(test)]
mod tests {
    use corelog_runtime::Simulator;

    use super::*;

    #[test]
    fn each_limit_admits_its_number_and_is_named_in_the_rejection() {
        let (per_ip, overrides) = ("max_connections_per_ip", "max.connections.per.ip.overrides");
        let cases = [
            ("max.connections", "3", 2, "max_connections"),
            ("max.connections", "100", 9, "open_files"),
            ("max.connections.per.ip", "3", 3, per_ip),
            (overrides, "127.0.0.1:1,127.0.0.2:5", 1, per_ip),
            ("max.connection.creation.rate", "3", 2, "connection_rate"),
        ];
        let options = ListenerOptions {
            file_budget: Some(FileBudget {
                connections: 10,
                open_files: 64,
            }),
            ..ListenerOptions::default()
        };
        let quotas = ConnectionQuotas::new(&BrokerConfig::default(), &options);
        let [client, other] = [1, 2].map(|host| IpAddr::from([127, 0, 0, host]));
        Simulator::new(1).run(async move {
            for (name, value, admitted, reason) in cases {
                let config =
                    BrokerConfig::default().with_changed(|it| (it == name).then_some(value));
                let counts = ConnectionLimit::default();
                let exceeded = || {
                    quotas
                        .exceeded_in(&config, &counts, client)?
                        .rejection_reason()
                };
                let mut permits = vec![counts.permit(other)];
                for _ in 0..admitted {
                    assert_eq!(exceeded(), None, "{name}={value}");
                    permits.push(counts.permit(client));
                }
                assert_eq!(exceeded(), Some(reason), "{name}={value}");
            }
        });
    }
}
