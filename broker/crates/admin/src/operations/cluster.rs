//! Describes the metadata quorum, and makes the changes that need Alter on the cluster.

use corelog_listener::Access;
use corelog_metadata::cluster::{ClusterView, ControllerError, VoterChange};
use corelog_metadata::command::{
    Command, Drain, Drained, Elected, Election, NamedPartition, Outcome, PinChange, Reassigned,
    Reassignment, RestoredTopic, ShardMove, TopicError,
};
use corelog_protocol::{BrokerId, ErrorCode, TopicId};
use corelog_security::Operation;
use corelog_types::ApiError;

use super::audit::send_audited;
use super::{ItemResults, wrong_outcome};
use crate::errors::command_error;

pub(crate) async fn quorum(access: &Access) -> Result<ClusterView, ApiError> {
    access.check_cluster(Operation::Describe)?;
    access.router().quorum().await.map_err(command_error)
}

/// Alters the cluster for a client that has the right to. Each method fails as a whole if the
/// controller does not decide.
pub(crate) struct ClusterAdmin<'a>(&'a Access);

impl<'a> ClusterAdmin<'a> {
    pub(crate) fn new(access: &'a Access) -> Result<Self, ApiError> {
        access.check_cluster(Operation::Alter)?;
        Ok(Self(access))
    }

    pub(crate) async fn change_voters(&self, change: VoterChange) -> Result<(), ControllerError> {
        let verb = if change.votes { "add" } else { "remove" };
        let what = format!("{verb} voter {}", change.broker);
        let pending = self.0.begin_change(vec![what]);
        let result = self.0.router().change_voters(change).await;
        match &result {
            Ok(()) => pending.end_all(ErrorCode::None),
            Err(error) => pending.fail(error),
        }
        result
    }

    /// `None` stands for all partitions that need an election.
    pub(crate) async fn elect_leaders(
        &self,
        elections: Option<Vec<Election>>,
        unclean: bool,
        validate_only: bool,
    ) -> Result<Vec<(NamedPartition, Result<Elected, TopicError>)>, ControllerError> {
        let command = Command::ElectLeaders {
            elections,
            unclean,
            validate_only,
        };
        match send_audited(self.0, command).await? {
            Outcome::ElectLeaders(results) => Ok(results),
            other => wrong_outcome(&other),
        }
    }

    pub(crate) async fn reassign(
        &self,
        partitions: Vec<Reassignment>,
        may_change_factor: bool,
        pins: PinChange,
        validate_only: bool,
    ) -> Result<ItemResults<Reassigned>, ControllerError> {
        let command = Command::Reassign {
            partitions,
            may_change_factor,
            pins,
            validate_only,
        };
        match send_audited(self.0, command).await? {
            Outcome::Reassign(results) => Ok(results),
            other => wrong_outcome(&other),
        }
    }

    pub(crate) async fn move_to_shards(
        &self,
        partitions: Vec<ShardMove>,
        validate_only: bool,
    ) -> Result<Vec<Result<(), TopicError>>, ControllerError> {
        let command = Command::MoveToShards {
            partitions,
            validate_only,
        };
        match send_audited(self.0, command).await? {
            Outcome::MoveToShards(results) => Ok(results),
            other => wrong_outcome(&other),
        }
    }

    pub(crate) async fn drain(
        &self,
        broker: BrokerId,
        drain: Drain,
        validate_only: bool,
    ) -> Result<Result<Drained, TopicError>, ControllerError> {
        let command = Command::Drain {
            broker,
            drain,
            validate_only,
        };
        match send_audited(self.0, command).await? {
            Outcome::Drain(result) => Ok(result),
            other => wrong_outcome(&other),
        }
    }

    /// Returns how many partitions were abandoned.
    pub(crate) async fn remove_broker(
        &self,
        id: BrokerId,
        abandon_partitions: bool,
    ) -> Result<Result<usize, TopicError>, ControllerError> {
        let command = Command::UnregisterBroker {
            id,
            abandon_partitions,
        };
        match send_audited(self.0, command).await? {
            Outcome::UnregisterBroker(result) => Ok(result),
            other => wrong_outcome(&other),
        }
    }

    /// Raises the feature level, and returns the resulting one.
    pub(crate) async fn finalize(
        &self,
        level: u16,
        validate_only: bool,
    ) -> Result<Result<u16, TopicError>, ControllerError> {
        let command = Command::Finalize {
            level: Some(level),
            validate_only,
        };
        match send_audited(self.0, command).await? {
            Outcome::Finalize(result) => Ok(result),
            other => wrong_outcome(&other),
        }
    }

    /// `command` creates, promotes or reverses mirrors.
    pub(crate) async fn change_mirrors(
        &self,
        command: Command,
    ) -> Result<Vec<Result<TopicId, TopicError>>, ControllerError> {
        match send_audited(self.0, command).await? {
            Outcome::Mirrors(results) => Ok(results),
            other => wrong_outcome(&other),
        }
    }

    pub(crate) async fn restore_topic(
        &self,
        topic: RestoredTopic,
        validate_only: bool,
    ) -> Result<Result<TopicId, TopicError>, ControllerError> {
        let command = Command::RestoreTopic {
            topic,
            validate_only,
        };
        match send_audited(self.0, command).await? {
            Outcome::RestoreTopic(result) => Ok(result),
            other => wrong_outcome(&other),
        }
    }
}
