//! Test fixture: the controller of a standalone broker, for tests that assemble their own shards.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use corelog_config::{BrokerConfig, ByteSize, ListenAddress};
use corelog_metadata::{
    BrokerDefaults, BrokerRegistration, DirectoryId, FeatureLevels, Incarnation,
};
use corelog_protocol::BrokerId;
use corelog_runtime::{Progress, Simulator, Storage};

use crate::store::{Member, MetadataStore, Opened, SNAPSHOT};
use crate::{Controller, LocalNode, Node};

/// Starts the controller and registers the broker. `None` if the disk fails.
pub async fn start(storage: &Storage, shards: u16) -> Option<(Rc<Node>, Controller)> {
    let config = Arc::new(BrokerConfig::default());
    let registration = BrokerRegistration {
        incarnation: Incarnation::draw(),
        directory: DirectoryId::from_bytes([1; 16]),
        features: FeatureLevels::OWN,
        ..BrokerRegistration::new(config.broker_id, "simulated", 1, shards)
    };
    let node = Node::new(LocalNode {
        tls: None,
        config,
        directory: registration.directory,
        incarnation: registration.incarnation,
        address: ListenAddress::new("simulated", 1),
        shards,
        progress: Progress::default(),
    });
    let (_, endpoints) = corelog_peer::peer_acceptor(0);
    let entered = node.enter(
        storage.clone(),
        Some("cluster".to_owned()),
        endpoints.metadata,
    );
    let controller = entered.await.ok()?;
    controller.register_standalone(registration).await.ok()?;
    Some((node, controller))
}

/// The snapshot that this data directory would write when it bootstraps `cluster`.
pub fn first_snapshot(broker: BrokerId, directory: DirectoryId, cluster: &str) -> Vec<u8> {
    let mut simulator = Simulator::new(0);
    let disk = simulator.disk();
    let storage = || Storage::simulated(disk.clone());
    simulator.run(async { found(storage(), broker, directory, cluster, 1).await });
    disk.contents(Path::new(SNAPSHOT)).expect("it was written")
}

/// Bootstraps `cluster` on an empty disk, like a release whose highest feature level is `level`.
pub async fn found(
    storage: Storage,
    broker: BrokerId,
    directory: DirectoryId,
    cluster: &str,
    level: u16,
) {
    let member = Member {
        broker,
        directory,
        wants_vote: true,
    };
    let defaults = BrokerDefaults::default();
    let opened = MetadataStore::open(storage, member, defaults, ByteSize::gib(1)).await;
    let Ok(Opened::Empty(empty)) = opened else {
        panic!("the disk is empty");
    };
    empty.found(cluster, level).await.expect("the disk works");
}
