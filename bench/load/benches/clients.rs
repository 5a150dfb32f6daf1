//! Compares the Rust client with rust-rdkafka on one broker, both at their defaults, and measures
//! what concurrent handlers gain. `bench/README.md` has the command.

use std::cell::Cell;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use corelog_client::{
    Admin, ClientConfig, Concurrency, Deliveries, GroupConsumer, NewTopic, Producer, ProducerRecord,
};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::RDKafkaErrorCode::QueueFull;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};
use rdkafka::{ClientContext, Message};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::Notify;

const ROUNDS: usize = 3;
const RECORDS: u32 = 2_000_000;
const LONE_RECORDS: usize = 2_000;
const PARTITIONS: i32 = 6;
const KEYS: u32 = 1_000;
const VALUE: [u8; 100] = [b'v'; 100];
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    // Cargo adds `--bench`.
    let arguments = Vec::from_iter(std::env::args().skip(1).filter(|it| it != "--bench"));
    let [native, kafka] = &arguments[..] else {
        bail!("name the broker's native address and its Kafka address");
    };
    let config = ClientConfig::new().set("bootstrap.servers", native);
    let mut rival = rdkafka::ClientConfig::new();
    rival.set("bootstrap.servers", kafka);
    let admin = Admin::new(&config).await?;
    println!("| measure | corelog-client | rust-rdkafka | ratio |");
    for _ in 0..ROUNDS {
        let topic = create(&admin, PARTITIONS).await?;
        let own = cpu_of(produce(&config, &topic, RECORDS)).await?;
        let other = cpu_of(async { produce_by_rival(&rival, &topic) }).await?;
        report("produce, ns of CPU for a record", own, other);
        // Both read the same records.
        let own = cpu_of(consume(&config, &topic)).await?;
        let other = cpu_of(async { consume_by_rival(&rival, &topic) }).await?;
        report("consume, ns of CPU for a record", own, other);
        let own = lone_record(&config, &topic).await?;
        report(
            "a lone record, median µs",
            own,
            lone_record_by_rival(&rival, &topic).await?,
        );
        delete(&admin, topic).await?;
    }
    let topic = create(&admin, 1).await?;
    produce(&config, &topic, 100_000).await?;
    let one = handled_rate(&config, &topic, 1, 1_000).await?;
    let many = handled_rate(&config, &topic, 100, 100_000).await?;
    let ratio = many / one;
    println!(
        "handlers of 10 ms: {many:.0} records/s with 100, {one:.0} with one: {ratio:.1} times"
    );
    delete(&admin, topic).await
}

fn report(measure: &str, own: f64, other: f64) {
    println!("| {measure} | {own:.0} | {other:.0} | {:.2} |", own / other);
}

fn random_name() -> String {
    format!("clients-bench-{:08x}", rand::random::<u32>())
}

async fn create(admin: &Admin, partitions: i32) -> Result<String> {
    let name = random_name();
    let topic = NewTopic {
        name: name.clone(),
        partitions: Some(partitions),
        replication_factor: None,
        configs: Vec::new(),
    };
    admin.create_topics(&[topic]).await?.remove(0)?;
    Ok(name)
}

async fn delete(admin: &Admin, topic: String) -> Result<()> {
    admin.delete_topics(&[&topic]).await?.remove(0)?;
    Ok(())
}

/// Nanoseconds for a record, in all threads and in the kernel.
async fn cpu_of(work: impl Future<Output = Result<()>>) -> Result<f64> {
    let cpu = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
    let before = cpu()?;
    work.await?;
    Ok((cpu()? - before).as_secs_f64() * 1e9 / f64::from(RECORDS))
}

fn key(number: u32) -> [u8; 4] {
    (number % KEYS).to_be_bytes()
}

async fn produce(config: &ClientConfig, topic: &str, records: u32) -> Result<()> {
    let (producer, mut deliveries) = (Producer::new(config).await?, Deliveries::new());
    for number in 0..records {
        let key = key(number);
        deliveries.push(
            producer
                .send(ProducerRecord::to(topic).key(&key).value(&VALUE))
                .await?,
        );
        while let Some(settled) = deliveries.take_settled() {
            settled.result?;
        }
    }
    while let Some(settled) = deliveries.next().await {
        settled.result?;
    }
    Ok(())
}

/// Counts the acknowledged records.
#[derive(Default)]
struct Acknowledged(AtomicU32);

impl ClientContext for Acknowledged {}

impl ProducerContext for Acknowledged {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        self.0.fetch_add(result.is_ok().into(), Ordering::Relaxed);
    }
}

