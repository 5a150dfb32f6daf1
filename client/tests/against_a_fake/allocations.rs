//! The client allocates per batch, never per record.

use std::time::Duration;

use corelog_client::{Deliveries, Producer, ProducerRecord};

use crate::async_consumers::single_threaded;
use crate::consuming::reading;
use crate::counting_allocator::measure;
use crate::fake::FakeBroker;

const RECORDS: usize = 50_000;

/// The allocation budget for all records, including the fake broker on the same thread.
const CALLS: usize = RECORDS / 20;

async fn send(producer: &Producer) {
    let mut deliveries = Deliveries::new();
    for _ in 0..RECORDS {
        let record = ProducerRecord::to("orders").key("k").value(&[b'x'; 100]);
        deliveries.push(producer.send(record).await.unwrap());
        while let Some(settled) = deliveries.take_settled() {
            settled.result.unwrap();
        }
    }
    while let Some(settled) = deliveries.next().await {
        settled.result.unwrap();
    }
}

#[test]
fn neither_sending_nor_reading_allocates_for_each_record() {
    let runtime = single_threaded();
    let (broker, producer) = runtime.block_on(async {
        let broker = FakeBroker::start(&[("orders", 1)]).await;
        let producer = Producer::new(&broker.config()).await.unwrap();
        // The first ones find out where the topic is.
        send(&producer).await;
        (broker, producer)
    });
    let ((), sending) = measure(|| runtime.block_on(send(&producer)));
    assert!(sending.calls < CALLS, "{sending:?}");

    let mut consumer = runtime.block_on(async {
        let config = broker.config().set("auto.offset.reset", "earliest");
        let config = config.set("max.poll.records", 5_000);
        reading(&config, &[0]).await
    });
    let timeout = Duration::from_secs(20);
    let (read, polling) = measure(|| {
        runtime.block_on(async {
            let mut read = 0;
            while read < RECORDS {
                read += consumer.poll(timeout).await.unwrap().len();
            }
            read
        })
    });
    assert!(polling.calls < CALLS, "{polling:?}");
    let (looked_at, looking) = measure(|| {
        runtime.block_on(async {
            let mut looked_at = 0;
            while read + looked_at < 2 * RECORDS {
                for batch in consumer.poll_batches(timeout, 16).await.unwrap() {
                    let look = |record: &corelog_client::Record<'_>| {
                        assert_eq!(record.value.map(<[u8]>::len), Some(100));
                        looked_at += 1;
                    };
                    batch.for_each_record(look).unwrap();
                }
            }
            looked_at
        })
    });
    assert!(looking.calls < CALLS, "{looking:?}");
    assert_eq!(read + looked_at, 2 * RECORDS);
}
