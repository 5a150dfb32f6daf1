//! Leader elections, reassignments, moves between shards and broker drains. A call returns once the
//! controller has recorded the operation, which then proceeds in the background and survives broker
//! restarts.

use corelog_protocol::native::{
    AutomationStatus, DescribeBalanceRequest, DrainBrokerRequest, ElectLeadersRequest, MoveOutcome,
    MoveToShardsRequest, ReassignRequest, ReassignWithPins,
};
use corelog_protocol::{BrokerId, ErrorCode};

use super::calls::RetrySafety;
use super::{Admin, BalanceStatus, Election, PinChange, Reassignment, ShardMove, cluster};
use crate::error::{AdminError, message_or_default};
use crate::record::TopicPartition;

/// The result for one partition. `Ok` carries the controller's warning, if any.
pub type MoveResult = Result<Option<String>, AdminError>;

/// The type of a leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionKind {
    /// Transfers leadership to the first replica, if it is in the ISR. No records are lost.
    Preferred,
    /// Any live replica of a partition that has no leader. Acknowledged records that it lacks are
    /// lost.
    Unclean,
}

/// What a drain moves off a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drain {
    /// Leadership only; the broker remains a follower. Use this for maintenance.
    Leaders,
    /// Leadership and replicas. Use this before removing the broker.
    Replicas,
}

