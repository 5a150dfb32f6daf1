//! Writes the sum of each poll's numbers, exactly once. Many records produce one output, so the
//! program uses its own loop instead of a `Transform`.
//!
//! ```text
//! cargo run -p corelog-client --example exactly_once_by_hand -- 127.0.0.1:9190 numbers sums summing-1
//! ```

use std::pin::pin;
use std::time::Duration;

use corelog_client::{
    ClientConfig, GroupConsumer, Producer, ProducerRecord, Remedy, TransactionError,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, from, to, name] = &arguments[..] else {
        anyhow::bail!(
            "usage: exactly_once_by_hand HOST:PORT FROM_TOPIC TO_TOPIC NAME_OF_THIS_INSTANCE"
        );
    };
    let pressed = async {
        // Handle Ctrl-C, which would otherwise kill the process without a clean close.
        let _ = tokio::signal::ctrl_c().await;
    };
    sum(servers, from, to, name, pressed).await
}

/// Sums until shutdown.
pub(crate) async fn sum(
    servers: &str,
    from: &str,
    to: &str,
    name: &str,
    until: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let config = ClientConfig::new().set("bootstrap.servers", servers);
    let producer = Producer::new(&config.clone().set("transactional.id", name)).await?;
    let config = config
        .set("group.id", "summing")
        .set("auto.offset.reset", "earliest")
        .set("isolation.level", "read_committed")
        .set("enable.auto.commit", false);
    let mut consumer = GroupConsumer::new(&config).await?;
    consumer.subscribe([from])?;
    let mut until = pin!(until);
    loop {
        // Rebalances happen inside `poll`, while no transaction is open.
        let records = tokio::select! {
            records = consumer.poll(Duration::from_secs(1)) => records?,
            () = &mut until => break,
        };
        if records.is_empty() {
            continue;
        }
        let mut sum = 0;
        for record in records {
            sum += str::from_utf8(&record.value.unwrap_or_default())?.parse::<i64>()?;
        }
        match write(&producer, &consumer, to, sum).await {
            Ok(()) => {}
            // A partition went to another member, or the transaction took too long.
            Err(error) if error.remedy() == Remedy::Abort => {
                eprintln!("{error}");
                producer.abort().await?;
                consumer.rewind().await?;
            }
            // A retry would be rejected too. Abort, so that consumers need not wait for the
            // transaction timeout.
            Err(error) if error.remedy() == Remedy::Discard => {
                producer.abort().await?;
                return Err(error.into());
            }
            // A restart resumes from the committed offsets.
            Err(error) => return Err(error.into()),
        }
    }
    consumer.close().await?;
    Ok(producer.close(Duration::from_secs(30)).await?)
}

/// Commits the sum and the input offsets atomically.
async fn write(
    producer: &Producer,
    consumer: &GroupConsumer,
    to: &str,
    sum: i64,
) -> Result<(), TransactionError> {
    producer.begin()?;
    drop(
        producer
            .send(ProducerRecord::to(to).value(sum.to_string()))
            .await?,
    );
    producer.commit_offsets(consumer.offsets())?;
    producer.commit().await
}
