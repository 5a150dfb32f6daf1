//! Fetch from follower (KIP-392): a consumer that sends its rack is served by an ISR member in that
//! rack, if there is one.
//!
//! The consumer first fetches from the leader, which validates its position and returns a preferred
//! read replica instead of records. That replica redirects it to the leader for offsets that only
//! the leader may have. Both decide from their metadata image and keep no per-consumer state.
//!
//! A follower also returns `NOT_LEADER_OR_FOLLOWER` while it repairs a batch, or may have left the
//! ISR. In Fetch version 11 that error names the leader as the preferred replica, or librdkafka 2.0
//! would stay with the follower for five minutes.

use std::rc::Rc;

use corelog_metadata::{BrokerRegistration, shard_of};
use corelog_protocol::{BrokerId, ErrorCode, Offset, RouteHint};
use corelog_replica::partition::FetchOutcome;
use corelog_types::TopicPartition;

use crate::routing::router::Router;

/// Longer rack ids are ignored, which bounds the memory that a connection retains.
const RACK_BYTES_MAX: usize = 1024;

/// A consumer that has sent its rack id, or a tool that compares replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    /// `None`: it is served by whichever replica it asks, in sync or not.
    rack: Option<Rc<str>>,
    /// It can only be sent to brokers that have its Kafka listener.
    uses_kafka_protocol: bool,
    listener: Option<Rc<str>>,
}

/// The follower that should serve a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PreferredReplica {
    ThisBroker,
    Other(RouteHint),
}

impl Reader {
    /// `None` if the rack id is empty or too long.
    pub fn native(rack: &str) -> Option<Self> {
        (1..=RACK_BYTES_MAX).contains(&rack.len()).then(|| Self {
            rack: Some(rack.into()),
            uses_kafka_protocol: false,
            listener: None,
        })
    }

    pub fn of_kafka(rack: &str, listener: Option<&str>) -> Option<Self> {
        let uses_kafka_protocol = true;
        Self::native(rack).map(|it| Self {
            uses_kafka_protocol,
            listener: listener.map(Rc::from),
            ..it
        })
    }

    /// A client that has sent Kafka's debugging replica id.
    pub fn debugging() -> Self {
        Self {
            listener: None,
            rack: None,
            uses_kafka_protocol: true,
        }
    }

    fn is_near(&self, broker: &BrokerRegistration) -> bool {
        broker.rack.as_deref() == self.rack.as_deref()
            && !broker.fenced
            && (!self.uses_kafka_protocol
                || broker.kafka_listener(self.listener.as_deref()).is_some())
    }
}

impl Router {
    /// The broker that the consumer should fetch from next, if `outcome` redirects it.
    pub fn preferred_read_replica(&self, outcome: &FetchOutcome) -> Option<BrokerId> {
        let hint = outcome.hint.filter(|_| outcome.result.is_ok())?;
        (hint.broker != self.broker_id()).then_some(hint.broker)
    }

    /// The leader, if `outcome` sends a consumer in this broker's rack back to it. Named as the preferred
    /// replica, it moves librdkafka 2.0, which after the error alone asks here again for five minutes.
    pub fn leader_to_return_to(&self, reader: &Reader, outcome: &FetchOutcome) -> Option<BrokerId> {
        let hint = outcome
            .hint
            .filter(|_| outcome.error_code() == ErrorCode::NotLeaderOrFollower)?;
        let (image, me) = (self.image(), self.broker_id());
        let is_near = image.brokers.get(&me)?.rack.as_deref()? == reader.rack.as_deref()?;
        (is_near && hint.broker != me).then_some(hint.broker)
    }

    /// Like [`Router::near`], but the leader keeps a consumer of records that are in the store,
    /// since a follower may not have them.
    pub(crate) fn near_at(
        &self,
        reader: &Reader,
        id: TopicPartition,
        offset: Offset,
    ) -> Option<PreferredReplica> {
        let is_local = || self.remote_end(id).is_none_or(|end| end <= offset);
        (self.near(reader, id)).filter(|it| *it == PreferredReplica::ThisBroker || is_local())
    }

    /// Selects a follower in the consumer's rack. `None` means an ordinary fetch from the leader.
    pub(crate) fn near(&self, reader: &Reader, id: TopicPartition) -> Option<PreferredReplica> {
        let (image, me) = (self.image(), self.broker_id());
        let state = image.topic_by_id(id.topic_id)?.partition(id.partition)?;
        let leader = state.leader?;
        if reader.rack.is_none() {
            let follows = leader != me && state.replicas.contains(&me);
            return follows.then_some(PreferredReplica::ThisBroker);
        }
        let in_sync = state.in_sync_replicas.iter();
        let in_sync = in_sync.filter_map(|it| image.brokers.get(it));
        let mut near = in_sync.filter(|it| reader.is_near(it));
        if leader != me {
            return near
                .any(|it| it.id == me)
                .then_some(PreferredReplica::ThisBroker);
        }
        if near.clone().any(|it| it.id == me) {
            return None;
        }
        let replica = near.find(|it| !it.draining && !it.stopping)?;
        Some(PreferredReplica::Other(RouteHint {
            broker: replica.id,
            shard: shard_of(id.topic_id, id.partition, state.slot(), replica.shards),
        }))
    }
}
