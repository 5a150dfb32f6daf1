//! Sends Fetch and ListOffsets requests to leaders and to other replicas, which may be stale
//! leaders. Also sends DeleteRecords.

use std::collections::BTreeMap;

use corelog_protocol::native::{
    FetchPartitionResponse, FetchRequest, FetchResponse, ListOffsetsPartition, ListOffsetsRequest,
    ListOffsetsResponse,
};
use corelog_protocol::{
    ErrorCode, FetchPartition, IsolationLevel, Offset, OffsetQuery, TransactionOutcome,
};

use super::super::cluster::Cluster;
use super::super::consumers::Delivery;
use super::super::model::{
    FetchedRecord, Observation, ObservationKind, PartitionId, TransactionStatus,
};
use super::super::plan::{id_of, node_of};
use super::super::random::{any, draw, once_in, pause, pick};
use super::admin::LASTING;
use super::client::{Client, Target};
use super::log::Log;
use super::unchecked;

pub(crate) async fn run(client: Client) {
    run_pausing(client, 60).await;
}

pub(crate) async fn run_pausing(mut client: Client, longest_pause_ms: u64) {
    let mut positions: BTreeMap<PartitionId, Offset> = BTreeMap::new();
    loop {
        let partition_id = client.any_partition("").await;
        let replica = (client.cluster.state(partition_id)).and_then(|it| any(it.replicas));
        let target = match replica.filter(|_| once_in(2)) {
            Some(replica) => Target::Node(node_of(replica)),
            None => Target::Leader(partition_id),
        };
        if once_in(3) {
            list_end(&mut client, 1, target, partition_id).await;
        } else {
            let position = positions.entry(partition_id).or_default();
            let mut log = Log::from(if once_in(8) { Offset::ZERO } else { *position });
            let isolation = pick(&[
                IsolationLevel::ReadCommitted,
                IsolationLevel::ReadUncommitted,
            ]);
            fetch(&mut client, (target, partition_id), &mut log, isolation, 0).await;
            *position = log.end;
        }
        pause(1..longest_pause_ms).await;
    }
}

/// Sends a Fetch from the start of the log and a ListOffsets to one broker, leader or not.
pub(crate) async fn probe(client: &mut Client, target: Target, partition_id: PartitionId) {
    let (mut log, isolation) = (Log::default(), IsolationLevel::ReadUncommitted);
    fetch(client, (target, partition_id), &mut log, isolation, 200).await;
    list_end(client, 1, target, partition_id).await;
}

/// Fetches once at `log.end`, and checks the response against the model. Returns the high
/// watermark.
pub(super) async fn fetch(
    client: &mut Client,
    (target, partition_id): (Target, PartitionId),
    log: &mut Log,
    isolation: IsolationLevel,
    max_wait_ms: u32,
) -> Option<Offset> {
    let request = request_for(partition_id, log.end, isolation, max_wait_ms);
    let error_of = |it: &FetchResponse| it.partitions[0].error;
    let response = client.call(1, (target, &request, &[]), error_of).await?;
    let (result, cluster) = (&response.message.partitions[0], &client.cluster);
    if !client.expect("a fetch", result.error, &[ErrorCode::OffsetOutOfRange]) {
        cluster.verify(|model| model.reported_start(partition_id, result.log_start_offset));
        *log = Log::from(result.log_start_offset);
        return None;
    }
    let known = log.records.len();
    let may_skip = |offsets| cluster.model().may_skip(partition_id, offsets);
    let (taken, broker) = (
        log.take(partition_id, &response.payload, &may_skip),
        id_of(response.by.node),
    );
    cluster.verify(|model| {
        taken.map_err(|why| {
            format!(
                "{why}, by broker {broker} of {}",
                model.name_of(partition_id)
            )
        })
    });
    let leader = cluster.state(partition_id).and_then(|it| it.leader);
    if log.records.len() > known && leader.is_some_and(|it| it != broker) {
        cluster.model().count("reads from followers");
    }
    let durability = cluster.model().partitions.weakest_durability(partition_id);
    for record in &log.records[known..] {
        let observation = Observation {
            kind: ObservationKind::Read,
            offset: record.offset,
            epoch: result.leader_epoch,
            durability,
            by: response.by,
        };
        cluster.verify(|model| model.read(record, observation));
        if isolation == IsolationLevel::ReadCommitted && record.status != TransactionStatus::Plain {
            let status = status_from_response(record, log, result);
            cluster.verify(|model| model.read(&FetchedRecord { status, ..*record }, observation));
        }
    }
    Some(result.high_watermark)
}

/// Fetches the first `max_bytes` of the log only to cause traffic, and returns whether any came.
pub(crate) async fn fetch_oldest(
    client: &mut Client,
    partition_id: PartitionId,
    max_bytes: u32,
) -> bool {
    let mut request = request_for(
        partition_id,
        Offset::ZERO,
        IsolationLevel::ReadUncommitted,
        200,
    );
    request.partitions[0].max_bytes = max_bytes;
    let error_of = |it: &FetchResponse| it.partitions[0].error;
    let response = client
        .call(1, (Target::Leader(partition_id), &request, &[]), error_of)
        .await;
    response.is_some_and(|it| {
        client.expect("a fetch", error_of(&it.message), &[]) && !it.payload.is_empty()
    })
}

