//! Formats records and writes them to stdout.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use corelog_client::ConsumerRecord;

use super::arguments::ConsumeArguments;
use super::message_formatter::MessageFormatter;
use super::template::Template;
use crate::args::{Format, UsageError};
use crate::json_record::OutputRecord;
use crate::output::{BackgroundStdout, TextWriter};

/// How long an interrupted command waits for a pending write, so that the last line is complete.
const LAST_LINES: Duration = Duration::from_secs(1);
const BUFFER_BYTES: usize = 1 << 20;

pub struct Printer {
    out: BackgroundStdout,
    form: Form,
    /// A terminal gets the records escaped; a pipe or a file gets their exact bytes.
    is_terminal: bool,
    printed: u64,
    last_write: Instant,
    idle_timeout: Duration,
}

enum Form {
    Json,
    Kafka(MessageFormatter),
    Text {
        template: Template,
        /// Placeholder for a null key or value.
        null: &'static str,
    },
}

impl Printer {
    pub(super) fn new(arguments: &ConsumeArguments, format: Format) -> Result<Self, UsageError> {
        let form = match (format, &arguments.template) {
            (Format::Json, None) => Form::Json,
            (Format::Json, Some(_)) => {
                return Err(UsageError(
                    "--template formats text output, and cannot be combined with --format json: \
                     leave one out"
                        .to_owned(),
                ));
            }
            (Format::Text, template) => Form::Text {
                template: match template {
                    Some(template) => template.clone(),
                    None => Template::plain(arguments.print_key),
                },
                null: if arguments.print_null { "NULL" } else { "" },
            },
        };
        Ok(Self::with_form(form, Duration::MAX))
    }

    /// Prints as `kafka-console-consumer` does. Reading ends after `idle_timeout` without a record.
    pub fn with_formatter(formatter: MessageFormatter, idle_timeout: Duration) -> Self {
        Self::with_form(Form::Kafka(formatter), idle_timeout)
    }

    fn with_form(form: Form, idle_timeout: Duration) -> Self {
        Self {
            out: BackgroundStdout::default(),
            form,
            is_terminal: io::stdout().is_terminal(),
            printed: 0,
            last_write: Instant::now(),
            idle_timeout,
        }
    }

    /// The number of records so far.
    pub fn printed(&self) -> u64 {
        self.printed
    }

    pub(super) fn has_timed_out(&self) -> bool {
        self.last_write.elapsed() > self.idle_timeout
    }

    pub(super) fn print(&mut self, record: &ConsumerRecord) -> anyhow::Result<()> {
        self.printed += 1;
        match &self.form {
            // It only counts, so no write follows.
            Form::Kafka(formatter) if formatter.fields.is_empty() => {
                self.last_write = Instant::now()
            }
            Form::Kafka(formatter) if self.is_terminal => {
                let mut line = Vec::new();
                formatter.write(record, &mut line)?;
                TextWriter::new(&mut self.out.buffer).record_data(&line)?;
            }
            Form::Kafka(formatter) => formatter.write(record, &mut self.out.buffer)?,
            Form::Text { template, null } if self.is_terminal => {
                template.write_escaped(record, null, &mut self.out.buffer)?
            }
            Form::Text { template, null } => template.write(record, null, &mut self.out.buffer),
            Form::Json if self.is_terminal => {
                let document = serde_json::to_string(&OutputRecord::from(record))?;
                TextWriter::new(&mut self.out.buffer).json(&document)?;
            }
            Form::Json => {
                serde_json::to_writer(&mut self.out.buffer, &OutputRecord::from(record))?;
                self.out.buffer.push(b'\n');
            }
        }
        Ok(())
    }

    pub(super) fn is_full(&self) -> bool {
        self.out.buffer.len() >= BUFFER_BYTES
    }

    /// Writes the buffer to stdout. The write continues if the future is dropped.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        if !self.out.buffer.is_empty() {
            self.out.flush().await?;
            self.last_write = Instant::now();
        }
        Ok(())
    }

    /// Waits briefly for a pending write. Returns true if there was one and it completed.
    pub(super) async fn settle(&mut self) -> bool {
        let written = tokio::time::timeout(LAST_LINES, self.out.finish_write()).await;
        matches!(written, Ok(Ok(true)))
    }
}
