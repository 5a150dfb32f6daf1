//! Producer retries after rejected batches, timeouts and disconnects.

use std::time::Duration;

use corelog_client::{ErrorCode, ProduceError};
use futures_util::future::try_join_all;

use crate::fake::FakeBroker;
use crate::producing::{numbered, offsets, producer_with, send_all, start, to, write_all};

#[tokio::test]
async fn a_batch_rejected_for_now_goes_again_and_order_is_kept() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    // The first five requests are all refused, so nothing overtakes the retried batches.
    broker.change(|state| {
        state.script.produce_errors = [ErrorCode::NotEnoughReplicas; 5].into();
    });
    let producer = producer_with(&broker, &[("batch.size", "300"), ("linger.ms", "0")]).await;
    let values = numbered(300);
    let acknowledged = write_all(&producer, &values).await.unwrap();
    assert_eq!(offsets(&acknowledged), (0..300).collect::<Vec<i64>>());
    assert_eq!(broker.values("orders", 0), values);
    assert!(producer.metrics().retries >= 5);
}

#[tokio::test]
async fn a_broker_that_goes_away_and_comes_back_gets_every_record() {
    let (mut broker, producer) = start(2, &[("linger.ms", "0")]).await;
    write_all(&producer, &numbered(10)).await.unwrap();
    broker.stop().await;
    let values: Vec<String> = numbered(2000).split_off(10);
    let deliveries = send_all(&producer, &values).await;
    broker.listen().await;
    let acknowledged = try_join_all(deliveries).await.unwrap();
    assert_eq!(acknowledged.len(), values.len());
    assert_eq!(broker.values("orders", 0), numbered(2000));
}

#[tokio::test]
async fn without_idempotence_a_lost_response_may_write_a_record_twice_but_never_loses_it() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    broker.change(|state| state.script.lose_after_append = 1);
    let producer = producer_with(&broker, &[("enable.idempotence", "false")]).await;
    let acknowledged = write_all(&producer, &numbered(3)).await.unwrap();
    assert_eq!(offsets(&acknowledged), [3, 4, 5]);
    let twice = [numbered(3), numbered(3)].concat();
    assert_eq!(broker.values("orders", 0), twice);
}

#[tokio::test]
async fn a_batch_rejected_for_good_fails_its_records_and_the_next_goes_on() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    broker.change(|state| {
        state.script.produce_errors = [ErrorCode::MessageTooLarge].into();
    });
    let producer = producer_with(&broker, &[]).await;
    let error = write_all(&producer, &numbered(1)).await.unwrap_err();
    assert!(
        matches!(&error, ProduceError::Broker { code, .. } if *code == ErrorCode::MessageTooLarge),
        "{error}"
    );
    let next = write_all(&producer, &numbered(1)).await.unwrap();
    assert_eq!(offsets(&next), [0]);
    assert_eq!(producer.metrics().errors, 1);
}

#[tokio::test]
async fn a_batch_too_large_for_its_topic_is_split_and_later_ones_are_smaller() {
    for codec in ["none", "zstd"] {
        let broker = FakeBroker::start(&[("orders", 1)]).await;
        broker.change(|state| state.script.max_batch_bytes = Some(500));
        let settings = [
            ("compression.type", codec),
            ("max.in.flight.requests.per.connection", "1"),
        ];
        let producer = producer_with(&broker, &settings).await;
        let values: Vec<String> = (0..1000)
            .map(|number| format!("value {number} {:x}", u64::MAX / (number + 1)))
            .collect();
        let deliveries = send_all(&producer, &values).await;
        producer.flush().await.unwrap();
        let acknowledged = try_join_all(deliveries).await.unwrap();
        assert_eq!(offsets(&acknowledged), (0..1000).collect::<Vec<i64>>());
        assert_eq!(broker.values("orders", 0), values, "{codec}");
        let rejected = broker.state().seen.too_large;
        assert!(rejected > 1);

        write_all(&producer, &values).await.unwrap();
        assert_eq!(broker.state().seen.too_large, rejected, "{codec}");
        assert_eq!(producer.metrics().buffered_bytes, 0);
    }
}

#[tokio::test]
async fn requests_and_batches_keep_to_what_the_broker_accepts_in_a_frame() {
    let broker = FakeBroker::start(&[("orders", 8)]).await;
    broker.change(|state| state.script.max_payload = Some(2000));
    let settings = [
        ("linger.ms", "1000"),
        ("request.timeout.ms", "500"),
        ("delivery.timeout.ms", "1500"),
    ];
    let producer = producer_with(&broker, &settings).await;
    // One batch fits a frame, those of all partitions do not; then one batch does not.
    for records in [10, 100] {
        let value = "x".repeat(90);
        let mut deliveries = Vec::new();
        for _ in 0..records {
            for partition in 0..8 {
                let record = to(partition).value(&value);
                deliveries.push(producer.send(record).await.unwrap());
            }
        }
        producer.flush().await.unwrap();
        try_join_all(deliveries).await.unwrap();
    }
    let largest = broker.state().seen.largest_produce;
    assert!((1000..=2000).contains(&largest), "{largest} bytes");
    for partition in 0..8 {
        assert_eq!(broker.values("orders", partition).len(), 110);
    }
}

