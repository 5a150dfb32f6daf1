//! An idempotent producer with several batches in flight.

use corelog_protocol::Acks;
use corelog_protocol::native::ProduceRequest;

use super::super::model::PartitionId;
use super::super::random::{draw, pause, pick};
use super::client::{Client, Target};
use super::producer::{Batch, TRIES, new_producer, verify};

/// The number of batches per producer that a broker can deduplicate.
const IN_FLIGHT_MAX: u64 = 5;

pub(super) async fn run(mut client: Client) {
    loop {
        let mut sequences = new_producer(&mut client).await;
        loop {
            let partition_id = client.any_partition("").await;
            let batches = (0..draw(1..IN_FLIGHT_MAX + 1))
                .map(|_| Batch::new(&client, partition_id, Some(&mut sequences), None))
                .collect();
            if !send_all(&mut client, partition_id, batches).await {
                break;
            }
            pause(1..pick(&[10, 80])).await;
        }
    }
}

/// Resends unacknowledged batches in order. Returns true once all are acknowledged.
async fn send_all(client: &mut Client, partition_id: PartitionId, mut batches: Vec<Batch>) -> bool {
    for _ in 0..TRIES {
        let partitions: Vec<_> = batches.iter().map(|it| [it.partition()]).collect();
        let request = |partitions| ProduceRequest {
            acks: Acks::All,
            timeout_ms: client.timeout_ms,
            transactional_id: None,
            partitions,
        };
        let requests = partitions.iter().zip(&batches);
        let requests: Vec<_> = requests
            .map(|(partitions, batch)| (request(&partitions[..]), &batch.bytes[..]))
            .collect();
        for _ in 1..requests.len() {
            client.cluster.model().count("batches sent ahead");
        }
        let context = client.cluster.model().request_context(partition_id);
        let responses = client
            .call_pipelined(Target::Leader(partition_id), &requests)
            .await;
        let mut responses = responses.into_iter();
        batches.retain(|batch| {
            let response = responses.next().unwrap();
            !response.is_some_and(|it| verify(client, batch, Acks::All, &context, &it))
        });
        if batches.is_empty() {
            return true;
        }
        client.forget_topics();
        pause(10..150).await;
    }
    false
}
