//! `corelog-bench`: the load test and end-to-end verifier for Corelog.

mod args;
mod broker_metrics;
mod ceilings;
mod cores;
mod cpu_time;
mod disk_flushes;
mod embedded;
mod interrupt;
mod latency;
mod machine;
mod plan;
mod probe;
mod progress;
mod quantity;
mod replication;
mod report;
mod scratch;
mod seconds;
mod security;
mod servers;
mod side_by_side;
mod suite;
mod timeline;
mod topics;
mod transactions;
mod verify;
mod workload;

use std::fmt::{self, Display};
use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Error, Result};
use clap::Parser;
use corelog_telemetry::loggers::filter_from_env;
use corelog_telemetry::printable::{PrintableFields, PrintableJson, printable_lines};
use mimalloc::MiMalloc;
use serde::Serialize;

use args::{Args, Command, Format};
use embedded::{Embedded, Options};
use plan::Plan;
use plan::workload::presets::{self, Preset};
use report::Report;
use report::compare::Comparison;
use scratch::Scratch;
use servers::{Against, Servers};
use suite::Suite;
use verify::VerifyPlan;
use workload::tracker::RecordsLost;

/// The broker's allocator, so that an embedded broker performs like a standalone one.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    if let Some(code) = verify::serve_if_called() {
        return code;
    }
    let args = Args::parse().checked().unwrap_or_else(|error| error.exit());
    let is_cluster = args.of_cluster.cluster.is_some();
    // The embedded broker and the clients log; only what needs attention is shown.
    start_logging(if args.verify && (args.transactions || is_cluster) {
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
    if let Err(error) = security::init(&args) {
        return failed(&error);
    }
    if args.probe {
        return probe::run(&args).map_or_else(|error| failed(&error), |()| ExitCode::SUCCESS);
    }
    if args.transactions {
        return match run_transactions(&args) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(error) => failed(&error),
        };
    }
    if args.verify {
        return match run_verification(&args) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(error) => failed(&error),
        };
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

/// To standard error; `RUST_LOG` replaces the filter.
fn start_logging(filter: &str) {
    tracing_subscriber::fmt()
        .fmt_fields(PrintableFields)
        .with_env_filter(filter_from_env(filter))
        .with_writer(io::stderr)
        .with_ansi(io::stderr().is_terminal())
        .with_target(false)
        .without_time()
        .init();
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
        report::page::runs_in(&text, &name)
            .with_context(|| format!("{name} is no report of a run with --format json or --html"))
    };
    let runs = reports.iter().map(read).collect::<Result<Vec<_>>>()?;
    let comparison = Comparison::new(runs.into_iter().flatten().collect())?;
    let html = OutputFile::create(html)?;
    println!("{}", printable_lines(&comparison.to_text()));
    html.write(|out| Ok(out.write_all(comparison.to_html().as_bytes())?))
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
    let plan = VerifyPlan::new(args, &cores::available())?;
    interrupt::watch()?;
    if let Some(cluster) = &plan.cluster {
        if args.streams {
            let report = verify::streams::run(&plan, cluster)?;
            show_verification(args, &report)?;
            return Ok(report.is_good());
        }
        let report = verify::replicated::run(&plan, cluster)?;
        show_verification(args, &report)?;
        return Ok(report.is_good());
    }
    let report = verify::run(plan)?;
    show_verification(args, &report)?;
    Ok(report.is_good())
}

/// Proves or measures; false if a fault was found.
fn run_transactions(args: &Args) -> Result<bool> {
    if args.verify {
        let plan = VerifyPlan::new(args, &cores::available())?;
        interrupt::watch()?;
        let report = verify::transactions::run(plan)?;
        show_verification(args, &report)?;
        return Ok(report.is_good());
    }
    let plan = transactions::Plan::new(args, &cores::available())?;
    interrupt::watch()?;
    show_report(args, &transactions::run(&plan)?)?;
    Ok(true)
}

/// A verification's report, and why its own brokers ran without io_uring, if they did.
#[derive(Serialize)]
struct Verification<R> {
    #[serde(flatten)]
    report: R,
    #[serde(skip_serializing_if = "Option::is_none")]
    io_fallback: Option<String>,
}

impl<R: Display> Display for Verification<R> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(fallback) = &self.io_fallback {
            writeln!(out, "Warning: {fallback}")?;
        }
        self.report.fmt(out)
    }
}

fn show_verification(args: &Args, report: &(impl Display + Serialize)) -> Result<()> {
    let io_fallback = match args.brokers {
        Some(_) => None,
        None => embedded::io_fallback(&args.data_dir),
    };
    let verification = Verification {
        report,
        io_fallback,
    };
    show_report(args, &verification)
}

