//! The native clients beside a [share group](super::super::share_groups): its producers, its
//! operator, and the reader of its dead letters.

use std::cell::Cell;
use std::rc::Rc;

use corelog_protocol::native::{
    ConfigChange, FetchResponse, FinalizeUpgradeRequest, FinalizeUpgradeResponse,
    ShareGroupsAction, ShareGroupsRequest, ShareGroupsResponse, SharePartitionDescription,
    ShareStartOffset,
};
use corelog_protocol::record::split_batches;
use corelog_protocol::{Acks, ErrorCode, IsolationLevel, Offset, PartitionIndex};
use corelog_runtime::{Task, spawn};

use super::super::cluster::Cluster;
use super::super::model::{PartitionId, Value};
use super::super::random::{draw, once_in, pause, pick};
use super::client::{Client, Target, UNLIMITED_TRIES};
use super::producer::{self, Batch};
use super::{moves, reader, transactions};

pub(crate) const GROUP: &str = "workers";

#[derive(Debug)]
pub(crate) struct DeadLetter {
    pub(crate) partition_id: PartitionId,
    pub(crate) offset: Offset,
    pub(crate) delivery_count: i16,
    /// `None` unless the record was copied.
    pub(crate) value: Option<Value>,
}

/// The clients run until they are dropped.
pub(crate) fn start(
    cluster: &Rc<Cluster>,
    partition_ids: Vec<PartitionId>,
    has_transactions: bool,
) -> Vec<Task<()>> {
    let client = || Client::new(cluster);
    let mut clients = Vec::new();
    for partition_id in partition_ids {
        let mut client = client();
        clients.push(spawn(async move {
            loop {
                let acks = pick(&[Acks::All, Acks::Leader]);
                produce(&mut client, partition_id, draw(1..7) as usize, acks).await;
                pause(1..300).await;
            }
        }));
    }
    if has_transactions {
        clients.push(spawn(transactions::run(client())));
    }
    if once_in(6) {
        clients.push(spawn(reader::delete_records(client())));
    }
    if cluster.plan.has_moves {
        clients.push(spawn(moves::run(client())));
    }
    clients
}

/// Sends one batch once, and returns whether it was acknowledged.
pub(crate) async fn produce(
    client: &mut Client,
    partition_id: PartitionId,
    records: usize,
    acks: Acks,
) -> bool {
    let batch = Batch::of_sizes(client, partition_id, None, None, vec![20; records]);
    producer::send(client, 1, Target::Leader(partition_id), &batch, acks).await
}

pub(crate) async fn configure(client: &mut Client, configs: &[(&str, &str)]) {
    let mut request = request_for(ShareGroupsAction::AlterConfigs);
    request.changes = Vec::from_iter(configs.iter().map(|&(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    }));
    let call = (Target::Group(GROUP), &request, &[][..]);
    let response = client.call(UNLIMITED_TRIES, call, error_of).await.unwrap();
    client.expect("a change of the group", error_of(&response.message), &[]);
}

/// Empty while the group does not exist.
pub(crate) async fn describe(client: &mut Client) -> Vec<SharePartitionDescription> {
    let request = request_for(ShareGroupsAction::Describe);
    let call = (Target::Group(GROUP), &request, &[][..]);
    let response = client.call(UNLIMITED_TRIES, call, error_of).await.unwrap();
    let possible = [ErrorCode::GroupIdNotFound];
    client.expect("a description", error_of(&response.message), &possible);
    let groups = response.message.groups.into_iter();
    groups.flat_map(|it| it.partitions).collect()
}

/// Asks once. Without a response, the reset may take effect at any later time.
pub(crate) async fn reset(client: &mut Client, offsets: &[ShareStartOffset]) -> Option<ErrorCode> {
    let mut request = request_for(ShareGroupsAction::ResetOffsets);
    request.start_offsets = offsets.to_vec();
    let error = Cell::new(None);
    let keep_error = |response: &ShareGroupsResponse| {
        error.set(Some(error_of(response)));
        error_of(response)
    };
    let call = (Target::Group(GROUP), &request, &[][..]);
    client.call(1, call, keep_error).await;
    client.expect("a reset", error.get()?, &[ErrorCode::NonEmptyGroup]);
    error.get()
}

/// Creates other groups with these offsets, until the coordinator has no memory for another.
pub(crate) async fn fill_coordinator(client: &mut Client, offsets: &[ShareStartOffset]) {
    let mut request = request_for(ShareGroupsAction::ResetOffsets);
    request.start_offsets = offsets.to_vec();
    for number in 0..1000 {
        request.groups = vec![number.to_string()];
        let call = (Target::Group(GROUP), &request, &[][..]);
        let response = client.call(UNLIMITED_TRIES, call, error_of).await.unwrap();
        if error_of(&response.message) == ErrorCode::GroupMaxSizeReached {
            return;
        }
    }
    panic!("no group is refused");
}

/// Asks once, and returns whether the cluster has that feature level.
pub(crate) async fn finalize_upgrade(client: &mut Client, level: u16) -> bool {
    let request = FinalizeUpgradeRequest {
        level,
        validate_only: false,
    };
    let error_of = |it: &FinalizeUpgradeResponse| it.error;
    let response = client.call(1, (Target::Any, &request, &[]), error_of).await;
    response.is_some_and(|it| it.message.error == ErrorCode::None)
}

pub(crate) async fn read_dead_letters(client: &mut Client, id: PartitionId) -> Vec<DeadLetter> {
    let (mut letters, mut from, mut scratch) = (Vec::new(), Offset::ZERO, Vec::new());
    let image = client.cluster.image();
    while from < client.cluster.model().partitions.committed_end(id) {
        let request = reader::request_for(id, from, IsolationLevel::ReadUncommitted, 200);
        let error_of = |it: &FetchResponse| it.partitions[0].error;
        let call = (Target::Leader(id), &request, &[][..]);
        let response = client.call(UNLIMITED_TRIES, call, error_of).await.unwrap();
        client.expect("a fetch", error_of(&response.message), &[]);
        for batch in split_batches(&response.payload).map(Result::unwrap) {
            from = batch.next_offset();
            for record in batch.records(&mut scratch, 1 << 20).unwrap() {
                let record = record.unwrap();
                let header = |name: &str| {
                    let mut headers = record.headers;
                    let found =
                        headers.find(|it| it.key.strip_prefix("__dlq.errors.") == Some(name));
                    str::from_utf8(found.unwrap().value.unwrap()).unwrap()
                };
                assert_eq!(header("group"), GROUP);
                let index = PartitionIndex::new(header("partition").parse().unwrap());
                letters.push(DeadLetter {
                    partition_id: (image.topic(header("topic")).unwrap().id, index),
                    offset: Offset::new(header("offset").parse().unwrap()),
                    delivery_count: header("delivery.count").parse().unwrap(),
                    value: (record.value)
                        .map(|it| Value::from_le_bytes(*it.first_chunk().unwrap())),
                });
            }
        }
    }
    letters
}

fn request_for(action: ShareGroupsAction) -> ShareGroupsRequest {
    let mut request = ShareGroupsRequest::default();
    (request.action, request.groups) = (action, vec![GROUP.to_owned()]);
    request
}

fn error_of(response: &ShareGroupsResponse) -> ErrorCode {
    (response.groups.first()).map_or(response.error, |it| it.error)
}
