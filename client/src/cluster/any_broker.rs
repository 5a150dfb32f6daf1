//! Requests that any broker can handle. They stay on one connection, so that a client reads its own
//! writes, until that broker fails or becomes unresponsive.

use std::pin::pin;

use corelog_protocol::BrokerId;
use futures_util::future::BoxFuture;
use rand::seq::SliceRandom;
use tracing::debug;

use super::{Cluster, ClusterImage, LIVENESS_CHECK_INTERVAL, address_of};
use crate::connection::{Connection, Dial, Request};
use crate::error::{ConnectionError, RequestError};

impl Cluster {
    /// Sends a request that is safe to repeat to any broker. Hedges to a second broker if the first
    /// is slow.
    pub(crate) async fn call_any<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response, RequestError> {
        Ok(self.ask_any(request).await?.0)
    }

    /// Like [`call_any`](Self::call_any), with the broker that responded.
    pub(crate) async fn ask_any<R: Request>(
        &self,
        request: &R,
    ) -> Result<(R::Response, BrokerId), RequestError> {
        let ask = |connection: Connection| async move {
            let response = connection.call(request).await?;
            Ok::<_, RequestError>((response, connection.broker()))
        };
        let connection = self.any().await?;
        let broker = connection.broker();
        let mut first = pin!(ask(connection));
        let second = async {
            tokio::time::sleep(LIVENESS_CHECK_INTERVAL).await;
            ask(self.connect_to_other(broker).await?).await.ok()
        };
        tokio::select! {
            biased;
            answer = &mut first => answer,
            Some(answer) = second => Ok(answer),
        }
    }

    /// A connection to any broker.
    pub(crate) fn any(&self) -> BoxFuture<'_, Result<Connection, ConnectionError>> {
        Box::pin(async move {
            let image = self.image();
            let mut dials = live_brokers(&image);
            let live = dials.len();
            for server in &self.settings.bootstrap_servers {
                if !dials.iter().any(|dial| dial.address == *server) {
                    dials.push(Dial {
                        address: server.clone(),
                        cluster_id: image.known_cluster_id(),
                        broker: None,
                        shard: None,
                    });
                }
            }
            dials[live..].shuffle(&mut rand::rng());
            self.control.get(&dials, &self.settings, &self.stalls).await
        })
    }

    /// Refreshes the metadata if `live` has an unknown broker, so that the client learns of new
    /// brokers before the known ones disappear.
    pub(crate) async fn discover_brokers(&self, live: Vec<BrokerId>) {
        let image = self.image();
        if live
            .iter()
            .any(|broker| !image.brokers.contains_key(broker))
        {
            // Best effort: a caller that needs those brokers refreshes again.
            drop(tokio::time::timeout(LIVENESS_CHECK_INTERVAL, self.refresh(image.version)).await);
        }
    }

    /// Enforces `metadata.max.age.ms` for clients without a background refresh task.
    pub(crate) async fn refresh_if_old(&self) -> Result<(), RequestError> {
        let image = self.image();
        let max_age = self.settings.metadata_max_age;
        if image.received.is_some_and(|at| at.elapsed() >= max_age) {
            self.refresh(image.version).await?;
        }
        Ok(())
    }

    /// Moves the control connection to a different broker, if one can be reached quickly.
    pub(super) async fn switch_broker(&self, broker: BrokerId) {
        drop(tokio::time::timeout(LIVENESS_CHECK_INTERVAL, self.connect_to_other(broker)).await);
    }

    fn connect_to_other(&self, broker: BrokerId) -> BoxFuture<'_, Option<Connection>> {
        Box::pin(async move {
            let mut others = live_brokers(&self.image());
            others.retain(|dial| dial.broker != Some(broker));
            if others.is_empty() {
                return None;
            }
            debug!(%broker, "switching to another broker");
            let left = self.control.leave(broker, &others, &self.settings);
            left.await.ok()
        })
    }
}

/// Shuffled, to spread clients over the brokers.
fn live_brokers(image: &ClusterImage) -> Vec<Dial> {
    let brokers = image.brokers.values().map(|broker| Dial {
        address: address_of(&broker.host, broker.port),
        cluster_id: Some(image.cluster_id.clone()),
        broker: Some(broker.id),
        shard: None,
    });
    let mut dials: Vec<Dial> = brokers.collect();
    dials.shuffle(&mut rand::rng());
    dials
}
