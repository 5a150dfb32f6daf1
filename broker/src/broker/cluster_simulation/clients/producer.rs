//! Producers without transactions, one batch at a time.

use std::collections::BTreeMap;

use corelog_protocol::native::{
    InitProducerIdRequest, InitProducerIdResponse, ProducePartition, ProduceRequest,
    ProduceResponse,
};
use corelog_protocol::record::{BatchBuilder, ProducerStamp};
use corelog_protocol::{
    Acks, Compression, ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp,
};

use super::super::chance::{draw, once_in, pause, pick};
use super::super::model::{Ack, Place, Transaction, Value};
use super::client::{Client, FOR_EVER, TIMEOUT_MS, Target};
use crate::runtime::unix_millis;

/// How often a batch with a sequence number is sent before its producer gives up.
const TRIES: u32 = 8;

/// A producer's id and epoch, and where it stands in each partition.
pub(super) struct Sequences {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
    /// The next number, and the last record that was acknowledged.
    next: BTreeMap<Place, (Sequence, Value)>,
}

impl Sequences {
    pub(super) fn new(id: ProducerId, epoch: ProducerEpoch) -> Self {
        let next = BTreeMap::new();
        Self { id, epoch, next }
    }
}

/// It never sends a record again.
pub(super) async fn run_plain(mut client: Client) {
    loop {
        let place = client.any_place("").await;
        produce(&mut client, place, None, None).await;
        rest(&mut client).await;
    }
}

pub(super) async fn run_idempotent(mut client: Client) {
    loop {
        let request = InitProducerIdRequest { current: None };
        let error_of = |it: &InitProducerIdResponse| it.error;
        let answer = client
            .ask(FOR_EVER, (Target::Any, &request, &[]), error_of)
            .await;
        let given = answer.unwrap().message;
        client.expect("the request for a producer id", given.error, &[]);
        let checked = client
            .cluster
            .model()
            .commands
            .new_producer(given.producer_id);
        client.cluster.check(checked);
        let mut sequences = Sequences::new(given.producer_id, given.producer_epoch);
        loop {
            let place = client.any_place("").await;
            if !produce(&mut client, place, Some(&mut sequences), None).await {
                break;
            }
            rest(&mut client).await;
        }
    }
}

async fn rest(client: &mut Client) {
    if once_in(8) {
        client.forget_topics();
    }
    pause(1..pick(&[10, 150])).await;
}

/// Sends a batch of new records. True if it is acknowledged.
pub(super) async fn produce(
    client: &mut Client,
    place: Place,
    sequences: Option<&mut Sequences>,
    transaction: Option<(&str, Transaction)>,
) -> bool {
    let mut batch = BatchBuilder::new(Compression::None, 128);
    let mut values = Vec::new();
    for _ in 0..draw(1..3) {
        let number = transaction.map(|(_, number)| number);
        let value = client.cluster.model().records.send(place, number);
        let mut bytes = value.to_le_bytes().to_vec();
        bytes.resize(if once_in(10) { 6_000 } else { 20 }, 1);
        let time = Timestamp::new(unix_millis());
        batch.append(time, None, Some(&bytes), &[]).unwrap();
        values.push(value);
    }
    let before = sequences
        .as_ref()
        .and_then(|it| it.next.get(&place).copied());
    let base_sequence = before.map_or(Sequence::ZERO, |(next, _)| next);
    let batch = batch.finish(sequences.as_ref().map(|it| ProducerStamp {
        id: it.id,
        epoch: it.epoch,
        base_sequence,
        transactional: transaction.is_some(),
    }));
    let request = ProduceRequest {
        acks: Acks::All,
        timeout_ms: TIMEOUT_MS,
        transactional_id: transaction.map(|(id, _)| id),
        partitions: &[ProducePartition {
            topic_id: place.0,
            partition: place.1,
            leader_epoch: None,
            length: batch.len() as u32,
        }],
    };
    let tries = if sequences.is_some() { TRIES } else { 1 };
    let error_of = |it: &ProduceResponse| it.partitions[0].error;
    let asked = client.ask(tries, (Target::Leader(place), &request, &batch), error_of);
    let Some(answer) = asked.await else {
        return false;
    };
    let told = &answer.message.partitions[0];
    let mut possible = Vec::new();
    if before.is_some_and(|(_, last)| !client.cluster.model().must_stand(last)) {
        possible.extend([
            ErrorCode::OutOfOrderSequenceNumber,
            ErrorCode::UnknownProducerId,
        ]);
    }
    if transaction.is_some() {
        possible.extend(super::transactions::ENDS_A_PRODUCER);
    }
    if !client.expect("a produce", told.error, &possible) {
        return false;
    }
    for (value, offset) in values.iter().zip(told.base_offset.get()..) {
        let ack = Ack {
            offset: Offset::new(offset),
            epoch: told.leader_epoch,
            durability: told.durability,
            by: answer.by,
        };
        client.cluster.model().acknowledged(*value, ack);
    }
    if let Some(sequences) = sequences {
        let next = base_sequence.advance(values.len() as i32);
        sequences
            .next
            .insert(place, (next, values[values.len() - 1]));
    }
    true
}
