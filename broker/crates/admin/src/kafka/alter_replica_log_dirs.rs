//! AlterReplicaLogDirs (KIP-113). There is one data directory, so replicas never move.

use std::collections::BTreeMap;

use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_protocol::kafka::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use corelog_protocol::kafka::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use corelog_protocol::{ErrorCode, PartitionIndex};
use corelog_security::Operation;

pub(super) fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: AlterReplicaLogDirsRequest<'_> = context.decode()?;
    let is_denied = context.access().check_cluster(Operation::Alter).is_err();
    let image = context.router().image();
    let mut results: BTreeMap<&str, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for log_dir in &request.dirs {
        let is_ours = context.config().data_dir.to_string_lossy() == log_dir.path;
        for asked in &log_dir.topics {
            let topic = image.topic(asked.name);
            let result = |partition: &i32| {
                let index = PartitionIndex::from_sentinel(*partition);
                let found = topic
                    .zip(index)
                    .and_then(|(topic, index)| topic.partition(index));
                let error = match found {
                    _ if is_denied => ErrorCode::ClusterAuthorizationFailed,
                    _ if !is_ours => ErrorCode::LogDirNotFound,
                    None => ErrorCode::UnknownTopicOrPartition,
                    Some(it) if it.replicas.contains(&context.router().broker_id()) => {
                        ErrorCode::None
                    }
                    Some(_) => ErrorCode::ReplicaNotAvailable,
                };
                AlterReplicaLogDirPartitionResult {
                    partition_index: *partition,
                    error_code: context.record_error(error),
                }
            };
            let of_topic = results.entry(asked.name).or_default();
            of_topic.extend(asked.partitions.iter().map(result));
        }
    }
    let results = results.into_iter();
    Ok(context.reply(&AlterReplicaLogDirsResponse {
        results: results
            .map(|(topic_name, partitions)| AlterReplicaLogDirTopicResult {
                topic_name,
                partitions,
            })
            .collect(),
        ..Default::default()
    }))
}
