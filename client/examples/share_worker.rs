//! Squares the numbers in a queue. Start several: they share even a single partition.
//!
//! ```text
//! corelog config set --group workers share.auto.offset.reset=earliest
//! cargo run -p corelog-client --example share_worker -- 127.0.0.1:9190 jobs
//! ```

use corelog_client::{ClientConfig, ConsumerRecord, NotAccepted, ShareConsumer};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, topic] = &arguments[..] else {
        anyhow::bail!("usage: share_worker HOST:PORT TOPIC");
    };
    let config = ClientConfig::new()
        .set("bootstrap.servers", servers)
        .set("group.id", "workers");
    let consumer = ShareConsumer::new(&config, [topic]).await?;
    let handler = async |job: ConsumerRecord| {
        let text = String::from_utf8_lossy(job.value.as_deref().unwrap_or_default());
        // Another attempt would not help.
        let number: i32 = text.parse().map_err(|_| NotAccepted::Reject)?;
        println!("square: {}", i64::from(number).pow(2));
        Ok(())
    };
    let stop = async { drop(tokio::signal::ctrl_c().await) };
    Ok(consumer.run_until(stop, 100, handler).await?)
}
