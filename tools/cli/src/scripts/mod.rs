//! Kafka's scripts. Started by one of their names, through a link, `corelog` takes that script's
//! everyday flags, and answers with its output and exit code.
//!
//! The scripts for topics and health checks speak Kafka's protocol, so they test the listener that
//! they are given. Those for records and groups ask that listener for the native port, and run
//! `corelog`'s own code there. `tools/conformance/scripts` compares all with Kafka's.

mod cluster;
mod console_consumer;
mod console_producer;
mod consumer_groups;
mod properties;
mod session;
mod spelling;
mod storage;
mod topics;

use std::path::Path;
use std::process::ExitCode;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Parser};

use crate::{block_on, logging, output};

/// The flags of a script.
trait Script: Parser {
    /// The `corelog` command for the same job, which the refusal of a flag names.
    const COMMAND: &'static str;
    /// The refused flags whose job another command does.
    const OTHER_COMMANDS: &'static [(&'static str, &'static str)] = &[];

    async fn run(self) -> anyhow::Result<ExitCode>;
}

/// Runs the script by whose name this process was started, if there is one.
pub(crate) fn run_by_name(version: &'static str) -> Option<ExitCode> {
    let program = std::env::args_os().next()?;
    let name = Path::new(&program).file_name()?.to_str()?;
    let run = match name.strip_suffix(".sh").unwrap_or(name) {
        "cub" => run::<cluster::Cub>,
        "kafka-broker-api-versions" => run::<cluster::ApiVersions>,
        "kafka-cluster" => run::<cluster::Cluster>,
        "kafka-console-consumer" => run::<console_consumer::ConsoleConsumer>,
        "kafka-console-producer" => run::<console_producer::ConsoleProducer>,
        "kafka-consumer-groups" => run::<consumer_groups::ConsumerGroups>,
        "kafka-storage" => run::<storage::Storage>,
        "kafka-topics" => run::<topics::Topics>,
        _ => return None,
    };
    Some(match run(version) {
        Ok(code) => code,
        Err(error) if output::is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            output::print_stderr(format_args!("{name}: {}", output::chain(&error)));
            ExitCode::FAILURE
        }
    })
}

fn run<S: Script>(version: &'static str) -> anyhow::Result<ExitCode> {
    const STRAY: &str = "stray";
    let mut command = S::command().name("corelog").version(version);
    let words = if command.has_subcommands() {
        // These scripts use argparse, which takes abbreviations, and the last of repeated flags.
        command = command
            .infer_subcommands(true)
            .infer_long_args(true)
            .args_override_self(true);
        std::env::args_os().collect()
    } else {
        // jopt-simple passes over words that belong to no flag.
        command = command.arg(
            Arg::new(STRAY)
                .num_args(1..)
                .action(clap::ArgAction::Append)
                .hide(true),
        );
        // Building adds --help, but would fix the usage line before the script's name is known.
        let mut built = command.clone();
        built.build();
        spelling::for_clap(&built, std::env::args_os())
    };
    let matches = match command.try_get_matches_from(words) {
        Ok(matches) => matches,
        Err(error) => return refuse::<S>(&error),
    };
    for word in matches
        .try_get_many::<String>(STRAY)
        .ok()
        .flatten()
        .into_iter()
        .flatten()
    {
        output::print_stderr(format_args!(
            "corelog: warning: `{word}` belongs to no flag, and is ignored"
        ));
    }
    let script = S::from_arg_matches(&matches)?;
    logging::start(true);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    block_on(runtime, Box::pin(script.run()))
}

/// Unlike `corelog`, Kafka's scripts exit with 1 for a wrong command line.
fn refuse<S: Script>(error: &clap::Error) -> anyhow::Result<ExitCode> {
    if let Some(mistake) = consumer_groups::wrong_unit(error) {
        consumer_groups::print_failure(&mistake)?;
        return Ok(ExitCode::SUCCESS);
    }
    let unknown = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => error.exit(),
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand),
        _ => None,
    };
    let Some(unknown) = unknown.map(ToString::to_string) else {
        error.to_string().lines().for_each(output::print_stderr);
        return Ok(ExitCode::FAILURE);
    };
    Err(unsupported::<S>(&unknown))
}

fn unsupported<S: Script>(flag: &str) -> anyhow::Error {
    if flag == "--zookeeper" {
        return anyhow::anyhow!(
            "Corelog has no ZooKeeper: use `--bootstrap-server` instead of `{flag}`"
        );
    }
    let other = S::OTHER_COMMANDS.iter().find(|(name, _)| *name == flag);
    let command = other.map_or(S::COMMAND, |(_, command)| command);
    anyhow::anyhow!(
        "Corelog's version of this script does not take `{flag}`: use `corelog {command}`, or see --help"
    )
}