impl Admin {
    /// Elects partition leaders. Results are in request order. A partition that already has the
    /// requested leader gets `ELECTION_NOT_NEEDED`.
    ///
    /// # Errors
    /// There is no controller, or `default.api.timeout.ms` expires.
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
        let response = self.call(ACTION, &request, RetrySafety::Idempotent).await?;
        let asked = partitions.iter();
        let asked = asked.map(|it| TopicPartition::new(&*it.topic, it.partition));
        results(ACTION, asked, response.partitions)
    }

    /// Starts or cancels partition reassignments. Old replicas are removed once the new ones have
    /// joined the ISR. Results are in request order. The partitions are [pinned](PinChange).
    ///
    /// # Errors
    /// There is no controller, or `default.api.timeout.ms` expires.
    pub async fn reassign(
        &self,
        partitions: &[Reassignment],
    ) -> Result<Vec<MoveResult>, AdminError> {
        self.reassign_with_pins(partitions, PinChange::Pin).await
    }

    /// As [`reassign`](Self::reassign), with a choice of what becomes of the partitions' pins. To
    /// change only a pin, name the replicas that the partition has.
    ///
    /// # Errors
    /// See [`reassign`](Self::reassign).
    pub async fn reassign_with_pins(
        &self,
        partitions: &[Reassignment],
        pins: PinChange,
    ) -> Result<Vec<MoveResult>, AdminError> {
        self.send_reassignments(partitions, pins, false).await
    }

    /// Describes what the controller moves by itself, which rules it cannot meet, and which
    /// partitions are pinned.
    ///
    /// # Errors
    /// The broker is too old to balance, the request is rejected, or `default.api.timeout.ms` expires.
    pub async fn balance_status(&self) -> Result<BalanceStatus, AdminError> {
        let request = DescribeBalanceRequest::default();
        self.call("describing the balance", &request, RetrySafety::AlwaysSafe)
            .await
    }

    /// Describes what the controller would do next, and why. Changes nothing. `None` from a broker
    /// that is too old to tell.
    ///
    /// # Errors
    /// See [`balance_status`](Self::balance_status).
    pub async fn automation_plan(&self) -> Result<Option<AutomationStatus>, AdminError> {
        let mut request = DescribeBalanceRequest::default();
        request.plan = true;
        let status = self.call(
            "asking for the controller's plan",
            &request,
            RetrySafety::AlwaysSafe,
        );
        Ok(status.await?.automation)
    }

    /// Describes the controller's last actions. `None` from a broker that is too old to tell.
    ///
    /// # Errors
    /// See [`balance_status`](Self::balance_status).
    pub async fn automation_actions(&self) -> Result<Option<AutomationStatus>, AdminError> {
        let mut request = DescribeBalanceRequest::default();
        request.actions = true;
        let status = self.call(
            "asking for the controller's actions",
            &request,
            RetrySafety::AlwaysSafe,
        );
        Ok(status.await?.automation)
    }

    /// A dry run of [`reassign`](Self::reassign).
    ///
    /// # Errors
    /// See [`reassign`](Self::reassign).
    pub async fn validate_reassign(
        &self,
        partitions: &[Reassignment],
    ) -> Result<Vec<MoveResult>, AdminError> {
        self.send_reassignments(partitions, PinChange::Pin, true)
            .await
    }

    async fn send_reassignments(
        &self,
        partitions: &[Reassignment],
        pins: PinChange,
        validate_only: bool,
    ) -> Result<Vec<MoveResult>, AdminError> {
        const ACTION: &str = "reassigning partitions";
        let request = ReassignRequest {
            validate_only,
            partitions: partitions.to_vec(),
        };
        let request = ReassignWithPins::new(request, pins);
        let response = self.call(ACTION, &request, RetrySafety::Idempotent).await?;
        let asked = partitions.iter();
        let asked = asked.map(|it| TopicPartition::new(&*it.topic, it.partition));
        results(ACTION, asked, response.partitions)
    }

    /// Moves partitions to other shards of their brokers, without copying records. Results are in
    /// request order. Each broker then moves its replica as soon as it can, which
    /// [`describe_replica_logs`](Self::describe_replica_logs) shows in
    /// [`Replicas::shards`](super::Replicas::shards).
    ///
    /// # Errors
    /// The cluster is below feature level 8 (`INVALID_REQUEST`, or `UNSUPPORTED_VERSION` from an
    /// older broker), there is no controller, or `default.api.timeout.ms` expires.
    pub async fn move_to_shards(
        &self,
        partitions: &[ShardMove],
    ) -> Result<Vec<MoveResult>, AdminError> {
        self.send_shard_moves(partitions, false).await
    }

    /// A dry run of [`move_to_shards`](Self::move_to_shards).
    ///
    /// # Errors
    /// See [`move_to_shards`](Self::move_to_shards).
    pub async fn validate_move_to_shards(
        &self,
        partitions: &[ShardMove],
    ) -> Result<Vec<MoveResult>, AdminError> {
        self.send_shard_moves(partitions, true).await
    }

    async fn send_shard_moves(
        &self,
        partitions: &[ShardMove],
        validate_only: bool,
    ) -> Result<Vec<MoveResult>, AdminError> {
        const ACTION: &str = "moving partitions between shards";
        let mut request = MoveToShardsRequest::default();
        (request.validate_only, request.partitions) = (validate_only, partitions.to_vec());
        let response = self.call(ACTION, &request, RetrySafety::Idempotent).await?;
        let asked = partitions.iter();
        let asked = asked.map(|it| TopicPartition::new(&*it.topic, it.partition));
        results(ACTION, asked, response.partitions)
    }

    /// Moves leadership off a broker, and assigns it nothing new until
    /// [`undrain_broker`](Self::undrain_broker). Returns the controller's warning, if any.
    /// [`describe_replicas`](Self::describe_replicas) shows what remains on the broker.
    ///
    /// # Errors
    /// The broker is unknown or indispensable, there is no controller, or `default.api.timeout.ms`
    /// expires.
    pub async fn drain_broker(&self, id: BrokerId, drain: Drain) -> MoveResult {
        self.send_drain(id, Some(drain), false).await
    }

    /// A dry run of [`drain_broker`](Self::drain_broker).
    ///
    /// # Errors
    /// See [`drain_broker`](Self::drain_broker).
    pub async fn validate_drain_broker(&self, id: BrokerId, drain: Drain) -> MoveResult {
        self.send_drain(id, Some(drain), true).await
    }

    /// Makes a drained broker eligible for leadership and new partitions again. From feature level 7,
    /// cancels the drain's moves that are under way. Does not move replicas back.
    ///
    /// # Errors
    /// The broker is unknown, there is no controller, or `default.api.timeout.ms` expires.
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
        let response = self.call("draining a broker", &request, RetrySafety::Idempotent);
        let response = response.await?;
        cluster::check_error(id, response.error, response.message.clone())
            .map(|()| response.message)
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
                message: message_or_default(code, outcome.message),
            }),
        })
    });
    results.collect()
}
