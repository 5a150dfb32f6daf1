//! The arguments of `corelog mirror`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
pub(super) use corelog_cli_core::mirror::arguments::{RunArguments, Security, SourceArguments};

use crate::duration::duration;

#[derive(Debug, Subcommand)]
pub(crate) enum MirrorCommand {
    /// Copy a running cluster's topics, settings, group offsets and ACLs, until Ctrl-C.
    ///
    /// Each record keeps its offset. The copies are read-only until they are promoted. The source
    /// is never changed. After a restart, copying continues where it ended.
    Run(RunArguments),
    /// Show each mirror's lag, the time left, and problems.
    ///
    /// Exits with 1 if there is a problem. It shows what the copiers have reported, unless
    /// --source lets it compare the clusters by itself.
    Status(StatusArguments),
    /// Compare both clusters: ends, groups, settings, users and ACLs, and on request all records.
    ///
    /// Waits until the mirrors have what the source had when the command began. Exits with 1 if they
    /// differ, or if that cannot be told. Changes nothing, and relies on no copier.
    Verify(VerifyArguments),
    /// Make mirrors writable once they have all records. Stop the topics' producers first.
    ///
    /// Waits until the source gets no more records, no transaction is open there, and `mirror run`
    /// has copied everything. Then copies the groups' offsets once more. It can be repeated.
    Promote(PromoteArguments),
    /// Make mirrors writable at once, without the source. They never get the records that they lack.
    ///
    /// Aborts the transactions that are open in the mirrors. With --source, it asks the source for the
    /// lag. It can be repeated.
    Failover(FailoverArguments),
    /// Make topics follow their own promoted mirrors, as the old cluster must after a failover.
    ///
    /// Both clusters must be Corelog: --brokers names the old one, and --source the one that has
    /// taken over. The command makes the topics read-only, saves the records that the source lacks,
    /// and removes those records. Then start `corelog mirror run`. It can be repeated.
    Reverse(ReverseArguments),
}

#[derive(Debug, Args)]
#[command(mut_arg("source", |it| it.required(false)))]
pub(crate) struct StatusArguments {
    /// The topics [default: all].
    #[arg(value_name = "TOPIC", value_delimiter = ',')]
    pub(super) topics: Vec<String>,
    #[command(flatten)]
    pub(super) source: Option<SourceArguments>,
}

#[derive(Debug, Args)]
pub(crate) struct VerifyArguments {
    /// The topics [default: all].
    #[arg(value_name = "TOPIC", value_delimiter = ',')]
    pub(super) topics: Vec<String>,
    #[command(flatten)]
    pub(super) source: SourceArguments,
    /// Read all records from both clusters, and not only the last few of each partition.
    #[arg(long)]
    pub(super) records: bool,
    /// How long to wait for the copier.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "15s")]
    pub(super) timeout: Duration,
}

#[derive(Debug, Args)]
pub(crate) struct ReverseArguments {
    #[command(flatten)]
    pub(super) chosen: ChosenMirrors,
    #[command(flatten)]
    pub(super) source: SourceArguments,
    /// A new file for the records that the source lacks, which `corelog produce --json` reads
    /// [default: saved-TIME.jsonl].
    #[arg(long, value_name = "FILE")]
    pub(super) save: Option<PathBuf>,
    /// How long to wait for the topics' transactions to end, and for their groups to be empty.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "2m")]
    pub(super) timeout: Duration,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(super) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct PromoteArguments {
    #[command(flatten)]
    pub(super) chosen: ChosenMirrors,
    #[command(flatten)]
    pub(super) source: SourceArguments,
    /// How long to wait. After this time the command says why, and promotes nothing.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "60s")]
    pub(super) timeout: Duration,
    /// How long the topics must have had no new record at the source.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "5s")]
    pub(super) idle: Duration,
}

#[derive(Debug, Args)]
#[command(mut_arg("source", |it| it.required(false)))]
pub(crate) struct FailoverArguments {
    #[command(flatten)]
    pub(super) chosen: ChosenMirrors,
    #[command(flatten)]
    pub(super) source: Option<SourceArguments>,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(super) yes: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(super) struct ChosenMirrors {
    /// The topics' names.
    #[arg(value_name = "TOPIC", value_delimiter = ',')]
    pub(super) topics: Vec<String>,
    /// All mirrors.
    #[arg(long)]
    all: bool,
}
