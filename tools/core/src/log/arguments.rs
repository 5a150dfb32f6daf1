//! The command line of `corelog log`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Print the contents of segments, indexes, checkpoints and journals.
    ///
    /// PATH is a Corelog or Kafka data directory, a partition directory, or a file.
    Dump(DumpArguments),
    /// Check all batches, indexes, checkpoints, journals and the metadata, at disk speed.
    ///
    /// PATH is a Corelog or Kafka data directory, a partition directory, or a file. Exits with 0 if
    /// everything is intact and 1 on corruption, which is reported with its file, position and
    /// repair command. Read-only; if a broker is running in the directory, the log ends move during
    /// the check.
    Verify(VerifyArguments),
    /// Plan the repair of a directory, and run it with --apply.
    ///
    /// Rebuilds invalid indexes, truncates torn writes, corrects a flipped bit in a base offset or
    /// leader epoch, and quarantines corrupt segments while keeping their intact batches. Nothing
    /// is deleted: removed data goes to `quarantine/` in the data directory. Acknowledged records
    /// are given up only with --accept. The broker must be stopped. Exits with 0 if everything is
    /// repaired and 1 if problems remain. If interrupted, run it again.
    Repair(RepairArguments),
}

#[derive(Debug, Args)]
pub struct DumpArguments {
    /// What to print.
    #[arg(required = true, value_name = "PATH")]
    pub(crate) paths: Vec<PathBuf>,
    /// Print the records of each batch too: keys, values, headers, control records.
    #[arg(long, alias = "print-data-log")]
    pub(crate) records: bool,
    /// Print only batches that end at or after this offset.
    #[arg(long, value_name = "OFFSET", default_value_t = 0)]
    pub(crate) from_offset: i64,
    /// Maximum number of batches to print per segment.
    #[arg(long, value_name = "COUNT")]
    pub(crate) max_batches: Option<u64>,
}

#[derive(Debug, Args)]
pub struct RepairArguments {
    /// A data directory (also that of a stopped Kafka broker), or a partition directory.
    #[arg(value_name = "PATH")]
    pub(crate) path: PathBuf,
    /// Only this partition, by its directory's name, such as `events-0`. May be repeated.
    #[arg(long, value_name = "NAME")]
    pub(crate) partition: Vec<String>,
    /// Accept data loss: serve a suspect partition from the verified contents of its segments.
    /// Acknowledged records beyond those are lost. A transaction whose marker is lost gets its
    /// recorded outcome, or is aborted if this data directory has none.
    #[arg(long)]
    pub(crate) accept: bool,
    /// Apply the repair. Without this flag nothing is changed.
    #[arg(long)]
    pub(crate) apply: bool,
}

#[derive(Debug, Args)]
pub struct VerifyArguments {
    /// What to check.
    #[arg(value_name = "PATH")]
    pub(crate) path: PathBuf,
    /// Also decompress and parse every record. Slower, because it is CPU-bound.
    #[arg(long)]
    pub(crate) records: bool,
}
