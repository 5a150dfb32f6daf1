//! Producers in ordinary async code: pipelined calls, and runtimes that end.

use std::pin::pin;
use std::time::Duration;

use corelog_client::{ProduceError, Producer, ProducerRecord};
use futures_util::future::try_join_all;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use tokio::runtime::{Builder, Runtime};

use crate::async_consumers::single_threaded;
use crate::fake::FakeBroker;
use crate::producing::start;

const RECORDS: usize = 2_000;

fn value(number: usize) -> String {
    format!("{number:200}")
}

/// The calls wait for the producer id, the metadata, the sender task and the memory in turn.
async fn pipeline(window: usize, joins: bool) {
    let settings = [("batch.size", "2000"), ("buffer.memory", "32768")];
    let (broker, producer) = &start(1, &settings).await;
    let send = move |number| async move {
        let record = ProducerRecord::to("orders").key("k").value(value(number));
        producer.send(record).await?.await
    };
    if joins {
        for first in (0..RECORDS).step_by(window) {
            try_join_all((first..first + window).map(send))
                .await
                .unwrap();
        }
    } else {
        let sent = stream::iter(0..RECORDS).map(send).buffered(window);
        sent.try_collect::<Vec<_>>().await.unwrap();
    }
    let expected: Vec<String> = (0..RECORDS).map(value).collect();
    assert!(broker.values("orders", 0) == expected, "{window} at a time");
}

#[test]
fn pipelined_sends_are_written_in_the_order_of_the_calls() {
    for mut builder in [Builder::new_current_thread(), Builder::new_multi_thread()] {
        let runtime = builder.enable_all().build().unwrap();
        for (window, joins) in [(20, true), (500, true), (500, false)] {
            runtime.block_on(pipeline(window, joins));
        }
    }
}

#[tokio::test]
async fn a_send_that_is_no_longer_polled_holds_up_no_later_one() {
    let (broker, producer) = start(1, &[]).await;
    let send = |value| producer.send(ProducerRecord::to("orders").value(value));
    producer.partitions_for("orders").await.unwrap();
    // The first record fills its batch, so the next call yields.
    let full = "x".repeat(100_000);
    let first = send(full.as_str()).await.unwrap();
    let (mut second, mut third) = (pin!(send("second")), pin!(send("third")));
    assert!(second.as_mut().now_or_never().is_none());
    assert!(third.as_mut().now_or_never().is_none());
    let record = ProducerRecord::to("orders").value("in a hurry");
    assert!(producer.try_send(&record).is_none());
    send("fourth").await.unwrap().await.unwrap();
    let fifth = producer.try_send(&ProducerRecord::to("orders").value("fifth"));
    fifth.expect("they have been passed").await.unwrap();
    for delivery in [first, second.await.unwrap(), third.await.unwrap()] {
        delivery.await.unwrap();
    }
    assert_eq!(
        broker.values("orders", 0)[1..],
        ["fourth", "fifth", "second", "third"]
    );
}

#[tokio::test]
async fn a_send_to_a_missing_topic_holds_up_no_other_topic() {
    let (_broker, producer) = start(1, &[]).await;
    let send = |topic| producer.send(ProducerRecord::to(topic).value("v"));
    tokio::select! {
        biased;
        sent = send("absent") => panic!("{:?}", sent.err()),
        sent = send("orders") => sent.unwrap().await.unwrap(),
    };
}

#[test]
fn a_producer_whose_runtime_has_ended_says_so() {
    let runtime = Runtime::new().unwrap();
    let broker = runtime.block_on(FakeBroker::start(&[("orders", 1)]));
    let config = broker.config().set("linger.ms", 3_600_000);
    let record = || ProducerRecord::to("orders").value("v");
    let short_lived = single_threaded();
    let producer = short_lived.block_on(Producer::new(&config)).unwrap();
    let lingering = short_lived.block_on(producer.send(record())).unwrap();
    drop(short_lived);
    runtime.block_on(async {
        assert!(matches!(lingering.await, Err(ProduceError::Closed)));
        let refused = producer.send(record()).await.err();
        assert!(
            matches!(refused, Some(ProduceError::RuntimeEnded)),
            "{refused:?}"
        );
        assert!(producer.flush().await.is_err());
        producer.close(Duration::ZERO).await.unwrap();
    });
}
