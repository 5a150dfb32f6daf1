//! A broker process on a simulated machine: the counterpart of `Broker`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use corelog_config::BrokerConfig;
use corelog_metadata::{DirectoryId, Incarnation};
use corelog_runtime::sim::Machine;
use corelog_runtime::{Event, ListeningSocket, Progress, Storage};
use corelog_server::broker::node::NodeParts;
use corelog_server::broker::resources::Files;
use corelog_server::broker::shard_thread::ShardHooks;
use corelog_server::broker::sockets::Sockets;
use corelog_server::broker::{metadata_thread, shard_thread};
use corelog_tiering::RemoteStore;
use futures_util::future::{Either, select};

use super::plan::{KAFKA_PORT, PORT};

pub(super) struct Process {
    pub(super) machine: Machine,
    pub(super) config: BrokerConfig,
    pub(super) shards: u16,
    pub(super) incarnation: Incarnation,
    /// This and `cluster_id` stand in for `meta.properties`.
    pub(super) directory: DirectoryId,
    pub(super) cluster_id: Option<String>,
    pub(super) hooks: Option<Rc<dyn ShardHooks>>,
    pub(super) remote_store: Option<Arc<RemoteStore>>,
}

impl Process {
    /// Runs until `stop` is set, startup fails, or the node requests a restart. The caller must
    /// spawn it on the machine.
    pub(super) async fn run(self, has_started: impl FnOnce(), stop: &Event) -> Result<(), String> {
        let machine = self.machine;
        let bind =
            |port| vec![ListeningSocket::bind(SocketAddr::new(machine.address(), port)).unwrap()];
        let kafka = Vec::from_iter(
            self.config
                .listeners_for_kafka()
                .iter()
                .map(|_| bind(KAFKA_PORT)),
        );
        let parts = NodeParts {
            shards: if self.config.is_broker() {
                self.shards
            } else {
                0
            },
            config: Arc::new(self.config),
            files: Files::unlimited(),
            memory_account: None,
            data_dir: PathBuf::from("simulated"),
            directory: self.directory,
            cluster_id: self.cluster_id,
            incarnation: self.incarnation,
            tls: Default::default(),
            sockets: Sockets {
                native: bind(PORT),
                kafka,
                peer: None,
            },
            progress: Progress::default(),
        };
        let mut node = parts.assemble().unwrap();
        if let Some(store) = &self.remote_store {
            node.use_remote_store(store);
        }
        // Clones share the reserve, as a broker's threads do.
        let storage = Storage::simulated(machine.disk());
        let storage = || Ok(storage.clone());
        machine.spawn_thread(metadata_thread::run(node.metadata, storage()));
        for shard in node.shards {
            machine.spawn_thread(shard_thread::run(shard, storage(), self.hooks.clone()));
        }
        let started = node.lifecycle.start(stop.wait()).await;
        let mut restart = None;
        if let Ok(true) = started {
            has_started();
            let restart_needed = node.lifecycle.restart_needed();
            if let Either::Right((reason, _)) =
                select(pin!(stop.wait()), pin!(restart_needed)).await
            {
                restart = Some(format!("it restarts itself: {reason}"));
            }
        }
        let errors = node.lifecycle.stop(drop).await;
        started.map_err(|error| error.to_string())?;
        restart.or(errors.into_iter().next()).map_or(Ok(()), Err)
    }
}
