//! Routes transaction markers to their partitions and writes them.

use std::fmt;

use corelog_peer::LinkError;
use corelog_protocol::{ErrorCode, LeaderEpoch, RouteHint, ShardId};
use corelog_types::{Marker, Refusal, TopicPartition};
use futures_util::future::join_all;

use super::calls::WriteMarkers;
use super::rounds::Round;
use crate::message::ShardMessage;
use crate::router::Router;
use crate::serve::local;
use crate::state::ShardState;

impl Router {
    /// Writes markers on one shard of this broker, with a single message. The results are in the
    /// same order; `Ok` means that no crash can reopen the transaction in that partition.
    pub(crate) async fn end_transactions(
        &self,
        shard: ShardId,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), Refusal>> {
        self.end_transactions_in(None, shard, markers).await
    }

    /// Like [`Router::end_transactions`]. `round` fences the markers if their coordinator can move
    /// to another broker.
    pub(super) async fn end_transactions_in(
        &self,
        round: Option<(TopicPartition, Round)>,
        shard: ShardId,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), Refusal>> {
        if shard == self.shard_id() {
            return self.shard.write_markers_in(round, markers).await;
        }
        let count = markers.len();
        // Unbounded, because produces that wait for these markers may hold all the regular slots.
        let forwarder = self.shard.waiting_forwarder(shard);
        let answer = forwarder.send(|reply| ShardMessage::EndTransactions {
            round,
            markers,
            reply,
        });
        answer.await.unwrap_or_else(|| {
            let gone = "the shard that owns the partition is stopping";
            vec![Err(Refusal::new(ErrorCode::NotLeaderOrFollower, gone)); count]
        })
    }

    /// Like [`Router::end_transactions`], for a shard of another broker. A marker may still be
    /// written there after this has failed, but never after its retry: see
    /// [`rounds`](super::rounds).
    pub(super) async fn end_transactions_at(
        &self,
        to: RouteHint,
        (ledger, epoch): (TopicPartition, LeaderEpoch),
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Result<Vec<Result<(), Refusal>>, Refusal> {
        let refusal = |what: &dyn fmt::Display| {
            let words = format!("broker {} has not confirmed it: {what}", to.broker);
            Refusal::new(ErrorCode::NetworkException, words)
        };
        let rounds = &self.shard.transactions.rounds;
        let call = WriteMarkers {
            ledger,
            round: rounds.present(epoch),
            markers,
        };
        let partitions: Vec<_> = call.markers.iter().map(|(id, _)| *id).collect();
        let answer = self.call_leader(to, &partitions, &call).await;
        if answer.as_ref().is_err_and(LinkError::may_have_arrived) {
            rounds.begin_next();
        }
        let written = answer.map_err(|error| refusal(&error))??.into_iter();
        match written.len() == call.markers.len() {
            true => Ok(written.map(|it| it.map_err(Refusal::from)).collect()),
            false => Err(refusal(
                &"its response does not match the markers that were sent",
            )),
        }
    }
}

impl ShardState {
    pub(crate) async fn write_markers_in(
        &self,
        round: Option<(TopicPartition, Round)>,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), Refusal>> {
        let admit = |(ledger, round)| self.transactions.rounds.admit(ledger, round, &self.image());
        match round.map(admit).transpose() {
            Ok(_writing) => self.write_markers(markers).await,
            Err(refusal) => vec![Err(refusal); markers.len()],
        }
    }

    /// Enqueues all markers before waiting for any, so that they share an fsync.
    pub(super) async fn write_markers(
        &self,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), Refusal>> {
        let write = |(partition, marker)| self.write_marker(partition, marker);
        join_all(markers.into_iter().map(write)).await
    }

    async fn write_marker(&self, id: TopicPartition, marker: Marker) -> Result<(), Refusal> {
        let written = match local(self, id) {
            // Go through the group coordinator, which must see the marker in order with its offset
            // commits.
            Ok(_) if self.groups.is_offsets_topic(id.topic_id) => match self.groups.get(id) {
                Some(coordinator) => coordinator.end_transaction(marker).await,
                None => Err(Refusal::new(
                    ErrorCode::CoordinatorNotAvailable,
                    "the coordinator of the partition's groups is starting",
                )),
            },
            Ok(partition) => partition.end_transaction(marker).await.result.map(drop),
            Err(refusal) => Err(refusal),
        };
        match written {
            Err(_) if self.has_no_trace_of(id) => Ok(()),
            written => written,
        }
    }

    /// Whether the topic was deleted, or is too new to have any records here. A new partition opens
    /// shortly before the image lists it, so both are checked.
    fn has_no_trace_of(&self, id: TopicPartition) -> bool {
        self.partitions.get(id).is_none() && self.image().topic_by_id(id.topic_id).is_none()
    }
}
