//! `corelog produce`: the lines of stdin become records.

pub mod arguments;
mod message_reader;

use std::io::{IsTerminal, stdin};
use std::process::ExitCode;
use std::sync::Once;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use corelog_client::{
    Admin, ClientConfig, Delivery, Header, PartitionIndex, Producer, ProducerRecord, Timestamp,
};
use futures_util::future::LocalBoxFuture;
use tokio::sync::mpsc;

use crate::acknowledgements::Acknowledgements;
use crate::args::Global;
use crate::escapes::Escapable;
use crate::existing;
use crate::interrupt::Interrupt;
use crate::json_record::InputRecord;
use crate::json_text::without_byte_order_mark;
use crate::lines::{LineChunk, read_stdin};
use crate::moment::wrong_unit;
use crate::output;
use arguments::{HeaderArgument, ProduceArguments};
pub use message_reader::MessageReader;

/// Lines sent and not yet reported: a bound on memory apart from the producer's own.
const MAX_WAITING: usize = 200_000;
/// Timeout for outstanding records at exit. The delivery timeout expires first.
const LAST_WAIT: Duration = Duration::from_millis(DELIVERY_TIMEOUT_MS + 10_000);
/// How long the reports may take after a second signal.
const LAST_LINES: Duration = Duration::from_secs(1);
/// Long enough for a broker to restart and replay its journal.
const DELIVERY_TIMEOUT_MS: u64 = 300_000;

pub fn run<'a>(
    arguments: &'a ProduceArguments,
    global: &'a Global,
) -> LocalBoxFuture<'a, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let mut interrupt = Interrupt::listen()?;
        let config = global.config(&[
            ("acks", arguments.acks.clone()),
            ("compression.type", arguments.compression.to_string()),
            ("delivery.timeout.ms", DELIVERY_TIMEOUT_MS.to_string()),
            ("max.block.ms", DELIVERY_TIMEOUT_MS.to_string()),
            ("request.timeout.ms", "10000".to_owned()),
        ]);
        let (producer, partitions) = tokio::select! {
            opened = open(arguments, &config) => opened?,
            () = interrupt.came() => return Ok(ExitCode::from(1)),
        };
        if stdin().is_terminal() && !arguments.quiet {
            output::print_stderr("corelog: each line you type becomes a record; Ctrl-D ends");
        }
        let mut lines = read_stdin().context("cannot read stdin")?;
        let mut sent = Acknowledgements::new(arguments.quiet, global.format);
        let sending = tokio::select! {
            sending = send_all(&producer, partitions, arguments, &mut lines, &mut sent) => sending,
            () = interrupt.came() => {
                output::print_stderr(format_args!("corelog: interrupted: waiting for what was sent"));
                Ok(())
            }
        };
        let ending = async {
            if let Ok(finished) =
                tokio::time::timeout(LAST_WAIT, finish(&producer, &mut sent)).await
            {
                finished?;
            }
            sent.flush().await
        };
        // A signal that comes now ends the wait.
        tokio::select! {
            ended = ending => ended?,
            () = interrupt.came() => drop(tokio::time::timeout(LAST_LINES, sent.flush()).await),
        }
        let code = sent.end();
        sending.map(|()| code)
    })
}

/// Sends line after line until the input ends, and reports meanwhile what is acknowledged.
async fn send_all(
    producer: &Producer,
    partitions: usize,
    arguments: &ProduceArguments,
    lines: &mut mpsc::Receiver<LineChunk>,
    sent: &mut Acknowledgements,
) -> anyhow::Result<()> {
    let mut line = 0;
    loop {
        sent.report_settled().await?;
        let portion = tokio::select! {
            portion = lines.recv(), if sent.waiting() < MAX_WAITING => portion,
            () = sent.oldest_settled(), if sent.waiting() > 0 => continue,
        };
        let Some(portion) = portion else {
            return Ok(());
        };
        for text in portion.context("cannot read stdin")? {
            line += 1;
            if arguments.json && without_byte_order_mark(&text).trim_ascii().is_empty() {
                continue;
            }
            let delivery = send(producer, partitions, arguments, line, &text).await?;
            sent.wait_for(line, delivery);
        }
    }
}

