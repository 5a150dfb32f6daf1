//! The arguments of `corelog mirror`.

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
    /// Exits with 1 if there is a problem. Needs no source.
    Status {
        /// The topics [default: all].
        #[arg(value_name = "TOPIC", value_delimiter = ',')]
        topics: Vec<String>,
    },
    /// Make mirrors writable once they have all records. Stop the topics' producers first.
    ///
    /// Waits until the source gets no more records, no transaction is open there, and `mirror run`
    /// has copied everything. Then copies the groups' offsets once more. It can be repeated.
    Promote(PromoteArguments),
    /// Make mirrors writable at once, without the source. They never get the records that they lack.
    ///
    /// Aborts the transactions that are open in the mirrors. It can be repeated.
    Failover(FailoverArguments),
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
pub(crate) struct FailoverArguments {
    #[command(flatten)]
    pub(super) chosen: ChosenMirrors,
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
