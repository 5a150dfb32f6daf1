//! Splits lines into words, exactly once. Start several with different names: they share the input's partitions.
//!
//! ```text
//! cargo run -p corelog-client --example transform -- 127.0.0.1:9190 lines words splitting-1
//! ```

use corelog_client::{ClientConfig, ProducerRecord, Transform};

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, from, to, name] = &arguments[..] else {
        anyhow::bail!("usage: transform HOST:PORT FROM_TOPIC TO_TOPIC NAME_OF_THIS_INSTANCE");
    };
    let pressed = async {
        // Handle Ctrl-C, which would otherwise kill the process without a clean close.
        let _ = tokio::signal::ctrl_c().await;
    };
    split(servers, from, to, name, pressed).await
}

/// Splits until shutdown.
pub(crate) async fn split(
    servers: &str,
    from: &str,
    to: &str,
    name: &str,
    until: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let config = ClientConfig::new()
        .set("bootstrap.servers", servers)
        .set("group.id", "splitting")
        .set("transactional.id", name);
    let mut transform = Transform::new(&config, [from]).await?;
    // A closure that owns what it uses lets the caller spawn this function.
    let to = to.to_owned();
    transform
        .run_until(until, async move |line, output| {
            let line = line.value.unwrap_or_default();
            for word in str::from_utf8(&line)?.split_whitespace() {
                output
                    .send(ProducerRecord::to(&to).key(word).value(word))
                    .await?;
            }
            Ok(())
        })
        .await?;
    Ok(transform.close().await?)
}
