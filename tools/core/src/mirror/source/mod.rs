//! Reads the source of a mirror in Kafka's protocol: Kafka from 2.8 on, Corelog's Kafka port, or
//! a broker like them.
//!
//! No request changes the source. Calls may run concurrently, each on a connection of its own, and
//! may be cancelled. The caller retries and backs off.
//!
//! A [`Source`] belongs to the first cluster that answers. Every connection checks the cluster id,
//! so an address that comes to lead elsewhere yields no records, offsets, settings or ACLs.

mod acls;
mod connection;
mod error;
pub mod fetch;
mod group_members;
pub mod group_settings;
pub mod groups;
mod large_batches;
pub mod metadata;
mod session_state;
pub mod topics;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::HashMap;
use std::path::Path;
use std::time::Instant;

use corelog_client::{BrokerId, ClientConfig, ConfigError, KafkaConnector, KafkaResponse};
use corelog_protocol::kafka::KafkaApi;

use connection::{Connection, FETCH_WITH_EPOCHS, Request};
pub use error::SourceError;
use large_batches::LargeBatches;

/// The cluster that is copied. The other calls follow a successful [`metadata`](Self::metadata).
pub struct Source {
    connector: KafkaConnector,
    cluster_id: OnceCell<String>,
    /// With their addresses, from the latest metadata.
    brokers: RefCell<Vec<(BrokerId, String)>>,
    /// The address that is asked until it fails, because another broker's metadata may be older.
    preferred: RefCell<String>,
    idle: RefCell<Vec<Connection>>,
    large_batches: LargeBatches,
    /// Some broker does not tell a consumer where their logs diverge.
    hides_divergence: Cell<bool>,
    /// The broker of the latest connection is as new as Kafka 4.
    has_group_settings: Cell<bool>,
    /// Until when the settings of each of these groups are not asked for again.
    denied_groups: RefCell<HashMap<String, Instant>>,
}

impl Source {
    /// Takes the connection settings from `file`, which is for any of Kafka's clients.
    pub(super) fn new(bootstrap: &str, file: Option<&Path>) -> Result<Self, ConfigError> {
        let mut config = match file {
            Some(file) => ClientConfig::connections_from_file(file)?,
            None => ClientConfig::new(),
        };
        if config.get("client.id").is_none() {
            config = config.set("client.id", "corelog-mirror");
        }
        let connector = KafkaConnector::new(&config.set("bootstrap.servers", bootstrap))?;
        Ok(Self {
            preferred: RefCell::new(connector.servers()[0].clone()),
            connector,
            cluster_id: OnceCell::new(),
            brokers: RefCell::default(),
            idle: RefCell::default(),
            large_batches: LargeBatches::new(),
            hides_divergence: Cell::new(false),
            has_group_settings: Cell::new(false),
            denied_groups: RefCell::default(),
        })
    }

    /// Sets the size of the largest batch that the target accepts.
    pub fn limit_batches(&self, bytes: usize) {
        self.large_batches.max_batch_bytes.set(bytes);
    }

    pub(super) fn hides_divergence(&self) -> bool {
        self.hides_divergence.get()
    }

    pub fn cluster_id(&self) -> &str {
        self.cluster_id.get().map_or("", String::as_str)
    }

    fn address_of(&self, broker: BrokerId) -> Result<String, SourceError> {
        let brokers = self.brokers.borrow();
        let found = brokers.iter().find(|it| it.0 == broker);
        found
            .map(|it| it.1.clone())
            .ok_or(SourceError::BrokerOffline(broker))
    }

    async fn connect(&self, address: &str) -> Result<Connection, SourceError> {
        let (connection, found) = match Box::pin(Connection::open(&self.connector, address)).await {
            Err(error) if self.cluster_id.get().is_none() => return Err(error.during_setup()),
            opened => opened?,
        };
        let expected = self.cluster_id.get_or_init(|| found.clone());
        if *expected != found {
            return Err(SourceError::OtherCluster {
                address: address.to_owned(),
                expected: expected.clone(),
                found,
            });
        }
        let compares_epochs = connection.supports(KafkaApi::Fetch, FETCH_WITH_EPOCHS);
        self.hides_divergence.update(|it| it || !compares_epochs);
        self.has_group_settings
            .set(connection.supports(KafkaApi::ConsumerGroupDescribe, 1));
        Ok(connection)
    }

    async fn call(
        &self,
        address: &str,
        request: &Request<'_>,
    ) -> Result<KafkaResponse, SourceError> {
        loop {
            let idle = self
                .idle
                .borrow_mut()
                .extract_if(.., |it| it.address() == address)
                .next();
            let (mut connection, was_idle) = match idle {
                Some(connection) => (connection, true),
                None => (self.connect(address).await?, false),
            };
            match connection.call(request).await {
                Ok(response) => {
                    self.idle.borrow_mut().push(connection);
                    return Ok(response);
                }
                // Brokers close idle connections.
                Err(error) if was_idle && error.is_disconnect() => {}
                Err(error) => {
                    self.idle.borrow_mut().retain(|it| it.address() != address);
                    return Err(error);
                }
            }
        }
    }

    /// Tries the brokers and the bootstrap addresses in turn. Of their errors, it returns one that
    /// is not retriable, or else the first.
    async fn call_any(&self, request: &Request<'_>) -> Result<KafkaResponse, SourceError> {
        let preferred = self.preferred.borrow().clone();
        let mut failure = match self.call(&preferred, request).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let mut addresses = self.connector.servers().to_vec();
        for (_, address) in self.brokers.borrow().iter() {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        if let Some(tried) = addresses.iter().position(|it| *it == preferred) {
            addresses.rotate_left(tried + 1);
            addresses.pop();
        }
        for address in addresses {
            // Set first, so that a caller who gives up does not begin with the same address again.
            self.preferred.replace(address.clone());
            match self.call(&address, request).await {
                Ok(response) => return Ok(response),
                Err(error) if failure.is_retriable() && !error.is_retriable() => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    async fn call_all(
        &self,
        request: &Request<'_>,
    ) -> Vec<(BrokerId, Result<KafkaResponse, SourceError>)> {
        let brokers = self.brokers.borrow().clone();
        let calls = brokers
            .iter()
            .map(|(id, address)| async move { (*id, self.call(address, request).await) });
        futures_util::future::join_all(calls).await
    }
}
