//! `corelog cluster`: runs a local cluster, describes a cluster, changes its quorum and finalizes
//! upgrades.

pub(crate) mod automation;
mod recover;
mod start;
mod upgrade;
mod voters;

use std::process::ExitCode;

use clap::Subcommand;
pub(crate) use corelog_cli_core::cluster::describe;
use corelog_cli_core::cluster::listed;

use crate::args::Global;

/// The message for a partition without a leader.
pub(crate) const AWAY: &str =
    "LEADER_NOT_AVAILABLE: its broker is away; `corelog cluster describe` shows which one";

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Run a cluster on this machine, until Ctrl-C.
    ///
    /// Starts the corelog-broker binary installed next to this program. The brokers' data, logs and
    /// shared configuration file, cluster.toml, are kept in one directory and reused by the next
    /// run.
    ///
    /// If a broker exits, the others keep running; send SIGUSR1 to this command to restart it. No
    /// broker outlives this command.
    Start(start::StartArguments),
    /// Show the brokers, the leaders per shard, the quorum, and any problems.
    ///
    /// Needs only one running broker.
    Describe,
    /// Check that every partition is available and fully replicated.
    ///
    /// Exits with 0 only if every leader responds, all replicas are in sync, all brokers and voters
    /// are up and report no fault, and there is a controller. Otherwise it lists the problems and
    /// exits with 1.
    ///
    /// Any other trouble in a node's /health makes the cluster degraded. It is listed too, but
    /// changes the exit code only with --strict.
    Health(describe::health::HealthArguments),
    /// Pause, resume or show what the controller does by itself.
    Automation {
        #[command(subcommand)]
        command: automation::AutomationCommand,
    },
    /// Change the voters of the metadata quorum.
    Voters {
        #[command(subcommand)]
        command: voters::VotersCommand,
    },
    /// Show each node's version, or finalize an upgrade.
    ///
    /// Until the upgrade is finalized, brokers keep to the older version's disk and wire formats
    /// and can be downgraded.
    Upgrade(upgrade::UpgradeArguments),
    /// Recover from the permanent loss of a majority of voters. Works on the data directories of
    /// stopped nodes.
    ///
    /// Stop all remaining nodes. Compare their metadata with --dry-run, and recover the node with
    /// the highest term and index: it becomes a single-node cluster. Prepare every other directory
    /// with --join before starting its node.
    ///
    /// Metadata changes after the recovered node's last entry are lost. The command asks for
    /// confirmation.
    Recover(recover::RecoverArguments),
}

pub(crate) async fn run(command: &ClusterCommand, global: &Global) -> anyhow::Result<ExitCode> {
    match command {
        ClusterCommand::Start(arguments) => start::run(arguments, global.format).await,
        ClusterCommand::Describe => describe::run(global).await,
        ClusterCommand::Health(arguments) => describe::health::run(arguments, global).await,
        ClusterCommand::Automation { command } => automation::run(command, global).await,
        ClusterCommand::Voters { command } => voters::run(command, global).await,
        ClusterCommand::Upgrade(arguments) => upgrade::run(arguments, global).await,
        ClusterCommand::Recover(arguments) => recover::run(arguments, global.format),
    }
}
