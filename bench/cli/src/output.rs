//! Where reports go: standard output, and the files that flags name.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context, Error, Result, ensure};
use corelog_telemetry::printable::{PrintableJson, printable_lines};
use corelog_testbed::interrupt;
use serde::{Deserialize, Serialize};

use crate::args::{Args, Format};
use crate::render::{histograms, openmessaging, page};
use crate::results::Report;
use crate::results::outcome::{Outcome, Status};
use crate::results::thresholds::Thresholds;
use crate::run::{RecordsLost, command_line};

/// The files that a report goes to besides `--output`.
pub(crate) struct ReportFiles<'a> {
    pub(crate) html: OutputFile<'a>,
    histograms: OutputFile<'a>,
    openmessaging: OutputFile<'a>,
}

impl<'a> ReportFiles<'a> {
    pub(crate) fn create(args: &'a Args) -> Result<Self> {
        if let Some(dir) = args.output.as_deref().and_then(Path::parent) {
            ensure!(
                dir.as_os_str().is_empty() || dir.is_dir(),
                "cannot write the report to {}: there is no such directory",
                dir.display()
            );
        }
        Ok(Self {
            html: OutputFile::create(args.html.as_deref())?,
            histograms: OutputFile::create(args.histograms.as_deref())?,
            openmessaging: OutputFile::create(args.openmessaging.openmessaging_output.as_deref())?,
        })
    }

    /// Checks the thresholds, shows the report and writes the files.
    pub(crate) fn write(
        self,
        args: &Args,
        thresholds: &Thresholds,
        report: Result<Report>,
    ) -> Result<Status> {
        let mut report = match report {
            Ok(report) => report,
            Err(error) => return Err(self.write_failure(args, error)),
        };
        report.thresholds = thresholds.check(&report);
        let notes = thresholds.baseline.as_ref().map(|it| it.notes(&report));
        report.notes.extend(notes.unwrap_or_default());
        show(args, &report.to_text(), &report.json())?;
        let status = conclude(args, &report.outcome());
        self.html
            .write(|out| Ok(out.write_all(page::page(&report).as_bytes())?))?;
        self.histograms
            .write(|out| histograms::write(&report, out))?;
        let Some(results) = &report.openmessaging else {
            return Ok(status);
        };
        let is_kafka = report.settings.brokers.contains("://");
        let driver = if is_kafka {
            &report.settings.brokers
        } else {
            "Corelog"
        };
        let json = || {
            report
                .outcome()
                .ahead_of(openmessaging::to_json(results, driver))
        };
        self.openmessaging
            .write(|out| Ok(writeln!(out, "{}", serde_json::to_string_pretty(&json())?)?))?;
        Ok(status)
    }

    /// Replaces each file with the verdict if the brokers lost records, died or ran out of disk
    /// space, so that an earlier report is not taken for this run's. Other errors change no file.
    pub(crate) fn write_failure(self, args: &Args, error: Error) -> Error {
        let mut outcome = Outcome::default();
        match interrupt::failure() {
            Some(reason) => outcome.add(Status::Failed, reason),
            None if error.is::<RecordsLost>() => outcome.add(Status::Failed, format!("{error:#}")),
            None => return error,
        }
        let write = || {
            let json = serde_json::json!({ "outcome": outcome });
            if args.output.is_some() {
                show(args, &outcome.to_string(), &json)?;
            }
            let page = page::of_failure(&outcome, &command_line());
            self.html.write(|out| Ok(out.write_all(page.as_bytes())?))?;
            self.histograms
                .write(|out| Ok(writeln!(out, "#Verdict: {}", outcome.status)?))?;
            self.openmessaging
                .write(|out| Ok(writeln!(out, "{json:#}")?))
        };
        match write() {
            Ok(()) => error,
            Err(unwritten) => error.context(format!("{unwritten:#}")),
        }
    }
}

/// An additional output file. It is opened before the run to fail early, and truncated only once
/// there is new content.
pub(crate) struct OutputFile<'a>(Option<(&'a Path, File)>);

impl<'a> OutputFile<'a> {
    pub(crate) fn create(path: Option<&'a Path>) -> Result<Self> {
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

    pub(crate) fn write(self, write: impl FnOnce(&mut File) -> Result<()>) -> Result<()> {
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
}

/// The reason, if [`ReportFiles::write_failure`] wrote this JSON.
pub(crate) fn failure_without_figures(json: &str) -> Option<String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Failure {
        outcome: serde_json::Value,
    }
    let Failure { outcome } = serde_json::from_str(json).ok()?;
    Some(outcome["reasons"][0].as_str()?.to_owned())
}

/// Repeats a bad verdict on standard error, if it sets the exit code or no text report showed it.
pub(crate) fn conclude(args: &Args, outcome: &Outcome) -> Status {
    let is_shown = args.output.is_none() && args.format() == Format::Text;
    let status = outcome.status;
    let sets_exit_code = matches!(status, Status::Failed | Status::ThresholdMissed);
    if sets_exit_code || (status != Status::Valid && !is_shown) {
        eprintln!("corelog-bench: {}", printable_lines(&outcome.to_string()));
    }
    status
}

/// Writes a report in the chosen format, escaped because it quotes brokers and workload files.
pub(crate) fn show(args: &Args, text: &str, json: &impl Serialize) -> Result<()> {
    let text = match args.format() {
        Format::Text => printable_lines(text) + "\n",
        Format::Json => {
            let json = serde_json::to_string_pretty(json).context("cannot write JSON")? + "\n";
            PrintableJson(json.as_str()).to_string()
        }
    };
    match &args.output {
        Some(path) => fs::write(path, text)
            .with_context(|| format!("cannot write the report to {}", path.display())),
        None => io::stdout()
            .write_all(text.as_bytes())
            .context("cannot write the report"),
    }
}
