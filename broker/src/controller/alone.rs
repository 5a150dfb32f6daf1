//! For tests that put their shards together themselves: the metadata of a broker that is alone.

use std::rc::Rc;
use std::sync::Arc;

use super::{Controller, Node, Own};
use crate::config::{BrokerConfig, ListenAddress};
use crate::metadata::{BrokerRegistration, DirectoryId, FeatureLevels, Incarnation};
use crate::peer;
use crate::runtime::{Progress, Storage};

/// Has registered this start. `None` where the disk fails.
pub(crate) async fn start(storage: &Storage, shards: u16) -> Option<(Rc<Node>, Controller)> {
    let config = Arc::new(BrokerConfig::default());
    let registration = BrokerRegistration {
        incarnation: Incarnation::draw(),
        directory: DirectoryId::from_bytes([1; 16]),
        features: FeatureLevels::OWN,
        ..BrokerRegistration::new(config.broker_id, "simulated", 1, shards)
    };
    let node = Node::new(Own {
        config,
        directory: registration.directory,
        incarnation: registration.incarnation,
        address: ListenAddress::new("simulated", 1),
        shards,
        progress: Progress::default(),
    });
    let (_, seats) = peer::door(0);
    let entered = node.enter(storage.clone(), Some("cluster".to_owned()), seats.metadata);
    let controller = entered.await.ok()?;
    controller.register_alone(registration).await.ok()?;
    Some((node, controller))
}
