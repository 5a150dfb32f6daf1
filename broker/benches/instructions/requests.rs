//! What a request with one record of 100 bytes costs a whole broker, from socket to socket.

use anyhow::{Result, ensure};
use corelog_protocol::record::BatchBuilder;
use corelog_protocol::{Compression, ErrorCode, Timestamp};

use crate::counted_broker;
use crate::kafka_client::KafkaClient;
use crate::native_client::NativeClient;

const TOPIC: &str = "orders";

/// Produces of the run that is subtracted, and the requests that the other run adds.
const BASELINE: u32 = 500;
const COUNTED: u32 = 5_000;

#[derive(Clone, Copy)]
pub(crate) enum Protocol {
    Native,
    Kafka,
}

#[derive(Clone, Copy)]
pub(crate) enum Api {
    Produce,
    /// Of the record just produced, so that it does not wait.
    Fetch,
}

pub(crate) const STEPS: [(&str, Protocol, Api); 4] = [
    ("request-native-produce", Protocol::Native, Api::Produce),
    ("request-native-fetch", Protocol::Native, Api::Fetch),
    ("request-kafka-produce", Protocol::Kafka, Api::Produce),
    ("request-kafka-fetch", Protocol::Kafka, Api::Fetch),
];

pub(crate) fn report(name: &str, protocol: Protocol, api: Api) -> Result<()> {
    let (without, with) = match api {
        Api::Produce => (
            run(protocol, BASELINE, false)?,
            run(protocol, BASELINE + COUNTED, false)?,
        ),
        Api::Fetch => (
            run(protocol, COUNTED, false)?,
            run(protocol, COUNTED, true)?,
        ),
    };
    let each = |index: usize| (with[index] - without[index]) / f64::from(COUNTED);
    let (instructions, allocations) = (each(0), each(1));
    println!("| {name} | {instructions:.0} instructions | {allocations:.1} allocations |");
    Ok(())
}

fn run(protocol: Protocol, produces: u32, fetches: bool) -> Result<[f64; 2]> {
    let mut builder = BatchBuilder::new(Compression::None, 1 << 10);
    let value: &[u8] = &[b'x'; 100];
    builder
        .append(Timestamp::now(), None, Some(value), &[])
        .expect("a batch takes it");
    let batch = builder.finish(None);
    counted_broker::count(|native, kafka| {
        let mut native = NativeClient::connect(native)?;
        let topic_id = native.create_topic(TOPIC)?;
        let mut kafka = KafkaClient::connect(kafka);
        for offset in 0..i64::from(produces) {
            let error = match protocol {
                Protocol::Native => native.produce(topic_id, &batch)?,
                Protocol::Kafka => kafka.produce(-1, TOPIC, &batch).error,
            };
            ensure!(error == ErrorCode::None, "produce {offset}: {error:?}");
            if fetches {
                let bytes = match protocol {
                    Protocol::Native => native.fetch(topic_id, offset)?,
                    Protocol::Kafka => kafka.fetch(TOPIC, offset).1.len(),
                };
                ensure!(bytes == batch.len(), "fetch {offset}: {bytes} bytes");
            }
        }
        Ok(())
    })
}
