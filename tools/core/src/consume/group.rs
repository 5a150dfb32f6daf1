//! `corelog consume --group`: reads as a member of a group, and commits what was printed.

use std::collections::{BTreeMap, HashMap};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::bail;
use corelog_client::{
    ClientConfig, Consumer, ConsumerRecord, GroupConsumer, Offset, SeekTo, TopicPartition,
};

use super::arguments::{ConsumeArguments, StartPosition};
use super::ends::Ends;
use super::printer::Printer;
use super::selection::{Selection, Subscription};
use super::{POLL, admin, export, partition_of};
use crate::args::{Format, Global, UsageError};
use crate::interrupt::Interrupt;
use crate::moment::Moment;
use crate::output;

pub(super) async fn consume(
    group: &str,
    arguments: &ConsumeArguments,
    global: &Global,
    printer: &mut Printer,
    interrupt: &mut Interrupt,
) -> anyhow::Result<ExitCode> {
    let (start, stop) = arguments.span()?;
    let reset = match start {
        StartPosition::Beginning => "earliest",
        StartPosition::End => "latest",
        StartPosition::Offset(_) | StartPosition::Last(_) | StartPosition::Time(_) => {
            return Err(UsageError(format!(
                "a group resumes from its committed offsets, and {} cannot change that: `corelog \
                 group reset-offsets {group}` can. With --group, --from is `beginning` or `end`",
                arguments.start_flag()
            ))
            .into());
        }
    };
    for name in ["group.id", "auto.offset.reset"] {
        if global.client_settings.iter().any(|it| it.name == name) {
            return Err(UsageError(format!(
                "-X {name} contradicts --group and --from, which already set it: leave it out"
            ))
            .into());
        }
    }
    let config = global.config(&[
        ("group.id", group.to_owned()),
        ("auto.offset.reset", reset.to_owned()),
        ("isolation.level", arguments.isolation_level.clone()),
        ("max.poll.records", "10000".to_owned()),
        // A slow reader of stdout is no reason to leave the group and print its lines again.
        ("max.poll.interval.ms", i32::MAX.to_string()),
        ("default.api.timeout.ms", "30000".to_owned()),
    ]);
    let is_export = global.format == Format::Json;
    let is_committed = config.get("isolation.level") == Some("read_committed");
    let opened = tokio::select! {
        opened = open(arguments, stop, &config, is_export && is_committed) => opened?,
        () = interrupt.came() => return Ok(ExitCode::SUCCESS),
    };
    let (mut consumer, ends) = opened;
    let mut reading = GroupReader {
        left: arguments.max_messages.unwrap_or(u64::MAX),
        ends,
        unread: Vec::new(),
        printer,
        unwritten: BTreeMap::new(),
        unwanted: BTreeMap::new(),
        without_partitions_since: None,
        warns_of_uncommitted: is_export && !is_committed,
    };
    let read = tokio::select! {
        read = reading.read(&mut consumer) => read,
        () = interrupt.came() => Ok(()),
    };
    // Close even after a failure, to commit what was printed and spare the group a session timeout.
    let leave = async {
        if reading.printer.settle().await {
            reading.unwritten.clear();
        }
        reading.give_back(&mut consumer).await;
        consumer.close().await
    };
    let left = tokio::select! {
        left = leave => left,
        () = interrupt.came() => bail!("interrupted before the last lines were committed: the group prints them again"),
    };
    read?;
    left?;
    Ok(ExitCode::SUCCESS)
}

/// Returns a subscribed consumer and where it is to end.
async fn open(
    arguments: &ConsumeArguments,
    stop: Option<Moment>,
    config: &ClientConfig,
    is_committed_export: bool,
) -> anyhow::Result<(GroupConsumer, Option<Ends>)> {
    // The admin client reports a missing topic, whereas the group would wait for it.
    let admin = admin(config).await?;
    let selection = Selection::new(arguments);
    let partitions = selection.partitions(&[], &admin).await?;
    if is_committed_export && arguments.exit_at_end {
        export::warn_of_open_transactions(&admin, &partitions).await;
    }
    let listed = match arguments.exit_at_end {
        true => Some(ends(&partitions, config).await?),
        false => None,
    };
    let mut consumer = GroupConsumer::new(config).await?;
    match selection.subscription() {
        Subscription::Topics(topics) => consumer.subscribe(topics.iter().copied())?,
        Subscription::Pattern(pattern) => consumer.subscribe_pattern(pattern)?,
    }
    Ok((consumer, Ends::new(&partitions, listed, stop)))
}

