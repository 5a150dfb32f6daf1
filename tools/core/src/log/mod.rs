//! `corelog log`: offline tools for Corelog and Kafka data directories.
//!
//! No length read from disk is trusted: files are read in fixed-size chunks and memory use is
//! bounded. Formats: `broker/docs/on_disk_format.md`.

pub mod arguments;
mod batch_search;
mod batch_stream;
mod dump;
mod headers;
mod journal_file;
mod manifest;
mod partial_block;
mod place;
mod repair;
mod sequential;
mod small_file;
mod survey;
mod swap;
mod txn_index;
mod verify;

use std::process::ExitCode;

use arguments::LogCommand;

use crate::args::Format;

pub(crate) use place::NotALog;
pub use repair::accept_loss;

pub fn run(command: &LogCommand, format: Format) -> anyhow::Result<ExitCode> {
    match command {
        LogCommand::Dump(arguments) => dump::run(arguments, format),
        LogCommand::Verify(arguments) => verify::run(arguments, format),
        LogCommand::Repair(arguments) => repair::run(arguments, format),
    }
}
