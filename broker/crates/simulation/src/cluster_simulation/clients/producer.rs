//! Producers without transactions, one batch at a time.

use std::collections::BTreeMap;

use corelog_protocol::native::{
    InitProducerIdRequest, InitProducerIdResponse, ProducePartition, ProduceRequest,
    ProduceResponse,
};
use corelog_protocol::record::{BatchBuilder, Header, ProducerStamp, split_batches};
use corelog_protocol::{
    Acks, Compression, Durability, ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence,
    Timestamp,
};
use corelog_runtime::unix_millis;

use super::super::model::{
    Observation, ObservationKind, PartitionId, RequestContext, Transaction, Value, key_of,
};
use super::super::plan::Node;
use super::super::random::{draw, once_in, pause, pick};
use super::client::{Client, Response, Target, UNLIMITED_TRIES};

/// How often a batch with a sequence number is sent before its producer gives up.
pub(super) const TRIES: u32 = 8;

/// A producer's id, epoch and per-partition sequence numbers.
pub(crate) struct Sequences {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
    /// The next sequence number, and the last record sent.
    next: BTreeMap<PartitionId, (Sequence, Value)>,
}

impl Sequences {
    pub(super) fn new(id: ProducerId, epoch: ProducerEpoch) -> Self {
        let next = BTreeMap::new();
        Self { id, epoch, next }
    }

    pub(crate) fn id(&self) -> ProducerId {
        self.id
    }
}

/// New records for one partition, which may be sent more than once.
pub(crate) struct Batch {
    partition_id: PartitionId,
    values: Vec<Value>,
    pub(super) bytes: Vec<u8>,
    transactional_id: Option<&'static str>,
    /// The producer's previous record in this partition.
    follows: Option<Value>,
}

/// A non-idempotent producer, which never retries.
pub(crate) async fn run_plain(mut client: Client) {
    loop {
        let partition_id = client.any_partition("").await;
        let batch = Batch::new(&client, partition_id, None, None);
        let acks = pick(&[Acks::All, Acks::Leader]);
        send(&mut client, 1, Target::Leader(partition_id), &batch, acks).await;
        rest(&mut client).await;
    }
}

pub(crate) async fn run_idempotent(mut client: Client) {
    loop {
        let mut sequences = new_producer(&mut client).await;
        loop {
            let partition_id = client.any_partition("").await;
            if !produce(&mut client, partition_id, Some(&mut sequences), None).await {
                break;
            }
            rest(&mut client).await;
        }
    }
}

pub(crate) async fn new_producer(client: &mut Client) -> Sequences {
    let request = InitProducerIdRequest { current: None };
    let error_of = |it: &InitProducerIdResponse| it.error;
    let response = client.call(UNLIMITED_TRIES, (Target::Any, &request, &[]), error_of);
    let given = response.await.unwrap().message;
    client.expect("the request for a producer id", given.error, &[]);
    client
        .cluster
        .verify(|model| model.commands.new_producer(given.producer_id));
    Sequences::new(given.producer_id, given.producer_epoch)
}

async fn rest(client: &mut Client) {
    if once_in(8) {
        client.forget_topics();
    }
    pause(1..pick(&[10, 150])).await;
}