fn show_report(args: &Args, report: &(impl Display + Serialize)) -> Result<()> {
    let text = match args.format() {
        Format::Text => report.to_string(),
        Format::Json => serde_json::to_string_pretty(report).context("cannot write JSON")? + "\n",
    };
    show(args, &text)
}

fn run_against(args: &Args, against: &Against) -> Result<()> {
    // Validate the arguments before creating any file.
    Plan::new(args, &cores::available())?;
    let html = OutputFile::create(args.html.as_deref())?;
    interrupt::watch()?;
    let measured = match side_by_side::run(args, against) {
        Ok(measured) => measured,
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
    html.write(|out| Ok(out.write_all(measured.to_html().as_bytes())?))
}

fn run(args: &Args) -> Result<Report> {
    let plan = Plan::new(args, &cores::available())?;
    let html = OutputFile::create(args.html.as_deref())?;
    let histograms = OutputFile::create(args.histograms.as_deref())?;
    interrupt::watch()?;
    let measured = match &plan.brokers {
        Some(brokers) => Suite::new(&plan, brokers.clone(), None).run(),
        None => run_embedded(&plan),
    };
    let report = match measured {
        Ok(report) => report,
        Err(error) => return Err(html.write_failure(error)),
    };
    let text = match args.format() {
        Format::Text => report.to_text(),
        Format::Json => report.to_json().context("cannot write JSON")? + "\n",
    };
    show(args, &text)?;
    html.write(|out| Ok(out.write_all(report::page::page(&report).as_bytes())?))?;
    histograms.write(|out| report::histograms::write(&report, out))?;
    Ok(report)
}

/// Measures an embedded broker, then removes its files.
fn run_embedded(plan: &Plan) -> Result<Report> {
    let scratch = Scratch::create(&plan.data_dir)?;
    interrupt::remove_at_exit(scratch.path());
    let mut options = Options::new(scratch.join("broker"), plan.cores.broker.clone());
    options.needs_retention = plan.needs_retention();
    let broker = Embedded::start(options)?;
    let report = Suite::new(plan, Servers::Native(broker.servers()), Some(&scratch)).run();
    let figures = broker.figures();
    // Stop the broker before its directory is removed, even if the run failed.
    let stopped = broker.stop();
    let mut report = report?;
    stopped?;
    match figures {
        Ok(figures) => report.broker = Some(figures),
        Err(error) => tracing::warn!("the report lacks the broker's own figures: {error:#}"),
    }
    Ok(report)
}

/// An additional output file. It is opened before the run to fail early, and truncated only once
/// there is new content.
struct OutputFile<'a>(Option<(&'a Path, File)>);

impl<'a> OutputFile<'a> {
    fn create(path: Option<&'a Path>) -> Result<Self> {
        let create = |path: &'a Path| {
            let file = File::options()
                .write(true)
                .create(true)
                .truncate(false)
                .open(path);
            let file = file.with_context(|| format!("cannot write to {}", path.display()))?;
            anyhow::Ok((path, file))
        };
        Ok(Self(path.map(create).transpose()?))
    }

    fn write(self, write: impl FnOnce(&mut File) -> Result<()>) -> Result<()> {
        let Some((path, mut file)) = self.0 else {
            return Ok(());
        };
        let replace = || {
            // Pipes and devices have no length.
            if file.metadata()?.is_file() {
                file.set_len(0)?;
            }
            write(&mut file)
        };
        replace().with_context(|| format!("cannot write to {}", path.display()))
    }

    /// Writes a failure page if the broker lost records. Other errors leave the file unchanged.
    fn write_failure(self, error: Error) -> Error {
        if !error.is::<RecordsLost>() {
            return error;
        }
        let page = report::page::of_failure(&format!("{error:#}"), &suite::command_line());
        match self.write(|out| Ok(out.write_all(page.as_bytes())?)) {
            Ok(()) => error,
            Err(unwritten) => error.context(format!("{unwritten:#}")),
        }
    }
}

/// Writes a report, escaped because it quotes brokers and workload files.
fn show(args: &Args, text: &str) -> Result<()> {
    let text = match args.format() {
        Format::Text => printable_lines(text) + "\n",
        Format::Json => PrintableJson(text).to_string(),
    };
    match &args.output {
        Some(path) => fs::write(path, text)
            .with_context(|| format!("cannot write the report to {}", path.display())),
        None => io::stdout()
            .write_all(text.as_bytes())
            .context("cannot write the report"),
    }
}
