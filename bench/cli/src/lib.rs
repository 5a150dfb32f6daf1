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
use std::slice;

use anyhow::{Context, Error, Result, bail, ensure};
use clap::Parser;
use corelog_embedded::logging;
use corelog_telemetry::printable::printable_lines;
use corelog_testbed::throttling::Throttling;
use corelog_testbed::{cores, interrupt};

use args::{Args, Command};
use output::{OutputFile, ReportFiles, conclude, failure_without_figures, show};
use plan::Plan;
use plan::workload::presets::{self, Preset};
use render::compare::{Comparison, Run};
use render::side_by_side::SideBySide;
use render::{page, text};
use results::outcome::{Outcome, Status};
use results::sweep::Sweep;
use results::thresholds::{Baseline, Thresholds};
use run::transactions;

/// 1 is a failed run, and 2 a wrong command line.
const THRESHOLD_MISSED: u8 = 3;

/// Runs the command that this process was started with. `version` is what `--version` prints.
pub fn main(version: &'static str) -> ExitCode {
    corelog_embedded::set_version(version);
    if let Some(code) = corelog_verify::serve_if_called() {
        return code;
    }
    let code = run_command(Args::parse().checked().unwrap_or_else(|error| error.exit()));
    interrupt::report_at_exit();
    code
}

fn run_command(mut args: Args) -> ExitCode {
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
            Command::Compare { reports, html } => {
                compare(reports, html.as_deref()).map(|()| Status::Valid)
            }
            Command::Merge(of) => merge(&args, &of.reports),
            Command::Workloads { name } => show_workloads(name.as_deref()).map(|()| Status::Valid),
        });
    }
    if let Err(error) = run::set_up(&mut args) {
        return failed(&error);
    }
    if args.probe {
        return exit_code(run::probe::run(&args).map(|()| Status::Valid));
    }
    if args.verify {
        return exit_code(run_verification(&args));
    }
    if args.transactions {
        return exit_code(run_transactions(&args).map(|()| Status::Valid));
    }
    let status = match args.has_rounds() {
        true => run_rounds(&args),
        false if args.sweep_cores.is_some() => run_core_sweep(&args),
        false => run(&args),
    };
    // A failure is part of the status, unless it came after the measurement.
    match interrupt::requested() && interrupt::failure().is_none() {
        true => ExitCode::from(interrupt::EXIT_CODE),
        false => exit_code(status),
    }
}

fn exit_code(status: Result<Status>) -> ExitCode {
    match status {
        Ok(Status::Failed) => ExitCode::FAILURE,
        Ok(Status::ThresholdMissed) => ExitCode::from(THRESHOLD_MISSED),
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => failed(&error),
    }
}

fn failed(error: &Error) -> ExitCode {
    if interrupt::requested() {
        return ExitCode::from(interrupt::exit_code());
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
        if let Some(reason) = failure_without_figures(&text) {
            bail!("{name} has no figures, because its run failed: {reason}");
        }
        let read = page::runs_in(&text, &name);
        runs.extend(read.with_context(|| {
            format!("{name} is no report of a run with --format json or --html")
        })?);
    }
    Ok(runs)
}

/// Reads the baseline before the run, which may replace its file.
fn thresholds(args: &Args) -> Result<Thresholds> {
    let flags = &args.thresholds;
    let baseline = flags.baseline.as_ref().map(|path| {
        let mut runs = read_reports(slice::from_ref(path))?;
        let refusal = format!("{} cannot be the baseline", path.display());
        ensure!(
            runs.len() == 1,
            "{refusal}: name the report of a single run"
        );
        Baseline::new(runs.remove(0).report, flags.max_regression).context(refusal)
    });
    Ok(Thresholds {
        max_p99_us: flags.max_p99.map(|millis| millis * 1e3),
        min_rate: flags.min_rate,
        baseline: baseline.transpose()?,
    })
}

fn merge(args: &Args, reports: &[PathBuf]) -> Result<Status> {
    let reports = read_reports(reports)?.into_iter();
    let mut report = results::merge::merge(reports.map(|it| (it.name, it.report)).collect())?;
    report.command = format!("{}; {}", report.command, run::command_line());
    let thresholds = thresholds(args)?;
    ReportFiles::create(args)?.write(args, &thresholds, Ok(report))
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

fn run_verification(args: &Args) -> Result<Status> {
    let verified = corelog_verify::run(&args.verification()?)?;
    let mut outcome = Outcome::default();
    if !verified.is_good {
        outcome.add(Status::Failed, "a check failed; the report has the details");
    }
    outcome.add_early_end("only a part of the run was checked");
    let fields: serde_json::Value = serde_json::from_str(&verified.json)?;
    show(
        args,
        &format!("{outcome}{}", verified.text),
        &outcome.clone().ahead_of(fields),
    )?;
    Ok(outcome.status)
}

fn run_transactions(args: &Args) -> Result<()> {
    let plan = transactions::Plan::new(args, &cores::available())?;
    interrupt::watch()?;
    let throttling = Throttling::now();
    let report = transactions::run(&plan)?;
    let mut outcome = Outcome::default();
    outcome.add_throttling(throttling.share_since());
    outcome.add_noise(report.steal, report.others.or(report.others_before));
    show(
        args,
        &format!("{outcome}{report}"),
        &outcome.ahead_of(report),
    )
}

fn run_rounds(args: &Args) -> Result<Status> {
    // Validate the arguments before creating any file.
    Plan::new(args, &cores::available())?;
    let files = ReportFiles::create(args)?;
    interrupt::watch()?;
    let rounds = match run::side_by_side::run(args) {
        Ok(rounds) => rounds,
        Err(error) => return Err(files.write_failure(args, error)),
    };
    let html = files.html;
    let outcome = if args.openmessaging.sweep.is_empty() {
        let measured = SideBySide::new(rounds);
        show(args, &measured.to_text(), &measured.json())?;
        html.write(|out| Ok(out.write_all(page::of_two(&measured).as_bytes())?))?;
        measured.outcome
    } else {
        let sweep = Sweep::new(rounds);
        show(args, &sweep.to_text(), &sweep)?;
        html.write(|out| Ok(out.write_all(page::of_sweep(&sweep).as_bytes())?))?;
        sweep.outcome
    };
    Ok(conclude(args, &outcome))
}

fn run_core_sweep(args: &Args) -> Result<Status> {
    let topology = cores::Topology::read(&cores::available());
    let steps = plan::core_sweep::steps(args, &topology, cores::quota())?;
    let files = ReportFiles::create(args)?;
    interrupt::watch()?;
    let sweep = match run::core_sweep::run(&steps) {
        Ok(sweep) => sweep,
        Err(error) => return Err(files.write_failure(args, error)),
    };
    show(args, &sweep.to_text(), &sweep)?;
    files
        .html
        .write(|out| Ok(out.write_all(page::of_core_sweep(&sweep).as_bytes())?))?;
    Ok(conclude(args, &sweep.outcome))
}

fn run(args: &Args) -> Result<Status> {
    let (cores, thresholds) = (cores::available(), thresholds(args)?);
    let plan = Plan::of_run(args, &cores)?;
    let files = ReportFiles::create(args)?;
    interrupt::watch()?;
    files.write(args, &thresholds, run::once(args, plan))
}