/// Waits until everything sent is settled.
async fn finish(producer: &Producer, sent: &mut Acknowledgements) -> anyhow::Result<()> {
    producer.flush().await?;
    sent.report_all().await
}

/// Checks the brokers and the topic first, because the producer would wait for either as long as
/// for a broker restart. Also returns the number of partitions.
async fn open(
    arguments: &ProduceArguments,
    config: &ClientConfig,
) -> anyhow::Result<(Producer, usize)> {
    let admin_config = config
        .of_connections()
        .set("default.api.timeout.ms", 10_000);
    let admin = Admin::new(&admin_config).await?;
    let name = arguments.topic();
    let topics = existing::partitions(&admin, &[name]).await?;
    let partitions = topics.into_iter().map(|(_, it)| it.len()).sum();
    if let Some(partition) = arguments.partition
        && usize::try_from(partition).is_ok_and(|partition| partition >= partitions)
    {
        bail!("{name} has no partition {partition}; it has {partitions}");
    }
    Ok((Producer::new(config).await?, partitions))
}

/// Parses a line according to the arguments and sends it.
async fn send(
    producer: &Producer,
    partitions: usize,
    arguments: &ProduceArguments,
    line: u64,
    text: &Bytes,
) -> anyhow::Result<Delivery> {
    let mut record = ProducerRecord::to(arguments.topic());
    record.partition = arguments.partition.map(PartitionIndex::new);
    let given;
    let mut headers = Vec::new();
    if arguments.json {
        given = InputRecord::read(text).with_context(|| {
            format!("line {line} is no record as `corelog consume --format json` prints them")
        })?;
        if arguments.keep_partitions {
            let Some(partition) = given.partition else {
                bail!("line {line} has no `partition` number, which --keep-partitions needs");
            };
            if usize::try_from(partition.get()).is_ok_and(|it| it >= partitions) {
                bail!(
                    "line {line} is for partition {partition}, but {} has only {partitions}: see \
                     `corelog topic add-partitions`, or omit --keep-partitions",
                    arguments.topic()
                );
            }
            record.partition = Some(partition);
        }
        record.key = given.key.as_deref();
        record.value = given.value.as_deref();
        static WARNING: Once = Once::new();
        if !WARNING.is_completed()
            && let Some(mistake) = given.timestamp.and_then(wrong_unit)
        {
            WARNING.call_once(|| {
                output::print_stderr(format_args!(
                    "corelog: warning: line {line}: {mistake}. Retention goes by this time"
                ));
            });
        }
        record.timestamp = given.timestamp.map(Timestamp::new);
        headers.extend(given.headers.iter().map(|(key, value)| Header {
            key,
            value: value.as_deref(),
        }));
    } else if let Some(reader) = &arguments.reader {
        [record.key, record.value] = reader.read(line, text)?;
    } else {
        let value = match &arguments.key_separator {
            Some(Escapable(separator)) => match split_key(text, separator) {
                Some((key, value)) => {
                    let is_none = arguments.tombstones && key.is_empty();
                    record.key = (!is_none).then_some(key);
                    value
                }
                None => text,
            },
            None => text,
        };
        let is_tombstone = arguments.tombstones && value.is_empty();
        record.value = (!is_tombstone).then_some(value);
    }
    if let Some(key) = &arguments.key {
        record.key = Some(key.as_bytes());
    }
    headers.extend(arguments.headers.iter().map(HeaderArgument::as_header));
    producer
        .send(record.headers(&headers))
        .await
        .with_context(|| format!("line {line} was not sent"))
}

fn split_key<'a>(line: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    if separator.is_empty() {
        return None;
    }
    let at = line
        .windows(separator.len())
        .position(|window| window == separator)?;
    Some((&line[..at], &line[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_at_the_first_separator() {
        assert_eq!(
            split_key(b"a::b::c", b"::"),
            Some((&b"a"[..], &b"b::c"[..]))
        );
        assert_eq!(split_key(b"::b", b"::"), Some((&b""[..], &b"b"[..])));
        assert_eq!(split_key(b"a:b", b"::"), None);
        assert_eq!(split_key(b"ab", b""), None);
    }
}
