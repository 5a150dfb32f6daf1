//! Routes transaction markers to their partitions and writes them.

use std::fmt;

use corelog_peer::LinkError;
use corelog_protocol::{ErrorCode, LeaderEpoch, RouteHint, ShardId};
use corelog_types::{ApiError, Marker, TopicPartition};
use futures_util::future::join_all;

use super::calls::WriteMarkers;
use super::marker_fencing::MarkerFencingToken;
use crate::routing::router::Router;
use crate::state::ShardState;
use crate::threads::message::ShardMessage;
use crate::threads::serve::local_partition;

impl Router {
    /// Writes markers on one shard of this broker, with a single message. The results are in the
    /// same order; `Ok` means that no crash can reopen the transaction in that partition.
    pub(crate) async fn write_txn_markers(
        &self,
        shard: ShardId,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), ApiError>> {
        self.write_txn_markers_local(None, shard, markers).await
    }

    /// Like [`Router::write_txn_markers`]. `fencing_token` fences the markers if their coordinator can move
    /// to another broker.
    pub(super) async fn write_txn_markers_local(
        &self,
        fencing_token: Option<(TopicPartition, MarkerFencingToken)>,
        shard: ShardId,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), ApiError>> {
        if shard == self.shard_id() {
            return self
                .shard
                .write_fenced_markers(fencing_token, markers)
                .await;
        }
        let count = markers.len();
        // Unbounded, because produces that wait for these markers may hold all the regular slots.
        let forwarder = self.shard.mesh.forwarders().unbounded(shard);
        let response = forwarder.send(|reply| ShardMessage::WriteTxnMarkers {
            fencing_token,
            markers,
            reply,
        });
        response.await.unwrap_or_else(|| {
            let gone = "the shard that owns the partition is stopping";
            vec![Err(ApiError::new(ErrorCode::NotLeaderOrFollower, gone)); count]
        })
    }

    /// Like [`Router::write_txn_markers`], for a shard of another broker. A marker may still be
    /// written there after this has failed, but never after its retry: see
    /// [`marker_fencing`](super::marker_fencing).
    pub(super) async fn write_txn_markers_remote(
        &self,
        to: RouteHint,
        (coordinator_log, epoch): (TopicPartition, LeaderEpoch),
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Result<Vec<Result<(), ApiError>>, ApiError> {
        let rejection = |what: &dyn fmt::Display| {
            let text = format!("broker {} has not confirmed it: {what}", to.broker);
            ApiError::new(ErrorCode::NetworkException, text)
        };
        let marker_fencing = &self.shard.coordinators.transactions().marker_fencing;
        let call = WriteMarkers {
            coordinator_log,
            fencing_token: marker_fencing.current(epoch),
            markers,
        };
        let partitions: Vec<_> = call.markers.iter().map(|(id, _)| *id).collect();
        let response = self.call_leader(to, &partitions, &call).await;
        if response.as_ref().is_err_and(LinkError::may_have_arrived) {
            marker_fencing.begin_next();
        }
        let written = response.map_err(|error| rejection(&error))??.into_iter();
        match written.len() == call.markers.len() {
            true => Ok(written.map(|it| it.map_err(ApiError::from)).collect()),
            false => Err(rejection(
                &"its response does not match the markers that were sent",
            )),
        }
    }
}

impl ShardState {
    pub(crate) async fn write_fenced_markers(
        &self,
        fencing_token: Option<(TopicPartition, MarkerFencingToken)>,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), ApiError>> {
        let admit = |(coordinator_log, fencing_token)| {
            self.coordinators.transactions().marker_fencing.admit(
                coordinator_log,
                fencing_token,
                &self.image(),
            )
        };
        match fencing_token.map(admit).transpose() {
            Ok(_writing) => self.write_markers(markers).await,
            Err(rejection) => vec![Err(rejection); markers.len()],
        }
    }

    /// Enqueues all markers before waiting for any, so that they share an fsync.
    pub(super) async fn write_markers(
        &self,
        markers: Vec<(TopicPartition, Marker)>,
    ) -> Vec<Result<(), ApiError>> {
        let write = |(partition, marker)| self.write_marker(partition, marker);
        join_all(markers.into_iter().map(write)).await
    }

    async fn write_marker(&self, id: TopicPartition, marker: Marker) -> Result<(), ApiError> {
        let written = match local_partition(self, id) {
            // Go through the group coordinator, which must see the marker in order with its offset
            // commits.
            Ok(_) if self.coordinators.groups().is_offsets_topic(id.topic_id) => {
                match self.coordinators.groups().get(id) {
                    Some(coordinator) => coordinator.end_transaction(marker).await,
                    None => Err(ApiError::new(
                        ErrorCode::CoordinatorNotAvailable,
                        "the group coordinator of this partition is starting: try again",
                    )),
                }
            }
            Ok(partition) => partition.end_transaction(marker).await.result.map(drop),
            Err(rejection) => Err(rejection),
        };
        match written {
            // A replicated partition may have records under a later leader, while this broker has
            // not even heard of it. If it was deleted, the coordinator learns so and stops naming
            // a leader epoch.
            Err(_) if marker.leader_epoch.is_none() && self.is_unknown_partition(id) => Ok(()),
            written => written,
        }
    }

    /// Whether the topic was deleted, or is too new to have any records here. A new partition opens
    /// shortly before the image lists it, so both are checked.
    fn is_unknown_partition(&self, id: TopicPartition) -> bool {
        self.replicas.get(id).is_none() && self.image().topic_by_id(id.topic_id).is_none()
    }
}
