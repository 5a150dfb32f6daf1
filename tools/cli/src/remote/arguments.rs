//! The arguments of `corelog remote`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use corelog_remote::LogId;

use crate::args::Setting;

#[derive(Debug, Subcommand)]
pub(crate) enum RemoteCommand {
    /// List a cluster's logs in the store, or the clusters of a store.
    List(LogsArguments),
    /// Find gaps, damaged objects, and logs that the cluster does not know.
    ///
    /// Downloads every object. Without a URL it checks the running cluster's store against the
    /// cluster; with one, against the newest snapshot in the store. Changes nothing. Exits with 1
    /// if something cannot be read.
    Verify {
        #[command(flatten)]
        logs: LogsArguments,
        /// Look only for gaps, and download no object.
        #[arg(long)]
        names_only: bool,
    },
    /// Create topics from their logs in the store, and commit their groups' offsets.
    ///
    /// Copies the objects into the cluster's own store, and never changes the source. After an
    /// interruption or a failure, run it again: it goes on where it stopped, and keeps the offsets
    /// that groups have committed since. Exits with 1 if the source has later records or offsets
    /// than an earlier run has restored. Needs Alter and Describe on the cluster.
    Restore(RestoreArguments),
}

impl RemoteCommand {
    pub(crate) fn connects(&self) -> bool {
        match self {
            Self::List(logs) | Self::Verify { logs, .. } => logs.url.is_none(),
            Self::Restore(_) => true,
        }
    }
}

// URLs and options are parsed later, because clap's errors would quote a key that they hold.

#[derive(Debug, Args)]
pub(crate) struct LogsArguments {
    /// A cluster in a store, as in `s3://BUCKET/CLUSTER_ID` or `file:///PATH/CLUSTER_ID`
    /// [default: the running cluster].
    pub(super) url: Option<String>,
    /// Only this topic. May be repeated.
    #[arg(short, long = "topic", value_name = "NAME", value_delimiter = ',')]
    pub(super) topics: Vec<String>,
    #[command(flatten)]
    pub(super) store: StoreArguments,
}

const WHAT: [&str; 6] = ["topics", "all", "settings", "users", "quotas", "acls"];

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("what").required(true).multiple(true).args(WHAT)))]
pub(crate) struct RestoreArguments {
    /// The old cluster in its store, as in `s3://BUCKET/CLUSTER_ID` or `file:///PATH/CLUSTER_ID`.
    pub(super) url: String,
    /// A topic to restore, also a deleted one whose objects remain. May be repeated.
    #[arg(short, long = "topic", value_name = "NAME", value_delimiter = ',')]
    pub(super) topics: Vec<String>,
    /// Restore all topics that the old cluster had last. Those that were neither tiered nor backed
    /// up are created empty.
    #[arg(long, conflicts_with = "topics")]
    pub(super) all: bool,
    #[command(flatten)]
    pub(super) extras: Extras,
    /// Another name for the one topic.
    #[arg(long = "as", value_name = "NAME", conflicts_with = "all")]
    pub(super) name: Option<String>,
    /// Which log of the one topic, as `corelog remote list` shows it.
    #[arg(long, value_name = "ID", conflicts_with = "all")]
    pub(super) log_id: Option<LogId>,
    /// Replicas per partition [default: as before].
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    pub(super) replication_factor: Option<i16>,
    /// Replace a setting of the topics, for example `retention.ms=-1`. May be repeated.
    #[arg(long = "config", value_name = "NAME=VALUE")]
    pub(super) configs: Vec<Setting>,
    /// Where objects are missing, restore the records after them rather than those before.
    #[arg(long)]
    pub(super) after_gaps: bool,
    /// Where objects are missing, restore the records before them.
    #[arg(long, conflicts_with = "after_gaps")]
    pub(super) before_gaps: bool,
    /// Commit no offsets.
    #[arg(long)]
    pub(super) no_groups: bool,
    /// The new cluster's store, as this machine reaches it [default: the URL that the cluster
    /// reports].
    #[arg(long, value_name = "URL")]
    pub(super) to: Option<String>,
    /// Show what would be restored, and change nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) store: StoreArguments,
}

#[derive(Debug, Args)]
pub(crate) struct Extras {
    /// Add the old cluster's dynamic settings. Its defaults for topics then apply to all here.
    #[arg(long)]
    pub(super) settings: bool,
    /// Add the old cluster's users, with their passwords.
    #[arg(long)]
    pub(super) users: bool,
    /// Add the old cluster's quotas.
    #[arg(long)]
    pub(super) quotas: bool,
    /// Add the old cluster's ACLs, once all else has succeeded.
    #[arg(long)]
    pub(super) acls: bool,
}

#[derive(Debug, Args)]
pub(crate) struct StoreArguments {
    /// An option of the store that is no secret, such as `endpoint=https://HOST` or `region=NAME`.
    /// May be repeated.
    #[arg(long = "store-option", value_name = "NAME=VALUE")]
    pub(super) options: Vec<String>,
    /// A file with one option on each line, such as `access_key_id=ID` and
    /// `secret_access_key=KEY`. The variables AWS_*, GOOGLE_* and AZURE_* stand in for missing
    /// options.
    #[arg(
        long = "store-config",
        value_name = "FILE",
        env = "CORELOG_STORE_CONFIG"
    )]
    pub(super) file: Option<PathBuf>,
}
