//! A shard's end of the mesh, the message queues between the broker's threads.

use std::rc::Rc;

use corelog_metadata::cluster::ControllerError;
use corelog_protocol::ShardId;
use corelog_runtime::MeshPort;
use corelog_runtime::remote::ReplySender;
use corelog_telemetry::metrics::ShardMetrics;

use crate::reports::sent::ForwardedFetches;
use crate::threads::connection_migration::MigrationQueues;
use crate::threads::forwarders::Forwarders;
use crate::threads::message::{MigratedConnection, ShardMessage};

pub(crate) struct ShardMesh {
    port: Rc<MeshPort<ShardMessage>>,
    metadata_thread: usize,
    forwarders: Forwarders,
    forwarded_fetches: ForwardedFetches,
    migrated_connections: MigrationQueues,
}

impl ShardMesh {
    pub(crate) fn new(
        port: MeshPort<ShardMessage>,
        metrics: &Rc<ShardMetrics>,
        shards: u16,
        mesh_messages: usize,
    ) -> Self {
        let port = Rc::new(port);
        Self {
            forwarders: Forwarders::new(&port, metrics, shards, mesh_messages),
            port,
            metadata_thread: metadata_mesh_index(shards),
            forwarded_fetches: ForwardedFetches::default(),
            migrated_connections: MigrationQueues::default(),
        }
    }

    #[inline]
    pub(crate) fn forwarders(&self) -> &Forwarders {
        &self.forwarders
    }

    pub(crate) fn forwarded_fetches(&self) -> &ForwardedFetches {
        &self.forwarded_fetches
    }

    pub(crate) fn migrated_connections(&self) -> &MigrationQueues {
        &self.migrated_connections
    }

    /// The next message, with the mesh index of the thread that sent it.
    pub(crate) fn recv(&self) -> impl Future<Output = (usize, ShardMessage)> {
        self.port.recv()
    }

    pub(crate) async fn migrate_connection(&self, to: ShardId, connection: MigratedConnection) {
        let message = ShardMessage::MigrateConnection(connection);
        self.port.send(usize::from(to.get()), message).await;
    }

    /// Reports that this shard has fully applied the image at `offset`.
    pub(crate) async fn report_applied(&self, offset: i64) {
        let report = ShardMessage::Applied { offset };
        self.port.send(self.metadata_thread, report).await;
    }

    pub(crate) async fn call_metadata_thread<T: Send + 'static>(
        &self,
        request: impl FnOnce(ReplySender<Result<T, ControllerError>>) -> ShardMessage,
    ) -> Result<T, ControllerError> {
        let forwarder = self.forwarders.metadata();
        forwarder.wait_for_capacity().await;
        let response = forwarder.send(request);
        response.await.unwrap_or(Err(ControllerError::Stopping))
    }
}

/// The mesh indexes the shards first, then the HTTP thread, then the metadata thread.
pub fn metadata_mesh_index(shards: u16) -> usize {
    usize::from(shards) + 1
}