#[tokio::test]
async fn a_record_larger_than_the_brokers_frames_fails_at_once() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    broker.change(|state| state.script.max_payload = Some(2000));
    let producer = producer_with(&broker, &[]).await;
    let error = write_all(&producer, &["x".repeat(3000)]).await.unwrap_err();
    assert!(
        matches!(&error, ProduceError::Unsendable { reason, .. } if reason.contains("accepts 2000")),
        "{error}"
    );
    assert_eq!(broker.state().seen.produce_requests, 0);
    let next = write_all(&producer, &numbered(1)).await.unwrap();
    assert_eq!(offsets(&next), [0]);
    assert_eq!(producer.metrics().buffered_bytes, 0);
}

#[tokio::test]
async fn retries_end_at_their_number() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    broker.change(|state| {
        state.script.produce_errors = [ErrorCode::NotEnoughReplicas; 10].into();
    });
    let producer = producer_with(&broker, &[("retries", "2")]).await;
    let error = write_all(&producer, &numbered(1)).await.unwrap_err();
    assert!(matches!(error, ProduceError::Broker { .. }), "{error}");
    assert_eq!(broker.state().seen.produce_requests, 3);
}

#[tokio::test]
async fn delivery_ends_at_its_timeout_while_the_broker_is_away() {
    let settings = [
        ("request.timeout.ms", "100"),
        ("delivery.timeout.ms", "300"),
    ];
    let (mut broker, producer) = start(1, &settings).await;
    producer.partitions_for("orders").await.unwrap();
    broker.stop().await;
    let error = write_all(&producer, &numbered(1)).await.unwrap_err();
    assert!(
        matches!(&error, ProduceError::DeliveryTimeout { waited, .. } if *waited >= Duration::from_millis(300)),
        "{error}"
    );
    assert!(error.is_retriable());
    assert_eq!(producer.metrics().buffered_bytes, 0);
}

#[tokio::test]
async fn a_silent_broker_is_given_up_after_the_requests_time() {
    let broker = FakeBroker::start(&[("orders", 1)]).await;
    broker.change(|state| state.script.hold_produce = true);
    let producer = producer_with(&broker, &[("request.timeout.ms", "50")]).await;
    let deliveries = send_all(&producer, &numbered(1)).await;
    broker.until(|state| state.seen.produce_requests >= 2).await;
    broker.change(|state| state.script.hold_produce = false);
    try_join_all(deliveries).await.unwrap();
    assert!(producer.metrics().retries >= 1);
}

#[tokio::test]
async fn throttle_notices_keep_a_request_in_flight_while_its_batch_expires() {
    let settings = [
        ("linger.ms", "0"),
        ("retries", "0"),
        ("request.timeout.ms", "30000"),
        ("delivery.timeout.ms", "110000"),
    ];
    let (broker, producer) = start(3, &settings).await;
    // Partitions 0 and 2 share a connection.
    let overtake = async || {
        let record = to(2);
        producer.send(record).await.unwrap().await.unwrap();
    };
    overtake().await;
    let hellos = broker.state().seen.hellos.len();
    // While a blocking task runs, the paused clock moves only in `advance`.
    let (release, released) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || released.recv());
    tokio::time::pause();

    broker.change(|state| (state.script.ignore_produce, state.script.throttle) = (1, true));
    let ignored = send_all(&producer, &numbered(1)).await;
    broker.until(|state| state.script.ignore_produce == 0).await;
    for _ in 0..6 {
        tokio::time::advance(Duration::from_secs(20)).await;
        overtake().await;
    }
    let error = try_join_all(ignored).await.unwrap_err();
    assert!(
        matches!(error, ProduceError::DeliveryTimeout { attempts: 1, .. }),
        "{error}"
    );
    assert_eq!(broker.state().seen.hellos.len(), hellos);

    // Without notices the request times out, although it has no batch left.
    let refreshes = broker.state().seen.metadata_requests;
    tokio::time::advance(Duration::from_secs(31)).await;
    tokio::time::resume();
    drop(release);
    broker
        .until(|state| state.seen.metadata_requests > refreshes)
        .await;
    overtake().await;
    assert_eq!(broker.state().seen.hellos.len(), hellos + 1);
}