/// The partitions' end offsets at the member's isolation level.
async fn ends(
    partitions: &[TopicPartition],
    member: &ClientConfig,
) -> anyhow::Result<HashMap<TopicPartition, Offset>> {
    let mut config = member.of_connections();
    for name in ["isolation.level", "default.api.timeout.ms"] {
        if let Some(value) = member.get(name) {
            config = config.set(name, value);
        }
    }
    Ok(Consumer::new(&config)
        .await?
        .end_offsets(partitions)
        .await?)
}

struct GroupReader<'a> {
    /// How many lines may still be printed.
    left: u64,
    ends: Option<Ends>,
    /// Partitions that were short of their end offsets when the whole assignment was last checked.
    unread: Vec<TopicPartition>,
    printer: &'a mut Printer,
    /// First offsets of records passed to the printer but not known to be written to stdout.
    unwritten: BTreeMap<TopicPartition, Offset>,
    /// First offsets of records that were polled but will not be printed. They are left for another
    /// member or the next run.
    unwanted: BTreeMap<TopicPartition, Offset>,
    without_partitions_since: Option<Instant>,
    warns_of_uncommitted: bool,
}

/// A member with no assignment after this long assumes that other members own all partitions.
const ASSIGNED_WITHIN: Duration = Duration::from_secs(15);

impl GroupReader<'_> {
    async fn read(&mut self, consumer: &mut GroupConsumer) -> anyhow::Result<()> {
        while self.left > 0 && !self.printer.has_timed_out() && !self.is_at_end(consumer) {
            for record in self.poll(consumer).await? {
                let partition = partition_of(&record);
                if self.left == 0 || self.ends.as_mut().is_some_and(|it| it.excludes(&record)) {
                    self.unwanted.entry(partition).or_insert(record.offset);
                    continue;
                }
                self.unwritten.entry(partition).or_insert(record.offset);
                self.printer.print(&record)?;
                self.left -= 1;
            }
            self.printer.flush().await?;
            self.unwritten.clear();
            while let Some(first) = self.unwanted.first_entry() {
                consumer.pause(first.key())?;
                let to = SeekTo::Offset(*first.get());
                consumer.seek(first.key(), to).await?;
                first.remove();
            }
        }
        Ok(())
    }

    async fn poll(&mut self, consumer: &mut GroupConsumer) -> anyhow::Result<Vec<ConsumerRecord>> {
        if !self.warns_of_uncommitted {
            return Ok(consumer.poll(POLL).await?);
        }
        // Only a batch tells of a transaction. One at a time, since the next poll commits it.
        let Some(batch) = consumer.poll_batches(POLL, 1).await?.pop() else {
            return Ok(Vec::new());
        };
        if batch.view().is_transactional() {
            export::warn_of_uncommitted(&batch);
            self.warns_of_uncommitted = false;
        }
        let records = batch.records();
        if records.is_err() {
            let partition = TopicPartition::new(batch.topic, batch.partition);
            self.unwanted.insert(partition, batch.position);
        }
        Ok(records?)
    }

    /// Seeks back to the first unprinted records, because closing commits the current positions.
    async fn give_back(&mut self, consumer: &mut GroupConsumer) {
        // Within a partition, the `unwritten` offset is the lower one, so it takes precedence.
        let mut all = std::mem::take(&mut self.unwanted);
        all.append(&mut self.unwritten);
        for (partition, offset) in all {
            // Fails for a revoked partition, whose new owner starts at the committed offset.
            let _ = consumer.seek(&partition, SeekTo::Offset(offset)).await;
        }
    }

    /// Checks the whole assignment, which may have grown, only once `unread` is exhausted.
    fn is_at_end(&mut self, consumer: &GroupConsumer) -> bool {
        let Some(ends) = &self.ends else {
            return false;
        };
        let is_unread = |partition: &TopicPartition| {
            // A revoked partition has no position.
            let position = consumer.position(partition);
            position.is_ok_and(|it| ends.is_unread(partition, it))
        };
        while let Some(partition) = self.unread.last() {
            if is_unread(partition) {
                return false;
            }
            self.unread.pop();
        }
        let assigned = consumer.assignment();
        if !assigned.is_empty() {
            self.without_partitions_since = None;
            self.unread = assigned.into_iter().filter(is_unread).collect();
            return self.unread.is_empty();
        }
        let since = *self
            .without_partitions_since
            .get_or_insert_with(Instant::now);
        if since.elapsed() < ASSIGNED_WITHIN {
            return false;
        }
        output::print_stderr(
            "corelog: no partition is assigned to this member: others of its group have them",
        );
        true
    }
}
