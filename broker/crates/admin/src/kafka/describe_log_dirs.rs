//! DescribeLogDirs (KIP-113). Each node reports the partitions of its own shards.

use std::collections::HashSet;

use corelog_collections::InsertAll;
use corelog_listener::CloseReason;
use corelog_listener::kafka::{RequestContext, Response};
use corelog_metadata::{MetadataImage, TopicImage};
use corelog_protocol::PartitionIndex;
use corelog_protocol::kafka::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use corelog_protocol::kafka::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use corelog_security::Operation;
use corelog_shard::ReplicaLogs;
use corelog_types::TopicPartition;

pub(super) async fn handle(context: &RequestContext) -> Result<Response, CloseReason> {
    let request: DescribeLogDirsRequest<'_> = context.decode()?;
    if let Err(denial) = context.access().check_cluster(Operation::Describe) {
        return Ok(context.reply(&DescribeLogDirsResponse {
            error_code: context.record_error(denial.code),
            ..Default::default()
        }));
    }
    let image = context.router().image();
    let ids = match &request.topics {
        None => image.topics().map(|topic| topic.id).insert_all(),
        Some(asked) => asked
            .iter()
            .filter_map(|it| Some(image.topic(it.topic)?.id))
            .insert_all(),
    };
    let logs = context.router().replica_logs(ids).await;
    let mut topics = Vec::new();
    match &request.topics {
        None => {
            for topic in image.topics() {
                let partitions = topic.indexed_partitions().map(|(index, _)| index);
                topics.push(describe(context, &image, &logs, topic, partitions));
            }
        }
        Some(asked) => {
            let mut seen = HashSet::new();
            for asked in asked {
                let Some(topic) = image.topic(asked.topic).filter(|it| seen.insert(it.id)) else {
                    continue;
                };
                let once: HashSet<i32> = asked.partitions.iter().copied().collect();
                let partitions = topic.indexed_partitions().map(|(index, _)| index);
                let partitions = partitions.filter(|index| once.contains(&index.get()));
                topics.push(describe(context, &image, &logs, topic, partitions));
            }
        }
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    let log_dir = context.config().data_dir.to_string_lossy();
    let disk = context.router().free_space();
    // Some file systems do not report their size.
    let bytes = |number: u64| i64::try_from(number).unwrap_or(-1);
    Ok(context.reply(&DescribeLogDirsResponse {
        results: vec![DescribeLogDirsResult {
            log_dir: &log_dir,
            topics,
            total_bytes: disk.map_or(-1, |disk| bytes(disk.total_bytes)),
            usable_bytes: disk.map_or(-1, |disk| bytes(disk.bytes)),
            ..Default::default()
        }],
        ..Default::default()
    }))
}

/// Describes the partitions on the queried node. Omits those of unknown size: still opening, or in
/// a failed log directory.
fn describe<'a>(
    context: &RequestContext,
    image: &MetadataImage,
    logs: &ReplicaLogs,
    topic: &'a TopicImage,
    partitions: impl Iterator<Item = PartitionIndex>,
) -> DescribeLogDirsTopic<'a> {
    let (router, nodes) = (context.router(), context.nodes(image));
    let (broker, node) = (router.broker_id(), context.node_of(router.shard_id()));
    let here = partitions.filter(|index| nodes.of_replica(topic.id, *index, broker) == node);
    let partitions = here.filter_map(|partition| {
        let replica = logs.get(&TopicPartition {
            topic_id: topic.id,
            partition,
        })?;
        Some(DescribeLogDirsPartition {
            partition_index: partition.get(),
            partition_size: i64::try_from(replica.log?.size_bytes).unwrap_or(i64::MAX),
            ..Default::default()
        })
    });
    DescribeLogDirsTopic {
        name: &topic.name,
        partitions: partitions.collect(),
    }
}
