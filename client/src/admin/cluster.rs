//! Cluster administration: describe brokers and the quorum, change voters, remove a broker, and
//! finalize an upgrade.

use corelog_collections::DynSort;
use corelog_protocol::native::{
    ApiKey, ChangeVoterRequest, DescribeClusterRequest, FinalizeUpgradeRequest, MetadataRequest,
    QuorumMember, RegisteredBroker, RemoveBrokerRequest,
};
use corelog_protocol::{BrokerId, ErrorCode};
use futures_util::future::join_all;

use super::calls::RetrySafety;
use super::{Admin, BrokerInfo};
use crate::error::{AdminError, RequestError, message_or_default};

/// The cluster and its live brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The cluster's id.
    pub cluster_id: String,
    /// A broker that accepts metadata changes, if any. [`ClusterStatus`] has the active controller.
    pub controller: Option<BrokerId>,
    /// The brokers, by id.
    pub brokers: Vec<BrokerInfo>,
}

/// All brokers of the cluster, and the quorum that keeps its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The cluster's id.
    pub cluster_id: String,
    /// The active controller. `None` while no majority of voters is connected; topics, configs and
    /// broker states cannot change then.
    pub controller: Option<BrokerId>,
    /// The node that reported this view: the controller or, if there is none, the broker that
    /// handled the request.
    pub seen_by: BrokerId,
    /// The Raft term, which increases with every election.
    pub term: u64,
    /// The number of committed entries in the metadata log.
    pub committed: u64,
    /// All brokers, including fenced ones, sorted by id.
    pub brokers: Vec<RegisteredBroker>,
    /// The nodes that hold the metadata log, by id: brokers, and dedicated controllers.
    pub members: Vec<QuorumMember>,
}

