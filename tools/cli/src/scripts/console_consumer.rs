//! `kafka-console-consumer`, by way of `corelog consume`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use clap::{ArgGroup, Args, FromArgMatches, Parser};
use corelog_client::ClientConfig;
use tokio::time::{sleep, timeout};

use super::Script;
use super::properties::Properties;
use super::session::{Bootstrap, RETRY_BACKOFF, Session, whole_match};
use crate::args::{Global, Setting};
use crate::consume::arguments::ConsumeArguments;
use crate::consume::{self, MessageField, MessageFormatter, Printer};
use crate::output;

const GROUP: &str = "group.id";
const RESET: &str = "auto.offset.reset";
const AUTO_COMMIT: &str = "enable.auto.commit";
const ISOLATION: &str = "isolation.level";

/// Print the records of topics.
#[derive(Debug, Parser)]
#[command(group = ArgGroup::new("topics").required(true))]
pub(super) struct ConsoleConsumer {
    #[command(flatten)]
    bootstrap: Bootstrap,
    /// The topic.
    #[arg(long, group = "topics")]
    topic: Option<String>,
    /// A regular expression for the topics.
    #[arg(long, alias = "whitelist", group = "topics", value_name = "PATTERN")]
    include: Option<String>,
    /// Start at the earliest record where the group has no committed offset.
    #[arg(long)]
    from_beginning: bool,
    /// The consumer group, whose offsets are committed.
    #[arg(long)]
    group: Option<String>,
    /// Read only this partition, without a group.
    #[arg(long, conflicts_with_all = ["include", "group"], value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Where to start in --partition: an offset, `earliest` or `latest`.
    #[arg(long, requires = "partition", conflicts_with_all = ["from_beginning", "include", "group"])]
    offset: Option<String>,
    /// Exit after this many records; -1 means never.
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    max_messages: Option<i64>,
    /// Exit when no record has arrived for this long.
    #[arg(long)]
    timeout_ms: Option<u64>,
    /// read_uncommitted or read_committed.
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// print.timestamp, print.partition, print.offset, print.headers, print.key, print.value,
    /// key.separator, line.separator, headers.separator or null.literal. May be repeated.
    #[arg(long, visible_alias = "property", value_name = "NAME=VALUE")]
    formatter_property: Vec<Setting>,
    /// A consumer setting. May be repeated.
    #[arg(long, visible_alias = "consumer-property", value_name = "NAME=VALUE")]
    command_property: Vec<Setting>,
    /// Only DefaultMessageFormatter.
    #[arg(long, value_name = "CLASS")]
    formatter: Option<String>,
}

impl Script for ConsoleConsumer {
    const COMMAND: &'static str = "consume";

    async fn run(self) -> anyhow::Result<ExitCode> {
        let mut formatter = self.formatter()?;
        let config = self.config()?;
        let arguments = self.arguments(&config)?;
        let idle_timeout = self.timeout_ms.map_or(Duration::MAX, Duration::from_millis);

        let opened = timeout(idle_timeout, async {
            let mut session = Session::open(config).await?;
            anyhow::Ok((self.wait_for_topics(&mut session).await?, session))
        });
        let Ok(opened) = opened.await else {
            report(0);
            return Ok(ExitCode::SUCCESS);
        };
        let (topics, mut session) = opened?;
        for topic in topics {
            // A reader may lack the right to see the topic's settings.
            if formatter.fields.contains(&MessageField::Timestamp)
                && let Ok(overrides) = session.overrides(&topic).await
                && overrides
                    .iter()
                    .any(|it| it == "message.timestamp.type=LogAppendTime")
            {
                formatter.append_time_topics.push(topic);
            }
        }
        let (_, config) = session.into_native().await?;
        let mut printer = Printer::with_formatter(formatter, idle_timeout);
        let done = consume::run_with(&arguments, &Global::from(config), &mut printer).await;
        report(printer.printed());
        done
    }
}

fn report(printed: u64) {
    output::print_stderr(format_args!("Processed a total of {printed} messages"));
}