/// Checks what a tailing consumer got from a topic without transactions or compaction.
pub(crate) fn check_delivery(cluster: &Cluster, delivery: &Delivery<'_>) {
    let (partition_id, by) = (delivery.data.partition_id, delivery.by);
    let mut log = Log::from(delivery.fetch_offset);
    cluster.check(log.take(partition_id, &delivery.data.batches, &|_| false));
    let durability = cluster.model().partitions.weakest_durability(partition_id);
    // Kafka's response does not have it.
    let epoch = cluster.leader_offsets().epoch(by.node, partition_id);
    for record in &log.records {
        let observation = Observation {
            kind: ObservationKind::Read,
            offset: record.offset,
            epoch,
            durability,
            by,
        };
        cluster.verify(|model| model.read(record, observation));
    }
}

pub(super) fn request_for(
    partition_id: PartitionId,
    from: Offset,
    isolation: IsolationLevel,
    max_wait_ms: u32,
) -> FetchRequest {
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 1 << 20,
        isolation,
        partitions: vec![FetchPartition {
            topic_id: partition_id.0,
            partition: partition_id.1,
            leader_epoch: None,
            last_fetched_epoch: None,
            fetch_offset: from,
            max_bytes: 1 << 20,
        }],
    }
}

pub(super) fn list_request(partition_id: PartitionId, query: OffsetQuery) -> ListOffsetsRequest {
    ListOffsetsRequest {
        isolation: IsolationLevel::ReadUncommitted,
        partitions: vec![ListOffsetsPartition {
            topic_id: partition_id.0,
            partition: partition_id.1,
            leader_epoch: None,
            query,
        }],
    }
}

/// Classifies a transactional record as a `read_committed` consumer would. It is aborted if the
/// response lists an aborted transaction of its producer that began at or before it, with no abort
/// marker in between.
fn status_from_response(
    record: &FetchedRecord,
    log: &Log,
    result: &FetchPartitionResponse,
) -> TransactionStatus {
    let aborted = result
        .aborted
        .iter()
        .filter(|it| Some(it.producer_id) == record.producer);
    let began = aborted
        .map(|it| it.first_offset)
        .filter(|it| *it <= record.offset)
        .max();
    let is_ended = |began| {
        let mut aborts = log
            .aborts
            .iter()
            .filter(|(it, _)| Some(*it) == record.producer);
        aborts.any(|(_, at)| (began..record.offset).contains(at))
    };
    let is_aborted = began.is_some_and(|began| !is_ended(began));
    TransactionStatus::Ended(match is_aborted {
        true => TransactionOutcome::Abort,
        false => TransactionOutcome::Commit,
    })
}

/// Sends ListOffsets for the latest offset, and returns whether it got a definite response.
pub(crate) async fn list_end(
    client: &mut Client,
    tries: u32,
    target: Target,
    partition_id: PartitionId,
) -> bool {
    let request = list_request(partition_id, OffsetQuery::Latest);
    let context = client.cluster.model().request_context(partition_id);
    let error_of = |it: &ListOffsetsResponse| it.partitions[0].error;
    let Some(response) = client.call(tries, (target, &request, &[]), error_of).await else {
        return false;
    };
    let result = &response.message.partitions[0];
    if client.expect("a ListOffsets request", result.error, &[]) {
        (client.cluster)
            .verify(|model| model.listed(&context, result.leader_epoch, result.offset.unwrap()));
    }
    true
}

/// Deletes from one partition only, because deletion can mask data loss.
pub(super) async fn delete_records(mut client: Client) {
    let partition_id = client.any_partition(LASTING).await;
    loop {
        pause(100..1_000).await;
        let committed = client
            .cluster
            .model()
            .partitions
            .committed_end(partition_id);
        let below = Offset::new(draw(0..committed.get() as u64 + 1) as i64);
        delete_below(&mut client, partition_id, below).await;
    }
}

/// Sends DeleteRecords once, and returns whether that was acknowledged.
pub(crate) async fn delete_below(
    client: &mut Client,
    partition_id: PartitionId,
    below: Offset,
) -> bool {
    client
        .cluster
        .model()
        .partitions
        .may_be_deleted(partition_id, below);
    let error = unchecked::request_deletion(client, partition_id, below).await;
    // A new leader's high watermark may be lower.
    let possible = [ErrorCode::OffsetOutOfRange];
    let is_acknowledged =
        error.is_some_and(|it| client.expect("a deletion of records", it, &possible));
    if is_acknowledged {
        (client.cluster).verify(|model| model.deleted(partition_id, below));
    }
    is_acknowledged
}