/// Uses the rival's cheapest interface, which has no future for each record.
fn produce_by_rival(config: &rdkafka::ClientConfig, topic: &str) -> Result<()> {
    let producer: BaseProducer<_> = config.create_with_context(Acknowledged::default())?;
    for number in 0..RECORDS {
        let key = key(number);
        while let Err((error, _)) = producer.send(BaseRecord::to(topic).key(&key).payload(&VALUE)) {
            ensure!(error.rdkafka_error_code() == Some(QueueFull), error);
            producer.poll(Duration::from_millis(10));
        }
    }
    producer.flush(TIMEOUT)?;
    ensure!(producer.context().0.load(Ordering::Relaxed) == RECORDS);
    Ok(())
}

async fn join(config: &ClientConfig, topic: &str) -> Result<GroupConsumer> {
    let config = config.clone().set("group.id", random_name());
    let mut consumer = GroupConsumer::new(&config.set("auto.offset.reset", "earliest")).await?;
    consumer.subscribe([topic])?;
    Ok(consumer)
}

async fn consume(config: &ClientConfig, topic: &str) -> Result<()> {
    let (mut consumer, mut bytes) = (join(config, topic).await?, 0);
    while bytes < RECORDS as usize * VALUE.len() {
        let records = consumer.poll(TIMEOUT).await?;
        ensure!(!records.is_empty(), "no record came");
        bytes += records
            .iter()
            .flat_map(|it| &it.value)
            .map(|it| it.len())
            .sum::<usize>();
    }
    Ok(consumer.close().await?)
}

fn consume_by_rival(config: &rdkafka::ClientConfig, topic: &str) -> Result<()> {
    let mut config = config.clone();
    config.set("group.id", random_name());
    let consumer: BaseConsumer = config.set("auto.offset.reset", "earliest").create()?;
    consumer.subscribe(&[topic])?;
    let (mut bytes, start) = (0, Instant::now());
    while bytes < RECORDS as usize * VALUE.len() {
        // A poll also ends after an event, such as a rebalance.
        match consumer.poll(TIMEOUT) {
            Some(record) => bytes += record?.payload().map_or(0, <[u8]>::len),
            None => ensure!(start.elapsed() < 5 * TIMEOUT, "the rival lacks records"),
        }
    }
    Ok(())
}

fn median_micros(mut times: Vec<Duration>) -> f64 {
    times.sort_unstable();
    times[times.len() / 2].as_secs_f64() * 1e6
}

/// From a send to its acknowledgement, with `linger.ms=0`.
async fn lone_record(config: &ClientConfig, topic: &str) -> Result<f64> {
    let producer = Producer::new(&config.clone().set("linger.ms", 0)).await?;
    let mut times = Vec::new();
    for _ in 0..LONE_RECORDS {
        let start = Instant::now();
        producer
            .send(ProducerRecord::to(topic).key(&key(0)).value(&VALUE))
            .await?
            .await?;
        times.push(start.elapsed());
    }
    Ok(median_micros(times))
}

async fn lone_record_by_rival(config: &rdkafka::ClientConfig, topic: &str) -> Result<f64> {
    let mut config = config.clone();
    let producer: rdkafka::producer::FutureProducer = config.set("linger.ms", "0").create()?;
    let (mut times, key) = (Vec::new(), key(0));
    for _ in 0..LONE_RECORDS {
        let start = Instant::now();
        let record = rdkafka::producer::FutureRecord::to(topic)
            .key(&key)
            .payload(&VALUE);
        let delivery = producer.send_result(record).map_err(|it| it.0)?;
        delivery.await?.map_err(|it| it.0)?;
        times.push(start.elapsed());
    }
    Ok(median_micros(times))
}

/// Records a second, from the first handler's start to the end of the last.
async fn handled_rate(
    config: &ClientConfig,
    topic: &str,
    limit: usize,
    records: u32,
) -> Result<f64> {
    let mut consumer = join(config, topic).await?;
    let (start, handled, elapsed) = (Cell::new(None), Cell::new(0), Cell::default());
    let done = Notify::new();
    let handler = async |_| {
        let began = start.get().unwrap_or_else(Instant::now);
        start.set(Some(began));
        tokio::time::sleep(Duration::from_millis(10)).await;
        handled.update(|it| it + 1);
        if handled.get() == records {
            elapsed.set(began.elapsed());
            done.notify_one();
        }
        Ok(())
    };
    consumer
        .run_until(done.notified(), Concurrency::in_key_order(limit), handler)
        .await?;
    consumer.close().await?;
    Ok(f64::from(records) / Duration::as_secs_f64(&elapsed.get()))
}
