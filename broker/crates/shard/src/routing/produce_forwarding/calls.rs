//! The call that carries acks=0 produces to their leader, and its handler there.

use std::future::poll_fn;
use std::rc::Rc;

use bytes::Bytes;
use corelog_peer::Call;
use corelog_protocol::{Acks, ErrorCode, Offset};
use corelog_replica::partition::{
    Origin, ProduceCommand, ProduceOutcomes, ProduceProtocol, Produced,
};
use corelog_runtime::now;
use corelog_types::{ApiError, TopicPartition};
use serde::{Deserialize, Serialize};

use super::FORWARD_TIMEOUT;
use crate::coordination::transactions::RemoteError;
use crate::routing::produce_routing::internal_topic;
use crate::state::ShardState;

/// The only error after which a produce is sent again. NOT_LEADER_OR_FOLLOWER may follow an append.
pub(super) const NOT_APPENDED: ErrorCode = ErrorCode::LeaderNotAvailable;

/// Produces for one partition, in order. The response has a result for each.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ForwardProduces {
    pub(super) partition: TopicPartition,
    pub(super) produces: Vec<ForwardedBatches>,
}

impl Call for ForwardProduces {
    const KIND: u16 = 49;
    type Answer = Vec<Result<Appended, RemoteError>>;
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ForwardedBatches {
    batches: Bytes,
    /// `None` for a native client.
    kafka_validates_compressed: Option<bool>,
}

impl ForwardedBatches {
    pub(super) fn new(batches: Bytes, protocol: ProduceProtocol) -> Self {
        let kafka_validates_compressed = match protocol {
            ProduceProtocol::Native => None,
            ProduceProtocol::Kafka {
                validates_compressed,
            } => Some(validates_compressed),
        };
        Self {
            batches,
            kafka_validates_compressed,
        }
    }

    fn protocol(&self) -> ProduceProtocol {
        match self.kafka_validates_compressed {
            None => ProduceProtocol::Native,
            Some(validates_compressed) => ProduceProtocol::Kafka {
                validates_compressed,
            },
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Appended {
    base_offset: Offset,
    last_offset: Offset,
}

impl From<Appended> for Produced {
    fn from(appended: Appended) -> Self {
        Self {
            base_offset: appended.base_offset,
            last_offset: appended.last_offset,
            log_append_time: None,
        }
    }
}

impl ShardState {
    pub(crate) async fn append_forwarded(
        &self,
        call: ForwardProduces,
    ) -> Vec<Result<Appended, RemoteError>> {
        let (id, outcomes) = (call.partition, Rc::<ProduceOutcomes>::default());
        // One decision for all, so that none overtakes another that is sent again.
        let led = self
            .replicas
            .led(id)
            .filter(|(it, _)| it.check_lease().is_ok());
        for produce in call.produces {
            let (ticket, protocol) = (outcomes.ticket(), produce.protocol());
            match &led {
                _ if self.coordinators.owns_topic(id.topic_id) => ticket.reject(internal_topic()),
                None => ticket.reject(not_appended()),
                Some((partition, _)) => {
                    let command = ProduceCommand {
                        topic_partition: id,
                        leader_epoch: None,
                        acks: Acks::None,
                        batches: produce.batches.into(),
                        deadline: now() + FORWARD_TIMEOUT,
                    };
                    partition.submit(command, Origin::Forwarded, protocol, ticket, true);
                }
            }
        }
        poll_fn(|context| outcomes.poll_complete(context)).await;
        let result_of = |slot| match outcomes.take(slot).result {
            Ok(produced) => Ok(Appended {
                base_offset: produced.base_offset,
                last_offset: produced.last_offset,
            }),
            Err(rejection) => Err(RemoteError::from(rejection)),
        };
        (0..outcomes.slots()).map(result_of).collect()
    }
}

pub(super) fn not_appended() -> ApiError {
    ApiError::new(
        NOT_APPENDED,
        "this broker does not lead the partition, or cannot confirm that it still does",
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    /// A failure here means that brokers of different versions can no longer forward to each other.
    #[test]
    fn the_call_and_its_response_keep_their_wire_form() {
        let sent = b"\x82\xa9partition\x82\xa8topic_id\x92\x01\x02\xa9partition\x03\
                     \xa8produces\x91\x82\xa7batches\xc4\x02xy\xbakafka_validates_compressed\xc3";
        let call: ForwardProduces = corelog_peer::decode(sent).unwrap();
        assert_eq!(rmp_serde::to_vec_named(&call).unwrap(), sent);

        let sent = b"\x91\x81\xa2Ok\x82\xabbase_offset\x01\xablast_offset\x02";
        let response: <ForwardProduces as Call>::Answer = corelog_peer::decode(sent).unwrap();
        assert_eq!(rmp_serde::to_vec_named(&response).unwrap(), sent);
    }
}
