//! `corelog consume`: prints the records of topics.

pub mod arguments;
mod ends;
mod export;
mod group;
mod message_formatter;
mod printer;
mod selection;
mod template;

use std::process::ExitCode;
use std::slice;
use std::time::Duration;

use anyhow::{anyhow, bail};
use corelog_client::{
    Admin, ClientConfig, ConnectError, ConsumeError, Consumer, ConsumerRecord, Offset, SeekTo,
    Timestamp, TopicPartition,
};
use futures_util::future::LocalBoxFuture;

use crate::args::{Format, Global};
use crate::interrupt::Interrupt;
use arguments::{ConsumeArguments, StartPosition};
use ends::Ends;
pub use message_formatter::{MessageField, MessageFormatter};
pub use printer::Printer;
use selection::Selection;

/// Poll timeout, and so the interval between end offset checks.
const POLL: Duration = Duration::from_millis(500);
const BATCHES_PER_POLL: usize = 1000;

pub fn run<'a>(
    arguments: &'a ConsumeArguments,
    global: &'a Global,
) -> LocalBoxFuture<'a, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        run_with(
            arguments,
            global,
            &mut Printer::new(arguments, global.format)?,
        )
        .await
    })
}

/// Like [`run`], with the caller's way of printing.
pub fn run_with<'a>(
    arguments: &'a ConsumeArguments,
    global: &'a Global,
    printer: &'a mut Printer,
) -> LocalBoxFuture<'a, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let mut interrupt = Interrupt::listen()?;
        if let Some(group) = &arguments.group {
            return group::consume(group, arguments, global, printer, &mut interrupt).await;
        }
        let done = tokio::select! {
            done = consume(arguments, global, printer) => done,
            () = interrupt.came() => Ok(ExitCode::SUCCESS),
        };
        printer.settle().await;
        done
    })
}

async fn consume(
    arguments: &ConsumeArguments,
    global: &Global,
    printer: &mut Printer,
) -> anyhow::Result<ExitCode> {
    let (start, stop) = arguments.span()?;
    let config = global.config(&[
        ("auto.offset.reset", "none".to_owned()),
        ("isolation.level", arguments.isolation_level.clone()),
        ("default.api.timeout.ms", "30000".to_owned()),
    ]);
    // Connect the admin client first: it fails sooner than the consumer, which waits out broker
    // restarts.
    let admin = admin(&config).await?;
    let selection = Selection::new(arguments);
    let partitions = selection.partitions(&arguments.partition, &admin).await?;
    let mut consumer = Consumer::new(&config).await?;
    consumer.assign(&partitions).await?;
    for (partition, start) in starts(&consumer, &partitions, start).await? {
        consumer.seek(&partition, start).await?;
    }
    let is_export = global.format == Format::Json;
    let is_committed = config.get("isolation.level") == Some("read_committed");
    let mut warns_of_uncommitted = is_export && !is_committed;
    let listed = if arguments.exit_at_end {
        if is_export && is_committed {
            export::warn_of_open_transactions(&admin, &partitions).await;
        }
        Some(consumer.end_offsets(&partitions).await?)
    } else {
        None
    };
    let mut left = arguments.max_messages.unwrap_or(u64::MAX);
    let mut ends = Ends::new(&partitions, listed, stop);
    let mut unread = partitions;
    while left > 0 && !printer.has_timed_out() && !is_at_end(&consumer, ends.as_ref(), &mut unread)?
    {
        let batches = match consumer.poll_batches(POLL, BATCHES_PER_POLL).await {
            Ok(batches) => batches,
            Err(error) => return Err(explain(error, &consumer).await),
        };
        for batch in batches {
            if left == 0 {
                break;
            }
            if warns_of_uncommitted && batch.view().is_transactional() {
                export::warn_of_uncommitted(&batch);
                warns_of_uncommitted = false;
            }
            let records = batch.records();
            if records.is_err() || printer.is_full() {
                printer.flush().await?;
            }
            for record in records? {
                if left == 0 || ends.as_mut().is_some_and(|it| it.excludes(&record)) {
                    consumer.pause(&partition_of(&record))?;
                    break;
                }
                printer.print(&record)?;
                left -= 1;
            }
        }
        printer.flush().await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Names the cause and the remedy if the log start offset has passed the consumer.
async fn explain(error: ConsumeError, consumer: &Consumer) -> anyhow::Error {
    if let ConsumeError::OffsetOutOfRange { partition, offset } = &error
        && let Ok(starts) = consumer.beginning_offsets(slice::from_ref(partition)).await
        && let Some(start) = starts.get(partition).filter(|start| *start > offset)
    {
        return anyhow!(
            "{partition}: offset {offset} was deleted before it was read, and the log now begins at \
             {start}. To skip deleted records, pass -X auto.offset.reset=earliest"
        );
    }
    error.into()
}

/// An admin client with a shorter timeout than the consumer's.
async fn admin(config: &ClientConfig) -> Result<Admin, ConnectError> {
    let config = config
        .of_connections()
        .set("default.api.timeout.ms", 10_000);
    Admin::new(&config).await
}

/// Where each partition is to begin.
async fn starts(
    consumer: &Consumer,
    partitions: &[TopicPartition],
    place: StartPosition,
) -> anyhow::Result<Vec<(TopicPartition, SeekTo)>> {
    let start = match place {
        StartPosition::Beginning => SeekTo::Beginning,
        StartPosition::End => SeekTo::End,
        StartPosition::Offset(offset) => {
            let beginnings = consumer.beginning_offsets(partitions).await?;
            let ends = consumer.end_offsets(partitions).await?;
            for partition in partitions {
                let [beginning, end] = [&beginnings, &ends].map(|them| them[partition].get());
                if !(beginning..=end).contains(&offset) {
                    bail!(
                        "{partition}: offset {offset} is not in the log, which begins at {beginning} and ends at {end}; \
                         -p chooses partitions"
                    );
                }
            }
            SeekTo::Offset(Offset::new(offset))
        }
        StartPosition::Time(time) => SeekTo::Timestamp(Timestamp::new(time.0)),
        StartPosition::Last(count) => {
            let beginnings = consumer.beginning_offsets(partitions).await?;
            let ends = consumer.end_offsets(partitions).await?;
            let starts = ends.into_iter().map(|(partition, end)| {
                let beginning = beginnings.get(&partition).map_or(0, |it| it.get());
                let start = Offset::new((end.get() - count).max(beginning));
                (partition, SeekTo::Offset(start))
            });
            return Ok(starts.collect());
        }
    };
    Ok(partitions.iter().map(|it| (it.clone(), start)).collect())
}

/// Removes partitions that have reached their end offset from `unread`, so that they are not
/// checked after every poll.
fn is_at_end(
    consumer: &Consumer,
    ends: Option<&Ends>,
    unread: &mut Vec<TopicPartition>,
) -> anyhow::Result<bool> {
    let Some(ends) = ends else {
        return Ok(false);
    };
    while let Some(partition) = unread.last() {
        if ends.is_unread(partition, consumer.position(partition)?) {
            return Ok(false);
        }
        unread.pop();
    }
    Ok(true)
}

fn partition_of(record: &ConsumerRecord) -> TopicPartition {
    TopicPartition::new(std::sync::Arc::clone(&record.topic), record.partition)
}
