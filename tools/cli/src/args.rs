//! The command line.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{Args, CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
pub(crate) use corelog_cli_core::args::{Format, Global, Setting, UsageError};
use corelog_client::{DeleteUntil, Offset};

use crate::acl::arguments::AclCommand;
use crate::broker::BrokerCommand;
use crate::cert::CertCommand;
use crate::cluster::ClusterCommand;
use crate::console::ConsoleArguments;
use crate::consume::arguments::ConsumeArguments;
use crate::debug::DebugCommand;
use crate::group::arguments::GroupCommand;
use crate::log::arguments::LogCommand;
use crate::mirror::MirrorCommand;
use crate::moment::{self, Moment};
use crate::produce::arguments::ProduceArguments;
use crate::quota::QuotaCommand;
use crate::reassign::ReassignArguments;
use crate::remote::RemoteCommand;
use crate::streams::StreamsCommand;
use crate::top::TopArguments;
use crate::topic::{ElectArguments, MoveToShardArguments};
use crate::transaction::arguments::TransactionCommand;
use crate::user::UserCommand;

/// Manage a Corelog cluster, and write and read its topics.
#[derive(Debug, Parser)]
#[command(name = "corelog")]
#[command(
    after_help = "Exit codes: 0 done, 1 something failed, 2 the command line is wrong.\n\
    CORELOG_LOG=debug shows what the client does."
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    pub(crate) fn program(version: &'static str) -> clap::Command {
        Self::command().version(version).propagate_version(true)
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Describe the cluster, change its voters, finalize an upgrade, or run a local cluster.
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Drain a broker, or remove one permanently.
    Broker {
        #[command(subcommand)]
        command: BrokerCommand,
    },
    /// Create, list, describe and delete topics, add partitions, reassign replicas and elect
    /// leaders.
    Topic {
        #[command(subcommand)]
        command: TopicCommand,
    },
    /// Show and change the settings of topics, brokers and groups.
    Config {
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// List, describe and delete consumer groups and share groups, and reset their offsets.
    Group {
        #[command(subcommand)]
        command: GroupCommand,
    },
    /// Reset a Streams application.
    Streams {
        #[command(subcommand)]
        command: StreamsCommand,
    },
    /// List and describe transactions, find those that hang, and abort one.
    Transaction {
        #[command(subcommand)]
        command: TransactionCommand,
    },
    /// Create, list and delete users, and change their passwords.
    User {
        #[command(subcommand)]
        command: UserCommand,
    },
    /// Add, remove and explain ACLs, and choose whether they are enforced.
    Acl {
        #[command(subcommand)]
        command: AclCommand,
    },
    /// Limit how fast users and client ids produce and consume.
    Quota {
        #[command(subcommand)]
        command: QuotaCommand,
    },
    /// List and verify what tiered topics keep in an object store, and restore topics from it.
    Remote {
        #[command(subcommand)]
        command: RemoteCommand,
    },
    /// Copy a running Kafka or Corelog cluster with equal offsets, and switch over to the copy.
    Mirror {
        #[command(subcommand)]
        command: MirrorCommand,
    },
    /// Write the lines of stdin to a topic, one record per line.
    ///
    /// Prints the partition and offset of each acknowledged line, in input order. Retries across
    /// broker failures, so a line whose acknowledgement was lost may be written twice. Ctrl-C stops
    /// reading and waits for records in flight.
    Produce(ProduceArguments),
    /// Print the records of topics, one value per line.
    ///
    /// Records are ordered within a partition. Ctrl-C exits. With --group, it joins a consumer
    /// group and commits the offsets of the records it has printed.
    Consume(ConsumeArguments),
    /// Serve a web page that shows the cluster, until Ctrl-C.
    ///
    /// The page shows problems, brokers, topics, records, groups, transactions and shards, with the
    /// rights of this command's user. It changes nothing. Its history begins when this command
    /// starts.
    Console(ConsoleArguments),
    /// Show the busiest clients and topics, and what produces wait for.
    ///
    /// On a terminal it measures again and again, until Ctrl-C. Otherwise it measures once, and exits
    /// with 1 if a broker is fenced or a shard has not responded. It needs the right to describe the cluster.
    Top(TopArguments),
    /// Dump, verify and repair Corelog or Kafka log files without a broker.
    Log {
        #[command(subcommand)]
        command: LogCommand,
    },
    /// Create certificates and settings for TLS and SASL.
    Cert {
        #[command(subcommand)]
        command: CertCommand,
    },
    /// Check whether this machine can run a broker, and suggest fixes.
    ///
    /// Exits with 1 if a broker cannot run here.
    Doctor(DoctorArguments),
    /// Collect what a bug report needs.
    Debug {
        #[command(subcommand)]
        command: DebugCommand,
    },
    /// Print a shell completion script.
    ///
    /// For bash: source <(corelog completion bash)
    Completion {
        /// The shell.
        shell: Shell,
    },
    /// Print a man page, or write the pages of all commands to a directory.
    ///
    /// To read one: corelog man consume | man -l -
    Man {
        /// The command whose page to print, or a directory for all pages (`./man` creates one)
        /// [default: the top-level page].
        #[arg(value_name = "COMMAND|DIR")]
        what: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum TopicCommand {
    /// Create topics.
    Create {
        /// The topics' names. For several, the JSON is an array.
        #[arg(required = true, value_name = "NAME", value_delimiter = ',')]
        names: Vec<String>,
        /// How many partitions [default: the broker's `num.partitions`].
        #[arg(short, long, value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// Replicas per partition [default: the broker's `default.replication.factor`].
        #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// A setting of the topic, for example `durability=written`. May be repeated.
        #[arg(long = "config", value_name = "NAME=VALUE")]
        configs: Vec<Setting>,
        /// Do nothing if the topic exists.
        #[arg(long)]
        if_not_exists: bool,
    },
    /// List all topics.
    List,
    /// Show partitions, offsets and non-default settings of topics.
    Describe {
        /// The topics' names [default: all].
        #[arg(value_delimiter = ',')]
        names: Vec<String>,
        /// Include settings at their default value. JSON always includes them.
        #[arg(long)]
        all: bool,
    },
    /// Show the start and end offsets of partitions, or look up offsets by timestamp.
    Offsets {
        /// The topics' names.
        #[arg(required = true, value_delimiter = ',')]
        names: Vec<String>,
        /// Also the first record at or after this time, as in 2026-12-01T10:00:00Z, -1h, or
        /// milliseconds since 1970.
        #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = moment::since)]
        since: Option<Moment>,
    },
    /// Delete topics and all their records.
    Delete {
        /// The topics' names.
        #[arg(required = true, value_delimiter = ',')]
        names: Vec<String>,
    },
    /// Permanently delete the oldest records of partitions.
    DeleteRecords {
        /// The topic's name.
        name: String,
        /// The first offset to keep, or `end` to delete all currently readable records.
        #[arg(long, value_name = "OFFSET")]
        before: Before,
        /// Only this partition. May be repeated [default: all].
        #[arg(long, value_name = "PARTITION", value_parser = clap::value_parser!(i32).range(0..))]
        partition: Vec<i32>,
    },
    /// Add partitions to topics. Records with a key may go to another partition from then on.
    AddPartitions {
        /// The topics' names. For several, the JSON is an array.
        #[arg(required = true, value_name = "NAME", value_delimiter = ',')]
        names: Vec<String>,
        /// The new total number of partitions.
        #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
        count: i32,
        /// Only validate the request.
        #[arg(long)]
        dry_run: bool,
    },
    /// Move replicas to other brokers, or change the replication factor.
    ///
    /// Shows the plan and submits it to the controller. New replicas copy the log, and the old ones
    /// are removed once the new ones are in the ISR. Partitions stay available. Without a target
    /// option, lists the reassignments in progress.
    Reassign(ReassignArguments),
    /// Elect the preferred (first) replica of each partition as its leader, without data loss.
    ///
    /// With --unclean: elect leaders for offline partitions, losing the records that the new leader
    /// lacks. Shows the loss and asks for confirmation.
    Elect(ElectArguments),
    /// Move partitions to another shard (core) of their brokers, without copying records.
    ///
    /// Waits until every live replica is open on its new shard. Each partition pauses briefly, and
    /// keeps its leader. The balancer may move it again if that shard becomes much busier than the
    /// others. `corelog topic describe` shows the leaders' shards.
    MoveToShard(MoveToShardArguments),
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Show non-default settings and their sources.
    Describe {
        #[command(flatten)]
        owner: ConfigOwner,
        /// Include settings at their default value.
        #[arg(long, conflicts_with = "cluster")]
        all: bool,
        /// Say what each setting does.
        #[arg(long, short)]
        verbose: bool,
    },
    /// Print the values of settings, one per line.
    Get {
        #[command(flatten)]
        owner: ConfigOwner,
        /// The settings' names.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Change settings atomically.
    ///
    /// Of a broker's settings, only the dynamic ones can be changed. They survive restarts. A value
    /// for one broker overrides the cluster's, which overrides the configuration file.
    Set {
        #[command(flatten)]
        owner: ConfigOwner,
        /// The settings and their new values.
        #[arg(required = true, value_name = "NAME=VALUE")]
        settings: Vec<Setting>,
    },
    /// Remove settings atomically, so that the values they overrode apply again.
    Unset {
        #[command(flatten)]
        owner: ConfigOwner,
        /// The settings' names.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// The resource whose settings are meant.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct ConfigOwner {
    /// A topic, by its name.
    #[arg(long)]
    pub(crate) topic: Option<String>,
    /// A broker, by its id.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) broker: Option<i32>,
    /// A consumer group or share group, which need not exist yet.
    #[arg(long)]
    pub(crate) group: Option<String>,
    /// The dynamic defaults of all brokers, like Kafka's --entity-default.
    #[arg(long)]
    pub(crate) cluster: bool,
}

/// Which records are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Before(pub(crate) DeleteUntil);

impl FromStr for Before {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let until = match text {
            "end" => DeleteUntil::HighWatermark,
            _ => text
                .parse::<i64>()
                .ok()
                .and_then(|offset| Offset::try_from(offset).ok())
                .map(DeleteUntil::Offset)
                .ok_or("it must be `end` or an offset")?,
        };
        Ok(Self(until))
    }
}

#[derive(Debug, Args)]
pub(crate) struct DoctorArguments {
    /// The broker's data directory. If it does not exist, its nearest existing parent is checked.
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// The broker's configuration file, for `io.engine`, the cores and the memory. CORELOG_ variables override it.
    #[arg(long, env = "CORELOG_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::bootstrap::SERVERS;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::program("0.1.0").debug_assert();
    }

    #[test]
    fn settings_of_the_command_line_come_last() {
        let mut cli = Cli::parse_from([
            "corelog",
            "topic",
            "list",
            "-X",
            "request.timeout.ms=5",
            "--brokers",
            "a:1",
        ]);
        cli.global.load().unwrap();
        let config = cli
            .global
            .config(&[("request.timeout.ms", "10".to_owned())]);
        assert_eq!(config.get("request.timeout.ms"), Some("5"));
        assert_eq!(config.get("bootstrap.servers"), Some("a:1"));
    }

    #[test]
    fn altering_nothing_is_rejected() {
        let parses = |arguments: &[&str]| {
            let arguments = [&["corelog", "config"], arguments].concat();
            Cli::try_parse_from(arguments).is_ok()
        };
        assert!(!parses(&["set", "--topic", "t"]));
        assert!(!parses(&["set", "--topic", "t", "retention.ms"]));
        assert!(parses(&["set", "--topic", "t", "retention.ms=1", "a=b"]));
        assert!(!parses(&["set", "a=b"]));
        assert!(!parses(&["set", "--cluster", "--broker", "1", "a=b"]));
        assert!(!parses(&["unset", "--topic", "t"]));
        assert!(parses(&["unset", "--topic", "t", "retention.ms"]));
    }

    #[test]
    fn settings_are_shown_of_one_owner() {
        let parses = |arguments: &[&str]| {
            let arguments = [&["corelog", "config", "describe"], arguments].concat();
            Cli::try_parse_from(arguments).is_ok()
        };
        assert!(parses(&["--topic", "t", "--all"]));
        assert!(parses(&["--broker", "1", "-v"]));
        assert!(!parses(&[]));
        assert!(!parses(&["--topic", "t", "--broker", "1"]));
        assert!(!parses(&["--broker", "-1"]));
    }

    #[test]
    fn kafkas_flag_a_bare_host_and_durations_with_units_are_understood() {
        let line =
            "corelog topic offsets t --since 1h --bootstrap-server a -Xlinger.ms=3s -Xclient.id=3s";
        let mut cli = Cli::try_parse_from(line.split(' ')).unwrap();
        cli.global.load().unwrap();
        let config = cli.global.config(&[]);
        let values = [SERVERS, "linger.ms", "client.id"].map(|it| config.get(it).unwrap());
        assert_eq!(values, ["a:9190", "3000", "3s"]);
    }
}
