#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::rc::Rc;

use corelog_protocol::{ErrorCode, PartitionIndex, TopicId};
use corelog_replica::partition::{DescribeOutcome, Outcome};
use corelog_runtime::{Mesh, MeshPort, Simulator, remote, yield_now};
use corelog_types::{ApiError, TopicPartition};

use crate::routing::partition_requests::Describe;
use crate::routing::split_request::ForwardedPart;
use crate::threads::forwarder::{Forwarded, Forwarder};
use crate::threads::message::ShardMessage;

/// A forwarder with `capacity` slots to the second of two shards, over mesh queues of `queue`
/// messages.
fn forwarder(capacity: usize, queue: usize) -> (Rc<Forwarder>, MeshPort<ShardMessage>) {
    let mut ports = Mesh::new(2, queue);
    let there = ports.pop().unwrap();
    let here = Rc::new(ports.pop().unwrap());
    (Forwarder::new(here, Rc::default(), 1, capacity), there)
}

/// Sends a request for partition `number`, which identifies it to the receiver.
fn ask(forwarder: &Rc<Forwarder>, number: i32) -> Forwarded<Vec<DescribeOutcome>> {
    let commands = vec![TopicPartition {
        topic_id: TopicId::ZERO,
        partition: PartitionIndex::new(number),
    }];
    forwarder.send(|reply| ShardMessage::Describe(Describe, ForwardedPart { commands, reply }))
}

async fn receive(
    there: &MeshPort<ShardMessage>,
) -> (i32, remote::ReplySender<Vec<DescribeOutcome>>) {
    match there.recv().await {
        (0, ShardMessage::Describe(_, part)) => (part.commands[0].partition.get(), part.reply),
        other => panic!("unexpected {other:?}"),
    }
}

fn respond(reply: remote::ReplySender<Vec<DescribeOutcome>>) {
    let rejection = ApiError::new(ErrorCode::NotLeaderOrFollower, "answered");
    reply
        .send(vec![Outcome::rejected(rejection, None)])
        .unwrap();
}

fn simulate<Fut: Future<Output = ()>>(test: impl Fn() -> Fut) {
    for seed in 0..20 {
        Simulator::new(seed).run(test());
    }
}

#[test]
fn requests_arrive_in_submission_order_whichever_queue_is_full() {
    // More requests than slots, and more slots than the mesh queue holds.
    simulate(|| async {
        let (forwarder, there) = forwarder(8, 2);
        let mut asked = Vec::new();
        for number in 0..30 {
            asked.push(ask(&forwarder, number));
        }
        for expected in 0..30 {
            let (number, reply) = receive(&there).await;
            assert_eq!(number, expected);
            respond(reply);
            // A slot is freed when its response is polled.
            let outcome = asked.remove(0).await.unwrap().remove(0);
            assert_eq!(outcome.error_code(), ErrorCode::NotLeaderOrFollower);
        }
    });
}

#[test]
fn no_more_requests_are_in_flight_than_there_are_slots() {
    simulate(|| async {
        let (forwarder, there) = forwarder(3, 16);
        let asked: Vec<_> = (0..3).map(|number| ask(&forwarder, number)).collect();
        assert!(forwarder.is_full());
        let one_more = ask(&forwarder, 3);
        for _ in 0..3 {
            receive(&there).await;
        }
        yield_now().await;
        assert!(there.try_recv().is_none(), "the fourth waits for a slot");
        drop(asked);
        forwarder.wait_for_capacity().await;
        assert_eq!(receive(&there).await.0, 3);
        drop(one_more);
    });
}

/// A closing connection abandons its requests, but the other shard still executes them. Their slots
/// are freed only when it responds.
#[test]
fn an_abandoned_request_frees_its_slot_when_the_response_arrives() {
    simulate(|| async {
        let (forwarder, there) = forwarder(1, 4);
        drop(ask(&forwarder, 0));
        let (_, reply) = receive(&there).await;
        yield_now().await;
        assert!(forwarder.is_full());
        // The response frees the slot although the caller is gone.
        respond(reply);
        forwarder.wait_for_capacity().await;
        assert!(!forwarder.is_full());
    });
}

#[test]
fn a_stopped_shard_yields_no_response() {
    simulate(|| async {
        let (forwarder, there) = forwarder(4, 4);
        let asked = ask(&forwarder, 0);
        drop(there);
        assert!(asked.await.is_none());
        assert!(ask(&forwarder, 1).await.is_none());
    });
}
