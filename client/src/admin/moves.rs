//! Moves of leaders and replicas. A call returns when the controller has recorded the move, which then goes on by itself,
//! through restarts of any broker.

use corelog_protocol::native::{
    DrainBrokerRequest, ElectLeadersRequest, MoveOutcome, ReassignRequest,
};
use corelog_protocol::{BrokerId, ErrorCode};

use super::calls::Repeat;
use super::{Admin, Election, Reassignment, cluster};
use crate::error::{AdminError, words};
use crate::record::TopicPartition;

/// What became of one partition: the controller's warning if it has one, or why nothing was changed.
pub type MoveResult = Result<Option<String>, AdminError>;

/// Who may win an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionKind {
    /// The first of the partition's replicas, if it is in sync. The leader hands over to it, and nothing is lost.
    Preferred,
    /// Any live replica of a partition that has no leader. Acknowledged records that it lacks are lost.
    Unclean,
}

/// What leaves a broker that is drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drain {
    /// It leads nothing, and goes on following: for work on its machine.
    Leaders,
    /// Its replicas move to other brokers too: before it is removed.
    Replicas,
}

impl Admin {
    /// Gives partitions other leaders. The results are in the order of the question; a partition that has the leader asked
    /// for gets `ELECTION_NOT_NEEDED`.
    ///
    /// # Errors
    /// A cluster without a controller, or no answer within `default.api.timeout.ms`.
    pub async fn elect_leaders(
        &self,
        kind: ElectionKind,
        partitions: &[Election],
    ) -> Result<Vec<MoveResult>, AdminError> {
        const ACTION: &str = "electing leaders";
        let request = ElectLeadersRequest {
            unclean: kind == ElectionKind::Unclean,
            validate_only: false,
            partitions: partitions.to_vec(),
        };
        let response = self.call(ACTION, &request, Repeat::Idempotent).await?;
        let asked = partitions.iter();
        let asked = asked.map(|it| TopicPartition::new(&*it.topic, it.partition));
        results(ACTION, asked, response.partitions)
    }

    /// Moves partitions to other brokers, or gives their moves up. New replicas are added first; the old ones go when those
    /// are in sync. The results are in the order of the question.
    ///
    /// # Errors
    /// A cluster without a controller, or no answer within `default.api.timeout.ms`.
    pub async fn reassign(
        &self,
        partitions: &[Reassignment],
    ) -> Result<Vec<MoveResult>, AdminError> {
        self.send_reassignments(partitions, false).await
    }

    /// Says what [`reassign`](Self::reassign) would say, and moves nothing.
    ///
    /// # Errors
    /// As of [`reassign`](Self::reassign).
    pub async fn validate_reassign(
        &self,
        partitions: &[Reassignment],
    ) -> Result<Vec<MoveResult>, AdminError> {
        self.send_reassignments(partitions, true).await
    }

    async fn send_reassignments(
        &self,
        partitions: &[Reassignment],
        validate_only: bool,
    ) -> Result<Vec<MoveResult>, AdminError> {
        const ACTION: &str = "reassigning partitions";
        let request = ReassignRequest {
            validate_only,
            partitions: partitions.to_vec(),
        };
        let response = self.call(ACTION, &request, Repeat::Idempotent).await?;
        let asked = partitions.iter();
        let asked = asked.map(|it| TopicPartition::new(&*it.topic, it.partition));
        results(ACTION, asked, response.partitions)
    }

    /// Has a broker hand over what it leads, and get nothing new until [`undrain_broker`](Self::undrain_broker). Returns the
    /// controller's warning, if it has one. [`describe_replicas`](Self::describe_replicas) shows what is left on the broker.
    ///
    /// # Errors
    /// A broker that the cluster does not know or cannot do without, a cluster without a controller, or no answer within
    /// `default.api.timeout.ms`.
    pub async fn drain_broker(&self, id: BrokerId, drain: Drain) -> MoveResult {
        self.send_drain(id, Some(drain), false).await
    }

    /// Says what [`drain_broker`](Self::drain_broker) would say, and moves nothing.
    ///
    /// # Errors
    /// As of [`drain_broker`](Self::drain_broker).
    pub async fn validate_drain_broker(&self, id: BrokerId, drain: Drain) -> MoveResult {
        self.send_drain(id, Some(drain), true).await
    }

    /// Lets a drained broker lead and get partitions again. Replicas that have moved away do not come back by that.
    ///
    /// # Errors
    /// A broker that the cluster does not know, a cluster without a controller, or no answer within
    /// `default.api.timeout.ms`.
    pub async fn undrain_broker(&self, id: BrokerId) -> Result<(), AdminError> {
        self.send_drain(id, None, false).await.map(drop)
    }

    async fn send_drain(
        &self,
        id: BrokerId,
        drain: Option<Drain>,
        validate_only: bool,
    ) -> MoveResult {
        let request = DrainBrokerRequest {
            id,
            draining: drain.is_some(),
            replicas: drain == Some(Drain::Replicas),
            validate_only,
        };
        let response = self.call("draining a broker", &request, Repeat::Idempotent);
        let response = response.await?;
        cluster::accept(id, response.error, response.message.clone()).map(|()| response.message)
    }
}

fn results(
    action: &'static str,
    asked: impl Iterator<Item = TopicPartition>,
    outcomes: Vec<MoveOutcome>,
) -> Result<Vec<MoveResult>, AdminError> {
    let mut outcomes = outcomes.into_iter();
    let results = asked.map(|partition| {
        let outcome = outcomes
            .next()
            .ok_or_else(|| AdminError::IncompleteAnswer {
                action,
                what: format!("partition {partition}"),
            })?;
        Ok(match outcome.error {
            ErrorCode::None => Ok(outcome.message),
            code => Err(AdminError::Partition {
                partition,
                code,
                message: words(code, outcome.message),
            }),
        })
    });
    results.collect()
}