impl Admin {
    /// Describes the cluster and its live brokers.
    ///
    /// # Errors
    /// The request is rejected, or `default.api.timeout.ms` expires.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, AdminError> {
        let request = MetadataRequest {
            topics: Some(Vec::new()),
        };
        let response = self
            .call("describing the cluster", &request, RetrySafety::AlwaysSafe)
            .await?;
        let live = response.brokers.iter().map(|broker| broker.id);
        self.cluster.discover_brokers(live.collect()).await;
        let mut brokers = response.brokers;
        brokers.dyn_sort_by_key(|broker| broker.id);
        Ok(ClusterDescription {
            cluster_id: response.cluster_id,
            controller: response.controller,
            brokers,
        })
    }

    /// Describes all brokers and the quorum. Needs only one running broker.
    ///
    /// # Errors
    /// The request is rejected, or `default.api.timeout.ms` expires.
    pub async fn cluster_status(&self) -> Result<ClusterStatus, AdminError> {
        let request = DescribeClusterRequest {};
        let response = self
            .call("describing the quorum", &request, RetrySafety::AlwaysSafe)
            .await?;
        let live = response.brokers.iter().filter(|broker| !broker.fenced);
        self.cluster
            .discover_brokers(live.map(|broker| broker.id).collect())
            .await;
        Ok(ClusterStatus {
            cluster_id: response.cluster_id,
            controller: response.controller,
            seen_by: response.seen_by,
            term: response.term,
            committed: response.committed,
            brokers: response.brokers,
            members: response.members,
        })
    }

    /// Returns the live brokers that this client can currently reach, sorted by id. A cluster
    /// without a controller keeps listing dead brokers as live.
    ///
    /// # Errors
    /// No broker responds within `default.api.timeout.ms`.
    pub async fn answering_brokers(&self) -> Result<Vec<BrokerId>, AdminError> {
        let brokers = self.describe_cluster().await?.brokers;
        let asking = brokers.iter().map(|broker| self.is_responsive(broker.id));
        let responses = join_all(asking).await;
        let answering = brokers
            .iter()
            .zip(responses)
            .filter(|(_, responses)| *responses);
        Ok(answering.map(|(broker, _)| broker.id).collect())
    }

    pub(super) async fn is_responsive(&self, broker: BrokerId) -> bool {
        let probe = self.cluster.is_responsive(broker);
        tokio::time::timeout(self.settings.api_timeout, probe).await == Ok(true)
    }

    /// Promotes a node that has joined the cluster to a voter.
    ///
    /// # Errors
    /// The node is not a member or has not caught up, there is no controller, or
    /// `default.api.timeout.ms` expires.
    pub async fn add_voter(&self, id: BrokerId) -> Result<(), AdminError> {
        self.change_voter("adding a voter", id, true).await
    }

    /// Removes a node from the voters. It remains a member, and keeps its broker role if it has
    /// one.
    ///
    /// # Errors
    /// The node is the last voter, there is no controller, or `default.api.timeout.ms` expires.
    pub async fn remove_voter(&self, id: BrokerId) -> Result<(), AdminError> {
        self.change_voter("removing a voter", id, false).await
    }

    async fn change_voter(
        &self,
        action: &'static str,
        id: BrokerId,
        votes: bool,
    ) -> Result<(), AdminError> {
        let request = ChangeVoterRequest { id, votes };
        let response = self.call(action, &request, RetrySafety::Idempotent).await?;
        check_error(id, response.error, response.error_message)
    }

    /// Unregisters a broker that is permanently gone.
    ///
    /// # Errors
    /// The broker is unknown or still needed, there is no controller, or `default.api.timeout.ms`
    /// expires. [`AdminError::OutcomeUnknown`] if the request was sent but its response was lost.
    pub async fn remove_broker(&self, id: BrokerId) -> Result<(), AdminError> {
        self.remove(id, false).await.map(drop)
    }

    /// Like [`remove_broker`](Self::remove_broker), but partitions whose only replica is on that
    /// broker are recreated empty on other brokers. Returns their number. Their records are lost,
    /// including the group offsets and transactions that the broker coordinated.
    ///
    /// # Errors
    /// See [`remove_broker`](Self::remove_broker).
    pub async fn abandon_broker(&self, id: BrokerId) -> Result<u32, AdminError> {
        self.remove(id, true).await
    }

    async fn remove(&self, id: BrokerId, abandon_partitions: bool) -> Result<u32, AdminError> {
        let request = RemoveBrokerRequest {
            id,
            abandon_partitions,
        };
        let response = self.call("removing a broker", &request, RetrySafety::NonIdempotent);
        let response = response.await?;
        check_error(id, response.error, response.error_message).map(|()| response.abandoned)
    }

    /// Finalizes an upgrade by raising the cluster's feature level. Brokers then write formats that
    /// older versions cannot read, and older versions can no longer join.
    /// [`Replicas::highest_feature_level`](super::Replicas::highest_feature_level) is the highest
    /// level that all brokers support. Does nothing if the cluster is already at `level`.
    ///
    /// # Errors
    /// A registered broker does not support the level, the level is below the current one, there is
    /// no controller, or `default.api.timeout.ms` expires.
    pub async fn finalize_upgrade(&self, level: u16) -> Result<(), AdminError> {
        let request = FinalizeUpgradeRequest {
            level,
            validate_only: false,
        };
        let response = self.call("finalizing the upgrade", &request, RetrySafety::Idempotent);
        let response = response.await?;
        check_cluster_error(
            ApiKey::FinalizeUpgrade,
            response.error,
            response.error_message,
        )
    }
}

/// Converts the error code of a cluster-wide change into a result.
pub(super) fn check_cluster_error(
    api: ApiKey,
    code: ErrorCode,
    message: Option<String>,
) -> Result<(), AdminError> {
    match code {
        ErrorCode::None => Ok(()),
        code => Err(RequestError::Broker {
            request: api.name(),
            code,
            message: message_or_default(code, message),
        }
        .into()),
    }
}

pub(super) fn check_error(
    id: BrokerId,
    code: ErrorCode,
    message: Option<String>,
) -> Result<(), AdminError> {
    match code {
        ErrorCode::None => Ok(()),
        code => Err(AdminError::Broker {
            broker: id.to_string(),
            code,
            message: message_or_default(code, message),
        }),
    }
}
