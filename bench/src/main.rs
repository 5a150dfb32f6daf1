//! `corelog-bench`: the load test and end-to-end verifier for Corelog.
//!
//! Data flows one way: [`args`], [`plan`], [`run`], [`results`], [`render`], [`output`].
//! `tests/layers.rs` checks which of them may import which.

mod args;
mod output;
mod plan;
mod render;
mod results;
mod run;
mod servers;

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Error, Result};
use clap::Parser;
use corelog_telemetry::printable::printable_lines;
use corelog_testbed::{cores, interrupt, logging};
use mimalloc::MiMalloc;

use args::{Args, Command, Format};
use output::{OutputFile, show};
use plan::Plan;
use plan::workload::presets::{self, Preset};
use render::compare::Comparison;
use render::side_by_side::SideBySide;
use render::{histograms, page};
use results::Report;
use run::side_by_side::Rounds;
use run::transactions;
use servers::Against;

/// The broker's allocator, so that an embedded broker performs like a standalone one.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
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
        let done = match command {
            Command::Compare { reports, html } => compare(reports, html.as_deref()),
            Command::Workloads { name } => show_workloads(name.as_deref()),
        };
        return match done {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => failed(&error),
        };
    }
    if let Err(error) = run::init_security(&args) {
        return failed(&error);
    }
    if args.probe {
        return run::probe::run(&args).map_or_else(|error| failed(&error), |()| ExitCode::SUCCESS);
    }
    if args.verify {
        return match run_verification(&args) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(error) => failed(&error),
        };
    }
    if args.transactions {
        return run_transactions(&args).map_or_else(|error| failed(&error), |()| ExitCode::SUCCESS);
    }
    if let Some(against) = &args.against {
        return match run_against(&args, against) {
            _ if interrupt::requested() => ExitCode::from(interrupt::EXIT_CODE),
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => failed(&error),
        };
    }
    match run(&args) {
        Ok(report) if report.interrupted => ExitCode::from(interrupt::EXIT_CODE),
        Ok(report) if report.is_good() => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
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

fn compare(reports: &[PathBuf], html: Option<&Path>) -> Result<()> {
    let read = |path: &PathBuf| {
        let name = path.display().to_string();
        let text = fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
        page::runs_in(&text, &name)
            .with_context(|| format!("{name} is no report of a run with --format json or --html"))
    };
    let runs = reports.iter().map(read).collect::<Result<Vec<_>>>()?;
    let comparison = Comparison::new(runs.into_iter().flatten().collect())?;
    let html = OutputFile::create(html)?;
    println!("{}", printable_lines(&comparison.to_text()));
    html.write(|out| Ok(out.write_all(page::of_several(&comparison).as_bytes())?))
}

fn show_workloads(name: Option<&str>) -> Result<()> {
    match name {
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

fn run(args: &Args) -> Result<Report> {
    let plan = Plan::new(args, &cores::available())?;
    let html = OutputFile::create(args.html.as_deref())?;
    let histograms = OutputFile::create(args.histograms.as_deref())?;
    interrupt::watch()?;
    let report = match run::suite(&plan) {
        Ok(report) => report,
        Err(error) => return Err(html.write_failure(error)),
    };
    let text = match args.format() {
        Format::Text => report.to_text(),
        Format::Json => report.to_json().context("cannot write JSON")? + "\n",
    };
    show(args, &text)?;
    html.write(|out| Ok(out.write_all(page::page(&report).as_bytes())?))?;
    histograms.write(|out| histograms::write(&report, out))?;
    Ok(report)
}
