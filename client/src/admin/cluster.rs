//! The brokers and the quorum: looking at them, changing the voters, removing a broker, and ending an upgrade.

use corelog_protocol::native::{
    ApiKey, ChangeVoterRequest, DescribeClusterRequest, FinalizeUpgradeRequest, MetadataRequest,
    QuorumMember, RegisteredBroker, RemoveBrokerRequest,
};
use corelog_protocol::{BrokerId, ErrorCode};
use futures_util::future::join_all;

use super::calls::Repeat;
use super::{Admin, BrokerInfo};
use crate::error::{AdminError, RequestError, words};

/// The cluster and its live brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterDescription {
    /// The cluster's id.
    pub cluster_id: String,
    /// A broker that takes changes of the metadata, if there is one. [`ClusterStatus`] has the one that decides.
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
    /// The voter that decides about metadata. There is none while most voters cannot reach each other; topics,
    /// settings and the states of brokers then stay as they are.
    pub controller: Option<BrokerId>,
    /// Whose view of the quorum this is: the controller's, or without one that of the broker that was asked.
    pub seen_by: BrokerId,
    /// Rises with every election.
    pub term: u64,
    /// Entries of the metadata log that are committed.
    pub committed: u64,
    /// The brokers, the fenced ones too, by id.
    pub brokers: Vec<RegisteredBroker>,
    /// The nodes that hold the metadata log, by id: brokers, and dedicated controllers.
    pub members: Vec<QuorumMember>,
}

impl Admin {
    /// The cluster and its live brokers.
    ///
    /// # Errors
    /// No answer within `default.api.timeout.ms`, or a request that is refused.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, AdminError> {
        let request = MetadataRequest {
            topics: Some(Vec::new()),
        };
        let response = self
            .call("describing the cluster", &request, Repeat::Harmless)
            .await?;
        let live = response.brokers.iter().map(|broker| broker.id);
        self.cluster.keep_up_with(live.collect()).await;
        let mut brokers = response.brokers;
        brokers.sort_by_key(|broker| broker.id);
        Ok(ClusterDescription {
            cluster_id: response.cluster_id,
            controller: response.controller,
            brokers,
        })
    }

    /// All brokers and the quorum. One broker that runs is enough for it.
    ///
    /// # Errors
    /// No answer within `default.api.timeout.ms`, or a request that is refused.
    pub async fn cluster_status(&self) -> Result<ClusterStatus, AdminError> {
        let request = DescribeClusterRequest {};
        let response = self
            .call("describing the quorum", &request, Repeat::Harmless)
            .await?;
        let live = response.brokers.iter().filter(|broker| !broker.fenced);
        self.cluster
            .keep_up_with(live.map(|broker| broker.id).collect())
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

    /// The live brokers that this client can connect to now, by id. A cluster without a controller takes a dead broker
    /// for live.
    ///
    /// # Errors
    /// No answer within `default.api.timeout.ms` of any broker.
    pub async fn answering_brokers(&self) -> Result<Vec<BrokerId>, AdminError> {
        let brokers = self.describe_cluster().await?.brokers;
        let asking = brokers.iter().map(|broker| self.cluster.answers(broker.id));
        let answers = join_all(asking).await;
        let answering = brokers.iter().zip(answers).filter(|(_, answers)| *answers);
        Ok(answering.map(|(broker, _)| broker.id).collect())
    }

    /// Gives a node that has joined the cluster a vote in its quorum.
    ///
    /// # Errors
    /// A node that is no member or has not caught up, a cluster without a controller, or no answer within
    /// `default.api.timeout.ms`.
    pub async fn add_voter(&self, id: BrokerId) -> Result<(), AdminError> {
        self.change_voter("adding a voter", id, true).await
    }

    /// Takes a node's vote away. It stays a member, and a broker if it is one.
    ///
    /// # Errors
    /// The last voter, a cluster without a controller, or no answer within `default.api.timeout.ms`.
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
        let response = self.call(action, &request, Repeat::Idempotent).await?;
        accept(id, response.error, response.error_message)
    }

    /// Has the cluster forget a broker that is gone for good.
    ///
    /// # Errors
    /// A broker that the cluster does not know or still needs, a cluster without a controller, or no answer within
    /// `default.api.timeout.ms`; [`AdminError::OutcomeUnknown`] if the request was sent and its answer lost.
    pub async fn remove_broker(&self, id: BrokerId) -> Result<(), AdminError> {
        self.remove(id, false).await.map(drop)
    }

    /// As [`remove_broker`](Self::remove_broker), and gives up the partitions of which it has the only replica: they begin
    /// anew, empty, on other brokers. Returns how many. Their records are lost, and with them the offsets of the groups
    /// and the transactions that the broker coordinated.
    ///
    /// # Errors
    /// As of [`remove_broker`](Self::remove_broker).
    pub async fn abandon_broker(&self, id: BrokerId) -> Result<u32, AdminError> {
        self.remove(id, true).await
    }

    async fn remove(&self, id: BrokerId, abandon_partitions: bool) -> Result<u32, AdminError> {
        let request = RemoveBrokerRequest {
            id,
            abandon_partitions,
        };
        let response = self.call("removing a broker", &request, Repeat::Harmful);
        let response = response.await?;
        accept(id, response.error, response.error_message).map(|()| response.abandoned)
    }

    /// Raises the cluster's feature level, which ends an upgrade: from then on brokers write what older programs cannot read,
    /// and none of those can join. [`Replicas::highest_feature_level`](super::Replicas::highest_feature_level) is the level
    /// that all brokers know. A cluster that is at the level stays there.
    ///
    /// # Errors
    /// A level that some registered broker does not know or that is below the cluster's, a cluster without a controller, or
    /// no answer within `default.api.timeout.ms`.
    pub async fn finalize_upgrade(&self, level: u16) -> Result<(), AdminError> {
        let request = FinalizeUpgradeRequest {
            level,
            validate_only: false,
        };
        let response = self.call("finalizing the upgrade", &request, Repeat::Idempotent);
        let response = response.await?;
        accept_for_all(
            ApiKey::FinalizeUpgrade,
            response.error,
            response.error_message,
        )
    }
}

/// The outcome of a change that concerns no broker in particular.
pub(super) fn accept_for_all(
    api: ApiKey,
    code: ErrorCode,
    message: Option<String>,
) -> Result<(), AdminError> {
    match code {
        ErrorCode::None => Ok(()),
        code => Err(RequestError::Broker {
            request: api.name(),
            code,
            message: words(code, message),
        }
        .into()),
    }
}

pub(super) fn accept(
    id: BrokerId,
    code: ErrorCode,
    message: Option<String>,
) -> Result<(), AdminError> {
    match code {
        ErrorCode::None => Ok(()),
        code => Err(AdminError::Broker {
            broker: id.to_string(),
            code,
            message: words(code, message),
        }),
    }
}
