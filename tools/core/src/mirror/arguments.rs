//! The arguments of `corelog mirror run`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, ValueEnum};
use regex::Regex;

use super::settings::target_setting;
use super::source::Source;
use super::state_topic::STATE_TOPIC;
use crate::args::Setting;
use crate::duration::duration;
use crate::rate_limiter::byte_rate;

#[derive(Debug, Args)]
pub struct RunArguments {
    #[command(flatten)]
    pub source: SourceArguments,
    /// Copy the topics whose names contain a match, as in '^orders$'. May be repeated [default: all].
    ///
    /// A name that begins with `__` needs a pattern that contains `__`.
    #[arg(long = "topic", value_name = "REGEX")]
    included: Vec<Regex>,
    /// Leave out the topics whose names contain a match. May be repeated.
    #[arg(long = "exclude", value_name = "REGEX")]
    excluded: Vec<Regex>,
    /// The bytes per second to read from the source, as in 50MiB [default: no limit].
    #[arg(long, value_name = "BYTES", value_parser = byte_rate)]
    pub(super) rate: Option<u64>,
    /// What happens to the source's ACLs.
    #[arg(long, value_enum, default_value_t = Security::All)]
    pub security: Security,
    /// Replicas per partition of new mirrors [default: the broker's `default.replication.factor`].
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
    /// A setting of replication, flushing or tiering for new mirrors, for example
    /// `remote.storage.enable=true`. May be repeated. All other settings follow the source.
    #[arg(long = "config", value_name = "NAME=VALUE", value_parser = target_setting)]
    pub(super) configs: Vec<Setting>,
    /// How often topics, settings, group offsets and ACLs are compared, from 100ms to 20s.
    #[arg(long, value_name = "DURATION", value_parser = interval, default_value = "5s")]
    pub(super) interval: Duration,
    /// Serve /metrics on this address, without authentication.
    #[arg(long, value_name = "IP:PORT")]
    pub http_listen: Option<SocketAddr>,
    /// Also copy the topics that were promoted and then deleted here, as after a rehearsal.
    #[arg(long)]
    pub(super) copy_again: bool,
    /// Only check disk space, settings, batch sizes, ACLs and the rights at the source. Exits with
    /// 1 if there is a problem.
    #[arg(long)]
    pub dry_run: bool,
}

impl RunArguments {
    pub fn selects(&self, topic: &str) -> bool {
        let is_reserved = topic.starts_with("__");
        let includes =
            |it: &Regex| it.is_match(topic) && (!is_reserved || it.as_str().contains("__"));
        let is_included = match self.included.as_slice() {
            [] => !is_reserved,
            patterns => patterns.iter().any(includes),
        };
        is_included && topic != STATE_TOPIC && !self.excluded.iter().any(|it| it.is_match(topic))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Security {
    /// They are copied, and new topics wait unless all of them are enforced here.
    #[value(alias = "auto")]
    All,
    /// They are copied, but no topic waits for an ACL that cannot be stored or is not enforced.
    Partial,
    /// They are not copied.
    None,
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_millis(100)..=Duration::from_secs(20);
    let interval = duration(text).ok().filter(|it| allowed.contains(it));
    interval.ok_or("expected a duration from 100ms to 20s")
}

#[derive(Debug, Args)]
pub struct SourceArguments {
    /// The source's bootstrap servers, separated by commas: Kafka's, or Corelog's Kafka ports.
    #[arg(long, value_name = "HOST:PORT")]
    source: String,
    /// A file of the source's connection settings, such as those of TLS and SASL, in the format of
    /// --client-config.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Do not copy the offsets of the groups whose names contain a match. May be repeated.
    #[arg(long = "exclude-group", value_name = "REGEX")]
    pub excluded_groups: Vec<Regex>,
}

impl SourceArguments {
    pub fn open(&self) -> anyhow::Result<Source> {
        Source::new(&self.source, self.source_config.as_deref())
            .context("--source or --source-config is wrong")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::parse_command;

    #[test]
    fn reserved_names_are_copied_only_if_a_pattern_spells_them() {
        for (options, expected) in [
            ("", "orders _schemas"),
            ("--topic .*", "orders _schemas"),
            ("--topic ^ord --topic ^__", "orders __heartbeat"),
            ("--exclude ^_", "orders"),
        ] {
            let words = Vec::from_iter(options.split_whitespace().chain(["--source=a:1"]));
            let arguments: RunArguments = parse_command(&words).expect("they are valid");
            let mut topics = vec!["orders", "_schemas", "__heartbeat", STATE_TOPIC];
            topics.retain(|it| arguments.selects(it));
            assert_eq!(topics.join(" "), expected, "{options}");
        }
    }
}
