//! Produces each input line as a record. Any text before the first tab is the key.
//!
//! ```text
//! printf 'ann\t2 apples\nbob\t1 pear\n' | cargo run -p corelog-client --example produce -- 127.0.0.1:9190 orders
//! ```
//!
//! Sends are pipelined, and idempotence writes each line once and in order per key. Every delivery
//! is checked, because some may fail while others succeed.

use std::io::BufRead;
use std::time::Duration;

use corelog_client::{ClientConfig, Delivery, Producer, ProducerMetrics, ProducerRecord};

/// The maximum number of lines in flight, which bounds the memory for deliveries.
const MOST_UNDER_WAY: usize = 10_000;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, topic] = &arguments[..] else {
        anyhow::bail!("usage: produce HOST:PORT TOPIC");
    };
    let (metrics, failed) = produce(servers, topic, std::io::stdin().lock()).await?;
    println!(
        "{} records in {} batches, {} sent again; {}",
        metrics.records, metrics.batches, metrics.retries, metrics.latency
    );
    anyhow::ensure!(failed == 0, "{failed} lines may not have been written");
    Ok(())
}

/// Sends every line, and returns the producer's metrics and the number of failures.
pub(crate) async fn produce(
    servers: &str,
    topic: &str,
    lines: impl BufRead,
) -> anyhow::Result<(ProducerMetrics, usize)> {
    let config = ClientConfig::new()
        .set("bootstrap.servers", servers)
        .set("linger.ms", 5)
        .set("compression.type", "lz4");
    let producer = Producer::new(&config).await?;
    let mut deliveries = Vec::new();
    let mut failed = 0;
    for line in lines.lines() {
        let line = line?;
        let record = ProducerRecord::to(topic);
        let record = match line.split_once('\t') {
            Some((key, value)) => record.key(key).value(value),
            None => record.value(&line),
        };
        // `send` waits only while `buffer.memory` is full.
        deliveries.push(producer.send(record).await?);
        if deliveries.len() == MOST_UNDER_WAY {
            failed += count_failed(&mut deliveries).await;
        }
    }
    failed += count_failed(&mut deliveries).await;
    producer.close(Duration::from_secs(30)).await?;
    Ok((producer.metrics(), failed))
}

async fn count_failed(deliveries: &mut Vec<Delivery>) -> usize {
    let mut failed = 0;
    for delivery in deliveries.drain(..) {
        if let Err(error) = delivery.await {
            eprintln!("{error}");
            failed += 1;
        }
    }
    failed
}