impl ConsoleConsumer {
    fn formatter(&self) -> anyhow::Result<MessageFormatter> {
        if self
            .formatter
            .as_ref()
            .is_some_and(|it| !it.ends_with(".DefaultMessageFormatter"))
        {
            return Err(super::unsupported::<Self>("--formatter"));
        }
        let mut properties = Properties(self.formatter_property.clone());
        // Text is printed as it is with this deserializer too.
        properties
            .0
            .retain(|it| it.value != "org.apache.kafka.common.serialization.StringDeserializer");
        let mut fields = vec![
            ("print.timestamp", MessageField::Timestamp),
            ("print.partition", MessageField::Partition),
            ("print.offset", MessageField::Offset),
            ("print.headers", MessageField::Headers),
            ("print.key", MessageField::Key),
            ("print.value", MessageField::Value),
        ];
        fields.retain(|(name, field)| properties.flag(name, *field == MessageField::Value));
        let formatter = MessageFormatter {
            fields: fields.into_iter().map(|(_, field)| field).collect(),
            key_separator: properties.text("key.separator", "\t"),
            line_separator: properties.text("line.separator", "\n"),
            headers_separator: properties.text("headers.separator", ","),
            null_literal: properties.text("null.literal", "null"),
            append_time_topics: Vec::new(),
        };
        properties.finish::<Self>().map(|()| formatter)
    }

    fn config(&self) -> anyhow::Result<ClientConfig> {
        let from_file: &[&str] = match self.partition {
            Some(_) => &[ISOLATION],
            None => &[ISOLATION, GROUP, RESET, AUTO_COMMIT],
        };
        let mut config = self.bootstrap.config(from_file, &self.command_property)?;
        let reset = self.from_beginning.then_some("earliest");
        for (flag, name, value) in [
            ("--group", GROUP, self.group.as_deref()),
            ("--from-beginning", RESET, reset),
        ] {
            match (value, config.get(name)) {
                (Some(value), Some(other)) if value != other => {
                    bail!("{flag} contradicts the property {name}={other}: leave one out")
                }
                (Some(value), _) => config = config.set(name, value),
                (None, _) => {}
            }
        }
        if let Some(level) = &self.isolation_level {
            config = config.set(ISOLATION, level);
        }
        if config.get("client.id").is_none() {
            config = config.set("client.id", "console-consumer");
        }
        if self.partition.is_none() && config.get(GROUP).is_none() {
            let group = format!("console-consumer-{}", rand::random::<u32>());
            config = config.set(GROUP, group).set(AUTO_COMMIT, false);
        }
        Ok(config)
    }

    /// The same request as arguments of `corelog consume`.
    fn arguments(&self, config: &ClientConfig) -> anyhow::Result<ConsumeArguments> {
        if self.offset.as_ref().is_some_and(|it| it.starts_with('-')) {
            bail!("--offset takes `earliest`, `latest` or a number from 0");
        }
        let pattern = self.include.as_deref().map(whole_match).transpose()?;
        let start = if self.from_beginning {
            "earliest"
        } else {
            "latest"
        };
        let flags = [
            (
                "topic",
                self.topic.clone().or(pattern.map(|it| it.to_string())),
            ),
            (
                "from",
                Some(self.offset.as_deref().unwrap_or(start).to_owned()),
            ),
            ("group", config.get(GROUP).map(str::to_owned)),
            ("partition", self.partition.map(|it| it.to_string())),
            (
                "max-messages",
                self.max_messages
                    .filter(|it| *it != -1)
                    .map(|it| it.to_string()),
            ),
        ];
        let words = flags
            .into_iter()
            .filter_map(|(name, value)| Some(format!("--{name}={}", value?)));
        let command = ConsumeArguments::augment_args(clap::Command::new("corelog consume"));
        let matches = command.no_binary_name(true).try_get_matches_from(words)?;
        Ok(ConsumeArguments::from_arg_matches(&matches)?)
    }

    /// Kafka's consumer waits for a missing topic, which `corelog consume` reports as an error.
    async fn wait_for_topics(&self, session: &mut Session) -> anyhow::Result<Vec<String>> {
        let mut attempts = 0u64;
        loop {
            let found = match (&self.topic, &self.include) {
                (Some(topic), _) if session.request_topic(topic).await? => vec![topic.clone()],
                (_, Some(pattern)) => session.topics(&whole_match(pattern)?, false).await?,
                _ => Vec::new(),
            };
            if !found.is_empty() {
                return Ok(found);
            }
            attempts += 1;
            // The first attempt may have created it.
            if attempts == 2 {
                output::print_stderr("corelog: waiting for the topic to be created");
            }
            sleep(RETRY_BACKOFF).await;
        }
    }
}
