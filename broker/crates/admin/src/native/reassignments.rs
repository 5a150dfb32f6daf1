//! ElectLeaders, Reassign, MoveToShards and DrainBroker, forwarded to the controller. Each fails as
//! a whole if the controller returns no result.

use corelog_listener::Access;
use corelog_metadata::SLOTS_LEVEL;
use corelog_metadata::command::{
    Drain, Drained, Election, NamedPartition, PinChange, Reassignment, ShardMove, TopicError,
};
use corelog_protocol::ErrorCode;
use corelog_protocol::native::messages::{
    self, DrainBrokerRequest, DrainBrokerResponse, ElectLeadersRequest, ElectLeadersResponse,
    MoveOutcome, MoveToShardsRequest, MoveToShardsResponse, ReassignResponse, ReassignWithPins,
};
use corelog_types::ApiError;

use crate::errors::command_error;
use crate::operations::cluster::ClusterAdmin;

/// The most partitions listed in a warning.
const NAMED: usize = 8;

pub(super) async fn elect_leaders(
    access: &Access,
    request: ElectLeadersRequest,
) -> Result<ElectLeadersResponse, ApiError> {
    let elections = request.partitions.into_iter().map(|it| Election {
        partition: NamedPartition {
            topic: it.topic,
            partition: it.partition,
        },
        leader: it.leader,
    });
    let admin = ClusterAdmin::new(access)?;
    let elections = Some(elections.collect());
    let results = admin.elect_leaders(elections, request.unclean, request.validate_only);
    let results = results.await.map_err(command_error)?.into_iter();
    let partitions = results.map(|(_, result)| outcome(result.map(|it| it.warning)));
    Ok(ElectLeadersResponse {
        partitions: partitions.collect(),
    })
}

pub(super) async fn reassign(
    access: &Access,
    request: ReassignWithPins,
) -> Result<ReassignResponse, ApiError> {
    let partitions = request.partitions.into_iter().map(|it| Reassignment {
        partition: NamedPartition {
            topic: it.topic,
            partition: it.partition,
        },
        replicas: it.replicas,
    });
    let pins = match request.pins {
        messages::PinChange::Unpin => PinChange::Unpin,
        messages::PinChange::Keep => PinChange::Keep,
        _ => PinChange::Pin,
    };
    let admin = ClusterAdmin::new(access)?;
    let results = admin.reassign(partitions.collect(), true, pins, request.validate_only);
    let results = results.await.map_err(command_error)?.into_iter();
    let partitions = results.map(|result| outcome(result.map(|it| joined(it.warnings))));
    Ok(ReassignResponse {
        partitions: partitions.collect(),
    })
}

pub(super) async fn move_to_shards(
    access: &Access,
    request: MoveToShardsRequest,
) -> Result<MoveToShardsResponse, ApiError> {
    let admin = ClusterAdmin::new(access)?;
    // An older controller could not decode the command.
    let level = access.router().image().feature_level;
    if level < SLOTS_LEVEL {
        let message = format!(
            "a move between shards needs feature level {SLOTS_LEVEL}, and the cluster is at \
             {level}: when all nodes run this version, `corelog cluster upgrade --finalize` raises it"
        );
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let partitions = request.partitions.into_iter().map(|it| ShardMove {
        partition: NamedPartition {
            topic: it.topic,
            partition: it.partition,
        },
        shard: it.shard,
    });
    let results = admin.move_to_shards(partitions.collect(), request.validate_only);
    let results = results.await.map_err(command_error)?.into_iter();
    let mut response = MoveToShardsResponse::default();
    response.partitions = results.map(|it| outcome(it.map(|()| None))).collect();
    Ok(response)
}

pub(super) async fn drain(
    access: &Access,
    request: DrainBrokerRequest,
) -> Result<DrainBrokerResponse, ApiError> {
    let drain = match (request.draining, request.replicas) {
        (false, _) => Drain::Undo,
        (true, false) => Drain::Leaders,
        (true, true) => Drain::Replicas,
    };
    let admin = ClusterAdmin::new(access)?;
    let result = admin.drain(request.id, drain, request.validate_only).await;
    let result = result.map_err(command_error)?;
    // If the replicas move away, stopping the broker affects no partition.
    let warns = request.draining && !request.replicas;
    let warning = |drained| warns.then(|| shutdown_impact(&drained)).flatten();
    let MoveOutcome { error, message } = outcome(result.map(warning));
    Ok(DrainBrokerResponse { error, message })
}

/// Lists the partitions that lose availability while the drained broker is stopped.
fn shutdown_impact(drained: &Drained) -> Option<String> {
    let costs = [
        (
            &drained.stranded,
            "no other replica can take these partitions over, and they have no leader while the broker is stopped",
        ),
        (
            &drained.below_minimum,
            "these partitions refuse produces at acks=all while the broker is stopped",
        ),
    ];
    let costs = costs
        .into_iter()
        .filter(|(partitions, _)| !partitions.is_empty());
    let costs = costs.map(|(partitions, what)| {
        let named: Vec<String> = partitions
            .iter()
            .take(NAMED)
            .map(ToString::to_string)
            .collect();
        match partitions.len() - named.len() {
            0 => format!("{what}: {}", named.join(", ")),
            more => format!("{what}: {} and {more} more", named.join(", ")),
        }
    });
    joined(costs.collect())
}

fn joined(warnings: Vec<String>) -> Option<String> {
    (!warnings.is_empty()).then(|| warnings.join("; "))
}

fn outcome(result: Result<Option<String>, TopicError>) -> MoveOutcome {
    let (error, message) = match result {
        Ok(warning) => (ErrorCode::None, warning),
        Err(error) => (error.code, Some(error.message)),
    };
    MoveOutcome { error, message }
}
