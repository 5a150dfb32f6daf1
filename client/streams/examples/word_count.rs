//! Counts words, exactly once: `word_count BROKERS INPUT OUTPUT STATE_DIR`.
//!
//! A word is a run of ASCII letters, in lower case. Its count leaves as decimal text, with the word
//! as key. Create both topics first. More instances, each with its own directory, share the work.
//! `corelog streams reset word-count-INPUT-OUTPUT` lets it start over.

use std::time::Duration;

use corelog_streams::{ClientConfig, Nullable, Raw, Streams, StreamsBuilder, Text};

fn words(line: Option<Vec<u8>>) -> Vec<String> {
    String::from_utf8_lossy(&line.unwrap_or_default())
        .split(|letter: char| !letter.is_ascii_alphabetic())
        .filter(|word| !word.is_empty())
        .map(str::to_ascii_lowercase)
        .collect()
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [brokers, input, output, state_dir] = &arguments[..] else {
        anyhow::bail!("usage: word_count BROKERS INPUT OUTPUT STATE_DIR");
    };

    let builder = StreamsBuilder::new();
    builder
        .stream::<(), Option<Vec<u8>>>(input, Nullable(Raw))
        .flat_map(|(), line| words(line).into_iter().map(|word| (word, ())))
        .repartition("words")
        .group_by_key()
        .count("counts")
        .to(output, Text);

    let config = ClientConfig::new()
        .set("bootstrap.servers", brokers)
        .set("application.id", format!("word-count-{input}-{output}"))
        .set("state.dir", state_dir);
    let streams = Streams::start(builder.build()?, &config).await?;
    tokio::select! {
        ended = streams.ended() => ended?,
        signal = corelog_streams::shutdown_signal() => signal?,
    }
    Ok(streams.close_and_leave(Duration::from_secs(30)).await?)
}
