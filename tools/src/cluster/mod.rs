//! `corelog cluster`: running one on this machine, looking at one, changing its quorum, and ending an upgrade.

mod describe;
mod recover;
mod start;
mod upgrade;
mod voters;

use std::process::ExitCode;

use clap::Subcommand;

use crate::args::Global;

/// What is said of a partition without a leader.
pub(crate) const AWAY: &str =
    "LEADER_NOT_AVAILABLE: its broker is away; `corelog cluster describe` shows which one";

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Run a cluster on this machine, until Ctrl-C.
    ///
    /// Starts processes of the corelog-broker that lies beside this program. Their data, their logs and the configuration
    /// file that they share, cluster.toml, are in one folder: the same command finds them there again.
    ///
    /// If a broker ends, the others go on, and SIGUSR1 to this command starts it again. No broker outlives this command.
    Start(start::StartArguments),
    /// Show the brokers, what each core leads, the quorum, and what is amiss.
    ///
    /// One broker that runs is enough for it.
    Describe,
    /// Check that every partition is served and fully replicated.
    ///
    /// Exits with 0 only if each partition's leader answers for it, all replicas are in sync, all brokers and voters are
    /// there, none reports trouble, and there is a controller. Otherwise it says what is wrong, and exits with 1.
    Health(describe::health::HealthArguments),
    /// Change who votes in the quorum that keeps the metadata.
    Voters {
        #[command(subcommand)]
        command: voters::VotersCommand,
    },
    /// Show which nodes run which program, and end an upgrade.
    ///
    /// Until it is finalized, brokers write and send only what the older program reads, and each can go back to it.
    Upgrade(upgrade::UpgradeArguments),
    /// Go on when most voters are gone for good. Works on the data folders of stopped nodes.
    ///
    /// Stop all nodes that are left. Compare their copies of the metadata with --dry-run, and recover the one with the
    /// highest term and index: it becomes a cluster of one. Prepare each other folder with --join before its node starts.
    ///
    /// What the cluster decided after the recovered copy's last entry is lost. The command says so and asks.
    Recover(recover::RecoverArguments),
}

pub(crate) async fn run(command: &ClusterCommand, global: &Global) -> anyhow::Result<ExitCode> {
    match command {
        ClusterCommand::Start(arguments) => start::run(arguments, global.format).await,
        ClusterCommand::Describe => describe::run(global).await,
        ClusterCommand::Health(arguments) => describe::health::run(arguments, global).await,
        ClusterCommand::Voters { command } => voters::run(command, global).await,
        ClusterCommand::Upgrade(arguments) => upgrade::run(arguments, global).await,
        ClusterCommand::Recover(arguments) => recover::run(arguments, global.format),
    }
}

/// `1, 2, 3`.
fn listed(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(", ")
}
