//! The command line of `corelog-bench`. Only that program uses this crate.
//!
//! Data flows one way: `args`, `plan`, `run`, `results`, `render`, `output`.
//! `bench/tests/layers.rs` checks which of them may import which.
//!
//! This crate is not optimised, so whatever is timed belongs in `corelog-bench-load`.

mod args;
mod output;
mod plan;
mod render;
mod results;
mod run;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Error, Result};
use clap::Parser;
use corelog_bench_load::servers::Against;
use corelog_embedded::logging;
use corelog_telemetry::printable::printable_lines;
use corelog_testbed::{cores, interrupt};

use args::{Args, Command, Format};
use output::{OutputFile, ReportFiles, show};
use plan::Plan;
use plan::openmessaging::OpenMessagingPlan;
use plan::workload::presets::{self, Preset};
use render::compare::{Comparison, Run};
use render::side_by_side::SideBySide;
use render::{page, text};
use run::side_by_side::Rounds;
use run::transactions;

/// Runs the command that this process was started with. `version` is what `--version` prints.
pub fn main(version: &'static str) -> ExitCode {
    corelog_embedded::set_version(version);
    if let Some(code) = corelog_verify::serve_if_called() {
        return code;
    }
    let args = Args::parse().checked().unwrap_or_else(|error| error.exit());
    let is_cluster = args.of_cluster.cluster.is_some();
    // The embedded broker and the clients log; only what needs attention is shown.
    logging::start(if args.verify && (args.transactions || is_cluster) {
        // Otherwise every client would log every kill.
        "warn,corelog_client=error"
    } else {
        "warn"
    });
    if let Some(command) = &args.command {
        return exit_code(match command {
            Command::Compare { reports, html } => compare(reports, html.as_deref()).map(|()| true),
            Command::Merge(of) => merge(&args, &of.reports),
            Command::Workloads { name } => show_workloads(name.as_deref()).map(|()| true),
        });
    }
    if let Err(error) = run::init_security(&args) {
        return failed(&error);
    }
    if args.probe {
        return exit_code(run::probe::run(&args).map(|()| true));
    }
    if args.verify {
        return exit_code(run_verification(&args));
    }
    if args.transactions {
        return exit_code(run_transactions(&args).map(|()| true));
    }
    let is_good = match &args.against {
        Some(against) => run_against(&args, against).map(|()| true),
        None => run(&args),
    };
    match interrupt::requested() {
        true => ExitCode::from(interrupt::EXIT_CODE),
        false => exit_code(is_good),
    }
}

fn exit_code(is_good: Result<bool>) -> ExitCode {
    match is_good {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => failed(&error),
    }
}

fn failed(error: &Error) -> ExitCode {
    if interrupt::requested() {
        return ExitCode::from(interrupt::EXIT_CODE);
    }
    eprintln!("corelog-bench: {}", printable_lines(&format!("{error:#}")));
    ExitCode::FAILURE
}

/// The reports in JSON files or pages.
fn read_reports(paths: &[PathBuf]) -> Result<Vec<Run>> {
    let mut runs = Vec::new();
    for path in paths {
        let name = path.display().to_string();
        let text = fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        let read = page::runs_in(&text, &name);
        runs.extend(read.with_context(|| {
            format!("{name} is no report of a run with --format json or --html")
        })?);
    }
    Ok(runs)
}

fn merge(args: &Args, reports: &[PathBuf]) -> Result<bool> {
    let reports = read_reports(reports)?.into_iter();
    let mut report = results::merge::merge(reports.map(|it| (it.name, it.report)).collect())?;
    report.command = format!("{}; {}", report.command, run::command_line());
    ReportFiles::create(args)?.write(args, Ok(report))
}

fn compare(reports: &[PathBuf], html: Option<&Path>) -> Result<()> {
    let comparison = Comparison::new(read_reports(reports)?)?;
    let html = OutputFile::create(html)?;
    println!("{}", printable_lines(&comparison.to_text()));
    html.write(|out| Ok(out.write_all(page::of_several(&comparison).as_bytes())?))
}

fn show_workloads(name: Option<&str>) -> Result<()> {
    match name {
        Some(name) if args::is_yaml(name) => {
            let (load, _) = plan::openmessaging::read(Path::new(name))?;
            println!("{}", printable_lines(&text::describe(&load)));
        }
        Some(name) => print!("{}", Preset::find(name)?.text),
        None => print!("{}", presets::list()),
    }
    Ok(())
}

/// False if a fault was found.
fn run_verification(args: &Args) -> Result<bool> {
    let outcome = corelog_verify::run(&args.verification()?)?;
    let text = match args.format() {
        Format::Text => outcome.text,
        Format::Json => outcome.json + "\n",
    };
    show(args, &text)?;
    Ok(outcome.is_good)
}

fn run_transactions(args: &Args) -> Result<()> {
    let plan = transactions::Plan::new(args, &cores::available())?;
    interrupt::watch()?;
    let report = transactions::run(&plan)?;
    let text = match args.format() {
        Format::Text => report.to_string(),
        Format::Json => serde_json::to_string_pretty(&report).context("cannot write JSON")? + "\n",
    };
    show(args, &text)
}

fn run_against(args: &Args, against: &Against) -> Result<()> {
    // Validate the arguments before creating any file.
    Plan::new(args, &cores::available())?;
    let html = OutputFile::create(args.html.as_deref())?;
    interrupt::watch()?;
    let measured = match run::side_by_side::run(args, against) {
        Ok(Rounds { names, reports }) => SideBySide::new(names, reports),
        Err(error) => return Err(html.write_failure(error)),
    };
    if measured.is_empty() {
        // Interrupted before the first result.
        return Ok(());
    }
    let text = match args.format() {
        Format::Text => measured.to_text(),
        Format::Json => measured.to_json().context("cannot write JSON")? + "\n",
    };
    show(args, &text)?;
    html.write(|out| Ok(out.write_all(page::of_two(&measured).as_bytes())?))
}

/// False if records were lost.
fn run(args: &Args) -> Result<bool> {
    let cores = cores::available();
    if let Some(path) = args.openmessaging_file() {
        let plan = OpenMessagingPlan::new(args, path, &cores)?;
        let files = ReportFiles::create(args)?;
        interrupt::watch()?;
        return files.write(args, run::openmessaging(&plan));
    }
    let plan = Plan::new(args, &cores)?;
    let files = ReportFiles::create(args)?;
    interrupt::watch()?;
    files.write(args, run::suite(&plan))
}
