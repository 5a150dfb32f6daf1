//! Where reports go: standard output, and the files that flags name.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context, Error, Result};
use corelog_telemetry::printable::{PrintableJson, printable_lines};

use crate::args::{Args, Format};
use crate::render::page;
use crate::run::{RecordsLost, command_line};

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
