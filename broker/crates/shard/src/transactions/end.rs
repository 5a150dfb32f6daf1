//! Takes markers to the partitions whose transactions they end.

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
    /// Has one shard of this broker write markers, with one message. The answers come in their order: `Ok` when no crash
    /// can open the transaction in that partition again.
    pub(crate) async fn end_transactions(
        &self,
        shard: ShardId,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), Refusal>> {
        self.end_transactions_in(None, shard, markers).await
    }

    /// As [`Router::end_transactions`]. Markers whose coordinator can move to another broker come in one of its rounds.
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
        // The places of other requests may all be held by produces that wait for these markers.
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

    /// As [`Router::end_transactions`], for a shard of another broker, by the coordinator of a ledger in one of its
    /// epochs. There a marker may still be written after its refusal, but not after one that is sent later: see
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
                &"its answer is not about the markers that were sent",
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

    /// All are in line before the first is waited for, so they share a flush.
    pub(super) async fn write_markers(
        &self,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), Refusal>> {
        let write = |(partition, marker)| self.write_marker(partition, marker);
        join_all(markers.into_iter().map(write)).await
    }

    async fn write_marker(&self, id: TopicPartition, marker: Marker) -> Result<(), Refusal> {
        let written = match local(self, id) {
            // Their coordinator has to learn of it in its place among the commits.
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

    /// Its topic was deleted, or is so new that nothing was written here. A new one is open a moment before the
    /// image names it.
    fn has_no_trace_of(&self, id: TopicPartition) -> bool {
        self.partitions.get(id).is_none() && self.image().topic_by_id(id.topic_id).is_none()
    }
}