/// Produces a new batch with acks=all, and returns whether it was acknowledged. If not, the caller
/// must discard `sequences`.
pub(crate) async fn produce(
    client: &mut Client,
    partition_id: PartitionId,
    sequences: Option<&mut Sequences>,
    transaction: Option<(&'static str, Transaction)>,
) -> bool {
    let tries = if sequences.is_some() {
        client.tries(TRIES)
    } else {
        1
    };
    let batch = Batch::new(client, partition_id, sequences, transaction);
    let target = Target::Leader(partition_id);
    send(client, tries, target, &batch, Acks::All).await
}

impl Batch {
    pub(crate) fn new(
        client: &Client,
        partition_id: PartitionId,
        sequences: Option<&mut Sequences>,
        transaction: Option<(&'static str, Transaction)>,
    ) -> Self {
        let sizes = (0..draw(1..3)).map(|_| if once_in(10) { 6_000 } else { 20 });
        Self::of_sizes(client, partition_id, sequences, transaction, sizes)
    }

    /// Builds a batch with one record for each value size.
    pub(crate) fn of_sizes(
        client: &Client,
        partition_id: PartitionId,
        sequences: Option<&mut Sequences>,
        transaction: Option<(&'static str, Transaction)>,
        sizes: impl IntoIterator<Item = usize>,
    ) -> Self {
        let records = sizes.into_iter().map(|size| (None, Some(size))).collect();
        Self::of_records(client, partition_id, sequences, transaction, records)
    }

    /// Each record has a key, by default that of its number, and the size of its value, or none if it
    /// is a tombstone.
    pub(crate) fn of_records(
        client: &Client,
        partition_id: PartitionId,
        sequences: Option<&mut Sequences>,
        transaction: Option<(&'static str, Transaction)>,
        records: Vec<(Option<u8>, Option<usize>)>,
    ) -> Self {
        let mut batch = BatchBuilder::new(Compression::None, 128);
        let mut values = Vec::new();
        for (key, size) in records {
            let sent = &mut client.cluster.model().records;
            let value = sent.send(partition_id, transaction.map(|(_, number)| number));
            let key = key.unwrap_or(key_of(value));
            sent.set_key(value, key, size.is_none());
            let mut bytes = value.to_le_bytes().to_vec();
            bytes.resize(size.unwrap_or(bytes.len()), 1);
            // A tombstone's number is in a header.
            let header = [Header {
                key: "number",
                value: Some(&bytes),
            }];
            let (bytes, headers) = match size {
                Some(_) => (Some(&bytes[..]), &[][..]),
                None => (None, &header[..]),
            };
            let time = Timestamp::new(unix_millis());
            batch.append(time, Some(&[key]), bytes, headers).unwrap();
            values.push(value);
        }
        let mut follows = None;
        let stamp = sequences.map(|sequences| {
            let before = sequences.next.get(&partition_id).copied();
            follows = before.map(|(_, last)| last);
            let base_sequence = before.map_or(Sequence::ZERO, |(next, _)| next);
            let next = base_sequence.advance(values.len() as i32);
            sequences
                .next
                .insert(partition_id, (next, values[values.len() - 1]));
            ProducerStamp {
                id: sequences.id,
                epoch: sequences.epoch,
                base_sequence,
                transactional: transaction.is_some(),
            }
        });
        Self {
            partition_id,
            values,
            bytes: batch.finish(stamp).to_vec(),
            transactional_id: transaction.map(|(id, _)| id),
            follows,
        }
    }

    /// The batch's entry in a produce request.
    pub(super) fn partition(&self) -> ProducePartition {
        ProducePartition {
            topic_id: self.partition_id.0,
            partition: self.partition_id.1,
            leader_epoch: None,
            length: self.bytes.len() as u32,
        }
    }
}

/// Sends the batch to its leader with acks=all, until it gets a definite response. Returns whether
/// that acknowledges it.
pub(crate) async fn deliver(client: &mut Client, batch: &Batch) -> bool {
    let target = Target::Leader(batch.partition_id);
    send(client, UNLIMITED_TRIES, target, batch, Acks::All).await
}

/// Returns whether the batch was acknowledged.
pub(crate) async fn send(
    client: &mut Client,
    tries: u32,
    target: Target,
    batch: &Batch,
    acks: Acks,
) -> bool {
    let request = ProduceRequest {
        acks,
        timeout_ms: client.timeout_ms,
        transactional_id: batch.transactional_id,
        partitions: &[batch.partition()],
    };
    let context = client.cluster.model().request_context(batch.partition_id);
    let error_of = |it: &ProduceResponse| it.partitions[0].error;
    let Some(response) = client
        .call(tries, (target, &request, &batch.bytes), error_of)
        .await
    else {
        return false;
    };
    verify(client, batch, acks, &context, &response)
}

/// Produces with acks=0. The model expects the records once a leader has appended them.
pub(crate) async fn send_unacknowledged(client: &mut Client, node: Node, batch: &Batch) {
    let request = ProduceRequest {
        acks: Acks::None,
        timeout_ms: client.timeout_ms,
        transactional_id: None,
        partitions: &[batch.partition()],
    };
    expect_append(client, batch);
    client.send_one_way(node, &request, &batch.bytes).await;
}

/// Has the model observe where a leader appends the batch, as if it were sent with acks=0.
pub(crate) fn expect_append(client: &Client, batch: &Batch) {
    let view = split_batches(&batch.bytes).next().unwrap().unwrap();
    let mut model = client.cluster.model();
    let name = model.name_of(batch.partition_id).to_owned();
    let key = (name, view.header().crc.get());
    model.records.unappended.insert(key, batch.values.clone());
}

/// Checks a produce response against the model, and returns whether it acknowledges the batch.
pub(super) fn verify(
    client: &Client,
    batch: &Batch,
    acks: Acks,
    context: &RequestContext,
    response: &Response<ProduceResponse>,
) -> bool {
    let (result, cluster) = (&response.message.partitions[0], &client.cluster);
    let mut possible = Vec::new();
    if !client.is_persistent
        && (batch.follows).is_some_and(|last| !cluster.model().must_survive(last))
    {
        possible.extend([
            ErrorCode::OutOfOrderSequenceNumber,
            ErrorCode::UnknownProducerId,
        ]);
    }
    if batch.transactional_id.is_some() {
        possible.extend(super::transactions::possible_errors(client));
    }
    if !client.expect("a produce", result.error, &possible) {
        return false;
    }
    let kind = match acks {
        Acks::All => ObservationKind::AcksAll,
        _ => ObservationKind::AcksOne,
    };
    if kind == ObservationKind::AcksOne {
        cluster.verify(|model| model.check_lease(context, result.leader_epoch));
    }
    for (value, offset) in batch.values.iter().zip(result.base_offset.get()..) {
        let observation = Observation {
            kind,
            offset: Offset::new(offset),
            epoch: result.leader_epoch,
            durability: (batch.transactional_id).map_or(result.durability, |_| Durability::Sync),
            by: response.by,
        };
        cluster.verify(|model| model.record_observation(*value, observation));
    }
    true
}
