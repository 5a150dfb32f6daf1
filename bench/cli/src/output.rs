//! Where reports go: standard output, and the files that flags name.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context, Error, Result, ensure};
use corelog_telemetry::printable::{PrintableJson, printable_lines};

use crate::args::{Args, Format};
use crate::render::{histograms, openmessaging, page};
use crate::results::Report;
use crate::run::{RecordsLost, command_line};

/// The files that a report goes to besides `--output`.
pub(crate) struct ReportFiles<'a> {
    html: OutputFile<'a>,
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

    /// Shows the report, writes the files, and returns whether the run was valid.
    pub(crate) fn write(self, args: &Args, report: Result<Report>) -> Result<bool> {
        let report = match report {
            Ok(report) => report,
            Err(error) => return Err(self.html.write_failure(error)),
        };
        let text = match args.format() {
            Format::Text => report.to_text(),
            Format::Json => report.to_json().context("cannot write JSON")? + "\n",
        };
        show(args, &text)?;
        self.html
            .write(|out| Ok(out.write_all(page::page(&report).as_bytes())?))?;
        self.histograms
            .write(|out| histograms::write(&report, out))?;
        let Some(results) = &report.openmessaging else {
            return Ok(report.is_good());
        };
        let is_kafka = report.settings.brokers.contains("://");
        let driver = if is_kafka {
            &report.settings.brokers
        } else {
            "Corelog"
        };
        let json = || openmessaging::to_json(results, driver);
        self.openmessaging
            .write(|out| Ok(writeln!(out, "{}", serde_json::to_string_pretty(&json())?)?))?;
        results
            .fault()
            .map_or(Ok(report.is_good()), |fault| Err(Error::msg(fault)))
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

    /// Writes a failure page if the broker lost records. Other errors leave the file unchanged.
    pub(crate) fn write_failure(self, error: Error) -> Error {
        if !error.is::<RecordsLost>() {
            return error;
        }
        let page = page::of_failure(&format!("{error:#}"), &command_line());
        match self.write(|out| Ok(out.write_all(page.as_bytes())?)) {
            Ok(()) => error,
            Err(unwritten) => error.context(format!("{unwritten:#}")),
        }
    }
}

/// Writes a report, escaped because it quotes brokers and workload files.
pub(crate) fn show(args: &Args, text: &str) -> Result<()> {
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
