//! The client's metadata cache and connection pool, with one connection per (broker, shard).
//!
//! Connections are opened and reopened on demand, with one attempt at a time per address and
//! backoff between attempts. Metadata is an immutable image that is replaced atomically, so readers
//! never wait for a refresh.

mod any_broker;
mod image;
mod slot;

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use corelog_protocol::native::{ApiVersionsRequest, MetadataRequest, TopicSelector};
use corelog_protocol::{BrokerId, ErrorCode, ShardId};
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tracing::debug;

pub(crate) use image::{ClusterImage, Node, Topic};

use crate::backoff::Backoff;
use crate::config::ConnectionSettings;
use crate::connection::{Connection, Dial};
use crate::error::{ConnectError, ConnectionError, RequestError};
use crate::stalls::{StallReporter, no_such_topic};
use slot::ConnectionSlot;

/// A newly created topic may only appear in a later refresh.
const MISSING_TOPIC_ATTEMPTS: usize = 3;
const MISSING_TOPIC_BACKOFF: Duration = Duration::from_millis(300);

/// A healthy broker normally responds within this time. After it, the client consults other
/// brokers.
pub(crate) const LIVENESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A broker that does not respond within this time counts as down. Without a controller, it would
/// never be fenced.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// After this many refreshes with unchanged metadata, switch brokers: this one may be partitioned
/// from the controller.
const MAX_UNCHANGED_REFRESHES: u32 = 10;

pub(crate) struct Cluster {
    settings: ConnectionSettings,
    image: RwLock<Arc<ClusterImage>>,
    /// Held during a refresh, so that concurrent callers share one request. Counts consecutive
    /// refreshes with unchanged metadata.
    refreshing: tokio::sync::Mutex<u32>,
    /// The topics that a refresh asks for.
    topics: Mutex<BTreeSet<Arc<str>>>,
    /// The connection for metadata and admin requests, to any broker. It carries no records.
    control: ConnectionSlot,
    /// With `prefer.bootstrap.address`, the broker that answered the bootstrap, and at which address.
    preferred_address: OnceLock<(BrokerId, String)>,
    nodes: Mutex<HashMap<Node, Arc<ConnectionSlot>>>,
    stalls: Arc<StallReporter>,
}

