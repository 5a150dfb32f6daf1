//! Consumes a topic as a member of a consumer group.
//!
//! ```text
//! cargo run -p corelog-client --example consume_in_a_group -- 127.0.0.1:9190 billing orders
//! ```
//!
//! A record is committed after its handler has succeeded. Ctrl-C waits for the running handlers,
//! commits, and leaves the group, so that the other members take over at once.

use std::future::{Future, ready};

use corelog_client::{
    ClientConfig, Concurrency, ConsumerRecord, GroupConsumer, Listening, Rebalance,
    RebalanceListener, TopicPartition,
};

/// Prints assignment changes.
struct Announce;

impl RebalanceListener for Announce {
    fn assigned<'a>(
        &'a mut self,
        _: Rebalance<'a>,
        partitions: &'a [TopicPartition],
    ) -> Listening<'a> {
        eprintln!("mine now: {}", list(partitions));
        Box::pin(ready(()))
    }

    fn revoked<'a>(
        &'a mut self,
        _: Rebalance<'a>,
        partitions: &'a [TopicPartition],
    ) -> Listening<'a> {
        eprintln!("given up: {}", list(partitions));
        Box::pin(ready(()))
    }

    fn lost<'a>(&'a mut self, partitions: &'a [TopicPartition]) -> Listening<'a> {
        eprintln!("lost: {}", list(partitions));
        Box::pin(ready(()))
    }
}

fn list(partitions: &[TopicPartition]) -> String {
    let names: Vec<String> = partitions.iter().map(ToString::to_string).collect();
    names.join(", ")
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, group, topic] = &arguments[..] else {
        anyhow::bail!("usage: consume_in_a_group HOST:PORT GROUP TOPIC");
    };
    let print = |record: &ConsumerRecord| {
        let value = record.value.as_deref().unwrap_or_default();
        println!(
            "{}-{} {}: {}",
            record.topic,
            record.partition,
            record.offset,
            String::from_utf8_lossy(value)
        );
    };
    let pressed = async {
        // Handle Ctrl-C, which would otherwise kill the process without a clean close.
        let _ = tokio::signal::ctrl_c().await;
    };
    consume(servers, group, topic, print, pressed).await
}

/// Prints this member's records until shutdown.
pub(crate) async fn consume(
    servers: &str,
    group: &str,
    topic: &str,
    mut show: impl FnMut(&ConsumerRecord),
    until: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let config = ClientConfig::new()
        .set("bootstrap.servers", servers)
        .set("group.id", group)
        .set("auto.offset.reset", "earliest");
    let mut consumer = GroupConsumer::new(&config).await?;
    consumer.set_rebalance_listener(Announce);
    consumer.subscribe([topic])?;
    let handler = |record| {
        show(&record);
        ready(Ok(()))
    };
    let ran = consumer
        .run_until(until, Concurrency::in_key_order(100), handler)
        .await;
    let closed = consumer.close().await;
    ran?;
    Ok(closed?)
}
