//! `corelog remote`. These commands read and write the object store themselves, with the operator's
//! credentials, so they work when the cluster that filled it is gone.

mod arguments;
mod compacted;
mod groups;
mod list;
mod plan;
mod report;
mod restore;
mod settings;
mod store;
mod topic;
mod verify;

use std::process::ExitCode;

use corelog_cli_core::remote::replay;

pub(crate) use self::arguments::RemoteCommand;
use crate::args::Global;

pub(crate) async fn run(command: &RemoteCommand, global: &Global) -> anyhow::Result<ExitCode> {
    match command {
        RemoteCommand::List(arguments) => list::run(arguments, global).await,
        RemoteCommand::Verify { logs, names_only } => verify::run(logs, *names_only, global).await,
        RemoteCommand::Restore(arguments) => restore::run(arguments, global).await,
    }
}
