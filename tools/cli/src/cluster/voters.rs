//! `corelog cluster voters`: changes the membership of the metadata quorum.

use std::process::ExitCode;

use clap::Subcommand;
use corelog_client::{Admin, BrokerId};

use super::listed;
use crate::admin::{connect, watched};
use crate::args::{Format, Global};
use crate::output;

#[derive(Debug, Subcommand)]
pub(crate) enum VotersCommand {
    /// Promote nodes to voters. They must be running and have joined the cluster.
    ///
    /// Three voters tolerate one failure, five tolerate two.
    Add {
        /// The nodes' ids.
        #[arg(required = true, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        ids: Vec<i32>,
    },
    /// Remove nodes from the voters. They remain brokers and keep replicating the metadata.
    Remove {
        /// The nodes' ids.
        #[arg(required = true, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
        ids: Vec<i32>,
    },
}

pub(super) async fn run(command: &VotersCommand, global: &Global) -> anyhow::Result<ExitCode> {
    let admin = connect(global).await?;
    watched(change(command, &admin, global.format)).await
}

async fn change(
    command: &VotersCommand,
    admin: &Admin,
    format: Format,
) -> anyhow::Result<ExitCode> {
    let (VotersCommand::Add { ids } | VotersCommand::Remove { ids }) = command;
    let mut code = ExitCode::SUCCESS;
    for id in ids.iter().copied().map(BrokerId::new) {
        let changed = match command {
            VotersCommand::Add { .. } => admin.add_voter(id).await,
            VotersCommand::Remove { .. } => admin.remove_voter(id).await,
        };
        if let Err(error) = changed {
            // Stop here: the remaining changes assume that this one succeeded.
            output::print_error(format, &error.into());
            code = ExitCode::FAILURE;
            break;
        }
    }
    let members = admin.cluster_status().await?.members;
    let voters = members.iter().filter(|member| member.voter);
    let voters: Vec<i32> = voters.map(|member| member.id.get()).collect();
    let printed = output::print(format, &serde_json::json!({ "voters": voters }), |out| {
        writeln!(out, "voters: {}", listed(&voters))
    });
    output::finish(printed, code)
}
