//! A reader that names its rack is served by a replica in that rack, if one is in sync (KIP-392).
//!
//! It asks the leader, which checks its position and names the replica instead of giving records. That one sends the
//! reader back for whatever the leader may have and it lacks. Both decide by their image, and keep nothing of the reader.

use std::rc::Rc;

use corelog_metadata::{BrokerRegistration, shard_of};
use corelog_protocol::{BrokerId, RouteHint};
use corelog_replica::partition::{FetchCommand, FetchOutcome, Source};
use corelog_runtime::now;
use corelog_types::TopicPartition;

use super::router::Router;
use super::serve::fetch_local;

/// No broker has a longer one, as far as readers are concerned: a connection keeps it.
const RACK_BYTES_MAX: usize = 1024;

/// A client that has said where it is.
#[derive(Clone, Debug)]
pub struct Reader {
    rack: Rc<str>,
    /// Not every broker speaks Kafka's protocol.
    is_kafkas: bool,
}

/// A follower that is to serve a reader.
enum Near {
    ThisBroker,
    Other(RouteHint),
}

impl Reader {
    /// `None` for a rack without a name.
    pub fn native(rack: &str) -> Option<Self> {
        (1..=RACK_BYTES_MAX).contains(&rack.len()).then(|| Self {
            rack: rack.into(),
            is_kafkas: false,
        })
    }

    pub fn of_kafka(rack: &str) -> Option<Self> {
        let is_kafkas = true;
        Self::native(rack).map(|it| Self { is_kafkas, ..it })
    }

    fn is_near(&self, broker: &BrokerRegistration) -> bool {
        broker.rack.as_deref() == Some(&self.rack)
            && !broker.fenced
            && (broker.kafka.is_some() || !self.is_kafkas)
    }
}

impl Router {
    /// As [`Router::fetch`]. In place of records the answer may name a [nearer replica](Router::nearer_replica).
    pub async fn fetch_for(&self, reader: Option<&Reader>, command: FetchCommand) -> FetchOutcome {
        match reader.and_then(|reader| self.near(reader, command.topic_partition)) {
            None => self.fetch(command).await,
            // Apart, or every fetch would carry the memory of this future.
            Some(near) => Box::pin(self.fetch_near(near, command)).await,
        }
    }

    /// The broker that the reader is to ask from now on.
    pub fn nearer_replica(&self, outcome: &FetchOutcome) -> Option<BrokerId> {
        let hint = outcome.hint.filter(|_| outcome.result.is_ok())?;
        (hint.broker != self.broker_id()).then_some(hint.broker)
    }

    async fn fetch_near(&self, near: Near, command: FetchCommand) -> FetchOutcome {
        let id = command.topic_partition;
        let owner = shard_of(id.topic_id, id.partition, self.shards());
        match near {
            Near::ThisBroker if owner != self.shard_id() => {
                self.fetch_elsewhere(Source::AnyReplica, command, owner)
                    .await
            }
            Near::ThisBroker => fetch_local(&self.shard, Source::AnyReplica, command).await,
            Near::Other(replica) => {
                let look = FetchCommand {
                    max_bytes: 0,
                    min_bytes: 0,
                    deadline: now(),
                    ..command
                };
                let mut outcome = self.fetch(look).await;
                if (outcome.result.as_ref()).is_ok_and(|it| it.diverging_epoch.is_none()) {
                    outcome.hint = Some(replica);
                }
                outcome
            }
        }
    }

    /// `None`: the leader serves, or sends the reader on.
    fn near(&self, reader: &Reader, id: TopicPartition) -> Option<Near> {
        let (image, me) = (self.image(), self.broker_id());
        let state = image.topic_by_id(id.topic_id)?.partition(id.partition)?;
        let leader = state.leader?;
        let in_sync = state.in_sync_replicas.iter();
        let in_sync = in_sync.filter_map(|it| image.brokers.get(it));
        let mut near = in_sync.filter(|it| reader.is_near(it));
        if leader != me {
            return near.any(|it| it.id == me).then_some(Near::ThisBroker);
        }
        if near.clone().any(|it| it.id == me) {
            return None;
        }
        let replica = near.find(|it| !it.draining && !it.stopping)?;
        Some(Near::Other(RouteHint {
            broker: replica.id,
            shard: shard_of(id.topic_id, id.partition, replica.shards),
        }))
    }
}
