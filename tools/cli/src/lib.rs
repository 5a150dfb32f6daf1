//! `corelog`: the operator's command line.
//!
//! Results go to stdout, everything else to stderr. Exit codes: 0 done, 1 something failed, 2 the
//! command line is wrong.
//!
//! This crate is not optimised. Loops over records, and surveys of all partitions, belong in
//! `corelog-cli-core`.

mod acl;
mod args;
mod broker;
mod cert;
mod cluster;
mod config;
mod console;
mod debug;
mod doctor;
mod group;
mod manual;
mod mirror;
mod quota;
mod remote;
mod scripts;
mod shell;
mod streams;
mod top;
mod topic;
mod transaction;
mod user;

use std::process::ExitCode;

use clap::FromArgMatches;
use corelog_cli_core::{
    admin, audit, block_on, bootstrap, confirmation, consume, duration, existing, groups,
    interrupt, is_usage, log, logging, moment, output, produce, reassign, replicas, table, tiers,
};
use corelog_telemetry::printable::Printable;
use futures_util::future::LocalBoxFuture;

use args::{Cli, Command};
use cluster::ClusterCommand;

/// Runs the command of this process's arguments. `version` is what `--version` prints.
pub fn main(version: &'static str) -> ExitCode {
    if let Some(code) = scripts::run_by_name(version) {
        return code;
    }
    let mut cli = parse_arguments(version);
    // Only commands that retry for minutes print stall notices. The others soon fail with their own
    // error.
    let tries_on = match &cli.command {
        Command::Produce(arguments) => !arguments.quiet,
        Command::Consume(arguments) => !arguments.quiet,
        _ => false,
    };
    logging::start(tries_on);
    match run(&mut cli, version) {
        Ok(code) => code,
        Err(error) if output::is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            output::print_error(cli.global.format, &error);
            ExitCode::from(if is_usage(&error) { 2 } else { 1 })
        }
    }
}

fn parse_arguments(version: &'static str) -> Cli {
    let program = || Cli::program(version);
    let mut matches = program().try_get_matches().unwrap_or_else(|error| {
        // clap quotes a wrong argument as it is, so let it report the escaped one.
        let escaped = std::env::args_os().map(|it| Printable(it.display()).to_string());
        let again = program().try_get_matches_from(escaped);
        again.err().unwrap_or(error).exit()
    });
    Cli::from_arg_matches_mut(&mut matches).unwrap_or_else(|it| it.format(&mut program()).exit())
}

fn run(cli: &mut Cli, version: &'static str) -> anyhow::Result<ExitCode> {
    let connects = match &cli.command {
        Command::Doctor(arguments) => return doctor::run(arguments, cli.global.format),
        Command::Cert { command } => return cert::run(command, cli.global.format),
        Command::Log { command } => return log::run(command, cli.global.format),
        Command::Completion { shell } => return manual::complete(*shell, version),
        Command::Man { what } => return manual::man(what.as_deref(), version),
        Command::Cluster {
            command: ClusterCommand::Start(_) | ClusterCommand::Recover(_),
        } => false,
        Command::Remote { command } => command.connects(),
        _ => true,
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    if connects {
        cli.global.load()?;
        runtime.block_on(cli.global.find_local_cluster());
    }
    let command: LocalBoxFuture<'_, _> = match &cli.command {
        Command::Cluster { command } => Box::pin(cluster::run(command, &cli.global)),
        Command::Broker { command } => Box::pin(broker::run(command, &cli.global)),
        Command::Topic { command } => Box::pin(topic::run(command, &cli.global)),
        Command::Config { command } => Box::pin(config::run(command, &cli.global)),
        Command::Group { command } => Box::pin(group::run(command, &cli.global)),
        Command::Streams { command } => Box::pin(streams::run(command, &cli.global)),
        Command::Transaction { command } => Box::pin(transaction::run(command, &cli.global)),
        Command::User { command } => Box::pin(user::run(command, &cli.global)),
        Command::Acl { command } => Box::pin(acl::run(command, &cli.global)),
        Command::Quota { command } => Box::pin(quota::run(command, &cli.global)),
        Command::Remote { command } => Box::pin(remote::run(command, &cli.global)),
        Command::Mirror { command } => Box::pin(mirror::run(command, &cli.global)),
        Command::Debug { command } => Box::pin(debug::run(command, &cli.global, version)),
        Command::Produce(arguments) => produce::run(arguments, &cli.global),
        Command::Consume(arguments) => consume::run(arguments, &cli.global),
        Command::Console(arguments) => Box::pin(console::run(arguments, &cli.global)),
        Command::Top(arguments) => Box::pin(top::run(arguments, &cli.global)),
        Command::Doctor(_)
        | Command::Cert { .. }
        | Command::Log { .. }
        | Command::Completion { .. }
        | Command::Man { .. } => unreachable!("it was run above"),
    };
    block_on(runtime, command)
}
