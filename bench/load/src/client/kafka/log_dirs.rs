//! Asks each broker for its free disk space with DescribeLogDirs, which librdkafka lacks.

use std::cell::RefCell;
use std::collections::BTreeMap;

use anyhow::Result;
use corelog_client::{ClientConfig, KafkaConnection, KafkaConnector};
use corelog_protocol::kafka::KafkaApi;
use corelog_protocol::kafka::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResponse,
};
use futures_util::future::join_all;
use rdkafka::metadata::MetadataBroker;

use super::security;
use crate::client::FreeBytes;

/// The first version with `usable_bytes` (KIP-827).
const VERSION: i16 = 4;
const TIMEOUT_MS: u32 = 2000;

/// Keeps a connection to each broker, because repeated logins would disturb the measurement.
pub(super) struct LogDirs {
    security: ClientConfig,
    connections: RefCell<BTreeMap<i32, KafkaConnection>>,
}

impl LogDirs {
    pub(super) fn new(servers: &str) -> Self {
        Self {
            security: security::native_settings(servers),
            connections: RefCell::default(),
        }
    }

    /// Asks all brokers at once, so that the timeouts of silent brokers do not add up.
    pub(super) async fn free_bytes(&self, brokers: &[MetadataBroker]) -> FreeBytes {
        let ask = async |it: &MetadataBroker| (it.id(), self.ask(it).await.ok().flatten());
        FreeBytes::from_iter(join_all(brokers.iter().map(ask)).await)
    }

    async fn ask(&self, broker: &MetadataBroker) -> Result<Option<u64>> {
        let kept = self.connections.borrow_mut().remove(&broker.id());
        // A broker that has restarted has closed the connection.
        if let Some(connection) = kept
            && let Ok(bytes) = self.usable_bytes(broker, connection).await
        {
            return Ok(bytes);
        }
        let address = match broker.host() {
            host if host.contains(':') => format!("[{host}]:{}", broker.port()),
            host => format!("{host}:{}", broker.port()),
        };
        let config = (self.security.clone())
            .set("bootstrap.servers", &address)
            .set("client.id", "corelog-bench")
            .set("request.timeout.ms", TIMEOUT_MS)
            .set("socket.connection.setup.timeout.ms", TIMEOUT_MS);
        let connection = KafkaConnector::new(&config)?.connect(&address).await?;
        self.usable_bytes(broker, connection).await
    }

    /// Of the broker's fullest log directory, if it reports any. Keeps a connection that still works.
    async fn usable_bytes(
        &self,
        broker: &MetadataBroker,
        mut connection: KafkaConnection,
    ) -> Result<Option<u64>> {
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
        };
        let response = connection
            .call(KafkaApi::DescribeLogDirs, VERSION, &request)
            .await?;
        let dirs = response.decode::<DescribeLogDirsResponse<'_>>()?.results;
        self.connections
            .borrow_mut()
            .insert(broker.id(), connection);
        Ok(dirs
            .iter()
            .filter_map(|it| u64::try_from(it.usable_bytes).ok())
            .min())
    }
}