impl Cluster {
    /// Connects to any bootstrap server and learns the brokers, trying for `within`.
    pub(crate) fn connect(
        settings: ConnectionSettings,
        within: Duration,
    ) -> BoxFuture<'static, Result<Arc<Self>, ConnectError>> {
        Box::pin(async move {
            let start = Instant::now();
            let cluster = Arc::new(Self::new(settings, Arc::default(), Arc::default()));
            let mut backoff = Backoff::new(cluster.settings.retry_backoff);
            loop {
                let last = match cluster.refresh(0).await {
                    Ok(_) => break,
                    Err(error) => error,
                };
                let wait = backoff.next_wait();
                if !last.is_retriable() || start.elapsed() + wait >= within {
                    return Err(ConnectError::Unreachable {
                        servers: cluster.settings.bootstrap_servers.join(","),
                        waited: start.elapsed(),
                        last,
                    });
                }
                tokio::time::sleep(wait).await;
            }
            if cluster.settings.prefers_bootstrap_address
                && let Some(control) = cluster.control.current().await
            {
                let reached = || (control.broker(), control.address().to_owned());
                cluster.preferred_address.get_or_init(reached);
            }
            Ok(cluster)
        })
    }

    fn new(
        settings: ConnectionSettings,
        image: Arc<ClusterImage>,
        stalls: Arc<StallReporter>,
    ) -> Self {
        Self {
            control: ConnectionSlot::new(settings.reconnect_backoff),
            preferred_address: OnceLock::new(),
            settings,
            image: RwLock::new(image),
            refreshing: tokio::sync::Mutex::new(0),
            topics: Mutex::new(BTreeSet::new()),
            nodes: Mutex::new(HashMap::new()),
            stalls,
        }
    }

    /// The same cluster over other connections, whose requests never wait for those of `self`.
    pub(crate) fn with_own_connections(&self) -> Arc<Self> {
        Arc::new(Self {
            preferred_address: self.preferred_address.clone(),
            ..Self::new(
                self.settings.clone(),
                self.image(),
                Arc::clone(&self.stalls),
            )
        })
    }

    pub(crate) fn settings(&self) -> &ConnectionSettings {
        &self.settings
    }

    pub(crate) fn stalls(&self) -> &StallReporter {
        &self.stalls
    }

    /// The newest metadata known.
    pub(crate) fn image(&self) -> Arc<ClusterImage> {
        Arc::clone(&self.image.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Makes every refresh ask for this topic.
    pub(crate) fn track_topic(&self, name: &Arc<str>) {
        self.topics
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(Arc::clone(name));
    }

    /// Checks in the background that subscribed topics exist, and warns within a second if one does
    /// not: its name may be misspelled.
    pub(crate) fn warn_of_missing_topics(self: &Arc<Self>, topics: BTreeSet<String>) {
        let cluster = Arc::clone(self);
        tokio::spawn(async move {
            for _ in 0..MISSING_TOPIC_ATTEMPTS {
                let Ok(image) = cluster.refresh(cluster.image().version).await else {
                    return; // reported as a separate stall
                };
                let is_missing = |topic: &&String| {
                    let code = image.missing.get(topic.as_str());
                    code == Some(&ErrorCode::UnknownTopicOrPartition)
                };
                let mut missing = topics.iter().filter(is_missing).peekable();
                if missing.peek().is_none() {
                    return;
                }
                for topic in missing {
                    cluster.stalls.missing(topic, &no_such_topic(topic));
                }
                tokio::time::sleep(MISSING_TOPIC_BACKOFF).await;
            }
        });
    }

    /// Refreshes the metadata, unless the image is already newer than version `seen`.
    pub(crate) fn refresh(
        &self,
        seen: u64,
    ) -> BoxFuture<'_, Result<Arc<ClusterImage>, RequestError>> {
        Box::pin(async move {
            let mut unchanged_refreshes = self.refreshing.lock().await;
            let current = self.image();
            if current.version > seen {
                return Ok(current);
            }
            let topics = {
                let topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
                topics
                    .iter()
                    .map(|name| TopicSelector::Name(name.to_string()))
                    .collect()
            };
            let request = MetadataRequest {
                topics: Some(topics),
            };
            let (response, broker) = self.ask_any(&request).await?;
            let metadata_position = (response.metadata_epoch, response.metadata_offset);
            *unchanged_refreshes = match metadata_position.cmp(&current.metadata_position) {
                Ordering::Greater => 0,
                Ordering::Equal => *unchanged_refreshes + 1,
                Ordering::Less => MAX_UNCHANGED_REFRESHES,
            };
            let image = Arc::new(current.updated(response));
            debug!(
                version = image.version,
                brokers = image.brokers.len(),
                topics = image.topics.len(),
                "metadata refreshed"
            );
            self.forget_brokers_not_in(&image);
            *self.image.write().unwrap_or_else(PoisonError::into_inner) = Arc::clone(&image);
            if *unchanged_refreshes >= MAX_UNCHANGED_REFRESHES {
                *unchanged_refreshes = 0;
                self.switch_broker(broker).await;
            }
            Ok(image)
        })
    }

    /// Resolves when the control connection closes; immediately if the last connect failed.
    pub(crate) async fn lost(&self) {
        if let Some(connection) = self.control.current().await {
            connection.ended().await;
        }
    }

    /// The connection to one shard of one broker.
    pub(crate) fn node(&self, node: Node) -> BoxFuture<'_, Result<Connection, ConnectionError>> {
        Box::pin(async move {
            let image = self.image();
            let broker = image
                .brokers
                .get(&node.broker)
                .ok_or(ConnectionError::UnknownBroker {
                    broker: node.broker,
                })?;
            let advertised = address_of(&broker.host, broker.port);
            let preferred = (self.preferred_address.get())
                .filter(|(id, address)| *id == node.broker && *address != advertised);
            let dial = |address| Dial {
                address,
                cluster_id: image.known_cluster_id(),
                broker: Some(node.broker),
                shard: Some(node.shard),
            };
            let slot = {
                let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
                Arc::clone(nodes.entry(node).or_insert_with(|| {
                    Arc::new(ConnectionSlot::new(self.settings.reconnect_backoff))
                }))
            };
            let dials: &[Dial] = match preferred {
                Some((_, address)) => &[dial(address.clone()), dial(advertised)],
                None => &[dial(advertised)],
            };
            slot.get(dials, &self.settings, &self.stalls).await
        })
    }

    /// Like [`node`](Self::node), but refreshes the metadata on failure, in case the broker is new
    /// or has changed its address.
    pub(crate) async fn reach(&self, node: Node) -> Result<Connection, RequestError> {
        let seen = self.image();
        let error = match self.node(node).await {
            Ok(connection) => return Ok(connection),
            Err(error) => error,
        };
        if seen.brokers.contains_key(&node.broker) && !seen.has_other_brokers(node.broker) {
            return Err(error.into()); // there is nobody else to ask
        }
        let image = self.refresh(seen.version).await?;
        if image.brokers.get(&node.broker) == seen.brokers.get(&node.broker) {
            return Err(error.into());
        }
        Ok(self.node(node).await?)
    }

    /// Probes a broker with ApiVersions.
    pub(crate) async fn is_responsive(&self, broker: BrokerId) -> bool {
        let shard = ShardId::default();
        let asking = async {
            let connection = self.reach(Node { broker, shard }).await?;
            connection.call(&ApiVersionsRequest {}).await
        };
        let response = tokio::time::timeout(PROBE_TIMEOUT, self.while_live(broker, asking)).await;
        matches!(response, Ok(Ok(_)))
    }

    /// Awaits `work`, but fails early if `broker` disappears from the cluster's live brokers.
    pub(crate) async fn while_live<T>(
        &self,
        broker: BrokerId,
        work: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        let given_up = async {
            loop {
                tokio::time::sleep(LIVENESS_CHECK_INTERVAL).await;
                let seen = self.image();
                if seen.has_other_brokers(broker)
                    && let Ok(image) = self.refresh(seen.version).await
                    && !image.brokers.contains_key(&broker)
                {
                    return ConnectionError::UnknownBroker { broker };
                }
            }
        };
        tokio::select! {
            done = work => done,
            error = given_up => Err(error.into()),
        }
    }

    fn forget_brokers_not_in(&self, image: &ClusterImage) {
        self.nodes
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|node, _| image.brokers.contains_key(&node.broker));
    }
}

/// The other settings hold secrets.
impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("bootstrap_servers", &self.settings.bootstrap_servers)
            .field("client_id", &self.settings.client_id)
            .finish_non_exhaustive()
    }
}

/// Puts brackets around an IPv6 address.
fn address_of(host: &str, port: u16) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
