//! A producer disconnects while its append waits for the disk, and the next produce reuses that
//! request's buffers. The first append's ticket must not complete the second produce.

use std::time::Duration;

use corelog_protocol::ErrorCode;
use corelog_protocol::native::{Message, ProduceResponse};
use corelog_runtime::{Simulator, Storage, sleep};

use super::admission::{first_partition, produce_with_long_timeout};
use super::client::{Client, batch};
use super::fixture::Broker;

const MOMENT: Duration = Duration::from_millis(100);

fn produce_after_an_abandoned_one() {
    let mut simulator = Simulator::new(1);
    let disk = simulator.disk();
    simulator.run(async {
        let broker = Broker::start(Storage::simulated(disk.clone())).await;
        let payload = batch(&["value".to_owned()]);
        let partitions = first_partition(&payload);
        let request = produce_with_long_timeout(&partitions);
        disk.stall();
        let mut leaving = Client::connect().await.unwrap();
        leaving.send(&request, &payload).await.unwrap();
        sleep(MOMENT).await;
        drop(leaving);
        while broker.router().metrics().connections.get() > 0 {
            sleep(MOMENT).await;
        }

        let mut staying = Client::connect().await.unwrap();
        staying.send(&request, &payload).await.unwrap();
        sleep(MOMENT).await;
        disk.resume();
        let response = ProduceResponse::decode(&staying.receive().await.unwrap().metadata).unwrap();
        let result = &response.partitions[0];
        // A closed connection cancels no append.
        assert_eq!(
            (result.error, result.base_offset.get()),
            (ErrorCode::None, 1)
        );
        drop(staying);
        broker.stop("after the stall").await;
    });
}

#[test]
fn a_stale_ticket_completes_no_other_request() {
    produce_after_an_abandoned_one();
}

#[cfg(debug_assertions)]
#[test]
#[should_panic = "a slot has one ticket"]
fn a_ticket_that_outlives_its_request_is_caught() {
    use corelog_replica::partition::canary::{Canary, plant};
    plant(Some(Canary::StaleTicketKept));
    produce_after_an_abandoned_one();
}
