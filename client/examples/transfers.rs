//! Writes to two topics so that readers see both records or neither, and reads what was committed.
//!
//! ```text
//! corelog topic create debits && corelog topic create credits
//! cargo run -p corelog-client --example transfers -- 127.0.0.1:9190
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use corelog_client::{
    ClientConfig, Consumer, Producer, ProducerRecord, Remedy, TopicPartition, TransactionError,
};

/// The maximum number of attempts per transfer.
const ATTEMPTS: usize = 5;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let Some(servers) = std::env::args().nth(1) else {
        anyhow::bail!("usage: transfers HOST:PORT");
    };
    for (account, balance) in transfer_and_add_up(&servers).await? {
        println!("{account}: {balance}");
    }
    Ok(())
}

/// Commits two transfers, aborts a third, and returns the balances that a consumer sees.
pub(crate) async fn transfer_and_add_up(servers: &str) -> anyhow::Result<BTreeMap<String, i64>> {
    let config = ClientConfig::new().set("bootstrap.servers", servers);
    // Fences any earlier run of this program, and aborts its open transaction.
    let producer = Producer::new(&config.clone().set("transactional.id", "transfers")).await?;
    transfer(&producer, "alice", "bob", 30).await?;

    producer.begin()?;
    let debit = ProducerRecord::to("debits").key("bob").value("1000");
    // This record is in the log, but `read_committed` consumers will skip it.
    producer.send(debit).await?.await?;
    producer.abort().await?;

    transfer(&producer, "bob", "carol", 10).await?;
    let topics = ["debits", "credits"];
    let mut partitions = Vec::new();
    for topic in topics {
        let known = producer.partitions_for(topic).await?;
        partitions.extend(
            known
                .iter()
                .map(|it| TopicPartition::new(topic, it.partition)),
        );
    }
    producer.close(Duration::from_secs(30)).await?;
    add_up(&config, &partitions).await
}

async fn transfer(producer: &Producer, from: &str, to: &str, amount: i64) -> anyhow::Result<()> {
    for _ in 0..ATTEMPTS {
        match attempt(producer, from, to, &amount.to_string()).await {
            Ok(()) => return Ok(()),
            Err(error) if error.remedy() == Remedy::Abort => {
                eprintln!("{error}");
                producer.abort().await?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    anyhow::bail!("the transfer from {from} to {to} failed {ATTEMPTS} times")
}

async fn attempt(
    producer: &Producer,
    from: &str,
    to: &str,
    amount: &str,
) -> Result<(), TransactionError> {
    producer.begin()?;
    for (topic, account) in [("debits", from), ("credits", to)] {
        // `commit` waits for the delivery.
        drop(
            producer
                .send(ProducerRecord::to(topic).key(account).value(amount))
                .await?,
        );
    }
    loop {
        match producer.commit().await {
            // The broker is unreachable and may have committed. Retry to learn the outcome.
            Err(error) if error.remedy() == Remedy::Retry => eprintln!("{error}"),
            decided => return decided,
        }
    }
}

/// Reads the partitions up to their current end offsets.
async fn add_up(
    config: &ClientConfig,
    partitions: &[TopicPartition],
) -> anyhow::Result<BTreeMap<String, i64>> {
    // At `read_committed`, the end is the last stable offset, which lags until the markers are
    // written.
    let ends = Consumer::new(config).await?.end_offsets(partitions).await?;
    let config = config
        .clone()
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest");
    let mut consumer = Consumer::new(&config).await?;
    consumer.assign(partitions).await?;
    let mut balances = BTreeMap::new();
    for (partition, end) in ends {
        // Markers and aborted records occupy offsets too, so check the position, not the last
        // record.
        while consumer.position(&partition)? < Some(end) {
            for record in consumer.poll(Duration::from_millis(100)).await? {
                let account = String::from_utf8(record.key.unwrap_or_default().into())?;
                let amount: i64 = str::from_utf8(&record.value.unwrap_or_default())?.parse()?;
                let sign = if &*record.topic == "debits" { -1 } else { 1 };
                *balances.entry(account).or_default() += sign * amount;
            }
        }
    }
    Ok(balances)
}
