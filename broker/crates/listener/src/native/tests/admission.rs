//! Other connections' requests do not hold up the admission of a request that has arrived.

use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use corelog_protocol::native::{
    FrameKind, Message, ProducePartition, ProduceRequest, ProduceResponse, encode_frame,
};
use corelog_protocol::{Acks, ErrorCode, PartitionIndex};
use corelog_runtime::{Connection, Listener, Simulator, Storage, now, sleep};
use futures_util::FutureExt;

use super::client::{Client, batch};
use super::fixture::{Broker, TOPIC, address};
use crate::flow::FlowControl;
use crate::frame_buffer::{FrameBuffer, HEAD_STEP};
use crate::native::framing::NativeFraming;
use crate::receiver::{Receiver, Served};
use crate::{ListenerOptions, ReceiveBudget};

const MOMENT: Duration = Duration::from_millis(100);

#[test]
fn a_connection_with_nothing_in_flight_is_not_muted_by_a_full_mailbox() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    simulator.run(async {
        let broker = Broker::start(Storage::simulated(disk.clone())).await;
        let payload = batch(&["value".to_owned()]);
        let partitions = first_partition(&payload);
        let request = produce_with_long_timeout(&partitions);
        // The first append hangs, and four more produces fill the fixture's mailbox.
        disk.stall();
        let mut other = Client::connect().await.unwrap();
        for _ in 0..5 {
            other.send(&request, &payload).await.unwrap();
        }

        let mut client = Client::connect().await.unwrap();
        for attempt in ["the produce that finds the mailbox full", "its retry"] {
            sleep(MOMENT).await;
            client.send_produce(0, &payload).await.unwrap();
            let frame = client.receive().await.expect(attempt);
            let response = ProduceResponse::decode(&frame.metadata).unwrap();
            let result = &response.partitions[0];
            assert_eq!(result.error, ErrorCode::RequestTimedOut, "{attempt}");
            let message = result.error_message.as_deref().unwrap();
            assert!(message.contains("behind earlier appends"), "{message}");
        }
        disk.resume();
        drop((client, other));
        broker.stop("after the stall").await;
    });
}

#[test]
fn the_timeout_of_a_pipelined_produce_includes_its_wait_for_admission() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    simulator.run(async {
        let broker = Broker::start(Storage::simulated(disk.clone())).await;
        let payload = batch(&["value".to_owned()]);
        let partitions = first_partition(&payload);
        let patient = produce_with_long_timeout(&partitions);
        disk.stall();
        let mut filling = Client::connect().await.unwrap();
        for _ in 0..5 {
            filling.send(&patient, &payload).await.unwrap();
        }
        sleep(MOMENT).await;

        // Behind a produce that times out first, and behind ones that outlast it.
        let mut other = Client::connect().await.unwrap();
        for (client, partitions) in [(&mut other, &[0, 0][..]), (&mut filling, &[1][..])] {
            let start = now();
            for partition in partitions {
                client.send_produce(*partition, &payload).await.unwrap();
            }
            for _ in partitions {
                let frame = client.receive().await.unwrap();
                let response = ProduceResponse::decode(&frame.metadata).unwrap();
                assert_eq!(response.partitions[0].error, ErrorCode::RequestTimedOut);
            }
            assert_eq!(start.elapsed().as_secs(), 3, "{partitions:?}");
        }
        disk.resume();
        drop((filling, other));
        broker.stop("after the stall").await;
    });
}

#[test]
fn a_request_that_has_arrived_whole_does_not_wait_for_receive_memory() {
    Simulator::new(1).run(async {
        let payload = batch(&["x".repeat(HEAD_STEP)]);
        let partitions = first_partition(&payload);
        let request = produce_with_long_timeout(&partitions);
        let head = encode_frame(FrameKind::Request, 1, &request, payload.len()).unwrap();
        // The simulated network may split a frame, so the receiver starts with it in its buffer.
        let mut arrived = BytesMut::new();
        arrived.extend_from_slice(&head);
        arrived.extend_from_slice(&payload);
        let length = arrived.len();

        let budget = ReceiveBudget::new(1 << 20, Rc::default());
        let _others: Vec<_> = std::iter::from_fn(|| {
            let mut charge = budget.begin();
            charge.reserve(length).now_or_never()?;
            Some(charge)
        })
        .collect();

        let _listener = Listener::bind(address()).unwrap();
        let (socket, _writer) = Connection::connect(address()).await.unwrap().split();
        let options = ListenerOptions::default();
        let flow = FlowControl::new(Rc::default(), &options, Rc::default());
        let frames = FrameBuffer::new(arrived, NativeFraming::new(options.frame_limits));
        let mut receiver = Receiver::new(flow, Rc::clone(&budget), frames, socket);
        let frame = receiver.read_until(FrameBuffer::next_frame).await;
        let frame = frame.unwrap().unwrap();

        let admitted = receiver.admit(frame.size()).now_or_never().flatten();
        let (charge, _in_flight) = admitted.expect("it is admitted at once");
        assert_eq!(charge.bytes(), length);
        assert!(
            budget.is_exhausted(),
            "reads are short during the overdraft"
        );
        drop(charge);
        assert!(!budget.is_exhausted());
    });
}

#[test]
fn a_connection_with_a_backlog_yields_sooner_unless_it_is_alone() {
    Simulator::new(1).run(async {
        let request = produce_with_long_timeout(&[]);
        let frame = encode_frame(FrameKind::Request, 1, &request, 0).unwrap();
        let arrived = BytesMut::from(&frame.repeat(300)[..]);
        let _listener = Listener::bind(address()).unwrap();
        let (socket, _writer) = Connection::connect(address()).await.unwrap().split();
        let options = ListenerOptions::default();
        let flow = FlowControl::new(Rc::default(), &options, Rc::default());
        let frames = FrameBuffer::new(arrived, NativeFraming::new(options.frame_limits));
        let budget = ReceiveBudget::new(1 << 20, Rc::default());
        let mut receiver = Receiver::new(flow, Rc::clone(&budget), frames, socket);

        let mut in_flight = Vec::new();
        for (unanswered, has_others, expected) in [
            (0, true, 64),
            (64, false, 64),
            (64, true, 16),
            (16, true, 16),
            (5, true, 64),
        ] {
            let _other = has_others.then(|| budget.try_charge(100).unwrap());
            in_flight.truncate(unanswered);
            receiver.maybe_yield().await;
            let served = receiver.serve_small_frames(|frame, _, admission| {
                in_flight.push(admission.try_admit(frame.len()).unwrap());
                Ok(Served::Yes)
            });
            assert!(served.await.unwrap() == Served::Last);
            assert_eq!(in_flight.len() - unanswered, expected);
        }
    });
}

pub(super) fn first_partition(payload: &[u8]) -> [ProducePartition; 1] {
    [ProducePartition {
        topic_id: TOPIC,
        partition: PartitionIndex::new(0),
        leader_epoch: None,
        length: u32::try_from(payload.len()).unwrap(),
    }]
}

pub(super) fn produce_with_long_timeout(partitions: &[ProducePartition]) -> ProduceRequest<'_> {
    ProduceRequest {
        acks: Acks::All,
        timeout_ms: 60_000,
        transactional_id: None,
        partitions,
    }
}
